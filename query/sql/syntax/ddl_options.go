package syntax

import (
	"errors"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// This file reads a table's options into the list that CQL's parser makes of them. What is in CQL's own spelling, that
// parser reads. Of the place of an option, only the offset is set.

// With returns the options of a CREATE TABLE, or those of all actions of an ALTER TABLE.
func (d *DDL) With() (with cql.With) {
	if d.Table != nil {
		return d.Table.With
	}
	for i := range d.Actions {
		with.Options = append(with.Options, d.Actions[i].Table.With.Options...)
	}
	return with
}

// tableClauses reads [WITH (parameter, …) [AND terms]] [TABLESPACE name] [WITH terms], where the terms are CQL's.
func (p *parser) tableClauses(t *TableDefinition) {
	p.onCommit(t)
	if p.storageParameters(t); len(t.With.Options) > 0 && p.accept("and") {
		p.cqlOptions(t)
		return
	}
	p.onCommit(t)
	p.refuseAny(lackingTableClauses)
	if t.Tablespace = p.tablespace(); p.accept("with") {
		p.cqlOptions(t)
	}
}

// storageParameters reads [USING heap] [WITH (parameter, …) | WITHOUT OIDS].
func (p *parser) storageParameters(t *TableDefinition) {
	p.accept("using", "heap")
	p.accept("without", "oids")
	if p.is("with", "(") {
		p.next()
		t.With.Options = p.parameters(cql.AsParameter)
	}
}

// parameters reads the parentheses of WITH, SET or RESET. The last of several values for one name counts.
func (p *parser) parameters(as cql.Spelling) (options []cql.Property) {
	enclosed(p, func() bool {
		option := cql.Property{Pos: cql.Pos{Offset: p.token.at}, Spelling: as, Quoted: true}
		if option.Name = p.label(); p.accept(".") { // toast.autovacuum_enabled
			option.Name += "." + p.label()
		}
		if len(options) == cql.MaxOptions {
			p.failf("a statement may have at most %d options", cql.MaxOptions)
		}
		switch {
		case as == cql.AsReset:
		case !p.accept("="):
			option.Text = "true"
		case p.is("{"):
			option.IsMap, option.Map = true, p.cqlMap()
		default:
			option.Text = p.parameterValue()
		}
		options = append(slices.DeleteFunc(options, func(o cql.Property) bool { return o.Name == option.Name }), option)
		return true
	})
	return options
}

func (p *parser) parameterValue() string {
	sign := p.oneOf("-", "+")
	if kind := p.token.kind; kind != number && (sign != "" || kind != text && kind != word && kind != quoted && kind != uuid) {
		p.expected("a value such as '7d' or true")
	}
	return sign + p.next()
}

// cqlMap reads {'key': value, …}.
func (p *parser) cqlMap() []cql.Pair {
	at := p.token.at
	for !p.accept("}") {
		if p.token.kind == end {
			p.expected("}")
		}
		p.next()
	}
	return p.readAsCQL("option = ", at).Options[0].Map
}

// cqlOptions reads the rest of the statement as the terms of CQL's WITH.
func (p *parser) cqlOptions(t *TableDefinition) {
	at := p.token.at
	if p.token.kind == end || p.is(";") {
		p.expected("an option")
	}
	for p.token.kind != end && !p.is(";") {
		p.next()
	}
	with := p.readAsCQL("", at)
	for i := range with.Options {
		option := &with.Options[i]
		if option.Pos = (cql.Pos{Offset: at + option.Offset}); t.With.Has(option.Name) {
			panic(&Error{Source: p.source, At: option.Offset, Message: "Multiple definitions for property '" + option.Name + "'"})
		}
	}
	with.Options = append(t.With.Options, with.Options...)
	t.With = with
}

// readAsCQL has CQL's parser read the tokens from a place on, after a prefix.
func (p *parser) readAsCQL(prefix string, at int) cql.With {
	with, err := cql.ParseWith(prefix+p.source[at:p.last], cql.Limits{Tokens: MaxTokens}) // it may see tokens in a comment
	if bad, ok := errors.AsType[*cql.Error](err); ok {
		panic(&Error{Source: p.source, At: at + max(bad.Offset-len(prefix), 0), Message: bad.Reason()})
	}
	return with
}
