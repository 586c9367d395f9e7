package formats

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/zstd"

	reader "github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The most rows and bytes of a row group, which is kept in memory until it is written.
var (
	parquetRows  = sizes.Vary("formats.parquetRows", 50_000, 3)
	parquetBytes = sizes.Vary("formats.parquetBytes", 64<<20, 1024)
)

// parquetWriter writes Parquet: numbers, dates, times, lists, maps and structs as such; what Parquet has no
// exact type for as text. The file's metadata lists the CQL types, for a table that is created from it.
type parquetWriter struct {
	w       *parquet.GenericWriter[any]
	columns []Column
	row     parquet.Row
	leaves  [][]parquet.Value // of the current row
	rows    int               // of the current group
	bytes   int
}

// ordered is a group whose fields stay in their order: parquet.Group sorts them by name.
type ordered struct {
	parquet.Group
	fields []parquet.Field
}

func (o *ordered) Fields() []parquet.Field { return o.fields }

func group(names []string, nodes []parquet.Node) parquet.Node {
	g := parquet.Group{}
	for i, name := range names {
		g[name] = nodes[i]
	}
	byName := map[string]parquet.Field{}
	for _, f := range g.Fields() {
		byName[f.Name()] = f
	}
	o := &ordered{Group: g}
	for _, name := range names {
		o.fields = append(o.fields, byName[name])
	}
	return o
}

func newParquetWriter(out io.Writer, columns []Column) *parquetWriter {
	names, nodes := make([]string, len(columns)), make([]parquet.Node, len(columns))
	for i, c := range columns {
		names[i], nodes[i] = c.Name, parquet.Optional(nodeOf(c.Type))
	}
	names = DistinctNames(names) // a query may select a column twice
	cql := map[string]string{}
	for i, c := range columns {
		cql[names[i]] = c.Type.String()
	}
	listed, _ := json.Marshal(cql) // strings can't fail
	schema := parquet.NewSchema("rows", group(names, nodes))
	w := parquet.NewGenericWriter[any](out, schema, parquet.Compression(&zstd.Codec{}),
		parquet.KeyValueMetadata(reader.TypesKey, string(listed)))
	return &parquetWriter{w: w, columns: columns, leaves: make([][]parquet.Value, len(schema.Columns()))}
}

// writtenAs reports whether a column of a CQL type is read back from Parquet with the type read. Another program may
// have changed a column and kept the metadata.
func writtenAs(t, read *types.Type) bool {
	kind := t.Kind
	switch t.Kind {
	case types.Ascii, types.Decimal, types.Varint, types.Inet, types.Duration:
		kind = types.Varchar
	case types.Timeuuid:
		kind = types.UUID
	case types.Set, types.Vector:
		kind = types.List
	case types.Tuple:
		kind = types.UDT
	}
	return kind == read.Kind && kind != types.Custom && slices.EqualFunc(t.Elems, read.Elems, writtenAs)
}

func nodeOf(t *types.Type) parquet.Node {
	switch t.Kind {
	case types.Boolean:
		return parquet.Leaf(parquet.BooleanType)
	case types.Tinyint:
		return parquet.Int(8)
	case types.Smallint:
		return parquet.Int(16)
	case types.Int:
		return parquet.Int(32)
	case types.Bigint, types.Counter:
		return parquet.Int(64)
	case types.Float:
		return parquet.Leaf(parquet.FloatType)
	case types.Double:
		return parquet.Leaf(parquet.DoubleType)
	case types.Timestamp:
		if t == Microseconds {
			return parquet.Timestamp(parquet.Microsecond)
		}
		return parquet.Timestamp(parquet.Millisecond)
	case types.Date:
		return parquet.Date()
	case types.Time:
		return parquet.Time(parquet.Nanosecond)
	case types.UUID, types.Timeuuid:
		return parquet.UUID()
	case types.Blob, types.Custom:
		return parquet.Leaf(parquet.ByteArrayType)
	case types.List, types.Set, types.Vector:
		return parquet.List(parquet.Optional(nodeOf(t.Elems[0])))
	case types.Map:
		return parquet.Map(nodeOf(t.Elems[0]), parquet.Optional(nodeOf(t.Elems[1])))
	case types.Tuple, types.UDT:
		names, nodes := make([]string, len(t.Elems)), make([]parquet.Node, len(t.Elems))
		for i, e := range t.Elems {
			names[i], nodes[i] = "_"+strconv.Itoa(i+1), parquet.Optional(nodeOf(e))
		}
		copy(names, t.Fields)
		return group(names, nodes)
	}
	return parquet.String()
}

