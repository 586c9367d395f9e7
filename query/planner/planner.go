// Package planner chooses whether CQL or SQL reads a statement, by the client's rules (package dialect). No other
// package tries one language and then the other. Start reading at Statement.Plan.
package planner

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/types"
)

// textCopies is how often a statement's text is charged: for itself, and for the values of its literals.
const textCopies = 2

// Statement is a text, with all that its meaning depends on.
type Statement struct {
	plan.Schema
	Text, Keyspace string
	Client         dialect.Client
	Hints          []*types.Type // the types that the client has declared for bind parameters
	SQLDisabled    bool
}

// Plan plans the statement, and gives the plan the client's rules. A SQL session's parameters $1, $2 are named p1, p2.
// It may change Text and Client.Language, to those for which a driver would get the same plan.
func (st *Statement) Plan() (*plan.Plan, error) {
	if st.Client.Interface == dialect.Driver || st.Client.Interface == dialect.Direct {
		if bad := st.checkComments(); bad != nil {
			return nil, wire.From(wire.CodeSyntax, bad)
		}
		p, err := st.planForDriver()
		return p, st.pastDatabaseName(err)
	}
	st.truncateNames()
	p, err := st.planForSession()
	if err != nil {
		if create := st.selectInto(); create != "" {
			st.Text = create
			return st.planForSession()
		}
	}
	return p, err
}

// checkComments applies dialect.SQLComments outside a SQL session, which checks its statements itself.
func (st *Statement) checkComments() *syntax.Error {
	if !st.has(dialect.SQLComments) {
		return nil
	}
	return syntax.CheckComments(st.Text)
}

func (st *Statement) planForSession() (*plan.Plan, error) {
	if !st.has(dialect.SQLFirst) && (st.beginsWith("select") || syntax.IsWrite(st.Text)) {
		named, mark := *st, st.Memory.Used()
		named.Text = syntax.NameMarkers(st.Text)
		p, err := named.planForDriver()
		if err != nil {
			return nil, named.pastDatabaseName(err)
		}
		if _, isSQL := p.Body.(*sql.Statement); !isSQL { // SQL is planned again below, with the hints
			return p, nil
		}
		st.Memory.ReleaseTo(mark)
	}
	return st.metered(func() (*plan.Plan, error) { return st.planDDL(st.sqlThenCQL) })
}

// PlanAsSQL plans a query or a write as SQL, also where Plan chooses CQL.
func (st *Statement) PlanAsSQL() (*plan.Plan, error) { return st.metered(st.asSQL) }

func (st *Statement) planForDriver() (*plan.Plan, error) {
	switch {
	case !st.has(dialect.SQLFirst):
	case st.SQLDisabled:
		return nil, errSQLDisabled()
	case st.beginsWith("select"):
		return st.metered(st.planSelect)
	case syntax.IsWrite(st.Text):
		return st.metered(st.planWrite)
	}
	p, err := st.planDDL(func() (*plan.Plan, error) { return st.metered(st.cqlThenSQL) })
	if err != nil {
		if words := syntax.Words(st.Text, maxSetWords); len(words) > 1 && words[0] == "set" && words[1] == "language" {
			return st.planSetLanguage(words[2:])
		}
	}
	if err == nil {
		if of := st.roundedAverage(p); of != nil {
			return st.planAverage(of)
		}
	}
	switch fallsBack := st.has(dialect.SQLFallback) && !st.has(dialect.SQLFirst); {
	case st.SQLDisabled, st.Memory.Err() != nil:
	case err != nil && st.has(dialect.SQLFirst) && st.beginsWith("explain"): // CQL's refusal would only blame that word
		return st.metered(st.sqlThenCQL)
	case err != nil && fallsBack:
		return st.planRefused(err)
	case err != nil:
		return nil, st.adviseSQL(err)
	case fallsBack && hasUnknownType(p, st.Catalog) && !mayChangeNothing(p, st.Catalog):
		return st.planUnknownType(p)
	}
	return p, err
}

// cqlThenSQL plans the statement as CQL, and as SQL only if CQL refuses it.
func (st *Statement) cqlThenSQL() (*plan.Plan, error) {
	mark := st.Memory.Used()
	p, err := st.asCQL(st.Text)
	if err == nil || st.SQLDisabled || st.Memory.Err() != nil {
		return p, err
	}
	st.Memory.ReleaseTo(mark)
	return fallBack(err, st.Text, st.names(), st.Keyspace)
}

