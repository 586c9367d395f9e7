package clients

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// This file has the table of values that every driver writes. A value is in a form that JSON carries exactly:
//
//	null                          nil
//	list, set, vector, array      []any of the elements
//	tuple, user-defined type      []any of the fields
//	map                           []any of []any{key, value}
//	blob, bytea                   a string of hexadecimal digits
//	CQL's date, time, timestamp   a string of the days since 1970, the nanoseconds of the day, the milliseconds since 1970
//	duration                      the string "MONTHS DAYS NANOSECONDS"
//	any other type                a string of its usual text

// valueType is a column's type, or a part of it. The programs get its exported fields.
type valueType struct {
	Kind   string       `json:"kind"`
	Of     []*valueType `json:"of,omitempty"`
	Fields []string     `json:"fields,omitempty"` // of a user-defined type

	length int // of a vector
	edges  []any
	random func(r *rand.Rand) string        // of a scalar
	large  func(r *rand.Rand, size int) any // a value of about size bytes; nil if the type has none
	normal func(string) (string, error)     // the one text of all that mean this scalar; nil if it has only one
}

type valueColumn struct {
	Name     string     `json:"name"`
	Type     *valueType `json:"type"`
	Declared string     `json:"declared"`
}

// valueRow has a value for each column, and begins with keyColumns.
type valueRow = []any

// bufferSizes are those of the buffers between a driver and a node. The last is a segment of CQL's protocol 5.
var bufferSizes = []int{8 << 10, 16 << 10, 64 << 10, 128 << 10}

const (
	// awkward has what the text formats must escape, and characters of two to four bytes.
	awkward = `'"\,{}$%?: ` + "\t\r\nü世🜁"
	letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
)

func randomText(r *rand.Rand, alphabet string, size int) string {
	var text strings.Builder
	for runes := []rune(alphabet); text.Len() < size; {
		text.WriteRune(runes[r.IntN(len(runes))])
	}
	return text.String()
}

