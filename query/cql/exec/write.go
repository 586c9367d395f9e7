package exec

import (
	"encoding/binary"
	"math"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func (r *request) write(w *plan.Write) (*Result, error) {
	if w.If != nil {
		return r.conditionalWrite(w)
	}
	if err := checkWriteLevel(w, r.params.Level); err != nil {
		return nil, err
	}
	if err := r.guardWriteLevel(); err != nil {
		return nil, err
	}
	counted := r.params.CountRows && r.plan.Kind != "INSERT"
	if w.Table.Transactional() && !counted {
		_, err := r.writeInRound(w)
		return &Result{Kind: ResultVoid}, err
	}
	req := &coordinator.WriteRequest{Level: r.params.Level, Kind: kindOf(w), Trace: r.trace}
	if w.Plain() && !counted && r.params.Buffer == nil {
		r.borrowBuffer(req)
	}
	var err error
	if req.Writes, err = r.mutations(nil, w, r.timestamp()); err != nil {
		return nil, err
	}
	if counted {
		return r.sendCounted(w, req)
	}
	if err := r.send(req); err != nil {
		return nil, err
	}
	return &Result{Kind: ResultVoid}, nil
}

// rowOverhead is a generous guess at what a row's encoding adds to its bound values. A larger row gets fresh memory.
const rowOverhead = 1 << 10

// borrowBuffer has a write of large values build its row in reused memory.
func (r *request) borrowBuffer(req *coordinator.WriteRequest) {
	if size := r.params.ValueBytes() + rowOverhead; buffers.Reuses(size) {
		buffer := buffers.Get(size)
		r.env.Room, req.Spent = buffer, func() { buffers.Put(buffer) }
	}
}

func checkWriteLevel(w *plan.Write, l consistency.Level) error {
	serial := l == consistency.Serial || l == consistency.LocalSerial
	switch {
	case w.Counter && serial:
		return wire.Errorf(wire.CodeInvalid, "Counter operations are inherently non-serializable")
	case w.Counter && l == consistency.Any:
		return wire.Errorf(wire.CodeInvalid, "Consistency level ANY is not yet supported for counter table %s", w.Table.Name)
	case serial:
		return wire.Errorf(wire.CodeInvalid, "You must use conditional updates for serializable writes")
	}
	return nil
}

// kindOf is the kind of a single statement's request.
func kindOf(w *plan.Write) coordinator.WriteKind {
	if w.Counter {
		return coordinator.WriteCounter
	}
	return coordinator.WriteSimple
}

func (r *request) send(req *coordinator.WriteRequest) error {
	if len(req.Writes)+len(req.Points) == 0 {
		return nil // only unset values: nothing to write
	}
	if r.generated != nil {
		if err := r.checkGeneratedKeys(); err != nil {
			return err
		}
	}
	w := r.x.newWaiter()
	r.x.cluster.Write(r.ctx, req, w.onWrite)
	_, err := w.wait()
	r.params.Effects.Note(err)
	return withRetryAdvice(req, err)
}

// mutations appends what a planned write comes to: one mutation for each partition it names. stamp is used where the
// statement has no timestamp of its own.
func (r *request) mutations(dst []coordinator.Write, w *plan.Write, stamp int64) ([]coordinator.Write, error) {
	m := mutator{r: r, w: w, stamp: stamp, b: builders.Get().(*row.Builder)}
	defer m.release()
	defer r.scratch.ReleaseTo(r.scratch.Used())
	if w.JSON != nil {
		planned, err := r.fromJSON(w)
		if err != nil {
			return nil, err
		}
		planned.Checks, m.w = w.Checks, planned
	}
	if err := r.guardWrite(m.w); err != nil {
		return nil, err
	}
	if err := m.options(); err != nil {
		return nil, err
	}
	if len(m.w.Where.Tokens) == 0 {
		if p, ok, err := m.w.Where.Single(&r.env); err != nil {
			return nil, err
		} else if ok {
			return m.append(dst, p)
		}
	}
	partitions, err := m.w.Where.Partitions(&r.env)
	if err == nil && len(partitions) == 0 { // what is null or unset is refused all the same
		_, _, err = m.w.Where.Slices(&r.env)
	}
	for i := 0; i < len(partitions) && err == nil; i++ {
		dst, err = m.append(dst, partitions[i])
	}
	return dst, err
}

// append appends one partition's mutation, if it comes to anything.
func (m *mutator) append(dst []coordinator.Write, p plan.Partition) ([]coordinator.Write, error) {
	mark := m.r.scratch.Used()
	mutation, err := m.partition(p)
	m.r.scratch.ReleaseTo(mark)
	if err != nil {
		return nil, err
	}
	if mutation.Header == nil && len(mutation.Rows) == 0 {
		return dst, nil
	}
	m.noteGeneratedKey(p, &mutation)
	m.warnOfRemains(p)
	m.warnOfSoleHint(p)
	size := mutation.Size()
	if size > MaxMutation {
		return nil, wire.Errorf(wire.CodeInvalid, "Mutation of %d bytes is too large for the maximum size of %d", size, MaxMutation)
	}
	if err := m.r.env.Retain(mutationCopies * size); err != nil {
		return nil, err
	}
	return m.deleteRollups(append(dst, coordinator.Write{Table: m.w.Table, Mutation: mutation}), p)
}

// mutator builds one statement's mutations.
type mutator struct {
	r         *request
	w         *plan.Write
	stamp     int64
	ttl       int32
	expiry    int64
	salt      [16]byte // keeps list elements apart; drawn when first needed, as arrival is
	index     int
	earlier   int   // list elements of the round's earlier statements
	arrival   int64 // µs by the cluster's clock: the place of list elements
	b         *row.Builder
	repeats   int           // how many more times counters and lists are written (staticFragment)
	collected int           // bytes of the collection that is being written, for the guardrails
	refused   error         // by a guardrail of values
	before    txn.Contents  // of the partition, where lists are looked into
	given     *txn.Contents // what it is, where it was read already
	now       row.View      // the row, or the statics, being written: of before
}

// builders are used again: a builder keeps the room of its cells.
var builders = sync.Pool{New: func() any { return new(row.Builder) }}

func (m *mutator) release() {
	m.b.Reset()
	builders.Put(m.b)
}

// options evaluates USING.
func (m *mutator) options() error {
	env := &m.r.env
	if m.w.Timestamp != nil {
		v, err := m.w.Timestamp.Eval(env)
		switch {
		case err != nil:
			return err
		case plan.IsUnset(v):
		case v == nil || len(v) != 8:
			return dberr.With(dberr.NullValue, m.w.Timestamp.Errorf("Invalid null value of timestamp"))
		default:
			m.stamp = types.Int64(v)
			if err := m.allow(m.w.TimestampNeeds()); err != nil {
				return err
			}
		}
	}
	if err := m.checkStamp(); err != nil {
		return err
	}
	m.ttl = m.w.Table.Options.DefaultTTL
	if m.w.TTL != nil {
		v, err := m.w.TTL.Eval(env)
		switch {
		case err != nil:
			return err
		case plan.IsUnset(v):
		case len(v) != 4:
			m.ttl = 0
		default:
			m.ttl = types.Int32(v)
		}
	}
	switch {
	case m.ttl < 0:
		return m.badTTL("A TTL must be greater or equal to 0, but was %d", m.ttl)
	case m.ttl > schema.MaxTTL:
		return m.badTTL("ttl is too large. requested (%d) maximum (%d)", m.ttl, schema.MaxTTL)
	case m.ttl > 0:
		m.expiry = env.Now + int64(m.ttl)
	}
	return nil
}

// checkStamp checks a timestamp that is not this node's own.
func (m *mutator) checkStamp() error {
	if m.stamp == m.r.stamp {
		return nil
	}
	// The node's own timestamps stay ahead after its clock was, and later writes are above those.
	now := m.r.x.cluster.Seconds()
	if m.stamp > now*1e6+MaxAhead.Microseconds() && m.stamp > m.r.x.cluster.Timestamp() && !m.r.keepsFuture(m.stamp) {
		return m.badTimestamp("Timestamp %d (microseconds) is more than %s ahead of now (%d seconds since 1970): "+
			"later writes could not overwrite or delete this data", m.stamp, MaxAhead, now)
	}
	if m.stamp == math.MinInt64 {
		return m.badTimestamp("Timestamp %d is out of range: it must be greater than this value", m.stamp)
	}
	m.r.warnIfBehindNode(m.stamp)
	return nil
}

// badTTL and badTimestamp point at the USING they come from, if it is that.
func (m *mutator) badTTL(format string, args ...any) error {
	if m.w.TTL != nil {
		return m.w.TTL.Errorf(format, args...)
	}
	return invalid(format, args...)
}

func (m *mutator) badTimestamp(format string, args ...any) error {
	if m.w.Timestamp != nil {
		return m.w.Timestamp.Errorf(format, args...)
	}
	return invalid(format, args...)
}

func (m *mutator) partition(p plan.Partition) (row.Mutation, error) {
	t := m.w.Table
	out := row.Mutation{Storage: t.Storage, Token: p.Token, Key: p.Key}
	if m.given != nil {
		m.before = *m.given
	} else if m.w.ListReads > 0 {
		if err := m.read(p); err != nil {
			return out, err
		}
	}
	h := row.EmptyHeader
	if len(m.w.Statics) > 0 {
		m.now = m.before.Static
		static, err := m.staticFragment()
		if err != nil {
			return out, err
		}
		h.Static = static
	}
	var err error
	switch {
	case m.w.Remove == plan.RemovePartition:
		h.Deletion = m.stamp
	case m.w.Remove == plan.RemoveRange:
		err = m.ranges(&h)
	case m.w.Remove == plan.RemoveRows || len(m.w.Cells) > 0 || m.w.Marker:
		if out.Rows, err = m.rows(); err == nil {
			err = m.finishKeys(p.Key, out.Rows)
		}
	}
	if err == nil && t.Series != nil {
		err = m.checkPoints(out.Rows)
	}
	if err == nil && m.w.Checks != nil {
		err = constraints.CheckWrite(m.w, &out, h.Static, m.r.env.Now)
	}
	if err == nil && !h.IsEmpty() {
		out.Header = h.Append(nil)
	}
	return out, err
}

func (m *mutator) ranges(h *row.Header) error {
	slices, _, err := m.w.Where.Slices(&m.r.env)
	for _, s := range slices {
		h.Ranges = append(h.Ranges, row.RangeDeletion{Start: s.Start, End: s.End, Timestamp: m.stamp})
	}
	return err
}

// rows gives the entries of the rows that the clustering restrictions name: all columns are restricted by = or IN.
func (m *mutator) rows() ([]row.Entry, error) {
	if m.w.ListReads == 0 {
		if key, ok, err := m.w.Where.Row(&m.r.env); err != nil {
			return nil, err
		} else if ok {
			return m.oneRow(key)
		}
	}
	slices, empty, err := m.w.Where.Slices(&m.r.env)
	if err != nil || empty {
		return nil, err
	}
	if m.w.ListReads > 0 {
		return m.eachRow(slices)
	}
	fragment, err := m.sameFragment()
	if err != nil || len(fragment) == 0 {
		return nil, err
	}
	if len(slices) == 0 {
		return []row.Entry{{Clustering: []byte{}, Fragment: fragment}}, nil
	}
	entries := make([]row.Entry, len(slices))
	for i, s := range slices {
		entries[i] = row.Entry{Clustering: s.Start, Fragment: fragment}
	}
	return entries, nil
}

// sameFragment is what is written to all rows.
func (m *mutator) sameFragment() ([]byte, error) {
	m.b.Reset()
	if m.w.Remove == plan.RemoveRows {
		m.b.Delete(m.stamp)
	}
	return m.fragment(m.w.Cells, m.w.Marker)
}

// oneRow gives the entry of the only row.
func (m *mutator) oneRow(clustering []byte) ([]row.Entry, error) {
	fragment, err := m.sameFragment()
	if err != nil || len(fragment) == 0 {
		return nil, err
	}
	entries := append(m.r.rows[:0], row.Entry{Clustering: clustering, Fragment: fragment})
	m.r.rows = nil
	return entries, nil
}

// fragment builds a row's or the statics' cells.
func (m *mutator) fragment(cells []plan.Cell, marker bool) ([]byte, error) {
	if m.w.Remove != plan.RemoveRows {
		m.b.Reset()
	}
	if marker {
		m.b.Add(m.live(row.Marker, nil, nil))
	}
	for i := range cells {
		if err := m.cell(&cells[i]); err != nil {
			return nil, err
		}
	}
	if m.refused != nil {
		return nil, m.refused
	}
	return m.r.env.Keep(func(dst []byte) ([]byte, error) { return m.b.Append(dst), nil })
}

func (m *mutator) live(id row.ColumnID, path, value []byte) row.Cell {
	return row.Cell{Column: id, Kind: row.Live, Timestamp: m.stamp, Expiry: m.expiry, TTL: m.ttl, Path: path, Value: value}
}

func (m *mutator) dead(id row.ColumnID, path []byte) row.Cell {
	return row.Cell{Column: id, Kind: row.Tombstone, Timestamp: m.stamp, Path: path}
}

func (m *mutator) cell(c *plan.Cell) error {
	if c.Op.Reads() {
		return m.listCell(c)
	}
	id, multi := c.Column.ID, c.Column.Type.IsMultiCell()
	if c.Op == plan.CellDelete {
		if multi || m.w.Counter {
			m.b.Add(row.Cell{Column: id, Kind: row.ComplexTombstone, Timestamp: m.stamp})
		} else {
			m.b.Add(m.dead(id, nil))
		}
		return nil
	}
	var v []byte
	var err error
	if c.Value != nil {
		if v, err = c.Value.Eval(&m.r.env); err != nil {
			return err
		}
	}
	if plan.IsUnset(v) {
		return m.allow(m.w.UnsetNeeds(c.Column, &m.r.env))
	}
	if err := m.chargeCells(c.Column.Type, v); err != nil {
		return err
	}
	if m.w.Counter {
		return m.increment(c, v)
	}
	if multi {
		return m.complex(c, v)
	}
	if v == nil {
		m.b.Add(m.dead(id, nil))
		return nil
	}
	m.guardItems(c.Column, v)
	m.put(c.Column, nil, v)
	m.guardCollected(c.Column)
	return nil
}

// increment adds to a counter, or takes from it.
func (m *mutator) increment(c *plan.Cell, v []byte) error {
	if len(v) != 8 {
		return dberr.With(dberr.NullValue, c.Value.Errorf("Invalid null value for counter increment"))
	}
	by := types.Int64(v)
	if c.Op == plan.CellDecrement {
		if by == math.MinInt64 {
			return c.Value.Errorf("The negation of %d overflows supported counter precision (signed 8 bytes integer)", by)
		}
		by = -by
	}
	times := int64(m.repeats + 1)
	if by*times/times != by {
		return c.Value.Errorf("Integer overflow: adding %d for each of %d rows is out of range for a counter", by, times)
	}
	by *= times
	m.r.increments++
	m.b.Add(row.Cell{Column: c.Column.ID, Kind: row.Counter, Value: row.AppendShard(nil, row.Increment(m.r.increments, m.stamp, by))})
	return nil
}

// complex writes to a collection or user type that isn't frozen.
func (m *mutator) complex(c *plan.Cell, v []byte) error {
	id := c.Column.ID
	switch c.Op {
	case plan.CellSet:
		// The deletion lies one microsecond before the new elements, or it would cover them; so it does before none.
		m.b.Add(row.Cell{Column: id, Kind: row.ComplexTombstone, Timestamp: m.stamp - 1})
		return m.elements(c.Column, v, false)
	case plan.CellAppend, plan.CellPrepend:
		return m.elements(c.Column, v, c.Op == plan.CellPrepend)
	case plan.CellField:
		path := binary.BigEndian.AppendUint16(nil, uint16(c.Field))
		if v == nil {
			m.b.Add(m.dead(id, path))
		} else {
			m.put(c.Column, path, v)
		}
		return nil
	case plan.CellRemove:
		for it := c.Value.Type.Elements(v); it.Next(); {
			m.b.Add(m.dead(id, it.Value()))
		}
		return nil
	}
	key, err := c.Key.Eval(&m.r.env)
	if err != nil {
		return err
	}
	switch {
	case plan.IsUnset(key):
		return c.Key.Errorf("Invalid unset map key for column %s", c.Column.Name)
	case key == nil:
		return c.Key.Errorf("Invalid null map key for column %s", c.Column.Name)
	case c.Op == plan.CellDeleteKey || v == nil:
		m.b.Add(m.dead(id, key))
	default:
		m.put(c.Column, key, v)
	}
	return nil
}

// elements adds a collection's elements, or a user type's fields, as cells of their own.
func (m *mutator) elements(col *schema.Column, v []byte, prepend bool) (err error) {
	if col.Type.Kind == types.List {
		if v, err = m.repeated(v); err != nil {
			return err
		}
	}
	n := 0
	if prepend {
		n = types.Count(v)
	} else {
		m.guardItems(col, v)
		defer m.guardCollected(col)
	}
	for it := col.Type.Elements(v); it.Next(); {
		value := it.Value()
		switch col.Type.Kind {
		case types.Set:
			m.put(col, value, nil)
		case types.Map:
			it.Next()
			m.put(col, value, it.Value())
		case types.List:
			m.put(col, m.listPath(prepend, n-it.Index()), value)
		default:
			if value != nil {
				m.put(col, binary.BigEndian.AppendUint16(nil, uint16(it.Index())), value)
			}
		}
	}
	return nil
}

// listPath is the place of a list's element. Elements lie in the order in which their statements came to coordinators, those put in front before
// all others, later ones first:
//
//	| ±arrival, sign bit inverted, 8 | number in the statement, 2 | salt, 6 |
//
// A number that two bytes cannot hold stops at their limit, and goes on in the first three bytes of the salt.
//
// Arrival is a tick of the cluster's clock of the statement's own, never its timestamp: two appends of one timestamp, as all of a batch have it, would
// interleave, and one with an older timestamp would not stand at the end.
func (m *mutator) listPath(prepend bool, left int) []byte {
	if m.salt == ([16]byte{}) {
		m.salt, m.arrival = m.r.sources().UUID(), m.r.tick()
		if e := m.r.evaluation; e != nil { // in the order of the rounds, whatever the clocks say
			m.arrival, m.earlier = e.stamp, e.listed
		}
	}
	if e := m.r.evaluation; e != nil {
		e.listed++
	}
	at, number := m.arrival, m.earlier+m.index
	if prepend {
		// A list is read from its end backwards when it is put in front: [a, b] + c gives a, b, c.
		at, number = -m.arrival, math.MaxUint16-m.earlier-left
	}
	m.index++
	path := binary.BigEndian.AppendUint64(nil, uint64(at)^(1<<63))
	path = append(binary.BigEndian.AppendUint16(path, uint16(min(max(number, 0), math.MaxUint16))), m.salt[:6]...)
	beyond := number - math.MaxUint16
	if prepend {
		beyond = 1<<24 - 1 + number
	}
	if prepend && number <= 0 || !prepend && beyond >= 0 {
		copy(path[10:], []byte{byte(beyond >> 16), byte(beyond >> 8), byte(beyond)})
	}
	return path
}

// maxKeptTimestamp is the year 2116 in nanoseconds. It leaves room for conditional writes, which are stamped above what
// they read.
const maxKeptTimestamp = 1 << 62

// keepsFuture reports whether a timestamp beyond MaxAhead is accepted, as an import asks for another database's cells.
// Clocks and purge horizons never follow the timestamps of cells, so only the partition that is written is affected.
func (r *request) keepsFuture(timestamp int64) bool {
	if !r.params.FutureTimestamps || timestamp > maxKeptTimestamp {
		return false
	}
	me, err := r.asker()
	return err == nil && me.superuser()
}
