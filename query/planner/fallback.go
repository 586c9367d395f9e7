package planner

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// fallBack plans a statement as SQL if CQL has refused it for lack of a feature of SQL. It returns any other refusal
// unchanged, including that a SELECT requires ALLOW FILTERING.
func fallBack(refusal error, text string, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	if syntax.ValuesBytes(text) > 0 && syntax.IsWrite(text) { // not worth the memory of its tree
		return nil, refusal
	}
	parsed, bad, err := parse(s.Memory, text, syntax.Parse)
	if err != nil || bad == nil && parsed.NeedsSQLSession() {
		return nil, refusal
	}
	mark := s.Memory.Used()
	asCQL, err := cql.ParseLimited(text, cql.Limits{Memory: s.Memory})
	if e, ok := errors.AsType[*cql.Error](err); ok {
		at := min(e.Offset, len(text))
		if s.Memory.ReleaseTo(mark); collectionType.MatchString(text[at:]) || isFractionalLimit(text, at) {
			return nil, refusal
		}
		if bad == nil {
			if p, err := prepareUnasked(text, parsed, s, keyspace); err == nil || parsed.Evident {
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
		sql.CatalogTable(s, keyspace, sel.Table.Keyspace, sel.Table.Name) != nil {
		return prepareUnasked(text, parsed, s, keyspace)
	}
	sel.AllowFiltering = true
	if _, err = plan.Prepare(asCQL, s, keyspace); err == nil {
		return nil, refusal
	}
	reason := dberr.Of(err).Reason
	beyond := reason == dberr.UnsupportedClause
	if len(sel.GroupBy)+len(sel.OrderBy) > 0 && !beyond { // the select list is looked at first, and may have hidden it
		sel.Selectors = nil
		_, hidden := plan.Prepare(asCQL, s, keyspace)
		beyond = dberr.Of(hidden).Reason == dberr.UnsupportedClause
	}
	// An unknown name is usually a mistake, but may be an alias or one of SQL's functions.
	maybeSQL := reason == dberr.UndefinedColumn || reason == dberr.UndefinedFunction || reason == dberr.UnsupportedRestriction
	if !beyond && !maybeSQL && !callsOverloaded(parsed.Query) {
		return nil, refusal
	}
	p, err := prepareUnasked(text, parsed, s, keyspace)
	switch lacks := dberr.Of(refusal); {
	case err == nil:
		return p, nil
	case lacks.Reason == dberr.UndefinedFunction && sql.Overridable[lacks.Name]:
		// SQL has this function, and knows what is wrong with the call.
		return nil, err
	case beyond && len(sel.GroupBy) > 0:
		return nil, wire.Errorf(wire.CodeInvalid, "%s; as SQL: %s", exec.WireError(refusal).Message,
			exec.WireError(err).Message)
	}
	return nil, refusal
}

// prepareUnasked plans SQL for a client that has not chosen SQL. A query then warns of a full scan, because CQL would
// have refused that without ALLOW FILTERING.
func prepareUnasked(text string, parsed *syntax.Statement, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	p, err := sql.Prepare(text, parsed, s, keyspace, nil)
	if err == nil && !parsed.AllowFiltering {
		warnOfScans(p)
	}
	return p, err
}

func warnOfScans(p *plan.Plan) {
	if body, ok := p.Body.(*sql.Statement); ok && !body.Writes() {
		body.WarnsOfScans = true
	}
}

// callsOverloaded reports whether a query calls a function of both languages in a form that only SQL has.
// REQUIRES: the query is also valid in CQL's grammar, which has no subqueries or joins.
func callsOverloaded(q *syntax.Query) bool {
	if q == nil || q.Select == nil {
		return false
	}
	all := []*syntax.Expr{q.Select.Where}
	for _, key := range q.Select.Group {
		if len(key.Args) != 1 || key.Args[0].Kind != syntax.Name { // Cassandra's refusal of GROUP BY floor(c) stands
			all = append(all, key)
		}
	}
	for _, item := range q.Select.Items {
		all = append(all, item.Expr)
	}
	if t := q.Select.Time; t != nil {
		all = append(all, t.From, t.To)
	}
	return slices.ContainsFunc(all, hasOverloadedCall)
}

func hasOverloadedCall(e *syntax.Expr) bool {
	switch {
	case e == nil:
		return false
	case e.Kind == syntax.Call && e.Text == "floor" && len(e.Args) == 1:
		return true
	case e.Kind == syntax.Call && e.Text == "round" && len(e.Args) == 2 && e.Args[1].Kind != syntax.Name:
		return true // Cassandra's refusal of round(a, b) of two columns stands
	case e.Kind == syntax.Cast && e.Args[0].Kind == syntax.String && (e.Text == "date" || strings.HasPrefix(e.Text, "time")):
		return true
	}
	return slices.ContainsFunc(e.Args, hasOverloadedCall)
}

// collectionType matches where CQL refuses CAST(x AS list<int>). That is CQL's spelling, so Cassandra's refusal stands.
var collectionType = regexp.MustCompile(`(?i)^(list|set|map|frozen|tuple|vector)\s*<\s*\w+\s*[,<>]`)

var fraction, endsInLimit = regexp.MustCompile(`^\d+\.\d+\s*;?\s*$`), regexp.MustCompile(`(?i)\blimit\s+$`)

// isFractionalLimit reports whether CQL has stopped at a final LIMIT such as 1.5. SQL would round it, but Cassandra's
// refusal stands.
func isFractionalLimit(text string, at int) bool {
	return fraction.MatchString(text[at:]) && endsInLimit.MatchString(text[:at])
}
