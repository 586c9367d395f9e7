package regex

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

// The meaning of patterns is tested against PostgreSQL, in package oracle.

func TestLimits(t *testing.T) {
	for pattern, why := range map[string]string{
		strings.Repeat("(", 10_000):                    "levels of parentheses",
		strings.Repeat("(?=", 10_000):                  "levels of parentheses",
		strings.Repeat(`\W`, 2000):                     "Unicode classes",
		strings.Repeat("(?=a{1000})", 1000):            "too large",
		strings.Repeat("()", 2000):                     "too large",
		"a{99999999999999999999,99999999999999999999}": "invalid",
	} {
		if _, err := Compile(pattern, ""); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%.30s: got %v, want %s", pattern, err, why)
		}
	}
}

func TestALongSearchCanBeCancelled(t *testing.T) {
	for pattern, length := range map[string]int{"(?=.*(?=.*(?=.*b)))": 100, strings.Repeat(".*a", 100) + "b": 200_000} {
		re, err := Compile(pattern, "")
		if err != nil {
			t.Fatal(err)
		}
		s := strings.Repeat("a", length)
		if !isCancelled(func(check func()) { re.Match(s, check) }) || !isCancelled(func(check func()) { re.Find(s, 0, check) }) {
			t.Errorf("the search for %.20s ran to its end", pattern)
		}
	}
}

func isCancelled(search func(check func())) (is bool) {
	cancelled := errors.New("cancelled")
	defer func() {
		got, _ := recover().(error)
		is = errors.Is(got, cancelled)
	}()
	search(func() { panic(cancelled) })
	return false
}

func TestALongSearchFindsTheSame(t *testing.T) {
	re, err := Compile("(é+)(x{1000})?(b|bc)", "")
	if err != nil {
		t.Fatal(err)
	}
	n := 1 + int(longSearch/1000)
	want := []int{n, n + 6, n, n + 4, -1, -1, n + 4, n + 6}
	if got := re.Find(strings.Repeat("a", n)+"éébcd", 1, func() {}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// FuzzMachine compares the machine with package regexp.
func FuzzMachine(f *testing.F) {
	for _, pattern := range []string{`(a|ab)(c|bcd)(d*)`, `(?n)^b+$`, `[^\d]{2,3}é?`, `(?i)(?P<x>A)|\pL`, `(a*)*b`, `[[:alpha:]-]\x2e`} {
		f.Add(pattern, "abcd\nbb\n1é-.")
	}
	f.Fuzz(func(t *testing.T, pattern, s string) {
		re, err := Compile(pattern, "")
		if err != nil || len(s) > 100 {
			return
		}
		got := re.find(s, 0, func() {})
		if re.native == nil || re.shortest {
			return
		}
		m, err := newMachine(re)
		if err != nil {
			t.Fatal(err)
		}
		if own := m.run(s, 0, anywhere, func() {}); !slices.Equal(own, got) {
			t.Errorf("the machine finds %v, and package regexp %v", own, got)
		}
	})
}
