package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// withIndexes gives the same random script twice, to a table without indexes and to one that gets them as it is written, and which steps ask for the rows with a value.
func withIndexes(seed uint64, n int) (plain, indexed []Step, asks []int) {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 7)), now: epoch}
	plain = []Step{{Statement: "CREATE TYPE u (a int, b text)"}, {Statement: w.create()}}
	indexed = slices.Clone(plain)
	both := func(s Step) { plain, indexed = append(plain, s), append(indexed, s) }
	columns := slices.DeleteFunc(slices.Clone(w.regular), func(c column) bool { return c.kind == "duration" || slices.Contains(partTypes, c.kind) })
	for i, made := 0, 0; len(plain) < n; i++ {
		if made < len(columns) && w.odds(8) { // most rows of some are there before
			on := columns[made].name
			if strings.HasPrefix(columns[made].kind, "frozen<") && columns[made].kind != "frozen<u>" {
				on = "full(" + on + ")"
			}
			plain = append(plain, Step{Statement: "SELECT k0 FROM t LIMIT 1"})
			indexed = append(indexed, Step{Statement: "CREATE INDEX ON t (" + on + ")"})
			made++
		}
		if s := w.step(); !strings.HasPrefix(s.Statement, "ALTER") {
			both(s)
		}
		if len(columns) > 0 && i%3 == 0 {
			c := columns[w.IntN(len(columns))]
			s := Step{Statement: fmt.Sprintf("SELECT * FROM t WHERE %s = %s%s ALLOW FILTERING", c.name, w.one(pool[c.kind]...), w.one("", "", " LIMIT 2"))}
			if s.Options = w.one("", "page=1", "page=3"); w.expires {
				s.Options = strings.TrimSpace(fmt.Sprintf("%s now=%d", s.Options, w.now))
			}
			asks = append(asks, len(plain))
			both(s)
		}
	}
	return plain, indexed, asks
}

// TestIndexesChangeNoAnswer asks the same of a table with indexes and of one without.
func TestIndexesChangeNoAnswer(t *testing.T) {
	addr := startNode(t, "")
	rows := 0
	for seed := range uint64(8) {
		plain, indexed, asks := withIndexes(seed, 150)
		want, err := answers(t.Context(), addr, "d", plain)
		if err != nil {
			t.Fatal(err)
		}
		got, err := answers(t.Context(), addr, "d", indexed)
		if err != nil {
			t.Fatal(err)
		}
		for i := range got {
			if strings.HasPrefix(indexed[i].Statement, "CREATE INDEX") && strings.Contains(strings.Join(got[i], ""), "error") {
				t.Errorf("seed %d: %s\n  %s", seed, indexed[i].Statement, got[i])
			}
		}
		for _, i := range asks {
			found, all := rowsOnly(got[i]), rowsOnly(want[i])
			if rows += len(all); !slices.Equal(found, all) {
				t.Errorf("seed %d: %s (%s)\n by index %q\n  by scan %q", seed, plain[i].Statement, plain[i].Options, found, all)
			}
		}
	}
	if rows < 300 {
		t.Errorf("%d rows are few", rows)
	}
}

// rowsOnly leaves out where pages end: the last one may be empty.
func rowsOnly(answer []string) []string {
	return slices.DeleteFunc(slices.Clone(answer), func(line string) bool {
		return strings.HasPrefix(line, "d.t: ") || strings.HasPrefix(line, "-- ") || strings.HasPrefix(line, "(") && strings.HasSuffix(line, ")") && !strings.Contains(line, " ")
	})
}
