package changefeed

import (
	"encoding/base64"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Encoding says how events write values. The empty one writes them as the HTTP API does.
type Encoding string

// The encodings of whole rows. There are two because Flink's format debezium-json ignores Kafka Connect's schema, and
// so can't read Debezium's numbers for dates and times, or its bytes for decimals.
const (
	Debezium Encoding = "debezium" // as Debezium's connectors write values, with a schema for Kafka Connect
	Flink    Encoding = "flink"    // as Flink's JSON formats read values
)

func (e Encoding) check(t *schema.Table) error {
	switch {
	case e == "":
	case e != Debezium && e != Flink:
		return invalid("encoding: expected %s or %s, got %.80q", Debezium, Flink, string(e))
	case !t.Log.WholeRows(): // a reader would take the columns that were not written for null
		return invalid("The encoding %s requires whole rows. %s", e, wholeRowsAdvice("To get them", t))
	}
	return nil
}

// wholeRowsAdvice says how a table gets events with whole rows. They are read from a history that is as long as the log.
func wholeRowsAdvice(purpose string, t *schema.Table) string {
	options := "cdc = {'enabled': true, 'whole_rows': true}"
	if l := t.Log; l != nil && l.Keep > 0 && l.Keep < l.TTL {
		options += fmt.Sprintf(" AND history = '%ds'", l.TTL)
	}
	return schema.TraitHistory.Advice(t, purpose, options)
}

// codec writes the values of one type.
type codec struct {
	schema connectSchema // of what the encoding Debezium writes
	append func(dst, value []byte) []byte
}

// columnCodec writes the values of one column.
type columnCodec struct {
	codec
	// nulled is set when a value that the encoding lacks has been written as null.
	nulled bool

	encoding  Encoding
	sqlType   string
	modifiers []int
}

// codecs returns a codec for each column of a table, or nil for the empty encoding.
func (e Encoding) codecs(t *schema.Table, masks map[string]*plan.Expr) (all []*columnCodec) {
	if e == "" {
		return nil
	}
	for _, column := range t.Columns {
		c, shown := &columnCodec{encoding: e}, column.Type
		if mask := masks[column.Name]; mask != nil {
			shown = mask.Type
		}
		c.sqlType, c.modifiers, _ = column.TypeName()
		c.codec = c.of(shown)
		all = append(all, c)
	}
	return all
}

func (c *columnCodec) appendNulled(dst []byte) []byte {
	c.nulled = true
	return append(dst, "null"...)
}

// of returns the codec of the column's type, or of a type inside it.
func (c *columnCodec) of(t *types.Type) codec {
	var inner codec
	switch t.Kind {
	case types.List, types.Set, types.Vector:
		inner = c.array(t)
	case types.Map:
		inner = c.mapping(t)
	case types.Tuple, types.UDT:
		inner = c.structure(t)
	default:
		inner = c.scalar(t)
	}
	inner.schema.Optional = true
	hasEmpty := t.IsText() || t.Kind == types.Blob || t.Kind == types.Custom
	return codec{inner.schema, func(dst, v []byte) []byte {
		switch {
		case v == nil:
			return append(dst, "null"...)
		case len(v) == 0 && !hasEmpty:
			return c.appendNulled(dst)
		}
		return inner.append(dst, v)
	}}
}

// plainTypes are Kafka Connect's names of the types that all encodings write alike.
var plainTypes = map[types.Kind]string{
	types.Boolean: "boolean", types.Tinyint: "int8", types.Smallint: "int16", types.Int: "int32", types.Bigint: "int64",
	types.Counter: "int64", types.Ascii: "string", types.Varchar: "string", types.Inet: "string",
}

func (c *columnCodec) scalar(t *types.Type) codec {
	switch kind := t.Kind; {
	case kind == types.Timestamp, t.IsMicros():
		return c.timestamp(t)
	case plainTypes[kind] != "" && !t.IsJSONText():
		return codec{connectSchema{Type: plainTypes[kind]}, t.AppendClientJSON}
	case kind == types.Blob, kind == types.Custom:
		return codec{connectSchema{Type: "bytes"}, appendBase64}
	case kind == types.UUID, kind == types.Timeuuid:
		return codec{logical("string", "io.debezium.data.Uuid"), t.AppendClientJSON}
	case kind == types.Duration:
		return codec{logical("string", "io.debezium.time.Interval"), appendInterval}
	case kind == types.JSON, t.IsJSONText():
		return codec{logical("string", "io.debezium.data.Json"), func(dst, v []byte) []byte {
			return types.AppendJSONString(dst, t.AppendText(nil, v))
		}}
	case c.encoding == Flink && kind == types.Date:
		return codec{append: func(dst, v []byte) []byte {
			return appendISO(dst, types.DateTime(types.Uint32(v)), time.DateOnly)
		}}
	case c.encoding == Flink:
		return codec{append: t.AppendClientJSON}
	case kind == types.Date:
		return codec{logical("int32", "io.debezium.time.Date"), func(dst, v []byte) []byte {
			return strconv.AppendInt(dst, int64(types.Uint32(v))-types.DateCenter, 10)
		}}
	case kind == types.Time:
		return codec{logical("int64", "io.debezium.time.NanoTime"), types.BigintType.AppendClientJSON}
	case kind == types.Varint:
		return codec{decimalSchema(0), appendBase64}
	case kind == types.Decimal:
		return c.decimal()
	}
	return c.float(t)
}

// float writes no strings, because Kafka Connect reads "NaN" and "Infinity" as 0.
func (c *columnCodec) float(t *types.Type) codec {
	return codec{connectSchema{Type: t.String()}, func(dst, v []byte) []byte {
		out := t.AppendClientJSON(dst, v)
		switch string(out[len(dst):]) {
		case `"NaN"`:
			return c.appendNulled(dst)
		case `"Infinity"`:
			return append(dst, "1e999"...)
		case `"-Infinity"`:
			return append(dst, "-1e999"...)
		}
		return out
	}}
}

func (c *columnCodec) timestamp(t *types.Type) codec {
	at, name := time.UnixMilli, "io.debezium.time.Timestamp"
	if t.IsMicros() {
		at, name = time.UnixMicro, "io.debezium.time.MicroTimestamp"
	}
	layout, zoned := time.RFC3339Nano, c.sqlType != "timestamp without time zone"
	switch {
	case c.encoding == Flink && zoned:
		layout = "2006-01-02 15:04:05.999999Z"
	case c.encoding == Flink:
		layout = "2006-01-02 15:04:05.999999"
	case !zoned:
		return codec{logical("int64", name), types.BigintType.AppendClientJSON}
	}
	return codec{logical("string", "io.debezium.time.ZonedTimestamp"), func(dst, v []byte) []byte {
		n := types.Int64(v)
		switch {
		case c.encoding == Debezium && n == math.MaxInt64:
			return append(dst, `"infinity"`...)
		case c.encoding == Debezium && n == math.MinInt64:
			return append(dst, `"-infinity"`...)
		case types.IsInfinite(n): // Flink has no infinity, and overflows on the years of so many milliseconds
			return appendISO(dst, time.UnixMicro(n).UTC(), layout)
		}
		return appendISO(dst, at(n).UTC(), layout)
	}}
}

// appendISO appends a time as a string. In ISO 8601, a year of more than four digits has a sign.
func appendISO(dst []byte, t time.Time, layout string) []byte {
	if dst = append(dst, '"'); t.Year() > 9999 {
		dst = append(dst, '+')
	}
	return append(t.AppendFormat(dst, layout), '"')
}

func appendBase64(dst, v []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), v), '"')
}

