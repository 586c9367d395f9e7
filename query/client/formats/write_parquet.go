package formats

import (
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/zstd"

	"github.com/nodedb/nodedb/vnodes/types"
)

// parquetRows is how many rows a group has at most: they are kept until it is written.
const parquetRows = 50_000

// parquetWriter writes Parquet: numbers, dates, times, lists and maps as such; what Parquet has no exact type for as text.
type parquetWriter struct {
	w       *parquet.GenericWriter[any]
	columns []Column
	row     parquet.Row
	leaf    int
	rows    int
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
	return &parquetWriter{columns: columns, w: parquet.NewGenericWriter[any](out, parquet.NewSchema("rows", group(names, nodes)), parquet.Compression(&zstd.Codec{}))}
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
	}
	return parquet.String()
}

func (w *parquetWriter) Write(values [][]byte) error {
	w.row, w.leaf = w.row[:0], 0
	for i, v := range values {
		w.append(w.columns[i].Type, v, 0, 0, 0)
	}
	if _, err := w.w.WriteRows([]parquet.Row{w.row}); err != nil {
		return err
	}
	if w.rows++; w.rows%parquetRows == 0 {
		return w.w.Flush()
	}
	return nil
}

// append appends a value that may be null. rep is its repetition level, inner that of its elements after the first, def that of null.
func (w *parquetWriter) append(t *types.Type, v []byte, rep, inner, def int) {
	list := t.Kind == types.List || t.Kind == types.Set || t.Kind == types.Vector
	switch {
	case v == nil || !list && !t.IsText() && t.Kind != types.Blob && t.Kind != types.Custom && len(v) == 0:
		w.put(parquet.NullValue(), rep, def)
	case !list:
		w.put(scalarOf(t, v), rep, def+1)
	default:
		it, n, leaf := t.Elements(v), 0, w.leaf
		for it.Next() {
			if w.leaf = leaf; n > 0 {
				rep = inner + 1
			}
			w.append(it.Type(), it.Value(), rep, inner+1, def+2)
			n++
		}
		if n == 0 {
			w.put(parquet.NullValue(), rep, def+1)
		}
	}
}

// put appends a value of the next column: each of our types has one.
func (w *parquetWriter) put(v parquet.Value, rep, def int) {
	w.row = append(w.row, v.Level(rep, def, w.leaf))
	w.leaf++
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
