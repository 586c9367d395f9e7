package planner

import (
	"bytes"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// decide is plan.Schema.Decide. In a table of a schema or database, a constant has SQL's value. In a keyspace it has
// CQL's, so a write that would run as SQL is ambiguous if the two differ.
func (st *Statement) decide(term plan.Term) []byte {
	if dialect.SQLConstants.On(term.Table) {
		return sql.ValueOf(term, &st.Schema)
	}
	if !st.has(dialect.SQLWrites) || st.ambiguous != nil || term.Value == nil {
		return nil
	}
	inUTC := st.Schema // A session's time zone is its user's choice, and no difference of the languages.
	inUTC.Settings = nil
	if t, inSQL := term.Column.Type, sql.ValueOf(term, &inUTC); inSQL != nil && !bytes.Equal(inSQL, term.Value) {
		st.ambiguous = wire.Errorf(wire.CodeInvalid, "the value %s for column %s of table %s is ambiguous: it is %s in SQL, "+
			"but %s in CQL, the language of a keyspace. Write the value that you mean", plan.Shorten(term.Text),
			term.Column.Name, term.Table.FullName(), plan.Shorten(t.AppendLiteral(nil, inSQL)),
			plan.Shorten(t.AppendLiteral(nil, term.Value))).WithState("42P08")
	}
	return nil
}

// checkConstantsAsCQL returns decide's refusal of a write that would be valid CQL but for the name of its table.
func (st *Statement) checkConstantsAsCQL() error {
	text := st.withKeyspaceNames()
	if text == st.Text {
		return nil
	}
	defer st.Memory.ReleaseTo(st.Memory.Used())
	outside := *st
	outside.Settings = nil
	if _, err := outside.asCQL(syntax.NameMarkers(text)); err != nil {
		return nil
	}
	return outside.ambiguous
}
