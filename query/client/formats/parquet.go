package formats

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"strconv"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/nodedb/nodedb/vnodes/types"
)

// BytesMark begins a string of JSON that stands for bytes, in hexadecimal digits. Parquet doesn't always say whether bytes are text: the column that they go to tells.
const BytesMark = "\x000x"

// openParquet makes JSON of Parquet, an object a line: numbers, dates and times as exact as they are there.
func (in *Input) openParquet(r io.Reader) error {
	f, size, err := in.seekable(r)
	if err != nil {
		return err
	}
	p, err := parquet.OpenFile(f, size)
	if err != nil {
		return err
	}
	in.json = true
	in.r = &parquetReader{file: p, groups: p.RowGroups(), schema: p.Schema(), rows: make([]parquet.Row, 64)}
	return nil
}

// parquetReader gives a file's rows as lines.
type parquetReader struct {
	file    *parquet.File
	groups  []parquet.RowGroup
	schema  *parquet.Schema
	reading parquet.Rows
	rows    []parquet.Row
	columns [][]parquet.Value
	buf     []byte
	given   int // of buf
}

func (p *parquetReader) Read(b []byte) (int, error) {
	for p.given == len(p.buf) {
		p.buf, p.given = p.buf[:0], 0
		if err := p.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(b, p.buf[p.given:])
	p.given += n
	return n, nil
}

// fill reads some rows.
func (p *parquetReader) fill() error {
	if p.reading == nil {
		if len(p.groups) == 0 {
			return io.EOF
		}
		p.reading, p.groups = p.groups[0].Rows(), p.groups[1:]
	}
	n, err := p.reading.ReadRows(p.rows)
	for _, row := range p.rows[:n] {
		p.columns = p.columns[:0]
		row.Range(func(_ int, values []parquet.Value) bool {
			p.columns = append(p.columns, values)
			return true
		})
		next := p.columns
		out, bad := appendGroup(p.buf, p.schema, &next, 0, 0)
		if bad != nil {
			return bad
		}
		p.buf = append(out, '\n')
	}
	if errors.Is(err, io.EOF) {
		err = p.reading.Close()
		p.reading = nil
	}
	return err
}

// appendNode appends what a node of the schema has in a row. It takes the node's columns from the front of columns; def and rep are the levels of what is around it.
func appendNode(dst []byte, node parquet.Node, columns *[][]parquet.Value, def, rep int) ([]byte, error) {
	own := (*columns)[:leaves(node)]
	*columns = (*columns)[len(own):]
	if node.Optional() || node.Repeated() {
		def++
	}
	first := own[0][0]
	if node.Optional() && first.DefinitionLevel() < def {
		return append(dst, "null"...), nil
	}
	if node.Repeated() {
		return appendRepeated(dst, "[]", own, def, rep+1, func(dst []byte, one [][]parquet.Value) ([]byte, error) {
			return appendValue(dst, node, &one, def, rep+1)
		})
	}
	return appendValue(dst, node, &own, def, rep)
}

func leaves(node parquet.Node) int {
	if node.Leaf() {
		return 1
	}
	n := 0
	for _, f := range node.Fields() {
		n += leaves(f)
	}
	return n
}

// appendRepeated appends elements in brackets. One goes on as long as values repeat at deeper levels than rep.
func appendRepeated(dst []byte, brackets string, columns [][]parquet.Value, def, rep int, element func([]byte, [][]parquet.Value) ([]byte, error)) ([]byte, error) {
	dst = append(dst, brackets[0])
	if columns[0][0].DefinitionLevel() < def {
		return append(dst, brackets[1]), nil
	}
	rest := append([][]parquet.Value(nil), columns...)
	for i := 0; len(rest[0]) > 0; i++ {
		one := make([][]parquet.Value, len(rest))
		for c, values := range rest {
			n := 1
			for n < len(values) && values[n].RepetitionLevel() > rep {
				n++
			}
			one[c], rest[c] = values[:n], values[n:]
		}
		if i > 0 {
			dst = append(dst, ',')
		}
		var err error
		if dst, err = element(dst, one); err != nil {
			return nil, err
		}
	}
	return append(dst, brackets[1]), nil
}

// appendValue appends a node that is there: a list, a map, an object or a scalar.
func appendValue(dst []byte, node parquet.Node, columns *[][]parquet.Value, def, rep int) ([]byte, error) {
	if node.Leaf() {
		return appendScalar(dst, node, (*columns)[0][0])
	}
	logical := node.Type().LogicalType()
	if fields := node.Fields(); logical != nil && len(fields) == 1 && fields[0].Repeated() {
		inner := fields[0]
		switch logical.Value.(type) {
		case *format.ListType:
			if inner.Leaf() || len(inner.Fields()) != 1 { // of old writers: the repeated field is the element
				return appendNode(dst, inner, columns, def, rep)
			}
			return appendRepeated(dst, "[]", *columns, def+1, rep+1, func(dst []byte, one [][]parquet.Value) ([]byte, error) {
				return appendNode(dst, inner.Fields()[0], &one, def+1, rep+1)
			})
		case *format.MapType:
			return appendMap(dst, inner, *columns, def+1, rep+1)
		}
	}
	return appendGroup(dst, node, columns, def, rep)
}

func appendGroup(dst []byte, node parquet.Node, columns *[][]parquet.Value, def, rep int) (out []byte, err error) {
	dst = append(dst, '{')
	for i, f := range node.Fields() {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(types.AppendJSONString(dst, []byte(f.Name())), ':')
		if dst, err = appendNode(dst, f, columns, def, rep); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	return append(dst, '}'), nil
}

// appendMap appends an object whose names are the map's keys.
func appendMap(dst []byte, pair parquet.Node, columns [][]parquet.Value, def, rep int) ([]byte, error) {
	if len(pair.Fields()) != 2 {
		return nil, errors.New("a map without keys and values")
	}
	return appendRepeated(dst, "{}", columns, def, rep, func(dst []byte, one [][]parquet.Value) ([]byte, error) {
		key, err := appendNode(nil, pair.Fields()[0], &one, def, rep)
		if err != nil {
			return nil, err
		}
		if key[0] != '"' {
			key = types.AppendJSONString(nil, key)
		}
		return appendNode(append(append(dst, key...), ':'), pair.Fields()[1], &one, def, rep)
	})
}

func appendScalar(dst []byte, node parquet.Node, v parquet.Value) ([]byte, error) {
	if v.IsNull() {
		return append(dst, "null"...), nil
	}
	if logical := node.Type().LogicalType(); logical != nil {
		switch t := logical.Value.(type) {
		case *format.StringType, *format.EnumType, *format.JsonType:
			return types.AppendJSONString(dst, v.ByteArray()), nil
		case *format.UUIDType:
			return append(types.AppendUUID(append(dst, '"'), v.ByteArray()), '"'), nil
		case *format.DateType:
			return time.Unix(int64(v.Int32())*86400, 0).UTC().AppendFormat(dst, `"2006-01-02"`), nil
		case *format.TimestampType:
			return unitTime(v.Int64(), &t.Unit).AppendFormat(dst, `"2006-01-02T15:04:05.999999999Z"`), nil
		case *format.TimeType:
			clock := v.Int64()
			if v.Kind() == parquet.Int32 {
				clock = int64(v.Int32())
			}
			return unitTime(clock, &t.Unit).AppendFormat(dst, `"15:04:05.000000000"`), nil
		case *format.DecimalType:
			return appendDecimal(dst, v, int(t.Scale)), nil
		case *format.IntType:
			if !t.IsSigned && v.Kind() == parquet.Int64 {
				return strconv.AppendUint(dst, v.Uint64(), 10), nil
			} else if !t.IsSigned {
				return strconv.AppendUint(dst, uint64(v.Uint32()), 10), nil
			}
		}
	}
	switch v.Kind() {
	case parquet.Boolean:
		return strconv.AppendBool(dst, v.Boolean()), nil
	case parquet.Int32:
		return strconv.AppendInt(dst, int64(v.Int32()), 10), nil
	case parquet.Int64:
		return strconv.AppendInt(dst, v.Int64(), 10), nil
	case parquet.Int96: // timestamps of old writers: nanoseconds of a Julian day
		i := v.Int96()
		const julian1970 = 2440588
		t := time.Unix((int64(i[2])-julian1970)*86400, int64(uint64(i[1])<<32|uint64(i[0]))).UTC()
		return t.AppendFormat(dst, `"2006-01-02T15:04:05.999999999Z"`), nil
	case parquet.Float:
		return appendFloat(dst, float64(v.Float()), 32), nil
	case parquet.Double:
		return appendFloat(dst, v.Double(), 64), nil
	}
	return fmt.Appendf(dst, `"\u00000x%x"`, v.ByteArray()), nil
}

func unitTime(v int64, unit *format.TimeUnit) time.Time {
	switch unit.Value.(type) {
	case *format.MilliSeconds:
		return time.UnixMilli(v).UTC()
	case *format.MicroSeconds:
		return time.UnixMicro(v).UTC()
	}
	return time.Unix(0, v).UTC()
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 0):
		return fmt.Appendf(dst, `"%sInfinity"`, map[bool]string{true: "-"}[f < 0])
	}
	return strconv.AppendFloat(dst, f, 'g', -1, bits)
}

// appendDecimal appends a decimal, whose unscaled value is an integer or the bytes of one.
func appendDecimal(dst []byte, v parquet.Value, scale int) []byte {
	unscaled := new(big.Int)
	switch v.Kind() {
	case parquet.Int32:
		unscaled.SetInt64(int64(v.Int32()))
	case parquet.Int64:
		unscaled.SetInt64(v.Int64())
	default:
		unscaled = types.DecodeVarint(v.ByteArray())
	}
	d := types.AppendDecimal(nil, types.DecimalValue{Unscaled: unscaled, Scale: int32(scale)})
	return types.DecimalType.AppendText(dst, d)
}