func appendInterval(dst, v []byte) []byte {
	d, _ := types.DecodeInterval(v) // stored values are valid
	clock := time.Duration(d.Nanos)
	seconds := strings.TrimRight(big.NewRat(int64(clock%time.Minute), 1e9).FloatString(9), "0")
	return fmt.Appendf(dst, `"P%dY%dM%dDT%dH%dM%sS"`, d.Months/12, d.Months%12, d.Days,
		int64(clock/time.Hour), int64(clock%time.Hour/time.Minute), strings.TrimSuffix(seconds, "."))
}

// decimal writes the unscaled value. The scale is in the schema if the column declares one, and else beside the value.
func (c *columnCodec) decimal() codec {
	if len(c.modifiers) < 2 {
		s := logical("struct", "io.debezium.data.VariableScaleDecimal")
		s.Fields = []connectSchema{{Field: "scale", Type: "int32"}, {Field: "value", Type: "bytes"}}
		return codec{s, func(dst, v []byte) []byte {
			return append(appendBase64(fmt.Appendf(dst, `{"scale":%d,"value":`, types.Int32(v[:4])), v[4:]), '}')
		}}
	}
	s := decimalSchema(c.modifiers[1])
	s.Parameters["connect.decimal.precision"] = strconv.Itoa(c.modifiers[0])
	return codec{s, func(dst, v []byte) []byte {
		d := types.DecodeDecimal(v)
		shift := int64(c.modifiers[1]) - int64(d.Scale)
		power := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(shift, -shift)), nil)
		if shift >= 0 {
			d.Unscaled.Mul(d.Unscaled, power)
		} else if _, rest := d.Unscaled.QuoRem(d.Unscaled, power, new(big.Int)); rest.Sign() != 0 {
			return c.appendNulled(dst) // a mask's value, or one that is older than the declaration
		}
		return appendBase64(dst, types.AppendVarint(nil, d.Unscaled))
	}}
}

