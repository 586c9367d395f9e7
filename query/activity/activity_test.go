package activity

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"
)

func TestWithoutValues(t *testing.T) {
	for text, want := range map[string]string{
		"SELECT p1, \"it's 2\" FROM t3\n WHERE a = 'o''neil' AND b = $1;": `SELECT p1, "it's 2" FROM t3 WHERE a = ? AND b = ?`,

		"(-1.5e-3, 0xCAFE, 1h30m, P1DT2H, TRUE, truer, abcdef12-abcd-abcd-abcd-abcdefabcdef)": "(?, ?, ?, ?, ?, truer, ?)",

		"(P0001-02-03T04:05:06, .5, a-1, null) IS NOT NULL":        "(?, ?, a-?, ?) IS NOT NULL",
		"ALTER ROLE r WITH PASSWORD = $$it's\nmine$$ -- was 'old'": "ALTER ROLE r WITH PASSWORD = ?",
		`PASSWORD E'it\'s secret' OR $x$ $$ secret $x$ OR '\' a`:   "PASSWORD ? OR ? OR ? a",
		"a = E'x'\n'it\\'s secret' AND b = x'1F'":                  "a = ? ? AND b = ?",
		"a /* it's */ = '--' // it's\n AND b = 'open":              "a = ? AND b = ?",
		"a /* /* */ it's */ = 'secret'":                            "a…",
		"a -- b\r = 'x\nsecret'":                                   "a…",
		"a = '" + strings.Repeat("secret ", maxText) + "'":         "a = ?",
		strings.Repeat("x", maxText+1):                             strings.Repeat("x", maxText) + "…",

		"SELECT a$b$, '$b$ secret' FROM t$log": "SELECT a$b$, ? FROM t$log",
		"SELECT a$$, '$$ secret'":              "SELECT a…",
		"PASSWORD$$secret$$":                   "PASSWORD…",

		"a IN (1,2, 3) AND (b, c) in ((1, 2), (3, 4)) AND f(1, 2)":    "a IN (?) AND (b, c) in ((?, ?)) AND f(?, ?)",
		"VALUES (1, 'a'), (2, NULL),( $1,$2 ) RETURNING a, a":         "VALUES (?, ?) RETURNING a, a",
		"SET l = [1, 2], m = {'a': {1, 2}, 'b': {3}}":                 "SET l = [?], m = {?: {?}}",
		"BEGIN BATCH DELETE a = 1; DELETE a = 2; DELETE b; APPLY x":   "BEGIN BATCH DELETE a = ?; DELETE b; APPLY x",
		strings.Repeat("[", 40) + "1, 2" + strings.Repeat("]", 42):    strings.Repeat("[", 40) + "?" + strings.Repeat("]", 42),
		"a IN (" + strings.Repeat("1, ", maxCompared) + "2) AND b, c": "a IN (?) AND b, c",
	} {
		if got := WithoutValues(text); got != want {
			t.Errorf("%.80q gives %q, want %q", text, got, want)
		}
		for end := range min(len(text), 100) {
			if got := WithoutValues(text[:end]); strings.Contains(got, "sec") {
				t.Errorf("%q gives %q", text[:end], got)
			}
		}
	}
}

func tallyOf(b *Board, role, text string) *Tally {
	return b.Tally(&Source{Fingerprint: Fingerprint(text), Text: text, Keyspace: "k", Role: role})
}

func sumOf(role string, boards ...*Board) *Sum {
	var sum Sum
	for _, b := range boards {
		sum.Add(b.Counts(role))
	}
	return &sum
}

