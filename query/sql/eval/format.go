package eval

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Keywords are the words that PostgreSQL quotes when they are used as names, in alphabetical order.
var Keywords = strings.Fields(`
	all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case
	cast char character check coalesce collate collation column concurrently constraint create cross
	current_catalog current_date current_role current_schema current_time current_timestamp current_user dec
	decimal default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze
	from full grant greatest group grouping having ilike in initially inner inout int integer intersect interval
	into is isnull join lateral leading least left like limit localtime localtimestamp national natural nchar none
	normalize not notnull null nullif numeric offset on only or order out outer overlaps overlay placing position
	precision primary real references returning right row select session_user setof similar smallint some substring
	symmetric table tablesample then time timestamp to trailing treat trim true union unique user using values
	varchar variadic verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest
	xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable`)

// QuoteIdent writes a name as SQL needs it: in double quotes only where it must be.
func QuoteIdent(name string) string {
	_, keyword := slices.BinarySearch(Keywords, name)
	special := strings.ContainsFunc(name, func(r rune) bool { return r != '_' && (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	if !keyword && !special && name != "" && name[0] > '9' {
		return name
	}
	textFits(int64(len(name) + strings.Count(name, `"`)))
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// QuoteLiteral writes a text as a string constant.
func QuoteLiteral(s string) string {
	textFits(int64(len(s) + strings.Count(s, "'") + strings.Count(s, `\`)))
	quoted := "'" + strings.ReplaceAll(s, "'", "''") + "'"
	if strings.Contains(s, `\`) {
		return "E" + strings.ReplaceAll(quoted, `\`, `\\`)
	}
	return quoted
}

// Format is format(template, values…). All arguments are texts.
func Format(args ...*Expr) *Expr {
	return call("format", text, func(out *Vector, args []*Vector) {
		strict(out, args[:1], func(i int) {
			f := formatter{values: args[1:], row: i}
			out.S[i] = f.format(args[0].S[i])
		})
	}, args...)
}

// specifier has these groups: position, flags, width, *, the width's position, type.
var specifier = regexp.MustCompile(`^(?:(\d+)\$)?(-*)(?:(\d+)|(\*)(?:(\d+)\$)?)?([sIL])`)

type formatter struct {
	values    []*Vector
	row, next int
}

func (f *formatter) format(template string) string {
	var out strings.Builder
	for {
		plain, rest, found := strings.Cut(template, "%")
		out.WriteString(plain)
		textFits(int64(out.Len()))
		if !found {
			return out.String()
		}
		if template, found = strings.CutPrefix(rest, "%"); found {
			out.WriteByte('%')
			continue
		}
		m := specifier.FindStringSubmatch(rest)
		if m == nil {
			FailAs("22023", "unrecognized format() specifier %.10q; use %%s, %%I, %%L or %%%%", "%"+rest)
		}
		out.WriteString(f.field(m))
		template = rest[len(m[0]):]
	}
}

// take returns the argument at a position, or the next one.
func (f *formatter) take(position string) (value string, null bool) {
	if position != "" {
		n, _ := strconv.Atoi(position) // too many digits give the largest int
		if f.next = n - 1; n == 0 {
			FailAs("22023", "format specifies argument 0, but arguments are numbered from 1")
		}
	}
	if f.next >= len(f.values) {
		FailAs("22023", "too few arguments for format()")
	}
	v := f.values[f.next]
	f.next++
	return v.S[f.row], v.Null[f.row]
}

func (f *formatter) field(m []string) string {
	digits := m[3]
	if m[4] != "" {
		digits, _ = f.take(m[5])
	}
	width, err := strconv.ParseInt(strings.TrimSpace(digits), 10, 32)
	if err != nil && digits != "" {
		FailAs("22P02", "%.40q is not a valid width for format()", digits)
	}
	value, null := f.take(m[1])
	switch {
	case m[6] == "I" && null:
		FailAs("22004", "null values cannot be formatted as an SQL identifier")
	case m[6] == "I":
		value = QuoteIdent(value)
	case m[6] == "L" && null:
		value = "NULL"
	case m[6] == "L":
		value = QuoteLiteral(value)
	}
	return pad(value, max(width, -width, characters(value)), " ", m[2] == "" && width > 0)
}
