package datetime

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// A trailing blank sends a text to the tokenizer.
func TestISOTimestampsReadAsTheirTokensDo(t *testing.T) {
	random, fast := rand.New(rand.NewPCG(1, 1)), 0
	for range 20_000 {
		text := []byte(fmt.Sprintf("%04d-%02d-%02d %02d:%02d:%02d.%07d", random.IntN(1+random.IntN(10_000)), random.IntN(14),
			random.IntN(33), random.IntN(26), random.IntN(62), random.IntN(62), random.IntN(1e7)))
		if text = text[:18+random.IntN(10)]; random.IntN(5) == 0 {
			text[random.IntN(len(text))] = "0-:. T+z"[random.IntN(8)]
		}
		if new(reading).readISO(string(text)) {
			fast++
		}
		got, err := ParseInstant(string(text), Session{Zone: time.UTC})
		want, wantErr := ParseInstant(string(text)+" ", Session{Zone: time.UTC})
		if got != want || (err == nil) != (wantErr == nil) {
			t.Fatalf("%q: got %d, %v; want %d, %v", text, got, err, want, wantErr)
		}
	}
	if fast < 5000 {
		t.Errorf("only %d texts took the fast path", fast)
	}
}
