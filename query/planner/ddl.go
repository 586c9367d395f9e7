package planner

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/ddl"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// planDDL chooses between PostgreSQL's reading of a statement that may be DDL and the one that asCQL plans.
//
//   - Where dialect.SQLDefinitionsFirst holds, PostgreSQL's reading comes first, over every protocol.
//   - Elsewhere, and for roles, what CQL accepts has CQL's meaning. What it refuses is read as PostgreSQL's DDL if the
//     client has dialect.SQLDefinitions.
//   - Which table options a statement has does not matter, but their spelling does. With CQL's, CQL's reading comes
//     first, so that DESCRIBE's output makes the same table everywhere. With PostgreSQL's, that reading comes first
//     wherever it is allowed.
func (st *Statement) planDDL(asCQL func() (*plan.Plan, error)) (*plan.Plan, error) {
	if st.SQLDisabled || !syntax.IsDDL(st.Text) {
		return asCQL()
	}
	m, s, text, keyspace := st.Memory, st.names(), st.Text, st.Keyspace
	speaksSQL := st.has(dialect.SQLDefinitions)
	parsed, bad, err := parse(m, text, syntax.ParseDDL)
	if err != nil {
		return nil, err
	}
	asSQL := func() (*plan.Plan, error) {
		if err := m.Charge(ddlBytes * min(len(text), syntax.MaxTokens)); err != nil {
			return nil, plan.MemoryError(err)
		}
		return ddl.Prepare(text, parsed, s, keyspace)
	}
	inSchema := ddl.InSQLSchema(parsed, s, keyspace)
	spelling := ddl.SpellingOf(parsed)
	sqlFirst := inSchema && spelling != ddl.CQLOptions ||
		speaksSQL && (spelling == ddl.PostgreSQLOptions || ddl.IsFurtherOnPath(parsed, s, keyspace))
	if bad == nil && parsed.Refusal == nil &&
		(sqlFirst && parsed.Roles == nil || ddl.GrantsInDatabase(parsed, s, keyspace)) {
		return asSQL()
	}
	p, err := asCQL()
	if err == nil {
		ddl.MakeTransactional(p, s.Catalog)
	}
	switch {
	case !inSchema && !speaksSQL, m.Err() != nil, err == nil && !hasUnknownType(p, s.Catalog):
		return p, err
	case bad == nil:
		if p, err = asSQL(); err == nil && !inSchema && st.Client == (dialect.Client{Interface: dialect.Shell}) {
			warnOfHiddenKey(p) // the shell's language auto, inside a transaction
		}
	case err != nil && parsed.Kind != "" && readFurther(m, bad, text):
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return p, err
}

// ddlBytes is what the tree of a statement is charged for each token that its text may have.
const ddlBytes = 128

// hasUnknownType reports whether a plan adds a column of a type that CQL lacks. Only running it would tell.
func hasUnknownType(p *plan.Plan, catalog *schema.Catalog) bool {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Op != schema.CreateTable && change.Op != schema.AlterTable {
		return false
	}
	k, ok := catalog.Keyspace(change.Keyspace)
	return ok && slices.ContainsFunc(change.Columns, func(d schema.ColumnDef) bool {
		_, err := k.BoundedType(d.Type)
		return err != nil
	})
}

// readFurther reports whether SQL's parser got further in a text than CQL's, and so knows better what is wrong.
func readFurther(m *budget.Meter, bad *syntax.Error, text string) bool {
	_, err := cql.ParseLimited(text, cql.Limits{Memory: m})
	stopped, ok := errors.AsType[*cql.Error](err)
	return ok && bad.At > stopped.Offset
}
