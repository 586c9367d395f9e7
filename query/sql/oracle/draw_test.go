package oracle

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// generator draws the text of a value, without quotes.
type generator = func(*rand.Rand) string

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func oneOf(list ...string) generator { return func(r *rand.Rand) string { return pick(r, list...) } }

// either draws from one of several generators.
func either(list ...generator) generator {
	return func(r *rand.Rand) string { return pick(r, list...)(r) }
}

func between(low, high int64) generator {
	return func(r *rand.Rand) string { return strconv.FormatInt(low+r.Int64N(high-low+1), 10) }
}

// digits draws a number with up to so many digits before and after the point.
func digits(before, after int) generator {
	return func(r *rand.Rand) string {
		some := func(n int) (s string) {
			for range r.IntN(n + 1) {
				s += strconv.Itoa(r.IntN(10))
			}
			return s
		}
		whole := cmp.Or(strings.TrimLeft(some(before), "0"), "0")
		return pick(r, "", "", "-") + strings.TrimSuffix(whole+"."+some(after), ".")
	}
}

func instants(layout string) generator {
	return func(r *rand.Rand) string {
		ms := pick(r, r.Int64N(6e12)-2e12, 1.7e12+r.Int64N(1e8)*1e3, 1704067200000+r.Int64N(800)*864e5)
		return time.UnixMilli(ms).UTC().Format(layout)
	}
}

var smallIntegers = either(between(-3, 6), between(0, 12))

var documents = oneOf(`{"a": 1, "b": [1, 2, {"c": null}]}`, `[1, "a", true, null]`, `{}`, `[]`, `"a"`, `1.50`, `null`,
	`{"a": {"b": "é"}}`, `["a", "b"]`, `true`)

// values has a generator for each PostgreSQL type that is drawn, and for the kinds that templates name.
var values = map[string]generator{
	"bool": oneOf("true", "false"),
	"int2": either(smallIntegers, smallIntegers, between(-200, 200), between(-32768, 32767), oneOf("32767", "-32768", "0")),
	"int4": either(smallIntegers, smallIntegers, between(-2000, 2000), digits(9, 0), oneOf("2147483647", "-2147483648", "0")),
	"int8": either(smallIntegers, between(-2000, 2000), digits(12, 0), digits(18, 0),
		oneOf("9223372036854775807", "-9223372036854775808", "2147483648", "0")),
	"numeric": either(digits(1, 2), digits(2, 3), digits(6, 6), digits(24, 22),
		oneOf("0", "0.00", "1", "1.0", "-1", "0.5", "1.5", "2.5", "-2.5", "10", "10000", "9999.9999", "0.0001", "1e-20", "1e20")),
	"float4": either(digits(1, 2), digits(4, 3), digits(9, 0),
		oneOf("0", "-0", "1", "0.5", "2.5", "1e-30", "3e38", "NaN", "Infinity", "-Infinity", "16777217", "1e6")),
	"float8": either(digits(0, 4), digits(1, 2), digits(3, 3), digits(9, 9), oneOf("0", "-0", "1", "-1", "0.5", "1.5", "2.5",
		"-2.5", "30", "45", "90", "180", "1e15", "1e-5", "1e-300", "1e308", "NaN", "Infinity", "-Infinity")),
	"text": oneOf("", " ", "a", "b", "ab", "abc", "ABC", "abcabc", "Hello, World", "  padded  ", "a,b,,c", ",", "it's",
		"héllo wörld", "日本語", "12", "x_y%z", "one two three"),
	"bytea": oneOf(`\x`, `\x00`, `\x61`, `\x616263`, `\xdeadbeef`, `\x5c27ff00`),
	"uuid": oneOf("00000000-0000-0000-0000-000000000000", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
		"123e4567-e89b-42d3-a456-426614174000", "f47ac10b-58cc-4372-8567-0e02b2c3d479"),
	"date":        either(instants(time.DateOnly), oneOf("2024-02-29", "2023-12-31", "2024-01-31", "1970-01-01", "2021-01-03")),
	"time":        either(instants("15:04:05.999"), oneOf("00:00:00", "12:00:00", "23:59:59.999")),
	"timestamp":   instants("2006-01-02 15:04:05.999"),
	"timestamptz": instants("2006-01-02 15:04:05.999+00"),
	"interval": oneOf("0", "1 day", "1 month", "1 year 2 months", "90 minutes", "-3 days", "1.5 seconds", "36 hours",
		"1 month -1 day", "2 days 03:04:05", "15 minutes"),
	"json":    documents,
	"jsonb":   documents,
	"_text":   oneOf("{}", "{a}", "{a,b}", "{b,2,c}", `{"a b",NULL,""}`),
	"_int4":   oneOf("{}", "{1}", "{1,2,3}", "{3,1,1,-2}", "{2,NULL}"),
	"_float8": oneOf("{}", "{0.5}", "{0.25,0.5,1}"),
}

// narrower lists the types that PostgreSQL converts to a type implicitly. Drawing them tests the choice of overloads.
var narrower = map[string][]string{
	"int4": {"int2"}, "int8": {"int2", "int4"}, "numeric": {"int4", "int8"}, "float4": {"int4", "numeric"},
	"float8": {"int2", "int4", "int8", "numeric", "float4"}, "timestamptz": {"date"},
}

