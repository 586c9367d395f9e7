package query

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// writePlanner chooses the language of an INSERT, UPDATE or DELETE in a session that chose SQL.
type writePlanner struct {
	*Engine
	m              *budget.Meter
	in             *settings.Session
	text, keyspace string
	hints          []*types.Type
	// preferSQL gives a statement of both languages SQL's meaning, as on the PostgreSQL port. The other ports keep CQL's:
	// their clients put writes into batches, route them by key, and retry them.
	preferSQL bool
}

func (w writePlanner) plan() (*plan.Plan, error) {
	mark := w.m.Used()
	if err := w.m.Charge(syntax.ValuesBytes(w.text)); err != nil {
		return nil, plan.MemoryError(err)
	}
	parsed, bad := syntax.Parse(w.text)
	w.m.ReleaseTo(mark) // the binder charges for the tree that it keeps
	var p *plan.Plan
	var refusal error
	if bad != nil || !w.preferSQL || mayBeCQL(parsed.Write) {
		p, refusal = w.planCQL(w.m, w.in, syntax.NameMarkers(w.text), w.keyspace)
		if refusal == nil && (bad != nil || !w.preferSQL || sql.MeansTheSame(parsed.Write, p)) || w.m.Err() != nil {
			return p, refusal
		}
	}
	if bad != nil {
		w.m.ReleaseTo(mark)
		return nil, w.syntaxError(bad, refusal)
	}
	asSQL, err := sql.Prepare(w.text, parsed, w.schemaIn(w.m, w.in), w.keyspace, w.hints)
	if err == nil || p == nil || misreadsDate(p, err) || p.Tables[0].SQL && refusesValue(err) {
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
	return strings.HasPrefix(state, "22") || state == "42804" || state == sql.GeneratedAlways
}

// misreadsDate reports whether SQL has refused a value that CQL may take for a number of days, such as '20241399'.
func misreadsDate(p *plan.Plan, refusal error) bool {
	isDate := func(c *schema.Column) bool { return c.Type.Kind == types.Date }
	return strings.HasPrefix(sqlstate.Of(refusal), "2200") && slices.ContainsFunc(p.Tables[0].Columns, isDate)
}

// syntaxError returns the error of the language whose parser has read further.
func (w writePlanner) syntaxError(bad *syntax.Error, refusal error) error {
	_, err := cql.ParseLimited(syntax.NameMarkers(w.text), cql.Limits{Memory: w.m})
	if e, ok := errors.AsType[*cql.Error](err); ok && (e.Offset < bad.At || bad.Unsupported) {
		return wire.From(wire.CodeSyntax, bad)
	}
	return refusal
}

// copyRowsPerCheck is how many rows COPY FROM writes between two checks of its permissions.
const copyRowsPerCheck = 1024

// copyIn runs COPY FROM. It writes the rows of p.Rows as they come, so an error leaves the rows before it written.
func (e *Engine) copyIn(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	c, res := sql.CopyOf(planned), &Result{Kind: ResultVoid}
	w := e.exec.Within(p.Buffer).NewRowWriter(ctx, p, func(warnings []string) {
		for _, text := range warnings {
			if len(res.Warnings) < maxCopyWarnings && !slices.Contains(res.Warnings, text) {
				res.Warnings = append(res.Warnings, text)
			}
		}
	})
	w.Ordered, w.Unique = true, sql.RefusesDuplicates(c.Table)
	var err error
	for n := 1; err == nil; n++ {
		var values [][]byte
		if values, err = p.Rows(); err == nil {
			err = c.PrepareRow(values)
		}
		if err == nil && n%copyRowsPerCheck == 1 {
			err = e.allow(s, planned)
		}
		if err == nil {
			err = w.Write(exec.Bound{Plan: c.Insert, Values: values})
		}
	}
	if failed := w.Close(); errors.Is(err, io.EOF) {
		err = failed
	}
	if err != nil {
		refusal := *wire.From(wire.CodeInvalid, sqlstate.Default(sqlstate.DataException, err))
		if known, ok := errors.AsType[*wire.Error](err); ok {
			refusal = *known
		}
		refusal.Message = dberr.WithoutPosition(refusal.Message)
		return nil, w.Report(&refusal)
	}
	res.Columns = []ColumnSpec{{Name: "rows", Type: types.BigintType}}
	res.Kind, res.Rows, res.RowCount = ResultRows, types.AppendElement(nil, types.AppendInt64(nil, w.Written())), 1
	return res, nil
}

// maxCopyWarnings bounds the warnings of a COPY, each of whose rows may cause one.
const maxCopyWarnings = 16
