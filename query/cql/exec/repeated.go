package exec

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

var (
	// A repeatedInsert allocates for at most this many rows at a time, and at most for this many bytes.
	repeatedRows  = sizes.Vary("exec.repeatedRows", 64, 1)
	repeatedBytes = sizes.Vary("exec.repeatedBytes", 32<<10, 256)
)

// plainRowBytes and plainCellBytes bound what row.AppendPlain adds to the values, once and for each cell.
const plainRowBytes, plainCellBytes = 16, 6

// repeatedInsert builds the rows of a batch that runs one prepared INSERT many times, as loaders do.
// What depends only on the statement was checked for the batch's first row. It never reports an error: any row that is
// unusual or wrong is left to request.mutations.
type repeatedInsert struct {
	r     *request
	plan  *plan.Plan
	w     *plan.Write
	cells []plan.Cell // by ascending column id
	flat  bool        // no bound value has to be converted

	first, last int64 // the ticks that may be written to a series table
	checked     int64 // the last write timestamp that passed mutator.checkStamp; 0: none

	columns []row.ColumnID
	ends    []int
	values  []byte
	nulls   []row.ColumnID
	builder row.Builder // for a row with nulls
	room    []byte      // for fragments
	entries []row.Entry // likewise
}

// repeatInsert returns nil unless a statement, which has just run, writes bound values to one plain row.
func (r *request) repeatInsert(p *plan.Plan, w *plan.Write) *repeatedInsert {
	t := w.Table
	if !w.Marker || w.JSON != nil || !w.Plain() || p.Calls || len(w.Statics) > 0 || w.Checks != nil ||
		w.TTL == nil && t.Options.DefaultTTL > 0 || t.HasSpellings() || r.x.guards.Load().values || t.Compact || len(t.Views) > 0 ||
		len(p.FloatKeys) > 0 || r.params.Level == consistency.Any {
		return nil
	}
	for _, c := range w.Cells {
		of := c.Column.Type
		if c.Op != plan.CellSet || c.Value == nil || c.Value.Op != plan.OpMarker || c.Column.Mask != nil ||
			of.Kind == types.Vector || of.IsMultiCell() || of.IsStoredArray() {
			return nil
		}
	}
	if !fault.RepeatedInserts.Take() {
		return nil
	}
	x := &repeatedInsert{r: r, plan: p, w: w, cells: slices.Clone(w.Cells)}
	x.columns, x.ends = make([]row.ColumnID, 0, len(x.cells)+1), make([]int, 0, len(x.cells)+1)
	valueBytes := 0 // the next rows are probably like the first
	for _, v := range r.env.Values {
		valueBytes += len(v)
	}
	x.values = make([]byte, 0, min(valueBytes, repeatedBytes/8))
	slices.SortFunc(x.cells, func(a, b plan.Cell) int { return cmp.Compare(a.Column.ID, b.Column.ID) })
	x.flat = !slices.ContainsFunc(p.Markers, func(m plan.ColumnSpec) bool { return len(m.Type.Elems) > 0 || hasJSON(m.Type) })
	if t.Series != nil {
		x.first, x.last = t.Series.PointRange(r.sources().Now())
	}
	return x
}

// write returns what request.mutations would for a statement of the batch, or reports false. left is the number of
// statements from this one on.
func (x *repeatedInsert) write(item *BatchItem, left int) (_ coordinator.Write, ok bool) {
	r, t := x.r, x.w.Table
	if item.Plan != x.plan || !x.bind(item) {
		return coordinator.Write{}, false
	}
	defer r.scratch.ReleaseTo(r.scratch.Used())
	partition, single, _ := x.w.Where.Single(&r.env) // not single after an error
	clustering, one, _ := x.w.Where.Row(&r.env)      // likewise
	stamp, stamped := x.stamp()
	if !single || !one || t.IsEmptyKey(partition.Key) || !x.isInTime(clustering) || !stamped || x.mayExpire() || !x.gather() {
		return coordinator.Write{}, false
	}
	rows, size := min(repeatedRows, left), plainRowBytes+plainCellBytes*(len(x.columns)+len(x.nulls))+len(x.values)
	if cap(x.room)-len(x.room) < size {
		x.room = make([]byte, 0, min(rows*size, repeatedBytes))
	}
	if len(x.entries) == 0 {
		if x.entries = make([]row.Entry, rows); r.ctx.Err() != nil {
			return coordinator.Write{}, false
		}
	}
	start := len(x.room)
	x.room = x.appendRow(x.room, stamp)
	x.entries[0] = row.Entry{Clustering: clustering, Fragment: slices.Clip(x.room[start:])}
	m := row.Mutation{Storage: t.Storage, Token: partition.Token, Key: partition.Key, Rows: x.entries[:1:1]}
	x.entries = x.entries[1:]
	return coordinator.Write{Table: t, Mutation: m}, r.env.Retain(mutationCopies*m.Size()) == nil
}

