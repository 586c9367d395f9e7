package planner

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file applies dialect.SQLFallback to the language auto. It sees only statements that would otherwise fail, and
// plans them as the language sql does. CQL's refusal stands where the statement is more likely CQL with a mistake.

// planRefused plans a statement that CQL has refused.
func (st *Statement) planRefused(refusal error) (p *plan.Plan, err error) {
	cause, ok := errors.AsType[*wire.Error](refusal)
	if !ok || cause.Code != wire.CodeSyntax && cause.Code != wire.CodeInvalid {
		return nil, refusal
	}
	create := ""
	if cause.Code == wire.CodeSyntax {
		if p, ok := st.planWithKeyspaceNames(); ok {
			return p, nil
		}
		create = st.selectInto()
	}
	switch {
	case syntax.IsWrite(st.Text):
		p, err = st.planRefusedWrite(cause)
	case syntax.IsDDL(st.Text):
		if p, err = st.planRefusedDDL(cause); err == nil {
			warnOfHiddenKey(p)
		}
	case create != "":
		st.Text = create
		p, err = st.withLanguageSQL().planForDriver()
	case st.beginsWith("select"):
		p, err = st.planFilter(cause)
	case st.beginsWith("explain"): // of a write, which it does not run
		p, err = st.PlanAsSQL()
	default:
		err = st.adviseSQL(refusal)
	}
	if err == nil {
		st.Client.Language = dialect.SQL
	}
	return p, err
}

// planWithKeyspaceNames plans a statement whose only departure from CQL is a name such as shop.public.orders.
func (st *Statement) planWithKeyspaceNames() (*plan.Plan, bool) {
	text := st.withKeyspaceNames()
	if text == st.Text {
		return nil, false
	}
	asDriver := *st
	asDriver.Text, asDriver.Client = text, dialect.Client{}
	p, err := asDriver.Plan()
	if err == nil {
		st.Text = text
	}
	return p, err == nil
}

// valueMistakes are CQL's refusals of constants. SQL would convert some of those, such as 1.5 to an integer.
var valueMistakes = []dberr.Reason{
	dberr.ValueCount, dberr.NullValue, dberr.OutOfRange, dberr.InvalidDatetime, dberr.InvalidText, dberr.TypeMismatch,
}

func (st *Statement) planRefusedWrite(refusal *wire.Error) (*plan.Plan, error) {
	parsed, bad, err := parse(st.Memory, st.Text, syntax.Parse)
	if err != nil {
		return nil, err
	}
	if bad != nil && !st.sqlReadsOn(bad) {
		return nil, refusal
	}
	p, err := st.withLanguageSQL().planForDriver()
	isCQL := refusal.Code != wire.CodeSyntax // by its grammar
	switch {
	case st.Memory.Err() != nil:
		return nil, plan.MemoryError(st.Memory.Err())
	case err != nil && (isCQL || parsed != nil && mayLackQuotes(parsed.Write, err)):
		return nil, refusal
	case err != nil:
		return nil, err
	case parsed == nil:
		return nil, refusal
	}
	switch hint := likelyMistake(st.Text, parsed.Write, p); {
	case hint != "":
		advised := *refusal
		advised.Message += " (" + hint + ")"
		return nil, &advised
	case !namesItsRows(st.Text, parsed, p):
		return nil, st.askToConfirm(refusal)
	case isCQL && (slices.Contains(valueMistakes, refusal.Reason) || insertsConstants(parsed.Write)):
		return nil, refusal
	}
	return p, nil
}

// sqlReadsOn reports whether SQL's parser has got further than CQL's by over one token. It takes a misspelt keyword for
// an alias, and then fails at the next.
func (st *Statement) sqlReadsOn(bad *syntax.Error) bool {
	defer st.Memory.ReleaseTo(st.Memory.Used())
	_, err := cql.ParseLimited(st.Text, cql.Limits{Memory: st.Memory})
	stopped, ok := errors.AsType[*cql.Error](err)
	return ok && stopped.Offset < bad.At && len(syntax.Words(st.Text[stopped.Offset:min(bad.At, len(st.Text))], 2)) == 2
}