// quoted writes a string literal on one line, as the recorded files require.
func quoted(s string) string {
	s = "'" + strings.ReplaceAll(s, "'", "''") + "'"
	if strings.Contains(s, "\n") {
		return "E" + strings.NewReplacer(`\`, `\\`, "\n", `\n`).Replace(s)
	}
	return s
}

var plainNumber = regexp.MustCompile(`^-?[\d.]+(e-?\d+)?$`)

// literal writes a value of a type. Numbers and texts are often written as users write them, without a cast.
func literal(r *rand.Rand, t string, g generator, mayBeBare bool) string {
	if r.IntN(25) == 0 {
		return "NULL::" + spelled(t)
	}
	v := g(r)
	if mayBeBare && r.IntN(2) == 0 {
		isExact := t == "int4" || t == "numeric" && strings.ContainsAny(v, ".e")
		if isExact && plainNumber.MatchString(v) {
			return "(" + v + ")"
		} else if t == "text" {
			return quoted(v)
		}
	}
	return quoted(v) + "::" + spelled(t)
}

// spelled returns the name of a type in a cast: int4[] for _int4.
func spelled(t string) string {
	if element, isArray := strings.CutPrefix(t, "_"); isArray {
		return element + "[]"
	}
	return t
}

// operand is an argument of one call.
type operand struct {
	of      string
	draw    generator
	special bool // it has a generator of its own
}

// operands chooses the types of a call's arguments.
func (s signature) operands(r *rand.Rand) (list []operand) {
	types, element := slices.Clone(s.args), pick(r, "int4", "text")
	if last := len(types) - 1; last >= 0 && strings.HasSuffix(types[last], "...") {
		types = append(types[:last], slices.Repeat([]string{strings.TrimSuffix(types[last], "...")}, 1+r.IntN(4))...)
	}
	// Beside a text or an array, an integer is a position or a length.
	small := s.kind == "set" || s.kind == "window" || s.kind != "cast" && areaOf(s.args...) != "numbers"
	for i, t := range types {
		switch t {
		case "any":
			t = pick(r, "int4", "text", "text", "numeric", "bool", "date", "float8")
		case "anyelement", "anynonarray", "anycompatible":
			t = element
		case "anyarray", "anycompatiblearray":
			t = "_" + element
		}
		g := arguments[argumentOf{s.name + "(" + strings.Join(s.args, ",") + ")", i}]
		if g == nil {
			g = arguments[argumentOf{s.name, i}]
		}
		if g != nil {
			list = append(list, operand{t, g, true})
			continue
		}
		if narrower[t] != nil && s.kind != "cast" && r.IntN(4) == 0 {
			t = pick(r, narrower[t]...)
		}
		if g = values[t]; small && slices.Contains([]string{"int2", "int4", "int8"}, t) {
			g = smallIntegers
		}
		list = append(list, operand{t, g, false})
	}
	return list
}

var placeholder = regexp.MustCompile(`\{(\w+)(:raw)?\}`)

func (s signature) fill(r *rand.Rand) string {
	text := placeholder.ReplaceAllStringFunc(s.text, func(found string) string {
		m := placeholder.FindStringSubmatch(found)
		switch g := values[m[1]]; {
		case g == nil:
			return found
		case m[2] != "":
			return g(r)
		case areaOf(m[1]) == "":
			return quoted(g(r))
		default:
			return literal(r, m[1], g, true)
		}
	})
	if strings.HasPrefix(text, "SELECT ") || strings.HasPrefix(text, "SET ") {
		return text
	}
	return "SELECT " + text
}

// draw writes a statement with one call. Its arguments are constants, or columns of a few rows.
func (s signature) draw(r *rand.Rand) string {
	if s.kind == "template" {
		return s.fill(r)
	}
	operands, overRows := s.operands(r), s.kind == "aggregate" || s.kind == "ordered" || s.kind == "window"
	rows := make([]string, 2)
	if overRows {
		rows = make([]string, 1+r.IntN(5))
	}
	var args []string
	columns, useColumns := "", s.kind != "set" && r.IntN(3) == 0
	for i, o := range operands {
		isColumn := useColumns && r.IntN(4) > 0
		if overRows {
			isOption := o.special && (i > 0 || s.kind == "window") || s.kind == "ordered" && i < len(operands)-1
			isColumn = !isOption
		}
		if !isColumn {
			args = append(args, literal(r, o.of, o.draw, s.kind != "cast"))
			continue
		}
		args = append(args, string(rune('a'+i)))
		columns += ", " + args[i]
		for j := range rows {
			rows[j] += ", " + literal(r, o.of, o.draw, false)
		}
	}
	if s.kind == "set" {
		return "SELECT * FROM " + s.expression(args)
	} else if columns == "" && !overRows {
		return "SELECT " + s.expression(args)
	}
	for j := range rows {
		rows[j] = fmt.Sprintf("(%d%s)", j, rows[j])
	}
	from := fmt.Sprintf(" FROM (VALUES %s) t(n%s)", strings.Join(rows, ", "), columns)
	if s.kind != "aggregate" && s.kind != "ordered" {
		from += " ORDER BY n"
	}
	return "SELECT " + s.expression(args) + from
}

func (s signature) expression(args []string) string {
	last := len(args) - 1
	switch s.kind {
	case "cast":
		return "CAST(" + args[0] + " AS " + spelled(s.name) + ")"
	case "operator":
		return strings.TrimSpace(strings.Join(args[:last], "") + " " + s.name + " " + args[last])
	case "ordered":
		return s.name + "(" + strings.Join(args[:last], ", ") + ") WITHIN GROUP (ORDER BY " + args[last] + ")"
	case "window":
		return s.name + "(" + strings.Join(args, ", ") + ") OVER (ORDER BY n)"
	case "aggregate":
		return s.name + "(" + cmp.Or(strings.Join(args, ", "), "*") + ")"
	}
	return s.name + "(" + strings.Join(args, ", ") + ")"
}
