package sql

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

var (
	place = regexp.MustCompile(`^line \d+:\d+ `)
	// beyondCQL are the refusals of a SELECT that say what CQL can't do; maybeSQL those that are mostly slips, but may be an alias or a function of SQL's.
	beyondCQL = regexp.MustCompile(`(?i)group by|order by|SELECT DISTINCT`)
	maybeSQL  = regexp.MustCompile(`Undefined column name|Unknown function|IS NOT NULL|NOT BETWEEN|LIKE restriction is only`)
	// otherUse is in statements that call a function of both languages as only SQL can.
	otherUse = regexp.MustCompile(`(?is)\bcast\s*\(\s*'[^']*'\s+as\s+(date|time)|\bround\s*\(.*,\s*-?\d+\s*\)|\bfloor\s*\([^,]*[*/][^,]*\)`)
)

// Unplaced is an error of CQL without its place, for a text that no user has written.
func Unplaced(message string) string { return place.ReplaceAllString(message, "") }

func messageOf(err error) string {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Message
	}
	return err.Error()
}

// Instead plans as SQL what CQL has refused, where that is for want of SQL. Any other refusal is given back, so also that a SELECT needs ALLOW FILTERING.
func Instead(refusal error, text string, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	if syntax.ValuesBytes(text) > 0 { // too long for a query, and not worth the memory of its tree
		return nil, refusal
	}
	parsed, bad := syntax.Parse(text)
	if bad == nil && parsed.NeedsSQLSession() {
		return nil, refusal
	}
	mark := s.Memory.Used()
	asCQL, err := cql.ParseLimited(text, cql.Limits{Memory: s.Memory})
	if e, ok := errors.AsType[*cql.Error](err); ok {
		if s.Memory.ReleaseTo(mark); collectionType.MatchString(text[min(e.Offset, len(text)):]) {
			return nil, refusal
		}
		if bad == nil {
			if p, err := Prepare(text, parsed, s, keyspace, nil); err == nil || parsed.Evident {
				return p, err
			}
		} else if bad.At > e.Offset && bad.Evident { // who has read further knows better
			return nil, wire.From(wire.CodeSyntax, bad)
		}
		return nil, refusal
	}
	sel, ok := asCQL.Statement.(*cql.Select)
	if !ok || bad != nil || sel.JSON {
		return nil, refusal
	}
	if s.Catalog.SQLView(cmp.Or(sel.Table.Keyspace, keyspace), sel.Table.Name) != "" ||
		catalogTable(s, keyspace, sel.Table.Keyspace, sel.Table.Name) != nil {
		return Prepare(text, parsed, s, keyspace, nil)
	}
	sel.AllowFiltering = true
	if _, err = plan.Prepare(asCQL, s, keyspace); err == nil {
		return nil, refusal
	}
	beyond := beyondCQL.MatchString(err.Error())
	if len(sel.GroupBy)+len(sel.OrderBy) > 0 && !beyond { // the select list is looked at first, and may have hidden it
		sel.Selectors = nil
		_, hidden := plan.Prepare(asCQL, s, keyspace)
		beyond = hidden != nil && beyondCQL.MatchString(hidden.Error())
	}
	if !beyond && !maybeSQL.MatchString(err.Error()) && !otherUse.MatchString(text) {
		return nil, refusal
	}
	p, err := Prepare(text, parsed, s, keyspace, nil)
	switch {
	case err == nil:
		return p, nil
	case lacksSeriesFunction(refusal): // SQL has it, and knows what is wrong with the call
		return nil, err
	case beyond && len(sel.GroupBy) > 0:
		return nil, wire.Errorf(wire.CodeInvalid, "%s; as SQL: %s", messageOf(refusal), messageOf(err))
	}
	return nil, refusal
}

// lacksSeriesFunction reports whether CQL has refused a query for one of SQL's functions of time series.
func lacksSeriesFunction(refusal error) bool {
	_, rest, _ := strings.Cut(refusal.Error(), "Unknown function '")
	name, _, _ := strings.Cut(rest, "'")
	return overridable[name]
}

// collectionType matches where CQL refuses CAST(x AS list<int>). That is CQL's spelling, so Cassandra's refusal stands.
var collectionType = regexp.MustCompile(`(?i)^(list|set|map|frozen|tuple|vector)\s*<\s*\w+\s*[,<>]`)
