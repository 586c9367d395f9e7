package activity

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestWithoutValues(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT p1, \"it's 2\" FROM t3\n WHERE a = 'o''neil' AND b = $1":                      `SELECT p1, "it's 2" FROM t3 WHERE a = ? AND b = $1`,
		"(-1.5e-3, 0xCAFE, 1h30m, P1DT2H, TRUE, truer, abcdef12-abcd-abcd-abcd-abcdefabcdef)": "(?, ?, ?, ?, ?, truer, ?)",
		"ALTER ROLE r WITH PASSWORD = $$it's\nmine$$ -- was 'old'":                            "ALTER ROLE r WITH PASSWORD = ?",
		"a /* it's */ = '--' // it's\n AND b = 'open":                                         "a = ? AND b = ?",
		"a = '" + strings.Repeat("secret ", maxText) + "'":                                    "a = ?…",
		"x" + strings.Repeat(" ", maxText-12) + "abcdef12-abcd-abcd-abcd-abcdefabcdef":        "x…",
	} {
		if got := WithoutValues(text); got != want {
			t.Errorf("%.80q gives %q, want %q", text, got, want)
		}
	}
}

func TestSlowRunsAreSummedAndBounded(t *testing.T) {
	var b Board
	b.SetSlow(time.Second)
	b.Took("k", "forgotten", time.Hour)
	b.Took("k", "once", time.Minute)
	for i := range MaxSlow - 1 {
		b.Took("k", fmt.Sprint("often ", i), time.Duration(1+i%2)*time.Second)
	}
	if n := testing.AllocsPerRun(10, func() { b.Took("k", "fast", time.Second-1) }); n > 0 {
		t.Errorf("a fast run allocates %v times", n)
	}
	got := b.Slow()
	if len(got) != 2 || got[0] != (SlowStatement{"often ?", "k", 999, 1498, 2, got[0].Last}) || got[1].Statement != "once" {
		t.Errorf("got %+v", got)
	}
}
