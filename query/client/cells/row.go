package cells

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Row is a row as it is stored, or what a partition has once: its statics.
type Row struct {
	Token      int64
	Key        [][]byte
	Clustering [][]byte
	Statics    bool
	Cells      []Cell // by column; elements as their collection shows them
	Read       int64  // when, in seconds since 1970
	Marker     Marker // from a file, or after Reader.ReadMarkers
	Partial    bool   // it says nothing about the columns for which it has no cells
}

// Marker says that a row is there though all its columns are null, as INSERT writes it.
type Marker struct {
	Known, There bool
	Time, End    int64 // as a cell's
	Untimed      bool  // the writer chooses Time: see Writer.stamped
}

// Cell is a value, or an element of a column that has a cell for each.
type Cell struct {
	Column int    // in Table.Columns
	Path   []byte // a set's element, a map's key, the two bytes of a field's number; nil of a list's element, and of a column that is one cell
	Value  []byte
	Time   int64 // when it was written, µs since 1970; of counters 0
	End    int64 // when its time to live ends, seconds since 1970; 0: never

	Guessed bool // the server has revealed neither Time nor End: see Row.Guess
}

// Compare orders rows as they lie in a table. Of two partitions with one hash the order is one of ours.
func (t *Table) Compare(a, b *Row) int {
	if c := cmp.Compare(a.Token, b.Token); c != 0 {
		return c
	}
	for i, value := range a.Key {
		compare := bytes.Compare
		if t.Ordered != "" {
			compare = t.Columns[i].Type.Compare
		}
		if c := compare(value, b.Key[i]); c != 0 {
			return c
		}
	}
	if a.Statics || b.Statics {
		return cmp.Compare(rank(a), rank(b))
	}
	for i, value := range a.Clustering {
		if value == nil || b.Clustering[i] == nil { // A prefix comes first, also in descending order.
			return cmp.Compare(len(a.ClusteringPrefix()), len(b.ClusteringPrefix()))
		}
		column := &t.Columns[t.partition+i]
		c := column.Type.Compare(value, b.Clustering[i])
		if column.Desc {
			c = -c
		}
		if c != 0 {
			return c
		}
	}
	return 0
}

// ClusteringPrefix returns the clustering values before the first null. Only COMPACT STORAGE allows null there.
func (r *Row) ClusteringPrefix() [][]byte {
	if i := slices.IndexFunc(r.Clustering, func(value []byte) bool { return value == nil }); i >= 0 {
		return r.Clustering[:i]
	}
	return r.Clustering
}

func rank(r *Row) int {
	if r.Statics {
		return 0
	}
	return 1
}

// Newest gives the latest write time of a row's cells; 0 if it has none.
func (r *Row) Newest() (newest int64) {
	for i := range r.Cells {
		newest = max(newest, r.Cells[i].Time)
	}
	return newest
}

// Size of a row's values, in bytes.
func (r *Row) Size() (n int) {
	for i := range r.Cells {
		n += len(r.Cells[i].Path) + len(r.Cells[i].Value)
	}
	return n
}

// Add adds a column's value. times and ends have one of each for every element, or one for a column that is one cell; what is missing is 0.
func (r *Row) Add(t *Table, index int, value []byte, times, ends []int64) {
	c := &t.Columns[index]
	if value == nil {
		return
	}
	if !c.many() {
		r.Cells = append(r.Cells, Cell{Column: index, Value: value, Time: at(times, 0), End: at(ends, 0)})
		return
	}
	it := c.Type.Elements(value)
	for n := 0; it.Next(); n++ {
		cell := Cell{Column: index, Value: it.Value(), Time: at(times, n), End: at(ends, n)}
		switch c.Type.Kind {
		case types.Set:
			cell.Path, cell.Value = cell.Value, nil
		case types.Map:
			cell.Path = cell.Value
			it.Next()
			cell.Value = it.Value()
		case types.UDT:
			if cell.Path = binary.BigEndian.AppendUint16(nil, uint16(n)); cell.Value == nil {
				continue
			}
		}
		r.Cells = append(r.Cells, cell)
	}
}

func at(all []int64, i int) int64 {
	if i < len(all) {
		return all[i]
	}
	return 0
}

var (
	manyTimes = types.NewList(types.BigintType, true)
	manyTTLs  = types.NewList(types.IntType, true)
)

// Times reads write times, or ends, of one cell or of a list of them. Null is 0.
func Times(dst []int64, many bool, value []byte) []int64 {
	switch {
	case value == nil:
		return dst
	case !many:
		return append(dst, types.Int64(value))
	}
	for it := manyTimes.Elements(value); it.Next(); {
		n := int64(0)
		if it.Value() != nil {
			n = types.Int64(it.Value())
		}
		dst = append(dst, n)
	}
	return dst
}

// Stamps makes write times, as a file has them, of those that a server tells: no list there has a null.
func Stamps(many bool, times []byte) []byte { return stamps(many, times, Times(nil, many, times)) }

// Ends makes ends, as a file has them, of times to live that were read at a moment.
func Ends(many bool, ttls []byte, read int64) []byte {
	return stamps(many, ttls, endsOf(nil, many, ttls, read))
}

func stamps(many bool, told []byte, all []int64) []byte {
	switch {
	case told == nil:
		return nil
	case !many:
		return types.AppendInt64(nil, all[0])
	}
	out := types.AppendCount(nil, len(all))
	for _, n := range all {
		out = types.AppendElement(out, types.AppendInt64(nil, n))
	}
	return out
}

// endsOf makes ends of times to live that were read at a moment.
func endsOf(dst []int64, many bool, value []byte, read int64) []int64 {
	switch {
	case value == nil:
		return dst
	case !many:
		return append(dst, read+int64(types.Int32(value)))
	}
	for it := manyTTLs.Elements(value); it.Next(); {
		end := int64(0)
		if it.Value() != nil {
			end = read + int64(types.Int32(it.Value()))
		}
		dst = append(dst, end)
	}
	return dst
}