func TestStatisticsAreSummedOverNodes(t *testing.T) {
	var a, b Board
	b.SetSlow(time.Second)
	for i := range 990 {
		tallyOf(&a, "app", fmt.Sprintf("x IN (%s1)", strings.Repeat("2,", i%5))).Record(Outcome{Took: time.Millisecond, Rows: 1})
	}
	slow := tallyOf(&b, "app", "x IN (7)")
	slow.Read(50)
	slow.Scans()
	for i := range 20 {
		slow.Record(Outcome{Took: 2 * time.Second, LaterPage: i >= 10, Failed: i == 0})
	}
	tallyOf(&b, "other", "x IN (7)").Record(Outcome{Took: 3 * time.Second})

	all := sumOf("", &a, &b).Statements(Orders["time"])
	want := Statement{Statement: "x IN (?)", Keyspace: "k", Role: "app", Calls: 1000, Errors: 1, Seconds: 40.99,
		P99Seconds: all[0].P99Seconds, RowsRead: 50, RowsReturned: 990, Scans: true}
	if len(all) != 2 || all[0] != want || math.Abs(want.P99Seconds-2) > 0.4 {
		t.Errorf("got %+v", all)
	}
	if own := sumOf("other", &a, &b).Statements(Orders["time"]); len(own) != 1 || own[0].Role != "other" {
		t.Errorf("a role sees %+v", own)
	}
	if got := sumOf("", &a, &b).Slow(); len(got) != 1 || got[0] != (SlowStatement{"x IN (?)", "k", 21, 43, 3, got[0].Last}) {
		t.Errorf("slow are %+v", got)
	}
	if b.Reset(); len(b.Counts("")) > 0 {
		t.Errorf("after a reset: %+v", b.Counts(""))
	}
}

func TestLongStatementsDifferBeyondWhatIsShown(t *testing.T) {
	if columns := strings.Repeat("a, ", maxText); Fingerprint(columns+"b") == Fingerprint(columns+"c") {
		t.Error("they have one fingerprint")
	}
}

func TestCountingAKnownStatementDoesNotAllocate(t *testing.T) {
	var b Board
	count := func() { tallyOf(&b, "app", "SELECT * FROM t WHERE p = 1").Record(Outcome{Took: FromMemory, Rows: 1}) }
	if n := testing.AllocsPerRun(10, count); n > 0 {
		t.Errorf("it allocates %v times", n)
	}
}

func TestAFloodOfStatementsLeavesMemoryFlatAndCostlyOnesCounted(t *testing.T) {
	var b Board
	tallyOf(&b, "", "costly").Record(Outcome{Took: 5 * time.Millisecond})
	_, end := b.Begin(t.Context(), RunningQuery{}, tallyOf(&b, "", "running"))
	defer end()
	flood := func(from, to int) (heap int64) {
		for i := from; i < to; i++ {
			tallyOf(&b, "", fmt.Sprint("SELECT c", i)).Record(Outcome{Took: time.Millisecond})
			if i >= 2*MaxStatements && i%100 == 0 { // it arrives when no place is free, and each run is cheaper than the others
				tallyOf(&b, "", "frequent").Record(Outcome{Took: 100 * time.Microsecond})
			}
		}
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const statements = 100_000
	if before, after := flood(0, 2*MaxStatements), flood(2*MaxStatements, statements); after-before > 1<<20 {
		t.Errorf("the heap has grown from %d to %d bytes", before, after)
	}
	all := sumOf("", &b).Statements(Orders["time"])
	if len(all) != MaxStatements || all[0].Statement != "running" && all[0].Statement != "frequent" || all[2].Statement != "costly" {
		t.Errorf("%d statements begin with %+v", len(all), all[:3])
	}
}

func BenchmarkPrepared(b *testing.B) {
	var board Board
	source := Source{Fingerprint: 1, Keyspace: "shop", Role: "application"}
	for b.Loop() {
		t := board.Tally(&source)
		t.Read(1)
		t.Record(Outcome{Took: FromMemory, Rows: 1})
	}
}

func BenchmarkFingerprint(b *testing.B) {
	for b.Loop() {
		Fingerprint("SELECT name, price FROM shop.items WHERE id = 12345 AND kind = 'book'")
	}
}

func TestTheP99OfOneCallIsWithinItsTime(t *testing.T) {
	for took := time.Millisecond; took < 2*time.Millisecond; took += 100 * time.Microsecond {
		var b Board
		tallyOf(&b, "app", "x").Record(Outcome{Took: took})
		if got := sumOf("", &b).Statements(Orders["time"])[0]; got.P99Seconds > got.Seconds {
			t.Errorf("got %+v", got)
		}
	}
}
