package exec

import (
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// transaction is one run of BEGIN TRANSACTION. Its reads see the rows as they were before it. Its writes take effect
// in their order, two microseconds apart, because a collection that is set covers the microsecond before.
type transaction struct {
	r        *request
	plan     *plan.Transaction
	env      plan.Env
	selected *plan.Select // plan.Select, as the client may see it

	reads  []txn.Read
	bounds []int // the reads of LET i, and then of the SELECT, end at bounds[i]
	steps  []step
	place  map[txn.PartitionID]int // of each written partition, among the reads that follow
	result Result
}

func (r *request) transaction(p *plan.Transaction) (*Result, error) {
	params := *r.params
	params.PageSize, params.PageState = 0, nil // the result is one page
	r.params = &params
	t := &transaction{r: r, plan: p, env: r.env}
	if err := t.prepare(); err != nil {
		return nil, err
	}
	round := &Txn{Reads: t.reads, Decide: t.evaluate, readOnly: len(p.Writes) == 0, span: 2 * int64(len(t.steps)),
		shareable: true}
	var err error
	if len(t.reads) == 0 { // IN () names no partition
		_, err = t.evaluate(nil, 0)
	} else {
		err = r.commit(round)
	}
	return &t.result, err
}

// prepare works out the partitions and rows that the transaction reads and writes.
func (t *transaction) prepare() (err error) {
	r := t.r
	for _, let := range t.plan.Lets {
		if err := t.addReads(let.Select); err != nil {
			return err
		}
		if n, _ := r.limit(let.Select.Limit, "LIMIT", "limit"); n != 1 && !let.Select.OneRow() {
			return let.Select.Limit.Errorf("A LET that does not specify the whole primary key requires LIMIT 1")
		}
	}
	if t.selected = t.plan.Select; t.selected != nil {
		if r.plan.Masked != nil {
			if t.selected, err = r.asSeen(t.selected, r.plan.Masked); err != nil {
				return err
			}
		}
		if err := t.addReads(t.selected); err != nil {
			return err
		}
	}
	if len(t.plan.Writes) == 0 {
		return nil
	}
	r.env = t.env
	for _, w := range t.plan.Writes {
		if t.steps, err = r.steps(t.steps, w, NoTimestamp); err != nil {
			return err
		}
	}
	written, place := r.readsOf(t.steps)
	t.reads, t.place = append(t.reads, written...), place
	return r.guardWriteLevel()
}

func (t *transaction) addReads(sel *plan.Select) error {
	if err := t.r.guardSelect(sel); err != nil {
		return err
	}
	var w walk
	if err := w.open(t.r, sel); err != nil {
		return err
	}
	partitions, err := w.partitions()
	if err != nil {
		return err
	}
	var spec storeapi.ReadSpec
	empty, err := w.specify(&spec)
	w.shape(&spec)
	for i := 0; i < len(partitions) && !empty; i++ {
		p := partitions[i]
		t.reads = append(t.reads, txn.Read{Table: sel.Table, Spec: storeapi.ReadSpec{
			Storage: spec.Storage, Token: p.Token, Key: p.Key, Slices: spec.Slices, Now: spec.Now, RowLimit: rowLimit(sel, &spec),
		}})
	}
	t.bounds = append(t.bounds, len(t.reads))
	return err
}

// rowLimit is the number of live rows of each partition that is enough for a SELECT; 0: all.
func rowLimit(sel *plan.Select, spec *storeapi.ReadSpec) int {
	if sel.OneRow() {
		return 0
	}
	return max(spec.RowLimit, spec.PartitionRows)
}

// rows runs a SELECT over the pages of its partitions.
func (t *transaction) rows(sel *plan.Select, pages [][]byte) (res Result, err error) {
	t.r.env = t.env
	var w walk
	if err := w.open(t.r, sel); err != nil {
		return res, err
	}
	if _, err := w.specify(new(storeapi.ReadSpec)); err != nil {
		return res, err
	}
	for _, page := range pages {
		_, full, err := w.page(page)
		if err == nil && !full {
			full, err = w.leave()
		}
		if err != nil {
			return res, err
		}
		if full {
			break
		}
	}
	if err := w.end(nil); err != nil {
		return res, err
	}
	w.result(&res)
	res.PageState = nil
	return res, nil
}

func (t *transaction) evaluate(pages [][]byte, stamp int64) (writes []coordinator.Write, err error) {
	r, from := t.r, 0
	r.beginEvaluation(stamp)
	t.env.Sources, t.result = &r.evaluation.sources, Result{Kind: ResultVoid}
	references := make([][]byte, t.plan.References)
	for i, let := range t.plan.Lets {
		found, err := t.rows(let.Select, pages[from:t.bounds[i]])
		if err != nil {
			return nil, err
		}
		if from = t.bounds[i]; found.RowCount > 0 {
			references[let.Slot] = []byte{1}
			splitRow(references[let.Slot+1:][:len(let.Select.Exprs)], found.Rows)
		}
	}
	if t.selected != nil {
		to := t.bounds[len(t.plan.Lets)]
		if t.result, err = t.rows(t.selected, pages[from:to]); err != nil {
			return nil, err
		}
		from = to
	}
	r.env = t.env
	r.env.References = references
	if err := t.returnReferences(); err != nil {
		return nil, err
	}
	if t.plan.If != nil {
		if holds, err := t.plan.If.Holds(&r.env); !holds || err != nil {
			return nil, err
		}
	}
	return t.write(pages[from:], stamp)
}

// splitRow reads the values of a result's first row.
func splitRow(values [][]byte, rows []byte) {
	for i := range values {
		size := int(types.Int32(rows[:4]))
		if rows = rows[4:]; size >= 0 {
			values[i], rows = rows[:size:size], rows[size:]
		}
	}
}

func (t *transaction) returnReferences() error {
	if t.plan.Returns == nil {
		return nil
	}
	t.result = Result{Kind: ResultRows, Columns: t.r.plan.Columns, RowCount: 1}
	for _, x := range t.plan.Returns {
		v, err := x.Eval(&t.r.env)
		if err == nil {
			err = t.r.env.Retain(2 * (4 + len(v)))
		}
		if err != nil {
			return err
		}
		if plan.IsUnset(v) {
			v = nil
		}
		t.result.Rows = types.AppendElement(t.result.Rows, v)
	}
	return nil
}

// write builds the mutations. A statement that reads its row sees the writes before it.
func (t *transaction) write(pages [][]byte, stamp int64) (writes []coordinator.Write, err error) {
	guard := rowGuard{r: t.r}
	pages = slices.Clone(pages)
	reads := t.reads[len(t.reads)-len(pages):]
	unseen := make([][]*row.Mutation, len(pages))
	for i := range t.steps {
		s, state := &t.steps[i], txn.Contents{}
		at := t.place[s.id()]
		if s.w.ReadsRow || s.w.ListReads > 0 {
			if pages[at], err = txn.PageAfter(s.w.Table, pages[at:at+1], unseen[at]...); err != nil {
				return nil, err
			}
			state.Rows, unseen[at] = map[string]row.View{}, nil
			if _, err := state.Add(s.w.Table, pages[at]); err != nil {
				return nil, err
			}
		}
		earlier := len(writes)
		if writes, err = t.r.build(writes, s, stamp+2*int64(i), &state); err != nil {
			return nil, err
		}
		if len(writes) > earlier {
			var missing int
			if writes, missing, err = guard.admit(writes, s.w, s.rowRules, pages[at]); err != nil {
				return nil, err
			}
			if missing > 0 && txn.StopsBeforeFirstRow(&reads[at].Spec, s.w.Table.Unreadable(), pages[at]) {
				return nil, txn.ErrNeedsFirstRow
			}
		}
		if len(writes) > earlier {
			unseen[at] = append(unseen[at], new(writes[earlier].Mutation))
		}
		if err := t.r.ctx.Err(); err != nil {
			return nil, err
		}
	}
	return guard.finish(writes)
}
