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
