package exec

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// In a database, a client's key -0 stands for 0: see plan.OneFloat. But release 0.6.0 stored such keys as they were
// given. So a statement that names -0, or an unusual NaN, first looks whether that key exists, and if so means it.
// The same goes for 1.0 in the key of a schema's counters, which stands for 1. Other statements read nothing.

// findExactFloats sets Env.ExactFloats for the statement that has just been bound.
func (r *request) findExactFloats() error {
	r.env.ExactFloats = nil
	for _, w := range r.bound.FloatKeys {
		if plan.HasCounterNumbers(w.Table) && !r.x.Has(feature.CounterNumbers) { // The previous release keeps the bytes.
			numbers := slices.DeleteFunc(plan.ChangedFloats(&r.env, w.Keys), func(x *plan.Expr) bool { return plan.HasFloats(x.Type) })
			r.env.ExactFloats = append(r.env.ExactFloats, numbers...)
		}
		var clustering []*plan.Relation
		for i := range w.Clustering {
			clustering = append(clustering, w.Clustering[i].Relations...)
		}
		if err := cmp.Or(r.keepIfStored(w, w.Keys, false), r.keepIfStored(w, clustering, true)); err != nil {
			return ClientError(err)
		}
	}
	return nil
}

// keepIfStored keeps the floats of some relations exact if they name stored partitions, or with ofRows stored rows.
func (r *request) keepIfStored(w *plan.Where, relations []*plan.Relation, ofRows bool) error {
	changed := plan.ChangedFloats(&r.env, relations)
	if changed == nil || len(w.Keys) != len(w.Table.PartitionKey) {
		return nil
	}
	exact := r.env
	exact.ExactFloats = slices.Concat(r.env.ExactFloats, changed)
	reads, err := r.readsOfExactKeys(w, &exact, ofRows)
	level, found := r.commitLevel(), false
	if level == consistency.Any {
		level = consistency.One
	}
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(r.env.Now) }
	for i := 0; i < len(reads) && err == nil && !found && r.x.allExist(reads[:1]); i++ {
		err = r.eachPage(reads[i], level, func(_ []byte, c *txn.Contents) (bool, error) {
			found = !ofRows && live(c.Static) || slices.ContainsFunc(slices.Collect(maps.Values(c.Rows)), live)
			return !found, nil
		})
	}
	if found {
		r.env.ExactFloats = exact.ExactFloats
	}
	return err
}

// readsOfExactKeys returns reads for the first row of what w names in exact, but not in the request's env.
func (r *request) readsOfExactKeys(w *plan.Where, exact *plan.Env, ofRows bool) (reads []txn.Read, _ error) {
	partitions, err := w.Partitions(exact)
	if err != nil {
		return nil, err
	}
	usual := map[string]bool{}
	var rows []storeapi.Slice
	if ofRows {
		converted, _, failed := w.Slices(&r.env)
		for _, s := range converted {
			usual[string(s.Start)] = true
		}
		rows, _, err = w.Slices(exact)
		rows = slices.DeleteFunc(rows, func(s storeapi.Slice) bool { return usual[string(s.Start)] })
		if err = cmp.Or(err, failed); err != nil || len(rows) == 0 {
			return nil, err
		}
	} else {
		converted, err := w.Partitions(&r.env)
		if err != nil {
			return nil, err
		}
		for _, p := range converted {
			usual[string(p.Key)] = true
		}
		partitions = slices.DeleteFunc(partitions, func(p plan.Partition) bool { return usual[string(p.Key)] })
	}
	for _, p := range partitions {
		read := r.readRows(w.Table, p)
		read.Spec.Slices, read.Spec.RowLimit = rows, 1
		reads = append(reads, read)
	}
	return reads, nil
}
