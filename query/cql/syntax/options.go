package syntax

import "slices"

// This file reads a table's options. CQL spells them WITH a = 1 AND b = {'k': 'v'}, and PostgreSQL as storage parameters:
// WITH (a = 1, b = '…'), SET (a = 1) and RESET (a). Each spelling gives a list of Property.

// Spelling says how a table option was written.
type Spelling uint8

// The spellings.
const (
	AsProperty  Spelling = iota // a = 1
	AsParameter                 // (a = 1), or (a) for true
	AsReset                     // RESET (a), which has no value
)

// With is the WITH clause of CREATE TABLE.
type With struct {
	Options        []Property
	Order          []Ordering
	CompactStorage bool
}

// ParseWith reads the terms that follow WITH in CREATE TABLE. Errors are *Error.
func ParseWith(terms string, l Limits) (With, error) {
	var st CreateTable
	_, err := parseAll(terms, l, func(p *parser) Statement {
		for more := true; more; more = p.accept("AND") {
			p.tableProperty(&st)
		}
		return &st
	})
	return With{st.Options, st.Order, st.CompactStorage}, err
}

// Has reports whether the clause names an option.
func (c With) Has(name string) bool {
	return slices.ContainsFunc(c.Options, func(p Property) bool { return p.Name == name })
}

// Plus returns the clause with one more option.
func (c With) Plus(name, text string) With {
	c.Options = append(slices.Clip(c.Options), Property{Name: name, Text: text, Quoted: true})
	return c
}

// CQL prints the option as name = value.
func (p Property) CQL() string {
	var w printer
	w.property(&p)
	return w.String()
}

// tableOptions reads options of a table that are joined by AND.
func (p *parser) tableOptions() (options []Property) {
	for more := true; more; more = p.accept("AND") {
		options = p.tableOption(options)
	}
	return options
}

// tableOption reads one option, or a list of storage parameters, and appends it to those read before.
func (p *parser) tableOption(seen []Property) []Property {
	if p.is("(") {
		return p.parameters(seen, AsParameter)
	}
	return append(seen, p.property(seen))
}

// parameters reads storage parameters in parentheses, and appends them to the options read before.
func (p *parser) parameters(seen []Property, as Spelling) []Property {
	p.expect("(")
	p.list(func() {
		name := p.optionName(seen)
		option := Property{Pos: name.Pos, Name: name.Name, Spelling: as}
		switch {
		case as == AsReset:
		case !p.accept("="):
			option.Text = "true"
		case p.is("ON"): // a reserved word
			option.Text = "on"
			p.next()
		default:
			p.propertyValue(&option)
		}
		seen = append(seen, option)
	})
	p.expect(")")
	return seen
}

// alteredOptions prints the action of an ALTER TABLE that changes options.
func (w *printer) alteredOptions(options []Property) {
	if len(options) == 0 || options[0].Spelling != AsReset {
		w.properties(" WITH ", options)
		return
	}
	w.words(" RESET (")
	w.join(len(options), func(i int) { w.name(options[i].Name) })
	w.words(")")
}
