package distributed

import (
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
)

// volatileLocking is a run of a Lock whose input would give other rows a second time. As in PostgreSQL, rows are locked
// as they come, and the input runs again only for those that have changed.
type volatileLocking struct {
	*locking
	tables   []*locking // this Lock and those directly below it
	outcomes map[string]*lockOutcome
	counted  int // the rows that count towards the limit
	memory   eval.Account
}

// lockOutcome is shared by the rows of the input that come from the same rows of the locked tables.
type lockOutcome struct {
	keys                        []candidate // by table
	skipped, changed, rechecked bool
	uncounted                   int // The recheck gives its rows at once, but each counts only in its place.
}

func (r *locking) lockVolatile() {
	v := &volatileLocking{locking: r, outcomes: map[string]*lockOutcome{}, memory: eval.Account{Run: r.x}}
	defer v.memory.Free()
	for l := r.l; l != nil; l, _ = l.Input.(*sql.Lock) {
		if l == r.l || r.mayLock(r.x, l, r.need) {
			table := &locking{query: r.query, x: r.x, l: l, need: l.Compared(r.need)}
			v.tables, r.need = append(v.tables, table), r.need.Or(table.need)
		}
	}
	wanted := r.l.Wanted(r.x)
	for b := range operators.RowsOf(r.x, r.l.Candidates(), r.need) {
		r.confirmReads(r.x.Ctx)
		for from, to := 0, 0; from < b.N; from = to {
			to = min(b.N, from+r.atOnce(wanted-v.counted))
			if !v.lockAndGive(b.Slice(from, to)) || r.l.Order != nil && v.counted >= wanted {
				return
			}
		}
	}
}

// outcomesOf returns the outcome of each row, and the rows whose outcomes are new.
func (v *volatileLocking) outcomesOf(b *eval.Batch) (list []*lockOutcome, fresh []int) {
	names, keys := make([]string, b.N), make([][]candidate, b.N)
	for _, t := range v.tables {
		for i, c := range keysOf(t.l.Scan.Table, columnsOf(b, t.l.Key)) {
			names[i], keys[i] = names[i]+strconv.Quote(c.name()), append(keys[i], c)
		}
	}
	for i, name := range names {
		if v.outcomes[name] == nil {
			v.outcomes[name], fresh = &lockOutcome{keys: keys[i]}, append(fresh, i)
			v.memory.Grow(candidateBytes*len(v.tables) + 2*len(name))
		}
		list = append(list, v.outcomes[name])
	}
	return list, fresh
}

// lockAndGive handles some rows of the input, in their order. It reports whether more are wanted.
func (v *volatileLocking) lockAndGive(b *eval.Batch) (open bool) {
	outcomes, fresh := v.outcomesOf(b)
	v.decide(b, outcomes, fresh)
	for len(outcomes) > 0 {
		o, from, n := outcomes[0], b.N-len(outcomes), 1
		switch {
		case o.skipped:
		case o.changed:
			if !o.rechecked && !v.recheck(o) {
				return false
			}
			if o.uncounted > 0 {
				o.uncounted--
				v.counted++
			}
		default:
			for n < len(outcomes) && !outcomes[n].skipped && !outcomes[n].changed {
				n++
			}
			if v.counted += n; !v.yield(b.Slice(from, from+n)) {
				return false
			}
		}
		outcomes = outcomes[n:]
	}
	return true
}

// decide locks the fresh rows of a batch, and compares them with their newest versions.
func (v *volatileLocking) decide(b *eval.Batch, outcomes []*lockOutcome, fresh []int) {
	for number, t := range v.tables {
		rows := slices.DeleteFunc(slices.Clone(fresh), func(i int) bool {
			return outcomes[i].skipped || outcomes[i].keys[number].values == nil
		})
		var keys []candidate
		held, newest, columns := map[string]bool{}, map[string]bool{}, t.need.List()
		for _, i := range rows {
			c := outcomes[i].keys[number]
			if _, listed := held[c.name()]; !listed {
				held[c.name()], keys = false, append(keys, c)
			}
		}
		keys = v.lockRows(v.x, t.l, keys)
		for _, c := range keys {
			held[c.name()] = true
		}
		version := func(b *eval.Batch, i int) string { return string(b.Slice(i, i+1).AppendRows(nil, columns)) }
		if len(keys) > 0 && t.need.In(operators.Outputs(t.l)) {
			defer t.restrictScan(keys)()
			for now := range operators.RowsOf(v.x, t.l.Scan.Unfiltered(), t.need) {
				for i := range now.N {
					newest[version(now, i)] = true
				}
			}
		}
		for _, i := range rows {
			o := outcomes[i]
			o.skipped = !held[o.keys[number].name()]
			o.changed = o.changed || len(newest) == 0 || !newest[version(b, i)]
		}
	}
}

// recheck gives the input for the newest versions of an outcome's rows. It reports whether more rows are wanted.
func (v *volatileLocking) recheck(o *lockOutcome) (open bool) {
	reading := v.reading // The first run is still under way, and its scans must not guide the joins of this one.
	o.rechecked, v.reading = true, nil
	defer func() { v.reading = reading }()
	defer operators.SuspendSieves(v.x)()
	for number, t := range v.tables {
		if o.keys[number].values != nil {
			defer t.restrictScan(o.keys[number : number+1])()
		}
	}
	for b := range operators.RowsOf(v.x, v.l.Candidates(), v.need) {
		for number, t := range v.tables { // A scan is not restricted for a row without a key.
			var picked []int32
			for i, c := range keysOf(t.l.Scan.Table, columnsOf(b, t.l.Key)) {
				if c.name() == o.keys[number].name() {
					picked = append(picked, int32(i))
				}
			}
			b = b.PickAscending(picked)
		}
		if o.uncounted += b.N; b.N > 0 && !v.yield(b) {
			return false
		}
	}
	return true
}
