package exec

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sendCounted sends an UPDATE or DELETE, and returns the number of its rows (Params.CountRows). An UPDATE writes every
// row that it names, except under dialect.StrictWrites. A DELETE reads first, unless the role may not read:
// the count would tell which rows exist.
func (r *request) sendCounted(w *plan.Write, req *coordinator.WriteRequest) (*Result, error) {
	var rows int64
	own := req.Writes
	if w.Table.Has(schema.TraitRollups) {
		own = slices.DeleteFunc(slices.Clone(own), func(c coordinator.Write) bool { return c.Table != w.Table })
	}
	for i := range own {
		rows += int64(max(1, len(own[i].Mutation.Rows)))
	}
	me, err := r.asker()
	if err == nil {
		err = r.lockDeleted(w, own)
	}
	if err != nil {
		return nil, err
	}
	if w.Remove != plan.RemoveNothing && me.mayLookUp(w.Table) {
		live, err := r.liveRows(w, own, nil)
		switch {
		case r.ctx.Err() != nil:
			return nil, r.ctx.Err()
		case err != nil:
			return nil, uncounted(w, err)
		}
		rows = live
	}
	if w.Table.Transactional() {
		var missing int64
		missing, err = r.writeInRound(w)
		rows -= missing
	} else {
		err = r.send(req)
	}
	if err != nil {
		return nil, err
	}
	return &Result{
		Kind: ResultRows, Columns: []plan.ColumnSpec{{Name: "rows", Type: types.BigintType}},
		Rows: types.AppendElement(nil, types.AppendInt64(nil, rows)), RowCount: 1,
	}, nil
}

// uncounted adds to the error of a DELETE's read how to delete without that read.
func uncounted(w *plan.Write, err error) error {
	e := *WireError(ClientError(err))
	e.Message = strings.TrimSuffix(e.Message, ".") + ". Nothing was deleted, because the rows could not be counted"
	if !w.Table.Transactional() && !w.Counter {
		e.Message += ". To delete without a row count, put the statement between BEGIN BATCH and APPLY BATCH"
	}
	return &e
}

// mayLookUp reports whether a role may learn which keys of a table exist.
func (a asker) mayLookUp(t *schema.Table) bool {
	on := schema.TableResource(t.Keyspace, t.Name)
	for _, c := range t.Columns {
		if c.Kind < schema.Static && c.Mask != nil && !a.may(schema.MayUnmask, on) && !a.may(schema.MaySelectMasked, on) {
			return false
		}
	}
	return a.may(schema.MaySelect, on)
}

// liveRows counts the rows that a DELETE's mutations cover. Unless visit is nil, it gets those of each page.
func (r *request) liveRows(w *plan.Write, writes []coordinator.Write, visit func([]constraints.RowKey) error) (rows int64, err error) {
	slices, _, err := w.Where.Slices(&r.env)
	if len(w.Table.Clustering) == 0 {
		slices = txn.OnlyRow
	}
	level := r.params.Level
	if level == consistency.Any {
		level = consistency.One
	}
	requestFor := func(m *row.Mutation) coordinator.ReadRequest {
		spec := storeapi.ReadSpec{Storage: m.Storage, Token: m.Token, Key: m.Key, Slices: slices, Now: r.env.Now}
		return coordinator.ReadRequest{Level: level, Table: w.Table, Spec: spec, Trace: r.trace, LiveOnly: true}
	}
	var firsts firstPages
	for i := 0; i < len(writes) && err == nil; i++ {
		if n := firsts.Next(len(writes) - i); n > 0 {
			requests := make([]coordinator.ReadRequest, n)
			for k := range requests {
				requests[k] = requestFor(&writes[i+k].Mutation)
			}
			firsts.read(r, requests)
		}
		var n int64
		n, err = r.liveRowsIn(w, requestFor(&writes[i].Mutation), &firsts, visit)
		rows += n
	}
	return rows, err
}

func (r *request) liveRowsIn(
	w *plan.Write, request coordinator.ReadRequest, firsts *firstPages, visit func([]constraints.RowKey) error,
) (rows int64, err error) {
	spec := &request.Spec
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(spec.Now) }
	for static, first := false, firsts.take(); ; first = (firstPage{}) {
		page, err := first.page, first.err
		if !first.isRead() || visit != nil { // a visit may have waited for locks, so the wave only fills the caches
			page, err = r.x.beginRead(r.ctx, new(request)).wait()
		}
		if err != nil {
			return 0, err
		}
		firsts.Count(len(page))
		found := txn.Contents{Rows: map[string]row.View{}}
		if spec.After, err = found.Add(w.Table, page); err != nil {
			return 0, err
		}
		var keys []constraints.RowKey
		for clustering, v := range found.Rows {
			if live(v) {
				keys = append(keys, constraints.RowKey{Key: spec.Key, Clustering: []byte(clustering)})
			}
		}
		if rows += int64(len(keys)); visit != nil {
			if err := visit(keys); err != nil {
				return 0, err
			}
		}
		static = static || live(found.Static)
		if spec.After == nil && rows == 0 && static && w.Remove == plan.RemovePartition {
			return 1, nil // SELECT shows static columns alone as a row
		}
		if spec.After == nil || r.ctx.Err() != nil {
			return rows, r.ctx.Err()
		}
	}
}