func randomBytes(r *rand.Rand, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func scalar(kind string, random func(*rand.Rand) string, normal func(string) (string, error), edges ...any) *valueType {
	return &valueType{Kind: kind, random: random, normal: normal, edges: edges}
}

// sized is a scalar that has values of any size.
func sized(kind string, value func(r *rand.Rand, size int) string, edges ...any) *valueType {
	t := scalar(kind, func(r *rand.Rand) string { return value(r, 8+r.IntN(40)) }, nil, edges...)
	t.large = func(r *rand.Rand, size int) any { return value(r, size) }
	return t
}

func textType(kind, alphabet string, edges ...any) *valueType {
	return sized(kind, func(r *rand.Rand, size int) string { return randomText(r, alphabet, size) }, edges...)
}

func bytesType(kind string) *valueType {
	return sized(kind, func(r *rand.Rand, size int) string { return hex.EncodeToString(randomBytes(r, size)) },
		"", "00", "5c00ff27")
}

func jsonType(kind string) *valueType {
	t := sized(kind, func(r *rand.Rand, size int) string {
		return fmt.Sprintf(`{"n": %d, "text": "%s"}`, r.Int32(), randomText(r, letters, size))
	}, `{}`, `{"a": [1, null, true, {"": "\"ü\\"}]}`)
	t.normal = normalJSON
	return t
}

func integerType(kind string, least, most int64) *valueType {
	random := func(r *rand.Rand) string { return fmt.Sprint(least + int64(r.Uint64N(uint64(most-least)))) }
	return scalar(kind, random, nil, fmt.Sprint(least), fmt.Sprint(most), "0", fmt.Sprint(max(least, -1)))
}

func bitsType(kind string, bits int) *valueType {
	return integerType(kind, -1<<(bits-1), 1<<(bits-1)-1)
}

func floatType(kind string, bits int, least, most float64) *valueType {
	text := func(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }
	random := func(r *rand.Rand) string {
		if bits == 32 {
			return text(float64(float32(r.NormFloat64())))
		}
		return text(r.NormFloat64())
	}
	return scalar(kind, random, normalFloat(bits), "0", "NaN", "Infinity", "-Infinity", text(least), text(-most))
}

func decimalType(kind string) *valueType {
	random := func(r *rand.Rand) string { return fmt.Sprintf("%d.%d", r.Int64()-1<<62, r.Int32()) }
	return scalar(kind, random, normalDecimal, "0", "0.00", "-1.2300", "10000", "-0."+strings.Repeat("0", 39)+"1",
		"123456789012345678901234567890.12345678901234567890")
}

func booleanType(kind string) *valueType {
	return scalar(kind, func(r *rand.Rand) string { return fmt.Sprint(r.IntN(2) == 0) }, normalBoolean, "true", "false")
}

func uuidType(kind string, version byte, edges ...any) *valueType {
	return scalar(kind, func(r *rand.Rand) string {
		u := uuid.UUID(randomBytes(r, 16))
		u[6], u[8] = version<<4|u[6]&15, 0x80|u[8]&63
		return u.String()
	}, nil, edges...)
}

// momentType is a date or time of PostgreSQL.
func momentType(kind, layout string, edges ...any) *valueType {
	random := func(r *rand.Rand) string { return time.UnixMicro(r.Int64N(4e15) - 1e15).UTC().Format(layout) }
	return scalar(kind, random, normalMoment, edges...)
}

func nested(kind string, of ...*valueType) *valueType { return &valueType{Kind: kind, Of: of} }

// sequence is a list or an array, whose large values have many elements.
func sequence(kind string, element *valueType, edges ...any) *valueType {
	t := &valueType{Kind: kind, Of: []*valueType{element}, edges: append(edges, []any{})}
	if element.large != nil {
		t.large = func(r *rand.Rand, size int) any {
			var elements []any
			for ; size > 0; size -= 1000 {
				elements = append(elements, element.large(r, min(size, 1000)))
			}
			return elements
		}
	}
	return t
}

func vectorOf(element *valueType, length int) *valueType {
	return &valueType{Kind: "vector", Of: []*valueType{element}, length: length}
}

var (
	anyText = textType("text", letters+awkward, "", "NULL", `\N`, `\.`, " 'quoted' $$ ")
	anyInt  = bitsType("int", 32)
	anyUUID = uuidType("uuid", 4, uuid.Nil().String(), uuid.Max().String())
	anyInet = scalar("inet", func(r *rand.Rand) string {
		address, _ := netip.AddrFromSlice(randomBytes(r, 4+12*r.IntN(2)))
		return address.String()
	}, normalInet, "0.0.0.0", "::", "2001:db8::1")
)

// keyColumns begin every table. A run is one driver's one way of writing, and has two partitions.
var keyColumns = []valueColumn{{"run", anyText, "text"}, {"part", anyInt, "int"}, {"id", anyInt, "int"}}

const userType = "CREATE TYPE shop.address (street text, numbers frozen<list<int>>)"

func cqlColumns() []valueColumn {
	float := floatType("float", 32, math.SmallestNonzeroFloat32, math.MaxFloat32)
	double := floatType("double", 64, math.SmallestNonzeroFloat64, math.MaxFloat64)
	timeuuid := uuidType("timeuuid", 1)
	varint := scalar("varint", func(r *rand.Rand) string { return fmt.Sprintf("%d%d", r.Int64()-1<<62, r.Int64()) }, nil,
		"0", "-1", "127", "128", "-129", "-18446744073709551616", "1"+strings.Repeat("0", 60))
	duration := scalar("duration", func(r *rand.Rand) string { return fmt.Sprint(r.Int32(), r.Int32(), r.Int64()) }, nil,
		"0 0 0", "-1 -2 -3", fmt.Sprint(0, 0, math.MaxInt64))
	address := nested("udt", anyText, sequence("list", anyInt))
	address.Fields, address.edges = []string{"street", "numbers"}, []any{[]any{"", nil}}
	tuple := nested("tuple", anyInt, anyText)
	tuple.edges = []any{[]any{nil, ""}}
	return withKey(
		scalarColumns(textType("text", letters+awkward+"\x00", anyText.edges...), bytesType("blob"),
			textType("ascii", letters+`'"\`, ""), bitsType("tinyint", 8), bitsType("smallint", 16), anyInt,
			bitsType("bigint", 64), varint, float, double, decimalType("decimal"), booleanType("boolean"), anyUUID, timeuuid,
			anyInet, bitsType("date", 32), integerType("time", 0, int64(24*time.Hour-1)), duration,
			integerType("timestamp", -62135596799999, 253402300799999)), // the years 1 to 9999
		valueColumn{"c_list", sequence("list", anyText, []any{"", "a", ""}), "list<text>"},
		valueColumn{"c_set", nested("set", varint), "set<varint>"},
		valueColumn{"c_map", nested("map", anyText, double), "map<text, double>"},
		valueColumn{"c_sets", nested("map", timeuuid, nested("set", anyInet)), "map<timeuuid, frozen<set<inet>>>"},
		valueColumn{"c_maps", sequence("list", nested("map", anyInt, anyText)), "frozen<list<frozen<map<int, text>>>>"},
		valueColumn{"c_tuple", tuple, "tuple<int, text>"},
		valueColumn{"c_tuples", nested("list", tuple), "list<frozen<tuple<int, text>>>"},
		valueColumn{"c_udt", address, "address"},
		valueColumn{"c_frozen_udt", address, "frozen<address>"},
		valueColumn{"c_udts", nested("map", anyText, address), "map<text, frozen<address>>"},
		valueColumn{"c_vector", vectorOf(float, 3), "vector<float, 3>"},
		valueColumn{"c_text_vector", vectorOf(anyText, 2), "vector<text, 2>"},
		valueColumn{"c_vectors", nested("list", vectorOf(float, 2)), "list<frozen<vector<float, 2>>>"},
	)
}

func postgresColumns() []valueColumn {
	const clock = "15:04:05.000000"
	interval := scalar("interval", func(r *rand.Rand) string {
		return fmt.Sprint(r.IntN(10000), " days ", time.UnixMicro(r.Int64N(1e15)).UTC().Format(clock))
	}, normalInterval, "0 days 00:00:00", "-3 days 00:00:00")
	int8s := bitsType("int8", 64)
	return withKey(
		scalarColumns(anyText, bytesType("bytea"), textType("varchar", letters+awkward, ""), jsonType("json"), jsonType("jsonb"),
			bitsType("int2", 16), bitsType("int4", 32), int8s, decimalType("numeric"), booleanType("bool"), anyUUID, anyInet,
			floatType("float4", 32, math.SmallestNonzeroFloat32, math.MaxFloat32),
			floatType("float8", 64, math.SmallestNonzeroFloat64, math.MaxFloat64), interval,
			momentType("date", time.DateOnly, "0001-01-02", "9999-12-30", "1999-12-31"),
			momentType("time", clock, "00:00:00", "23:59:59.999999"),
			momentType("timestamp", "2006-01-02 "+clock, "0001-01-02 00:00:00", "9999-12-30 23:59:59.999999"),
			momentType("timestamptz", "2006-01-02 "+clock+"-07:00", "1969-12-31 23:59:59.999999+05:30")),
		valueColumn{"c_texts", sequence("array", anyText, []any{"", nil, "NULL"}), "text[]"},
		valueColumn{"c_int8s", sequence("array", int8s, []any{nil, "1"}), "int8[]"},
		valueColumn{"c_uuids", sequence("array", anyUUID), "uuid[]"},
	)
}

func scalarColumns(scalars ...*valueType) (columns []valueColumn) {
	for _, t := range scalars {
		columns = append(columns, valueColumn{"c_" + t.Kind, t, t.Kind})
	}
	return columns
}

func withKey(scalars []valueColumn, others ...valueColumn) []valueColumn {
	return slices.Concat(keyColumns, scalars, others)
}

// child is the type of the element or field i. A map's elements are pairs.
func (t *valueType) child(i int) *valueType {
	if t.Kind == "map" {
		return nested("tuple", t.Of...)
	}
	return t.Of[i%len(t.Of)]
}

func (t *valueType) randomValue(r *rand.Rand) any {
	count := t.length
	switch t.Kind {
	case "list", "set", "map", "array":
		count = 1 + r.IntN(4)
	case "tuple", "udt":
		count = len(t.Of)
	}
	if count == 0 {
		return t.random(r)
	}
	values := make([]any, count)
	for i := range values {
		values[i] = t.child(i).randomValue(r)
	}
	return values
}

// valueRows returns new rows for a run. The first have each type's edge cases, and the next has only nulls. The others are
// random, so that no two have the same bytes, and some of them have a large value. Small rows follow each large one.
func valueRows(r *rand.Rand, run string, columns []valueColumn, full bool) []valueRow {
	// A pipeline of smallRows fills a connection's buffer several times, however the node and the driver are scheduled.
	const edgeRows, smallRows = 8, 48
	var rows []valueRow
	add := func() valueRow {
		id := len(rows)
		row := valueRow{run, fmt.Sprint(id % 2), fmt.Sprint(id)}
		for _, c := range columns[len(keyColumns):] {
			switch {
			case id < len(c.Type.edges):
				row = append(row, c.Type.edges[id])
			case id == edgeRows || r.IntN(10) == 0:
				row = append(row, nil)
			default:
				row = append(row, c.Type.randomValue(r))
			}
		}
		rows = append(rows, row)
		return row
	}
	for range edgeRows + smallRows {
		add()
	}
	// enlarge adds a large value to one column that can have it, or to each of them in turn.
	enlarge := func(size int, each bool) {
		for _, i := range r.Perm(len(columns)) {
			if large := columns[i].Type.large; large != nil && i >= len(keyColumns) {
				add()[i] = large(r, size)
				add()
				add()
				if !each {
					return
				}
			}
		}
	}
	for _, size := range bufferSizes {
		enlarge(size+1+r.IntN(64), full)
		if full {
			enlarge(size-r.IntN(1024), false) // the buffer ends within the values that follow
		}
	}
	enlarge(1<<20+1+r.IntN(64), false)
	return rows
}
