package snapshot

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The outline of a row is the row with each long value replaced by a digest. Outlines merge as rows do, and are enough to
// tell whether a table shows a row's values.

// digestBytes is the length of a digest: the first half of it is the value's beginning, the second the value's hash.
const digestBytes = 16

// digest returns a short value itself, and the digest of a longer one in scratch.
func digest(scratch *[digestBytes]byte, value []byte) []byte {
	if len(value) <= digestBytes {
		return value
	}
	copy(scratch[:], value)
	binary.BigEndian.PutUint64(scratch[digestBytes/2:], xxhash.Sum64(value))
	return scratch[:]
}

// Outline returns a page of table t with the outlines of its rows, and without the cells of dropped columns. It is built
// in buffer, and doesn't say where the page stopped.
func Outline(buffer []byte, t *schema.Table, page []byte) ([]byte, error) {
	var in row.PageReader
	var out row.PageWriter
	var header []byte
	o := outliner{table: t}
	in.Reset(page)
	out.Reset(buffer)
	for {
		switch event, err := in.Next(); {
		case err != nil:
			return nil, err
		case event == row.PageEnd:
			return out.Finish(nil), nil
		case event == row.PagePartition:
			header = append(header[:0], in.HeaderBytes...)
			if h := in.Header; len(h.Static) > 0 {
				h.Static = o.outline(h.Static)
				header = h.Append(header[:0])
			}
			out.Partition(in.Token, in.Key, header)
		case event == row.PageRow:
			out.Row(in.Clustering, o.outline(in.Row))
		}
	}
}

// outliner holds the memory that is reused from row to row.
type outliner struct {
	table   *schema.Table
	cells   row.Index
	builder row.Builder
	digests [][digestBytes]byte
	built   []byte
}

// keeps reports whether a cell is of a column that the table still has.
func (o *outliner) keeps(c row.Cell) bool {
	_, exists := o.table.ColumnByID(c.Column)
	return exists || c.Column == row.Marker
}

// isOwnOutline reports whether the row in o.cells has no cell to shorten or leave out.
func (o *outliner) isOwnOutline() bool {
	for i := range o.cells.Len() {
		if c := o.cells.At(i); !o.keeps(c) || c.Kind == row.Live && len(c.Value) > digestBytes {
			return false
		}
	}
	return true
}

// outline returns a row's outline, which is valid until the next call.
func (o *outliner) outline(v row.View) row.View {
	o.cells.Reset(v)
	if o.isOwnOutline() {
		return v
	}
	o.builder.Reset()
	o.builder.Delete(o.cells.Deletion())
	if len(o.digests) < o.cells.Len() {
		o.digests = make([][digestBytes]byte, o.cells.Len())
	}
	for i := range o.cells.Len() {
		c := o.cells.At(i)
		if !o.keeps(c) {
			continue
		}
		if c.Kind == row.Live {
			c.Value = digest(&o.digests[i], c.Value)
		}
		o.builder.Add(c)
	}
	o.built = o.builder.Append(o.built[:0])
	return o.built
}

// Hides reports whether a table's row lacks a value that an outline has at a time (unix seconds). A value that was written
// again unchanged is not hidden, and neither is one beside which other columns or elements were written.
func Hides(actual, outline row.View, now int64) bool {
	if !actual.LiveAt(now) {
		return outline.LiveAt(now)
	}
	wanted, present := outline.Index(), actual.Index()
	at := 0 // both have their cells in the order of column and path
	for i := range wanted.Len() {
		want := wanted.At(i)
		if want.Column == row.Marker || !want.LiveAt(now) {
			continue
		}
		for at < present.Len() && precedes(present.At(at), want) {
			at++
		}
		if at == present.Len() || !shows(present.At(at), want, now) {
			return true
		}
	}
	return false
}

func precedes(a, b row.Cell) bool {
	if a.Column != b.Column {
		return a.Column < b.Column
	}
	return a.Kind == row.ComplexTombstone || bytes.Compare(a.Path, b.Path) < 0
}

func shows(got, want row.Cell, now int64) bool {
	if got.Column != want.Column || got.Kind != want.Kind || !bytes.Equal(got.Path, want.Path) || !got.LiveAt(now) {
		return false
	}
	if want.Kind != row.Counter {
		return bytes.Equal(digest(new([digestBytes]byte), got.Value), want.Value)
	}
	// Later increments add to a counter and hide nothing. A deletion removes its shards.
	type identity struct {
		host        [16]byte
		incarnation uint64
	}
	shards := map[identity]bool{}
	for i := range row.ShardCount(got.Value) {
		s := row.ShardAt(got.Value, i)
		shards[identity{s.Host, s.Incarnation}] = true
	}
	for i := range row.ShardCount(want.Value) {
		if s := row.ShardAt(want.Value, i); !shards[identity{s.Host, s.Incarnation}] {
			return false
		}
	}
	return true
}
