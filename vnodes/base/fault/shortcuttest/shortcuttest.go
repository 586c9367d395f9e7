// Package shortcuttest compares a local shortcut (fault.Shortcut) with its slow path. Start reading at Compare.
package shortcuttest

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// Compare calls answer twice for each of n seeds, with a shortcut off and on, and fails if the answers differ. answer
// draws its input from random, and describes the input and the result. At least a twentieth of the seeds must take the
// shortcut. The switch holds for the whole process, so the test must not be parallel.
func Compare(t testing.TB, s *fault.Shortcut, n int, answer func(random *rand.Rand) string) {
	t.Helper()
	defer s.Reset()
	taken := 0
	for seed := range uint64(n) {
		s.Switch(false)
		slow := answer(rand.New(rand.NewPCG(seed, 1)))
		s.Switch(true)
		before := s.Taken()
		if fast := answer(rand.New(rand.NewPCG(seed, 1))); fast != slow {
			t.Fatalf("the shortcut %s changes the answer for seed %d:\nfast %.1000s\nslow %.1000s", s, seed, fast, slow)
		}
		if s.Taken() > before {
			taken++
		}
	}
	if 20*taken < n {
		t.Fatalf("only %d of %d seeds took the shortcut %s", taken, n, s)
	}
}

// Pick returns one of some values.
func Pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// Text joins at most so many pieces, which may repeat.
func Text(random *rand.Rand, most int, pieces ...string) string {
	var text strings.Builder
	for range random.IntN(most + 1) {
		text.WriteString(Pick(random, pieces...))
	}
	return text.String()
}
