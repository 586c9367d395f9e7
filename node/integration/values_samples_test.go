package integration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/types"
)

// scalar is a type with its edge values. A value is CQL's text, followed by | and PostgreSQL's text if that differs.
// PostgreSQL's text is ? if it has no such value.
type scalar struct {
	cql, sql string // sql is "" if PostgreSQL lacks the type
	values   []string
}

const (
	infinity      = "9223372036854775807|infinity"
	minusInfinity = "-9223372036854775808|-infinity"
)

// scalars lacks only counter, whose values can't be written.
var scalars = []scalar{
	{"boolean", "boolean", []string{"true|t", "false|f"}},
	{"tinyint", "", []string{"-128", "127"}},
	{"smallint", "smallint", []string{"-32768", "32767"}},
	{"int", "integer", []string{"-2147483648", "0", "2147483647"}},
	{"bigint", "bigint", []string{"-9223372036854775808", "9007199254740993", "9223372036854775807"}},
	{"varint", "", []string{"-129", "123456789012345678901234567890"}},
	{"float", "real", []string{"0.1", "-0", "1e-45", "3.4028235e+38", "NaN", "-Infinity"}},
	{"double", "double precision", []string{"0.30000000000000004", "-0", "5e-324", "1.7976931348623157e+308", "NaN",
		"Infinity"}},
	{"decimal", "numeric", []string{"1.250", "-0.000000000000000000001", "12345678901234567890.123456789"}},
	{"decimal", "numeric(10,2)", []string{"0.00", "-99999999.99"}},
	{"ascii", "", []string{"plain", ""}},
	{"text", "text", []string{"Zoë 😀", "", " a ", "NULL", "null", `it's "so", {a}`, "two\r\nlines\t", `\N`, `a\n\\b\`,
		"007", "a\x00b|?"}},
	{"text", "varchar(3)", []string{"äöü"}},
	{"blob", "bytea", []string{`0x00ff5c|\x00ff5c`, `0x|\x`}},
	{"uuid", "uuid", []string{"00000000-0000-0000-0000-000000000000", "f81d4fae-7dec-41d0-a765-00a0c91e6bf6"}},
	{"timeuuid", "", []string{"f81d4fae-7dec-11d0-a765-00a0c91e6bf6"}},
	{"inet", "inet", []string{"192.168.100.200", "2001:db8::1"}},
	{"date", "date", []string{"2024-02-29", "1969-12-31", "0001-01-01", "-0043-03-15|0044-03-15 BC", "12345-06-07",
		"4294967295|infinity", "0|-infinity"}},
	{"time", "time", []string{"00:00:00", "23:59:59.999999", "01:02:03.123456789|?"}},
	{"timestamp", "timestamptz", []string{"2024-01-02 03:04:05.123+00", "1969-12-31 23:59:59.999+00",
		"-0043-03-15 12:00:00|0044-03-15 12:00:00+00 BC", "12345-06-07 08:09:10+00", infinity, minusInfinity}},
	{"timestamp", "timestamp", []string{"2024-01-02 03:04:05.123", "1970-01-01 00:00:01"}},
	{"duration", "interval", []string{"1y2mo3d4h5m6s7us|1 year 2 mons 3 days 04:05:06.000007", "0s|00:00:00",
		"-1d500ms|-1 days -00:00:00.5", "1ns|?"}},
	{"json", "jsonb", []string{`{"a": [1.50, null, "é\n\""], "b": 12345678901234567890}`,
		`"text"`, `"1"`, "[]", "null"}},
}

// inMicroseconds are further values of a database's timestamps.
var inMicroseconds = map[string][]string{
	"timestamptz": {"2024-01-02 03:04:05.123456+00", "294246-12-31 23:59:59.999999+00"},
	"timestamp":   {"1969-12-31 23:59:59.999999"},
}

// exactValues are further values of a database's exact types. Only there is json another type than jsonb.
var exactValues = map[string][]string{
	"interval": {"-1d +23h +59m|-1 days +23:59:00", "+1mo -2d -3h -4m|1 mon -2 days -03:04:00"},
	"inet":     {"::ffff:10.0.0.1"},
	"json":     {`{"z":1e2,"a":"\u0000","z":[]}`, `"it's"`, "1"},
}

// column is a column of the one wide table.
type column struct {
	name, declared string
	of             *types.Type
}

// sample is a value of a column. It has a row of its own, in which all other columns are null.
type sample struct {
	*column
	id       int
	label    string
	value    []byte
	postgres *string // its text in PostgreSQL, or nil
}

func (s *sample) String() string { return s.declared + " " + s.label }

// generator makes the columns and samples of a namespace.
type generator struct {
	t       *testing.T
	columns []*column
	samples []*sample
}

func (g *generator) column(declared string, of *types.Type) {
	g.columns = append(g.columns, &column{fmt.Sprintf("c%03d", len(g.columns)), declared, of})
}

// add adds a sample to the last column.
func (g *generator) add(label string, value []byte, postgres *string) {
	c := g.columns[len(g.columns)-1]
	must(g.t, c.of.Validate(value))
	g.samples = append(g.samples, &sample{c, len(g.samples), label, c.of.Canonical(value), postgres})
}

func (g *generator) parseType(name string) *types.Type {
	of, err := types.Parse(name, func(_, name string) (*types.Type, error) {
		if name != "pair" {
			return nil, types.ErrType
		}
		fields := []*types.Type{types.BlobType, types.TimestampType}
		return &types.Type{Kind: types.UDT, Name: name, Fields: []string{"a", "b"}, Elems: fields}, nil
	})
	must(g.t, err)
	return of
}

// literal adds a column of a CQL type with one sample.
func (g *generator) literal(declared, text string) {
	of := g.parseType(declared)
	value, err := of.ParseText(text)
	must(g.t, err)
	g.column(declared, of)
	g.add("sample", value, nil)
}

func (g *generator) generate(in namespace) {
	for i, s := range scalars {
		if in != inKeyspace || i == 0 || scalars[i-1].cql != s.cql {
			g.scalar(in, s)
		}
	}
	if in == inDatabase {
		g.scalar(in, scalar{cql: "text", sql: "json"})
	}
	g.literal("vector<float, 3>", "[0.1, -1e-45, 3.4028235e38]")
	g.literal("frozen<map<text, frozen<list<blob>>>>", "{'': [], 'a': [0x, 0x01]}")
	g.literal("frozen<pair>", "{a: 0x01, b: '2024-01-02 03:04:05.123'}")
}

// scalar adds a column of a scalar type. In a keyspace CQL's collections of that type follow, and elsewhere its array.
func (g *generator) scalar(in namespace, s scalar) {
	of, declared := g.parseType(s.cql), s.cql
	if in != inKeyspace {
		declared = cmp.Or(s.sql, s.cql)
	}
	if in == inDatabase && of.Kind == types.Timestamp {
		of, s.values = types.MicrosType, slices.Concat(s.values, inMicroseconds[s.sql])
	}
	if exact := types.ExactType(s.sql); in == inDatabase && exact != nil {
		of, s.values = exact, slices.Concat(s.values, exactValues[s.sql])
	}
	g.column(declared, of)
	var elements, texts, entries []string
	for _, v := range s.values {
		text, postgres, _ := strings.Cut(v, "|")
		value, err := of.ParseText(text)
		must(g.t, err)
		if postgres = cmp.Or(postgres, text); postgres == "?" {
			g.add(fmt.Sprintf("%q", text), value, nil)
			continue
		}
		g.add(fmt.Sprintf("%q", postgres), value, &postgres)
		quoted := types.QuoteString(text)
		elements, entries = append(elements, quoted), append(entries, quoted+":"+quoted)
		texts = append(texts, arrayElement(postgres))
	}
	all := strings.Join(elements, ",")
	switch {
	case of.Kind == types.JSON: // no stored type may contain it
	case in == inKeyspace:
		g.literal("list<"+s.cql+">", "["+all+"]")
		g.literal("tuple<int, "+s.cql+">", "(null, "+elements[0]+")")
		if of.Kind != types.Duration { // which has no order
			g.literal("set<"+s.cql+">", "{"+all+"}")
			g.literal("map<"+s.cql+", "+s.cql+">", "{"+strings.Join(entries, ",")+"}")
		}
	case s.sql != "":
		array := types.NewStoredArray(of)
		value, err := array.ParseText("[" + all + ",null]")
		must(g.t, err)
		g.column(s.sql+"[]", array)
		g.add("sample", value, new("{"+strings.Join(texts, ",")+",NULL}"))
		g.add("empty", types.AppendCount(nil, 0), new("{}"))
	}
}

// arrayElement quotes a text as PostgreSQL does in an array.
func arrayElement(text string) string {
	if text != "" && !strings.EqualFold(text, "null") && !strings.ContainsAny(text, "{},\"\\ \t\r\n") {
		return text
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}
