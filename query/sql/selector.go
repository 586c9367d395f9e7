package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
)

// selector has a scan compute what only CQL can: writetime(c), m['key'], a member of a user type, any function of CQL's.
func (k *block) selector(e *syntax.Expr) *eval.Expr {
	var scan *Scan
	written, ok := k.asCQL(e, &scan)
	for i := 0; scan == nil && i < len(k.scope.fields); i++ { // such as uuid()
		scan = k.scope.fields[i].scan
	}
	var p *plan.Plan
	var err error
	var id string
	if k.at = e.At; ok && scan != nil {
		id = written.String()
		i := slices.IndexFunc(scan.Selectors, func(s Selector) bool { return s.ID == id })
		if i >= 0 && !hasPart(written, hasNoArguments) {
			return scan.Selectors[i].Expr
		}
		func() {
			defer eval.Catch(&err)
			p = k.use(scan.Past.reading(&cql.Select{Table: build.NameOf(scan.Table), Selectors: []cql.Selector{{Expr: written}}}))
		}()
	}
	near := ""
	if p == nil {
		refuseLacking(e.Text)
		near = plan.Meant(e.Text, RegisteredNames())
	}
	switch {
	case p == nil && k.has(dialect.PostgresNames) && isUnknownFunction(k, e):
		failUnknownFunction(k, e, near)
	case near != "" && (err == nil || dberr.Of(err).Reason == dberr.UndefinedFunction):
		eval.FailAs(sqlstate.UndefinedFunction, "Unknown function %s%s", e.Text, near)
	case err != nil:
		eval.Fail(err)
	case p == nil || p.Body.(*plan.Select).Grouped:
		eval.FailAs(sqlstate.UndefinedFunction,
			"%s is not supported in SQL; CQL functions can be used only as scalar functions of constants and "+
				"the columns of one table", k.title(e))
	}
	if stored := len(k.within) > 0 || k.inSchema; !stored { // a text of an earlier release keeps its meaning
		eval.Check(p.Body.(*plan.Select).CheckCollectionAverages())
	}
	c := k.column(k.title(e), p.Columns[0].Type)
	if c.Type.IsJSONText() {
		c.Type = eval.JSONColumn
	}
	if _, isCall := written.(*cql.Call); !isCall {
		c.Matching = k.matchingOfPart(scan.Table, id, c.Type, false)
	}
	scan.Selectors = append(scan.Selectors, Selector{Expr: c, CQL: written, ID: id, Computed: true, Tag: k.tagOf(e, scan)})
	return c
}

func isUnknownFunction(k *block, e *syntax.Expr) bool {
	if e.Kind != syntax.Call || e.Text == "[]" || plan.IsFunction(e.Text) {
		return false
	}
	_, found := k.userFunctions(e)
	return found == nil
}

// failUnknownFunction fails with PostgreSQL's message, followed by a hint.
func failUnknownFunction(k *block, e *syntax.Expr, hint string) {
	given := slices.Repeat([]string{"unknown"}, len(e.Args))
	for i, a := range k.exprs(e.Args) {
		if !k.loose[a] {
			given[i] = PostgresTypeOf(a.Type).Long
		}
	}
	k.at = e.At
	eval.FailAs(sqlstate.UndefinedFunction, "function %s(%s) does not exist%s",
		strings.Join(append(slices.Clip(e.Path), e.Text), "."), strings.Join(given, ", "), hint)
}

// isStoredElement reports whether m[key] is of a table's own column, with a constant key. A scan can compute that.
func (k *block) isStoredElement(e *syntax.Expr) bool {
	var scan *Scan
	_, stored := k.asCQL(e.Args[0], &scan)
	key, ok := k.asCQL(e.Args[1], &scan)
	return stored && ok && !hasPart(key, isCQLColumn)
}

// asCQL translates an expression over the columns of one scan.
func (k *block) asCQL(e *syntax.Expr, scan **Scan) (cql.Expr, bool) {
	var args []cql.Expr
	for _, a := range e.Args {
		arg, ok := k.asCQL(a, scan)
		if !ok {
			return nil, false
		}
		args = append(args, arg)
	}
	switch {
	case e.Kind == syntax.Number && strings.ContainsAny(e.Text, ".e"):
		return &cql.Constant{Type: cql.Float, Text: e.Text}, true
	case e.Kind == syntax.Number:
		return &cql.Constant{Type: cql.Integer, Text: e.Text}, true
	case e.Kind == syntax.String:
		return build.Text(e.Text), true
	case e.Kind == syntax.Call && e.Text == "[]":
		if hasPart(args[1], isCQLColumn) {
			k.at = e.At
			eval.FailAs(sqlstate.SyntaxError, "the key of an element must be a constant here, not a column")
		}
		return &cql.Element{Of: args[0], Key: args[1]}, true
	case e.Kind == syntax.Call && e.Text != strings.ToUpper(e.Text) && e.Over == nil && len(e.Path) <= 1:
		return k.callOfCQL(e, args), true
	case e.Kind != syntax.Name:
		return nil, false
	}
	f, members := k.find(e)
	if k.at = e.At; f == nil {
		k.scope.unknown(e.Path)
		return nil, false
	}
	*scan = cmp.Or(*scan, f.scan)
	selected := build.Column(f.Name)
	for _, name := range members {
		selected = &cql.Field{Of: selected, Name: cql.Ident{Name: name}}
	}
	return selected, f.scan != nil && f.scan == *scan
}

// callOfCQL translates a call of a function, or fails.
func (k *block) callOfCQL(e *syntax.Expr, args []cql.Expr) cql.Expr {
	call := &cql.Call{Name: cql.Name{Keyspace: strings.Join(e.Path, ""), Name: e.Text}, Args: args}
	if err := cql.CheckCall(call); err != nil {
		k.at = e.At
		eval.FailAs(sqlstate.SyntaxError, "%v", err)
	}
	return call
}

// hasPart reports whether a test holds for a result of asCQL, or for an expression inside it.
func hasPart(e cql.Expr, test func(cql.Expr) bool) bool {
	var parts []cql.Expr
	switch e := e.(type) {
	case *cql.Call:
		parts = e.Args
	case *cql.Element:
		parts = []cql.Expr{e.Of, e.Key}
	case *cql.Field:
		parts = []cql.Expr{e.Of}
	}
	return test(e) || slices.ContainsFunc(parts, func(part cql.Expr) bool { return hasPart(part, test) })
}

func isCQLColumn(e cql.Expr) bool {
	_, ok := e.(*cql.Column)
	return ok
}

// hasNoArguments reports a call such as uuid(), which may give another value each time.
func hasNoArguments(e cql.Expr) bool {
	call, ok := e.(*cql.Call)
	return ok && len(call.Args) == 0
}