// sqlThenCQL plans a query or a write as SQL, and any other statement as CQL.
func (st *Statement) sqlThenCQL() (*plan.Plan, error) {
	if st.beginsWith("select") {
		return st.planSelect()
	}
	if syntax.IsWrite(st.Text) || st.beginsWith("copy") {
		return st.planWrite()
	}
	switch parsed, bad, err := parse(st.Memory, st.Text, syntax.Parse); {
	case err != nil:
		return nil, err
	case bad == nil:
		return st.bind(parsed)
	case bad.Evident:
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return st.asCQL(syntax.NameMarkers(st.Text))
}

func (st *Statement) asCQL(text string) (*plan.Plan, error) {
	parsed, err := cql.ParseLimited(text, cql.Limits{Memory: st.Memory})
	if refusal, ok := errors.AsType[*cql.Error](err); ok && refusal.Refused {
		return nil, wire.Errorf(wire.CodeInvalid, "%v", err)
	} else if err != nil {
		return nil, wire.Errorf(wire.CodeSyntax, "%v", err)
	}
	names := st.names()
	names.Written, names.Decide = true, st.decide
	p, err := plan.Prepare(parsed, names, st.Keyspace)
	if err == nil {
		err = st.checkCollectionAverages(p)
	}
	if err != nil {
		return nil, err
	}
	p.Text, p.Rules = text, st.Client.Rules(st.Settings).Over(st.Catalog, p.Tables...)
	p.Hash = p.HashIn(st.Keyspace)
	return ddl.CheckingRows(p, st.names(), st.Keyspace)
}

func (st *Statement) asSQL() (*plan.Plan, error) {
	parsed, bad, err := parse(st.Memory, st.Text, syntax.Parse)
	if err != nil {
		return nil, err
	}
	if bad != nil {
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return st.bind(parsed)
}

// parse calls one of SQL's parsers within a request's memory. It returns an error if the tree might not fit.
func parse[T any](m *budget.Meter, text string, parser func(string) (*T, *syntax.Error)) (*T, *syntax.Error, error) {
	defer m.ReleaseTo(m.Used()) // The binder charges for the tree that it keeps.
	if err := m.Charge(syntax.ValuesBytes(text)); err != nil {
		return nil, nil, plan.MemoryError(err)
	}
	parsed, bad := parser(text)
	return parsed, bad, nil
}

// selectInto is syntax.SelectInto within the request's memory.
func (st *Statement) selectInto() string {
	defer st.Memory.ReleaseTo(st.Memory.Used())
	if len(st.Text) > limits.Statement || !st.beginsWith("select") && !st.beginsWith("with") ||
		st.Memory.Charge(syntax.ValuesBytes(st.Text)) != nil {
		return ""
	}
	return syntax.SelectInto(st.Text)
}

func (st *Statement) bind(parsed *syntax.Statement) (*plan.Plan, error) {
	return sql.Prepare(st.Text, parsed, st.names(), st.Keyspace, st.Hints)
}

// metered charges for the text, has build plan it, and notes in the plan what that cost.
func (st *Statement) metered(build func() (*plan.Plan, error)) (*plan.Plan, error) {
	m, before := st.Memory, st.Memory.Used()
	if err := m.Charge(textCopies * len(st.Text)); err != nil {
		return nil, plan.MemoryError(err)
	}
	p, err := build()
	if m.Err() != nil {
		return nil, plan.MemoryError(m.Err())
	}
	if err != nil {
		return nil, err
	}
	p.Cost = m.Used() - before
	return p, nil
}

// names returns a copy of the schema, which a plan may keep.
func (st *Statement) names() *plan.Schema { return new(st.Schema) }

func (st *Statement) has(rule dialect.Rule) bool { return st.Client.Rules(st.Settings).Has(rule) }

func (st *Statement) beginsWith(word string) bool {
	return slices.Contains(syntax.Words(st.Text, 1), word)
}

// Parses reports whether SQL's grammar of queries or CQL's grammar accepts a statement. It looks up no name.
func Parses(m *budget.Meter, text string) bool {
	defer m.ReleaseTo(m.Used())
	if m.Charge(syntax.ValuesBytes(text)) != nil {
		return false
	}
	if _, bad := syntax.Parse(text); bad == nil {
		return true
	}
	_, err := cql.ParseLimited(syntax.NameMarkers(text), cql.Limits{Memory: m})
	return err == nil
}
