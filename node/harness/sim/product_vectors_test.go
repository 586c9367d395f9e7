package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// vectorColumn is a vector with one element. Its index is approximate from the first row on, but reads all lists of so
// small a table, so that its answers have to be exact.
const vectorColumn = "e"

func (r *productRun) toggleVectorIndex(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		if !t.HasColumn(vectorColumn) {
			r.addOrDrop(t, vectorColumn, "vector<float, 1>")
		}
		const create = "CREATE INDEX %s_e ON %s (e) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean', 'exact_rows': '0'}"
		return r.toggle(t.Has, model.VectorIndex, fmt.Sprintf(create, t.Name, t.FullName()), "DROP INDEX "+t.FullName()+"_e")
	})
}

// checkNearest searches near the values that some rows have or may have, with and without a filter.
func (r *productRun) checkNearest(via int, t *model.Table) {
	cell, view := model.Cell{Column: vectorColumn}, t.Read(time.Now(), time.Now())
	targets := []int{0}
	for i, k := range view.Keys() {
		if values := view[k][cell]; i%5 == 0 && len(values) > 0 {
			targets = append(targets, max(0, values[0]))
		}
	}
	for i, target := range targets {
		r.checkSearch(via, t, target, i%2 == 1)
	}
}

func (r *productRun) checkSearch(via int, t *model.Table, target int, filtered bool) {
	const limit = 2
	where := map[bool]string{true: "WHERE p > 3"}[filtered]
	cql := fmt.Sprintf("SELECT p, %s, e FROM %s %s ORDER BY e ANN OF [%d] LIMIT %d ALLOW FILTERING",
		t.Clustering, t.FullName(), where, target, limit)
	rows, view := r.query(via, t, cql)
	cell, distance := model.Cell{Column: vectorColumn}, func(value int) int { return max(value-target, target-value) }
	got, farthest := map[model.Key]bool{}, 0
	for _, line := range rows {
		numbers := numbersIn(line)
		k := model.Key{P: numbers[0], C: numbers[1]}
		if got[k] || len(numbers) < 3 || !slices.Contains(view[k][cell], numbers[2]) || distance(numbers[2]) < farthest || filtered && k.P <= 3 {
			r.failf("wrong query", "%s through node %d returns %q; the model has %v for %v", cql, via, rows, view[k], k)
		}
		got[k], farthest = true, distance(numbers[2])
	}
	for _, k := range view.Keys() {
		values := view[k][cell]
		mayBeLeftOut := len(values) == 0 || filtered && k.P <= 3 || slices.ContainsFunc(values, func(value int) bool {
			return value == model.Null || len(rows) == limit && distance(value) >= farthest
		})
		if !got[k] && !mayBeLeftOut {
			r.failf("wrong query", "%s through node %d returns %q, without row %v with e = %v", cql, via, rows, k, values)
		}
	}
}
