package query

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator"
)

// laggingNode takes some virtual time for each read.
type laggingNode struct {
	*oneNode
	lag time.Duration
}

func (n laggingNode) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	time.Sleep(n.lag)
	n.oneNode.Read(ctx, r, done)
}

func TestSlowReadsGiveShortPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quick, n, s := smallTable(t)
		must(t, quick, s, "CREATE TABLE slow (k int, c int, v int, PRIMARY KEY (k, c))")
		var keys []string
		for k := range 60 {
			keys = append(keys, fmt.Sprint(k))
			for c := range 2 {
				must(t, quick, s, fmt.Sprintf("INSERT INTO slow (k, c, v) VALUES (%d, %d, %d)", k, c, k))
			}
		}
		answer := func(e *Engine, cql string) []string {
			return ask(t, func(text string, p *Params) (*Result, error) {
				begun := time.Now()
				res, err := e.Query(t.Context(), s, text, p)
				if took := time.Since(begun); took > 4*time.Second {
					t.Errorf("%s: a page took %v", cql, took)
				}
				return res, err
			}, cql, 5000)
		}
		slower, few := NewEngine(laggingNode{n, 3 * time.Second}, plainOptions()), "SELECT * FROM slow WHERE k IN (1, 2, 3)"
		if got, want := answer(slower, few), answer(quick, few); !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", few, got, want)
		}
		slow := NewEngine(laggingNode{n, 100 * time.Millisecond}, plainOptions())
		in := "WHERE k IN (" + strings.Join(keys, ", ") + ")"
		for cql, work := range map[string]int{
			"SELECT * FROM slow WHERE v = 7 ALLOW FILTERING USING TIMEOUT 500ms": 3,
			"SELECT k, c, sum(v) FROM slow " + in + " GROUP BY k, c":             1,
			"SELECT k, count(*) FROM slow " + in + " GROUP BY k":                 1,
			"SELECT * FROM slow " + in:                                           100,
		} {
			n.mu.workLimit = work
			if got, want := answer(slow, cql), answer(quick, cql); !slices.Equal(got, want) {
				t.Errorf("%s: %v, want %v", cql, got, want)
			}
		}
	})
}

// A page that ends behind the only row of a partition goes on with that partition, whose row is still owed.
func TestDistinctOverShortPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quick, n, s := smallTable(t)
		for k := range 30 {
			must(t, quick, s, fmt.Sprintf("INSERT INTO t (k, c) VALUES (%d, 1)", k))
		}
		const text = "SELECT DISTINCT k FROM t"
		want := pagesOf(t, quick, s, text, 100)
		n.mu.workLimit = 1
		got := pagesOf(t, NewEngine(laggingNode{n, 200 * time.Millisecond}, plainOptions()), s, text, 100)
		if len(got) < 2 || !slices.Equal(slices.Concat(got...), slices.Concat(want...)) {
			t.Errorf("got the pages %v, want several with the rows %v", got, want)
		}
	})
}

// pagesOf returns the rows of each page of a result.
func pagesOf(t *testing.T, e *Engine, s *Session, text string, size int) (pages [][]string) {
	var counts []int
	rows := ask(t, func(text string, p *Params) (*Result, error) {
		res, err := e.Query(t.Context(), s, text, p)
		if err == nil {
			counts = append(counts, res.RowCount)
		}
		return res, err
	}, text, size)
	for _, n := range counts {
		pages, rows = append(pages, rows[:n]), rows[n:]
	}
	return pages
}

func TestQuickQueriesFillTheirPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, n, s := smallTable(t)
		var keys []string
		for k := range 12 {
			keys = append(keys, fmt.Sprint(k))
			for c := range 40 {
				insert := fmt.Sprintf("INSERT INTO t (k, c, v) VALUES (%d, %d, '%d')", k, c, c)
				if c < 15 {
					insert += " USING TTL 1"
				}
				must(t, e, s, insert)
				if c >= 15 && c < 30 {
					must(t, e, s, fmt.Sprintf("DELETE FROM t WHERE k = %d AND c = %d", k, c))
				}
			}
		}
		n.seconds.Add(2)
		in := "k IN (" + strings.Join(keys, ", ") + ")"
		for _, text := range []string{
			"SELECT c FROM t WHERE k = 1",
			"SELECT c FROM t WHERE k = 1 AND v = '39' LIMIT 1 ALLOW FILTERING",
			"SELECT c FROM t WHERE k = 1 AND v = '30' ORDER BY c DESC ALLOW FILTERING",
			"SELECT k FROM t WHERE v = '39' ALLOW FILTERING",
			"SELECT k FROM t WHERE v = 'none' ALLOW FILTERING",
			"SELECT k FROM t WHERE " + in + " AND v = '39' ALLOW FILTERING",
			"SELECT DISTINCT k FROM t",
			"SELECT k, c FROM t PER PARTITION LIMIT 1",
			"SELECT k, count(*) FROM t GROUP BY k",
			"SELECT k, c, max(v) FROM t WHERE " + in + " GROUP BY k, c",
		} {
			n.mu.workLimit = 0
			want := pagesOf(t, e, s, text, 5)
			n.mu.workLimit = 1 // each row takes a read of its own
			if got := pagesOf(t, e, s, text, 5); !slices.EqualFunc(got, want, slices.Equal) {
				t.Errorf("%s: got the pages %v, want %v", text, got, want)
			}
		}
	})
}

func TestAClientThatNeedsARowGetsOneOrAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quick, n, s := smallTable(t)
		var keys []string
		for c := range 100 {
			keys = append(keys, fmt.Sprint(c+2))
			must(t, quick, s, fmt.Sprintf("INSERT INTO t (k, c, v) VALUES (1, %d, '%d')", c, c))
		}
		n.mu.workLimit = 1
		slow := NewEngine(laggingNode{n, 200 * time.Millisecond}, plainOptions())
		firstPage := func(text string, needsRow bool) (*Result, error) {
			p := testParams()
			p.PageSize, p.NeedsRow = 10, needsRow
			return slow.Query(t.Context(), s, text, p)
		}
		const match = "SELECT c FROM t WHERE k = 1 AND v = '%d' ALLOW FILTERING"
		near, far := fmt.Sprintf(match, 30), fmt.Sprintf(match, 99)
		if res, err := firstPage(near, false); err != nil || res.RowCount > 0 || res.PageState == nil {
			t.Fatalf("another client gets %v, %v, and not an empty page", res, err)
		}
		for _, text := range []string{near, far + " USING TIMEOUT 1m"} {
			if res, err := firstPage(text, true); err != nil || res.RowCount != 1 {
				t.Errorf("%s: got %v, %v", text, res, err)
			}
		}
		for _, text := range []string{far, "SELECT * FROM t WHERE k IN (" + strings.Join(keys, ", ") + ")"} {
			begun := time.Now()
			_, err := firstPage(text, true)
			if took := time.Since(begun); err == nil || !strings.Contains(err.Error(), "USING TIMEOUT") || took >= 10*time.Second {
				t.Errorf("%.60s: got %v after %v", text, err, took)
			}
		}
	})
}