// appendRow writes the cells that gather has collected.
func (x *repeatedInsert) appendRow(dst []byte, stamp int64) []byte {
	if len(x.nulls) == 0 {
		return row.AppendPlain(dst, stamp, x.columns, x.ends, x.values)
	}
	x.builder.Reset()
	start, nulls := 0, x.nulls
	addNullsBefore := func(place int) {
		for ; len(nulls) > 0 && (place == len(x.columns) || nulls[0] < x.columns[place]); nulls = nulls[1:] {
			x.builder.Add(row.Cell{Column: nulls[0], Kind: row.Tombstone, Timestamp: stamp})
		}
	}
	for i, id := range x.columns {
		addNullsBefore(i)
		x.builder.Add(row.Cell{Column: id, Kind: row.Live, Timestamp: stamp, Expiry: row.NoExpiry, Value: x.values[start:x.ends[i]]})
		start = x.ends[i]
	}
	addNullsBefore(len(x.columns))
	return x.builder.Append(dst)
}

// isInTime is false for a point that a series table may refuse.
func (x *repeatedInsert) isInTime(clustering []byte) bool {
	if x.w.Table.Series == nil {
		return true
	}
	tick, timed := x.w.Table.PointTime(clustering)
	return timed && x.first <= tick && tick <= x.last
}

// bind is request.bind for a later statement with the same plan.
func (x *repeatedInsert) bind(item *BatchItem) bool {
	markers := x.plan.Markers
	if !x.flat || len(item.Values) != len(markers) || item.Unset != nil && len(item.Unset) != len(markers) {
		return x.r.bind(x.plan, item.Values, item.Unset, nil) == nil
	}
	for i, v := range item.Values {
		t := markers[i].Type
		anyBits := len(v) == 8 && (t.Kind == types.Double || t.Kind == types.Bigint)
		if !anyBits && t.Validate(v) != nil || x.r.checkMicros(&markers[i], v) != nil {
			return false
		}
	}
	x.r.env.Values, x.r.env.Unset = item.Values, item.Unset
	return true
}

// stamp returns the bound statement's write timestamp, if it is valid.
func (x *repeatedInsert) stamp() (stamp int64, ok bool) {
	stamp = x.r.timestamp()
	if x.w.Timestamp != nil {
		v, err := x.w.Timestamp.Eval(&x.r.env)
		if err != nil || plan.IsUnset(v) || len(v) != 8 {
			return 0, false
		}
		stamp = types.Int64(v)
	}
	if stamp != x.checked || stamp == 0 {
		if m := (mutator{r: x.r, w: x.w, stamp: stamp}); m.checkStamp() != nil {
			return 0, false
		}
		x.checked = stamp
	}
	return stamp, true
}

// mayExpire reports whether the bound statement has a TTL other than 0. An import binds one for every row.
func (x *repeatedInsert) mayExpire() bool {
	if x.w.TTL == nil {
		return false
	}
	v, err := x.w.TTL.Eval(&x.r.env)
	return err != nil || plan.IsUnset(v) || len(v) != 4 || types.Int32(v) != 0
}

// gather collects the bound statement's cells. It reports false for a large row.
func (x *repeatedInsert) gather() bool {
	env := &x.r.env
	columns, ends, values := append(x.columns[:0], row.Marker), append(x.ends[:0], 0), x.values[:0]
	x.nulls = x.nulls[:0]
	for i := range x.cells {
		c := &x.cells[i]
		if env.Unset != nil && env.Unset[c.Value.Index] {
			continue
		}
		v := env.Values[c.Value.Index]
		if v == nil {
			x.nulls = append(x.nulls, c.Column.ID)
			continue
		}
		if len(values)+len(v) > repeatedBytes/8 {
			return false
		}
		values = append(values, v...)
		columns, ends = append(columns, c.Column.ID), append(ends, len(values))
	}
	x.columns, x.ends, x.values = columns, ends, values
	return true
}