// mayLackQuotes reports whether SQL has found no column for a name in an INSERT that has the shape of CQL's.
func mayLackQuotes(w *syntax.Write, err error) bool {
	return mayBeCQL(w) && w.Table.Columns != nil && sqlstate.Of(err) == sqlstate.UndefinedColumn
}

// insertsConstants reports whether a write is an INSERT that leaves nothing for SQL to compute.
func insertsConstants(w *syntax.Write) bool {
	isComputed := func(e *syntax.Expr) bool { return e.Kind == syntax.Name || e.Kind == syntax.Call && !isConstant(e) }
	return w != nil && len(w.Values) == 1 && !slices.ContainsFunc(w.Values[0], isComputed)
}

// askToConfirm returns CQL's refusal of a write that lacks a key, and marks it for clients that can ask.
func (st *Statement) askToConfirm(refusal *wire.Error) error {
	marked := *refusal
	if marked.ConfirmSQL = true; st.lacksWhere() {
		marked.Message += everyRowAdvice
	} else {
		marked.Message += " (without a complete primary key it may change any row, which only SQL allows: " +
			"SET language = 'sql')"
	}
	return &marked
}

// planRefusedDDL reads DDL as SQL if CQL's grammar lacks it. CQL also parses some of SQL's tables and then refuses them,
// such as one without a primary key. With CQL's options, such a table is a mistake.
func (st *Statement) planRefusedDDL(refusal *wire.Error) (*plan.Plan, error) {
	if refusal.Code == wire.CodeSyntax {
		return st.withLanguageSQL().planForDriver()
	}
	parsed, bad, err := parse(st.Memory, st.Text, syntax.ParseDDL)
	if err != nil || bad != nil || parsed.Kind != "CREATE TABLE" && parsed.Kind != "ALTER TABLE" ||
		ddl.SpellingOf(parsed) == ddl.CQLOptions || !st.hasKeyspaceOf(parsed.Names) {
		return nil, refusal
	}
	return st.withLanguageSQL().planForDriver()
}

func (st *Statement) hasKeyspaceOf(names []*syntax.From) bool {
	keyspace := st.Keyspace
	if len(names) > 0 && names[0].Keyspace != "" {
		keyspace = names[0].Keyspace
	}
	_, exists := st.Catalog.Keyspace(keyspace)
	return exists
}

// mayChangeNothing reports whether CQL's plan of a table could succeed in spite of an unknown type, by IF NOT EXISTS.
func mayChangeNothing(p *plan.Plan, catalog *schema.Catalog) bool {
	change := p.Body.(*plan.Change)
	t, exists := catalog.Table(change.Keyspace, change.Name)
	if !exists || change.Op == schema.CreateTable {
		return exists || change.Op == schema.AlterTable
	}
	return !slices.ContainsFunc(change.Columns, func(d schema.ColumnDef) bool {
		_, has := t.Column(d.Name)
		return !has
	})
}

// planUnknownType replaces CQL's plan of a column with a type such as integer, which would fail when it runs.
func (st *Statement) planUnknownType(asCQL *plan.Plan) (*plan.Plan, error) {
	p, err := st.withLanguageSQL().planForDriver()
	if err != nil {
		return asCQL, nil
	}
	st.Client.Language = dialect.SQL
	return p, nil
}

// planFilter plans a query as SQL if all that it lacks in CQL is ALLOW FILTERING.
func (st *Statement) planFilter(refusal *wire.Error) (*plan.Plan, error) {
	mark := st.Memory.Used()
	parsed, err := cql.ParseLimited(st.Text, cql.Limits{Memory: st.Memory})
	if err != nil {
		return nil, refusal
	}
	sel, ok := parsed.Statement.(*cql.Select)
	if !ok || sel.AllowFiltering {
		return nil, refusal
	}
	sel.AllowFiltering = true
	if _, err := plan.Prepare(parsed, st.names(), st.Keyspace); err != nil {
		return nil, refusal
	}
	st.Memory.ReleaseTo(mark)
	p, err := st.PlanAsSQL()
	if err != nil {
		return nil, refusal
	}
	warnOfScans(p)
	return p, nil
}
