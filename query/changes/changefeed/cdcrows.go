package changefeed

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The values of cdc$operation. An exclusive bound is one more than an inclusive one.
const (
	opUpdate          = 1
	opInsert          = 2
	opDeleteRow       = 3
	opDeletePartition = 4
	opRangeStart      = 5
	opRangeEnd        = 7
)

// errEnough ends the walk through a mutation when the reader wants no more rows.
var errEnough = errors.New("the reader has enough rows")

// cdcRows is the format of a CDC table. An event is one row, or two for a range deletion, and a change is one batch.
type cdcRows struct {
	*encoder
	read   *exec.CDCRead
	stream []byte
	column map[string]int // places in a row of the CDC table

	time     []byte
	sequence int32
	// values is the last row. It is held back until it is known whether it ends the batch.
	values    [][]byte
	timestamp int64
}

func newCDCRows(read *exec.CDCRead, stream int) *cdcRows {
	r := &cdcRows{encoder: newEncoder(read.Base, read.Masks, nil), read: read, stream: plan.CDCStream(stream), column: map[string]int{}}
	r.format = r
	for i, c := range read.Table.Columns {
		r.column[c.Name] = i
	}
	return r
}

// change emits the rows of a mutation.
func (r *cdcRows) change(m *row.Mutation, time []byte) (more bool, err error) {
	r.time, r.sequence = time, 0
	if r.mutation(m); r.values != nil {
		r.set(plan.CDCEndOfBatch, []byte{1})
		r.flush()
	}
	if errors.Is(r.err, errEnough) {
		return false, nil
	}
	return r.err == nil, r.err
}

func (r *cdcRows) flush() {
	if r.values != nil && r.err == nil {
		if more, err := r.read.Emit(r.values, r.timestamp); !r.fail(err) && !more {
			r.fail(errEnough)
		}
	}
	r.values = nil
}

func (r *cdcRows) set(name string, value []byte) { r.values[r.column[name]] = value }

// seen returns a copy of the value that a column has in the current row, as the role may see it.
func (r *cdcRows) seen(c *schema.Column) []byte {
	value := r.env.Row.Value(r.index[c], c)
	if mask := r.masks[c.Name]; mask != nil {
		var err error
		value, err = mask.Eval(&r.env)
		r.fail(err)
	}
	if value == nil {
		return nil
	}
	return append([]byte{}, value...)
}

// begin starts a row with the key that the walk is at.
func (r *cdcRows) begin(operation byte, timestamp int64) {
	r.flush()
	r.values, r.timestamp = make([][]byte, len(r.column)), timestamp
	r.set(plan.CDCStreamID, r.stream)
	r.set(plan.CDCTime, r.time)
	r.set(plan.CDCSequence, types.AppendInt32(nil, r.sequence))
	r.set(plan.CDCOperation, []byte{operation})
	r.sequence++
	for _, c := range r.table.Columns[:len(r.table.PartitionKey)+len(r.env.Row.Clustering)] {
		r.set(c.Name, r.seen(c))
	}
}

func (r *cdcRows) deletion(scope string, timestamp int64, rows *row.RangeDeletion) {
	switch scope {
	case "row":
		r.begin(opDeleteRow, timestamp)
	case "partition":
		r.begin(opDeletePartition, timestamp)
	default:
		start, end := byte(opRangeStart), byte(opRangeEnd)
		if r.splitBound(rows.Start) {
			start++
		}
		if r.begin(start, timestamp); !r.splitBound(rows.End) && len(rows.End) > 0 {
			end++
		}
		r.begin(end, timestamp)
		r.env.Row.Clustering = nil
	}
}

func (r *cdcRows) write(_ string, g *group) {
	if g.cells[0].Column == row.Marker {
		r.begin(opInsert, g.timestamp)
	} else {
		r.begin(opUpdate, g.timestamp)
	}
	if g.expiry != row.NoExpiry {
		r.set(plan.CDCTTL, types.AppendInt64(nil, int64(g.ttl)))
	}
	r.runs(g.cells, func(c *schema.Column, cells []row.Cell, cleared bool) {
		switch {
		case !c.Type.IsMultiCell():
			value := r.seen(c)
			r.set(c.Name, value)
			cleared = value == nil
		case r.masks[c.Name] != nil: // a mask is of the whole value, which a change doesn't have
			cleared = true
		default:
			r.setElements(c, cells)
		}
		if cleared {
			r.set(plan.CDCDeleted+c.Name, []byte{1})
		}
	})
}

// setElements sets what was put into a non-frozen column, and what was removed from it.
func (r *cdcRows) setElements(c *schema.Column, cells []row.Cell) {
	var put, removed []byte
	var puts, removals int
	for i := range cells {
		name := append([]byte{}, cells[i].Path...)
		if c.Type.Kind == types.List {
			name = listKey(name)
		}
		switch cells[i].Kind {
		case row.Live:
			put, puts = types.AppendElement(types.AppendElement(put, name), append([]byte{}, cells[i].Value...)), puts+1
		case row.Tombstone:
			removed, removals = types.AppendElement(removed, name), removals+1
		default:
		}
	}
	sorted := func(column string, count int, elements []byte) {
		of := r.read.Table.Columns[r.column[column]].Type
		r.set(column, of.Canonical(append(types.AppendCount(nil, count), elements...)))
	}
	if removals > 0 {
		sorted(plan.CDCDeletedElements+c.Name, removals, removed)
	}
	switch {
	case puts > 0 && c.Type.Kind == types.List:
		sorted(c.Name, puts, put)
	case puts == 0 && removals > 0 && c.Type.Kind == types.UDT: // as in ScyllaDB, a value whose fields are all null
		r.set(c.Name, bytes.Repeat(types.AppendElement(nil, nil), len(c.Type.Elems)))
	default:
		r.set(c.Name, r.seen(c))
	}
}

// listKey returns a timeuuid that sorts like the path of a list's element: a signed time, and 8 more bytes.
func listKey(path []byte) []byte {
	var whole [16]byte
	copy(whole[:], path)
	return timeuuid(int64(binary.BigEndian.Uint64(whole[:])^1<<63), binary.BigEndian.Uint64(whole[8:])>>2)
}

// timeuuid returns one that sorts by a time in microseconds, and then by a number of 62 bits.
func timeuuid(micros int64, number uint64) []byte {
	id := types.TimeuuidAt(micros*10, number^0x8080808080808080) // these bytes are compared as signed numbers
	return id[:]
}
