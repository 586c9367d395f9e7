package ingest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Commit creates what the points need, and writes them. After an error some may have been written; writing them again
// is harmless.
func (w *Writer) Commit() (Result, error) {
	err := w.commit()
	w.service.written.Add(int64(w.result.Written))
	if err == nil { // else the sender repeats them
		w.service.rejected.Add(int64(w.result.Rejected))
	}
	return w.result, err
}

func (w *Writer) commit() error {
	if w.target.Sharer != (Source{}) && len(w.points) > 0 {
		if err := w.service.checkSharing(w.target.Sharer); err != nil {
			return err
		}
	}
	var ready []*Table
	for _, t := range w.tables {
		if t.points == 0 {
			continue
		}
		ok, err := t.prepare()
		if err != nil {
			return err
		}
		if ok {
			ready = append(ready, t)
		}
	}
	e := encoder{w: w, timestamp: w.service.exec.Cluster().Timestamp()}
	e.batch.Sections = w.encoded
	defer func() { w.encoded = e.batch.Sections }()
	for _, t := range ready {
		if err := e.table(t); err != nil {
			return err
		}
	}
	return e.send()
}

// prepare finds the table's columns after it has tried to create them, and rejects the points that cannot be written.
// It reports whether the table exists.
func (t *Table) prepare() (exists bool, err error) {
	w := t.w
	refused := t.create()
	if refused != nil && !lasting(refused) {
		return false, refused
	}
	if refused != nil && t.checkNames() != nil { // the points must not go to the other source's table
		w.Reject(t.points, refused)
		return false, nil
	}
	before := t.schema
	if t.schema = t.newest(); t.schema == nil {
		if refused == nil {
			return false, errSchemaChanged
		}
		w.Reject(t.points, refused)
		return false, nil
	}
	if t.schema != before {
		l, err := layoutOf(t.schema)
		if err != nil || !l.equal(&t.layout) {
			return false, errSchemaChanged
		}
		t.first, t.last = t.schema.Series.PointRange(w.now)
	}
	if t.schema.ReadOnly {
		return false, errSchemaChanged
	}
	for _, s := range t.shapes {
		if s.points > 0 {
			if s.refusal = t.resolve(s, refused); s.refusal == errSchemaChanged { //nolint:errorlint // it is not wrapped
				return false, s.refusal
			}
		}
	}
	if w.service.active.lacksRoom(w.now, len(t.series)) {
		w.service.freeDeleted(w.ctx, w.now)
	}
	if n := w.service.active.admit(w.now, t); n > 0 {
		w.Reject(n, fmt.Errorf("max series exceeded: %d series were written through this node in the last hour "+
			"(max_active_series), so points of new series of the table %s are dropped. Look for a tag with unique values",
			w.service.active.limit, t.name))
	}
	return true, nil
}

// encoding is how the points of a shape become rows.
type encoding struct {
	refusal error
	ids     []row.ColumnID // for each field
	order   []int          // the fields by ascending id
	fixed   bool           // all values have eight bytes, and no field repeats: row has their form
	row     series.PointShape
}

// resolve fills a shape's encoding, or says why its points are rejected. refused is why columns could not be added.
func (t *Table) resolve(s *shape, refused error) error {
	s.fixed = true
	for i, name := range s.names {
		c, ok := t.schema.Column(name)
		switch {
		case !ok && refused != nil:
			return refused
		case ok && !fits(s.kinds[i], c.Type.Kind):
			return t.conflict(name, s.kinds[i], c.Type.String())
		case !ok || c.Kind != schema.Regular || c.Type.Kind != s.columns[i]:
			return errSchemaChanged
		}
		s.ids, s.order = append(s.ids, c.ID), append(s.order, i)
		s.fixed = s.fixed && (c.Type.Kind == types.Double || c.Type.Kind == types.Bigint)
	}
	slices.SortFunc(s.order, func(a, b int) int { return cmp.Compare(s.ids[a], s.ids[b]) })
	ascending := slices.Compact(slices.Sorted(slices.Values(s.ids)))
	if s.fixed = s.fixed && len(ascending) == len(s.ids); s.fixed {
		s.row = series.NewPointShape(ascending)
	}
	return nil
}

// encoder turns points into batches, and sends them whenever they fill a message.
type encoder struct {
	w         *Writer
	timestamp int64 // the write time of all points
	batch     series.BatchWriter
	message   []coordinator.Points
	bytes     int // in message
	points    int // in message and batch

	sorted     []int32
	values     []uint64
	clustering []byte
	builder    row.Builder
	cells      []byte
	fragment   []byte
	seen       map[row.ColumnID]bool
}

