package syntax

import "strings"

// This file reads the ways to define a table by another: LIKE and SELECT INTO.

// Like is the clause LIKE of CREATE TABLE.
type Like struct {
	Table     *From
	Including map[string]bool // by likeOptions
}

var likeOptions = strings.Fields("all comments compression constraints defaults generated identity indexes statistics storage")

func (p *parser) likeClause() *Like {
	like := &Like{Table: p.tableName(), Including: map[string]bool{}}
	for p.is("including") || p.is("excluding") {
		includes, named := p.next() == "including", p.phrase(likeOptions...)
		for _, option := range likeOptions {
			if named == option || named == "all" {
				like.Including[option] = includes
			}
		}
	}
	return like
}

// SelectInto returns the CREATE TABLE … AS that a SELECT … INTO stands for, or "" for any other statement.
func SelectInto(source string) string {
	create, bad := parseWhole(source, func(p *parser) *string {
		p.with()
		if p.expect("select"); p.accept("distinct", "on") {
			enclosed(p, p.expr)
		}
		p.oneOf("distinct", "all")
		p.items()
		into, verb := p.token.at, "CREATE TABLE "
		p.expect("into")
		if ahead := *p; ahead.acceptTemporary() && ahead.isName() {
			*p, verb = ahead, "CREATE TEMPORARY TABLE "
		}
		p.accept("unlogged")
		p.accept("table")
		name := p.token.at
		p.tableName()
		create := verb + source[name:p.last] + " AS " + source[:into] + source[p.last:]
		p.token.kind, p.markers = end, nil // ParseDDL reads the rest
		return &create
	})
	if bad != nil {
		return ""
	}
	return *create
}