// closeWith ends an array or an object in which a comma follows each element.
func closeWith(dst []byte, bracket byte) []byte {
	if dst[len(dst)-1] == ',' {
		dst = dst[:len(dst)-1]
	}
	return append(dst, bracket)
}

func (c *columnCodec) array(t *types.Type) codec {
	element := c.of(t.Elems[0])
	return codec{connectSchema{Type: "array", Items: &element.schema}, func(dst, v []byte) []byte {
		dst = append(dst, '[')
		for it := t.Elements(v); it.Next(); {
			dst = append(element.append(dst, it.Value()), ',')
		}
		return closeWith(dst, ']')
	}}
}

// mapping writes an object. For keys that are not strings, Kafka Connect requires an array of pairs.
func (c *columnCodec) mapping(t *types.Type) codec {
	key, value := c.of(t.Elems[0]), c.of(t.Elems[1])
	s := connectSchema{Type: "map", Keys: &key.schema, Values: &value.schema}
	if c.encoding == Debezium && key.schema.Type != "string" {
		return codec{s, func(dst, v []byte) []byte {
			dst = append(dst, '[')
			for it := t.Elements(v); it.Next(); {
				dst = append(key.append(append(dst, '['), it.Value()), ',')
				it.Next()
				dst = append(value.append(dst, it.Value()), "],"...)
			}
			return closeWith(dst, ']')
		}}
	}
	return codec{s, func(dst, v []byte) []byte {
		dst = append(dst, '{')
		for it := t.Elements(v); it.Next(); {
			name := key.append(nil, it.Value())
			if name[0] != '"' {
				name = types.AppendJSONString(nil, name)
			}
			it.Next()
			dst = append(value.append(append(append(dst, name...), ':'), it.Value()), ',')
		}
		return closeWith(dst, '}')
	}}
}

// structure writes a user type, or a tuple with the fields field1, field2 and so on.
func (c *columnCodec) structure(t *types.Type) codec {
	s, fields := connectSchema{Type: "struct"}, make([]codec, len(t.Elems))
	for i, element := range t.Elems {
		name := "field" + strconv.Itoa(i+1)
		if t.Kind == types.UDT {
			name = t.Fields[i]
		}
		fields[i] = c.of(element)
		s.Fields = append(s.Fields, fields[i].schema.as(name))
	}
	return codec{s, func(dst, v []byte) []byte {
		dst = append(dst, '{')
		it := t.Elements(v)
		for i := range fields {
			var value []byte // a value lacks the fields that its type has got since
			if it.Next() {
				value = it.Value()
			}
			dst = append(types.AppendJSONString(dst, []byte(s.Fields[i].Field)), ':')
			dst = append(fields[i].append(dst, value), ',')
		}
		return closeWith(dst, '}')
	}}
}

// nulledColumns appends the member nulled, if the current event has such columns.
func (e *encoder) nulledColumns() {
	opening := `,"nulled":[`
	for i, c := range e.codecs {
		if c.nulled {
			e.buf = types.AppendJSONString(append(e.buf, opening...), []byte(e.table.Columns[i].Name))
			c.nulled, opening = false, ","
		}
	}
	if opening == "," {
		e.buf = append(e.buf, ']')
	}
}