// leafCount is how many physical columns a type takes.
func leafCount(t *types.Type) (n int) {
	for _, e := range t.Elems {
		n += leafCount(e)
	}
	return max(n, 1)
}

// place is where a value goes: its first physical column, and its levels.
type place struct {
	leaf     int
	rep      int // the repetition level of its first entry
	depth    int // lists and maps around it
	def      int // the definition level of null
	required bool
}

var errEmptyKey = errors.New("a map has an empty key that isn't text, which Parquet can't store; write JSON")

func (w *parquetWriter) Write(values [][]byte) error {
	at := place{}
	for i, v := range values {
		if err := w.append(w.columns[i].Type, v, at); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrOption, w.columns[i].Name, err)
		}
		at.leaf += leafCount(w.columns[i].Type)
		w.bytes += len(v)
	}
	w.row = w.row[:0]
	for i, leaf := range w.leaves {
		w.row, w.leaves[i] = append(w.row, leaf...), leaf[:0]
	}
	if _, err := w.w.WriteRows([]parquet.Row{w.row}); err != nil {
		return err
	}
	w.rows++
	if w.rows < parquetRows && w.bytes < parquetBytes {
		return nil
	}
	w.rows, w.bytes = 0, 0
	return w.w.Flush()
}

// append appends a value that may be null.
func (w *parquetWriter) append(t *types.Type, v []byte, at place) error {
	if v == nil || len(v) == 0 && !t.IsText() && !t.IsCollection() && t.Kind != types.Blob && t.Kind != types.Custom {
		if at.required {
			return errEmptyKey
		}
		w.appendNull(t, at)
		return nil
	}
	if !at.required {
		at.def++
	}
	at.required = false
	switch t.Kind {
	case types.List, types.Set, types.Vector, types.Map:
		return w.appendElements(t, v, at)
	case types.Tuple, types.UDT:
		it := t.Elements(v)
		for _, e := range t.Elems {
			var field []byte // those at the end may be missing
			if it.Next() {
				field = it.Value()
			}
			if err := w.append(e, field, at); err != nil {
				return err
			}
			at.leaf += leafCount(e)
		}
		return it.Err()
	}
	w.leaves[at.leaf] = append(w.leaves[at.leaf], scalarOf(t, v).Level(at.rep, at.def, at.leaf))
	return nil
}

func (w *parquetWriter) appendNull(t *types.Type, at place) {
	for leaf := at.leaf; leaf < at.leaf+leafCount(t); leaf++ {
		w.leaves[leaf] = append(w.leaves[leaf], parquet.NullValue().Level(at.rep, at.def, leaf))
	}
}

func (w *parquetWriter) appendElements(t *types.Type, v []byte, at place) error {
	it, empty := t.Elements(v), true
	for it.Next() {
		inner := place{leaf: at.leaf, rep: at.rep, depth: at.depth + 1, def: at.def + 1}
		if it.Index() >= len(t.Elems) {
			inner.rep = inner.depth
		}
		inner.required = t.Kind == types.Map && it.Index()%2 == 0
		if t.Kind == types.Map && !inner.required {
			inner.leaf += leafCount(t.Elems[0])
		}
		if err := w.append(it.Type(), it.Value(), inner); err != nil {
			return err
		}
		empty = false
	}
	if empty {
		w.appendNull(t, at)
	}
	return it.Err()
}

func scalarOf(t *types.Type, v []byte) parquet.Value {
	switch t.Kind {
	case types.Boolean:
		return parquet.BooleanValue(types.Bool(v))
	case types.Tinyint, types.Smallint, types.Int:
		return parquet.Int32Value(int32(types.Integer(v)))
	case types.Date:
		return parquet.Int32Value(int32(types.Uint32(v) ^ types.DateCenter))
	case types.UUID, types.Timeuuid:
		return parquet.FixedLenByteArrayValue(v)
	case types.Bigint, types.Counter, types.Timestamp, types.Time:
		return parquet.Int64Value(types.Int64(v))
	case types.Float:
		return parquet.FloatValue(types.Float32(v))
	case types.Double:
		return parquet.DoubleValue(types.Float64(v))
	case types.Blob, types.Custom:
		return parquet.ByteArrayValue(v)
	}
	return parquet.ByteArrayValue(AppendField(nil, t, v))
}

func (w *parquetWriter) Flush() error { return nil } // a group a page would make a large file
func (w *parquetWriter) Close() error { return w.w.Close() }
