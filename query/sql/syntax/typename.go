package syntax

import (
	"regexp"
	"slices"
	"strings"
)

// TypeName is a type as a cast or a column definition writes it.
type TypeName struct {
	// Name has no pg_catalog prefix, and ends in one "[]" for an array of any dimensions. Names of several words are
	// shortened as in spellings. CQL's types with angle brackets are as written.
	Name      string
	Modifiers []*Expr  // such as precision and scale
	Fields    []string // of an interval: one unit, or the first and the last
	Collation string   // of a column; "" if it has none
}

// spellings has the longer of two names with the same first word first.
var spellings = []struct {
	words []string
	name  string
}{
	{[]string{"double", "precision"}, "double"},
	{[]string{"character", "varying"}, "varchar"},
	{[]string{"char", "varying"}, "varchar"},
	{[]string{"nchar", "varying"}, "varchar"},
	{[]string{"national", "character", "varying"}, "varchar"},
	{[]string{"national", "char", "varying"}, "varchar"},
	{[]string{"national", "character"}, "character"},
	{[]string{"national", "char"}, "character"},
	{[]string{"nchar"}, "character"},
	{[]string{"char"}, "character"},
	{[]string{"bit", "varying"}, "varbit"},
	{[]string{"dec"}, "decimal"},
}

var (
	intervalFields = strings.Fields("year month day hour minute second")
	// timeUnits may follow the number of an interval literal.
	timeUnits     = append(strings.Fields("years months week weeks days hours minutes seconds"), intervalFields...)
	generics      = strings.Fields("list set map frozen tuple vector")
	longTypeNames = strings.Fields("double character char nchar national bit varchar bpchar numeric decimal dec float " +
		"time timetz timestamp timestamptz interval pg_catalog")
)

func (p *parser) typeName() TypeName {
	t := TypeName{Name: p.baseTypeName()}
	if p.is("(") {
		t.Modifiers = enclosed(p, p.prefixed)
	}
	switch isTime := t.Name == "time" || t.Name == "timestamp"; {
	case isTime && p.accept("with", "time", "zone"):
		t.Name += "tz"
	case isTime && p.accept("without", "time", "zone") && t.Name == "timestamp":
		t.Name += " without time zone"
	case t.Name == "interval":
		p.intervalFields(&t)
	}
	isArray := p.accept("array")
	for ; p.accept("["); isArray = true {
		if p.token.kind == number {
			p.next()
		}
		p.expect("]")
	}
	if isArray {
		t.Name += "[]"
	}
	return t
}

func (p *parser) baseTypeName() string {
	p.accept("pg_catalog", ".")
	for _, s := range spellings {
		if p.accept(s.words...) {
			return s.name
		}
	}
	at, isQuoted := p.token.at, p.token.kind == quoted
	name := p.name()
	switch {
	case isQuoted && name == "char":
		return `"char"`
	case p.accept("."):
		return JoinTypeName(name, p.label())
	case !slices.Contains(generics, name) || !p.is("<"):
		return JoinTypeName(name)
	}
	for open := 0; ; {
		if p.token.kind == end {
			p.expected(">")
		}
		if p.token.kind == symbol {
			open += strings.Count(p.token.text, "<") - strings.Count(p.token.text, ">")
		}
		if p.next(); open <= 0 {
			return p.source[at:p.last]
		}
	}
}

// JoinTypeName returns the TypeName.Name of a type with its qualifiers. A part that is no word is in double quotes.
func JoinTypeName(path ...string) string {
	parts := slices.Clone(path)
	for i, name := range parts {
		if strings.TrimLeftFunc(name, continuesWord) != "" {
			parts[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return strings.Join(parts, ".")
}

var typeNamePart = regexp.MustCompile(`"((?:[^"]|"")+)"|([^.]+)`)

// SplitTypeName is the opposite of JoinTypeName.
func SplitTypeName(name string) (path []string) {
	if !strings.Contains(name, `"`) {
		return strings.Split(name, ".")
	}
	for _, part := range typeNamePart.FindAllStringSubmatch(name, -1) {
		path = append(path, strings.ReplaceAll(part[1], `""`, `"`)+part[2])
	}
	return path
}

func (p *parser) intervalFields(t *TypeName) {
	first := p.oneOf(intervalFields...)
	if first == "" {
		return
	}
	if t.Fields = []string{first}; p.accept("to") {
		if !slices.Contains(intervalFields[slices.Index(intervalFields, first)+1:], p.token.text) {
			p.expected("a smaller unit than " + strings.ToUpper(first))
		}
		t.Fields = append(t.Fields, p.next())
	}
	if p.is("(") {
		t.Modifiers = enclosed(p, p.prefixed)
	}
}

func (t TypeName) cast(of *Expr) *Expr {
	return &Expr{Kind: Cast, Text: t.Name, Args: append([]*Expr{of}, t.Modifiers...), Path: t.Fields}
}

// isTypedLiteral reports whether a type's name and a string come next, as in timestamp(3) with time zone '…'.
func (p *parser) isTypedLiteral() bool {
	t := p.peek()
	if t.kind == text || t.kind == number && p.is("interval") {
		return true
	}
	if !slices.Contains(longTypeNames, p.token.text) {
		return false
	}
	if p.is("pg_catalog", ".") {
		t = p.scan(p.scan(t.end).end)
	}
	const longest = 8 // tokens between the first word and the string
	open := 0
	for range longest {
		if t.kind != number && (t.kind == text || !slices.Contains(typeNameParts, t.text)) {
			break
		}
		switch t.text {
		case "(":
			open++
		case ")":
			open--
		}
		if open < 0 || open == 0 && t.text == "," {
			return false
		}
		t = p.scan(t.end)
	}
	return t.kind == text && open == 0
}

var typeNameParts = strings.Fields("( , ) precision varying character char with without time zone")

func (p *parser) typedLiteral() *Expr {
	if p.is("b") || p.is("x") {
		p.unsupported("bit strings are not supported")
	}
	t := p.typeName()
	if p.token.kind != text && p.token.kind != number {
		p.expected("a string")
	}
	at := p.token.at
	value := p.literal(p.next())
	value.At = at
	if t.Name != "interval" {
		return t.cast(value)
	}
	unit := p.token.text
	if p.intervalFields(&t); t.Fields == nil {
		unit = p.oneOf(timeUnits...)
	}
	if unit != "" && len(t.Fields) < 2 && strings.Trim(value.Text, "0123456789+-. ") == "" {
		value.Text += " " + unit
	} else if unit != "" && t.Fields == nil {
		p.failf("the unit %s must follow a number", unit)
	}
	return t.cast(value)
}
