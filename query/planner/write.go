package planner

import (
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// planWrite plans an INSERT, UPDATE, DELETE or COPY for a client that has chosen SQL.
func (st *Statement) planWrite() (*plan.Plan, error) {
	m, preferSQL := st.Memory, st.has(dialect.SQLWrites)
	mark := m.Used()
	parsed, bad, err := parse(m, st.Text, syntax.Parse)
	if err != nil {
		return nil, err
	}
	var p *plan.Plan
	var refusal error
	if bad != nil || !preferSQL || mayBeCQL(parsed.Write) {
		p, refusal = st.asCQL(syntax.NameMarkers(st.Text))
		if refusal == nil && (bad != nil || !preferSQL || sql.MeansTheSame(parsed.Write, p) && fault.CQLWrites.Take()) ||
			m.Err() != nil {
			return p, refusal
		}
	}
	if bad != nil {
		m.ReleaseTo(mark)
		return nil, st.syntaxError(bad, refusal)
	}
	asSQL, err := st.bind(parsed)
	if err == nil || p == nil || sqlstate.Of(err) == sql.AmbiguousValue || misreadsDate(p, err) ||
		dialect.StrictWrites.On(p.Tables[0]) && refusesValue(err) {
		return asSQL, err
	}
	if p.Tables[0].IsCounter() && sql.DeletesReorderedRange(parsed.Write, p.Tables[0]) { // CQL would delete other rows
		return nil, err
	}
	return p, nil // it has what only CQL has, such as tags = tags + $1
}

// mayBeCQL is false for statements that CQL certainly refuses.
func mayBeCQL(w *syntax.Write) bool {
	return w != nil && w.Query == nil && len(w.Values) <= 1 && w.Returning == nil && w.Conflict == nil && w.From == nil
}

// refusesValue reports whether SQL has understood a statement, and refuses one of its values.
func refusesValue(refusal error) bool {
	state := sqlstate.Of(refusal)
	return strings.HasPrefix(state, "22") || state == "42804" || state == plan.GeneratedAlways
}

// misreadsDate reports whether SQL has refused a value that CQL may take for a number of days, such as '20241399'.
func misreadsDate(p *plan.Plan, refusal error) bool {
	isDate := func(c *schema.Column) bool { return c.Type.Kind == types.Date }
	return strings.HasPrefix(sqlstate.Of(refusal), "2200") && slices.ContainsFunc(p.Tables[0].Columns, isDate)
}

// syntaxError returns the error of the language whose parser has read further.
func (st *Statement) syntaxError(bad *syntax.Error, refusal error) error {
	_, err := cql.ParseLimited(syntax.NameMarkers(st.Text), cql.Limits{Memory: st.Memory})
	if e, ok := errors.AsType[*cql.Error](err); ok && (e.Offset < bad.At || bad.Unsupported) {
		return wire.From(wire.CodeSyntax, bad)
	}
	return refusal
}
