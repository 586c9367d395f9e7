package query

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// TestNearestOfMany: of more rows than are kept at a time, the most similar ones, in order.
func TestNearestOfMany(t *testing.T) {
	e, _, s := smallTable(t)
	must(t, e, s, "CREATE TABLE near (k int PRIMARY KEY, v vector<float, 3>)", "CREATE INDEX ON near (v) USING 'sai'")
	r := rand.New(rand.NewPCG(1, 2))
	for k := range 1000 {
		must(t, e, s, fmt.Sprintf("INSERT INTO near (k, v) VALUES (%d, [%f, %f, %f])", k, r.Float32()-0.5, r.Float32()-0.5, r.Float32()-0.5))
	}
	similar := func(rest string) (list []float32) {
		res, err := e.Query(context.Background(), s, "SELECT similarity_cosine(v, [0.1, 0.2, -0.3]) FROM near"+rest, testParams())
		if err != nil {
			t.Fatal(err)
		}
		for rows := res.Rows; len(rows) > 0; {
			var v []byte
			v, rows = nextBytes(rows)
			list = append(list, types.Float32(v))
		}
		return list
	}
	all := similar("")
	slices.Sort(all)
	slices.Reverse(all)
	for _, limit := range []int{1, 7, 300, 1000} {
		got := similar(fmt.Sprintf(" ORDER BY v ANN OF [0.1, 0.2, -0.3] LIMIT %d", limit))
		if !slices.Equal(got, all[:limit]) {
			t.Errorf("the %d nearest are %v, want %v", limit, got[:min(limit, 7)], all[:min(limit, 7)])
		}
	}
}