func (e *encoder) table(t *Table) error {
	w := e.w
	e.batch.Reset(t.schema.Storage)
	for _, i := range t.series {
		s := &w.series[i]
		for rest := e.inOrder(t, s); len(rest) > 0; {
			n := 1
			for n < len(rest) && w.points[rest[n]].at == w.points[rest[0]].at {
				n++
			}
			e.batch.Series(s.token, w.text[s.key:s.keyEnd], nil)
			e.row(t, rest[:n])
			rest = rest[n:]
			if e.bytes+len(e.batch.Sections) >= limits.Part {
				e.endBatch(t)
				if err := e.send(); err != nil {
					return err
				}
			}
		}
	}
	e.endBatch(t)
	return nil
}

// inOrder returns the points of a series by time, and those of one time in the sender's order. It rejects those that
// no longer fit the table.
func (e *encoder) inOrder(t *Table, s *seriesState) []int32 {
	points := e.w.points
	e.sorted = e.sorted[:0]
	for i, n := s.first, s.points; n > 0; i, n = points[i].next, n-1 {
		switch p := &points[i]; {
		case t.shapes[p.shape].refusal != nil:
			e.w.Reject(1, t.shapes[p.shape].refusal)
		case p.at.tick < t.first:
			e.w.Reject(1, t.timeError(p.at.tick))
		default:
			e.sorted = append(e.sorted, i)
		}
	}
	if s.unordered {
		slices.SortFunc(e.sorted, func(a, b int32) int {
			x, y := points[a].at, points[b].at
			return cmp.Or(cmp.Compare(x.tick, y.tick), cmp.Compare(x.nanos, y.nanos), cmp.Compare(a, b))
		})
	}
	return e.sorted
}

// row adds the row of points that have the same time.
func (e *encoder) row(t *Table, points []int32) {
	p := &e.w.points[points[0]]
	e.points += len(points)
	e.w.work.Add(e.w.ctx, fieldsCost(len(points)))
	e.clustering = t.layout.appendClustering(e.clustering[:0], p.at)
	if s := t.shapes[p.shape]; s.fixed && len(points) == 1 {
		e.values = e.values[:0]
		for _, i := range s.order {
			e.values = append(e.values, e.w.values[int(p.values)+i])
		}
		e.batch.Point(e.clustering, &s.row, e.timestamp, e.values)
		return
	}
	if e.seen == nil {
		e.seen = map[row.ColumnID]bool{}
	}
	clear(e.seen)
	e.cells = e.cells[:0]
	e.begin()
	size := 0
	for _, index := range slices.Backward(points) { // the last value of a field counts
		p := &e.w.points[index]
		s := t.shapes[p.shape]
		for i, id := range slices.Backward(s.ids) {
			if e.seen[id] {
				continue
			}
			e.seen[id] = true
			value := e.value(s.columns[i], e.w.values[int(p.values)+i])
			e.builder.Add(row.Cell{Column: id, Timestamp: e.timestamp, Value: value})
			if size += len(value); size > MaxPointBytes { // the replicas merge the parts
				e.end()
				e.begin()
				size = 0
			}
		}
	}
	e.end()
}

func (e *encoder) begin() {
	e.builder.Reset()
	e.builder.Add(row.Cell{Column: row.Marker, Timestamp: e.timestamp})
}

func (e *encoder) end() {
	e.fragment = e.builder.Append(e.fragment[:0])
	e.batch.Row(e.clustering, e.fragment)
}

// value returns a value as CQL encodes it.
func (e *encoder) value(column types.Kind, bits uint64) []byte {
	start := len(e.cells)
	switch column {
	case types.Varchar, types.Blob:
		return e.w.text[bits>>32:][:uint32(bits)]
	case types.Boolean:
		e.cells = append(e.cells, byte(bits))
	case types.Int:
		e.cells = binary.BigEndian.AppendUint32(e.cells, uint32(bits))
	case types.Float:
		e.cells = binary.BigEndian.AppendUint32(e.cells, math.Float32bits(float32(math.Float64frombits(bits))))
	default:
		e.cells = binary.BigEndian.AppendUint64(e.cells, bits)
	}
	return e.cells[start:]
}

// endBatch moves the batch into the message. It is copied, because slow replicas and hints outlast the request.
func (e *encoder) endBatch(t *Table) {
	if b := e.batch.Batch; len(b.Sections) > 0 {
		b.Sections = bytes.Clone(b.Sections)
		e.message = append(e.message, coordinator.Points{Table: t.schema, Batch: b, Timestamp: e.timestamp})
		e.bytes += len(b.Sections)
		e.batch.Reset(b.Storage)
	}
}

func (e *encoder) send() error {
	if len(e.message) == 0 {
		return nil
	}
	w := e.w
	if err := w.service.engine.WritePoints(w.ctx, w.session, w.target.Level, e.message); err != nil {
		return err
	}
	w.result.Written += e.points
	e.message, e.bytes, e.points = nil, 0, 0
	return nil
}
