package query

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// copyRowsPerCheck is how many rows COPY FROM writes between two checks of its permissions.
const copyRowsPerCheck = 1024

// copyRowsPerNotice is how many rows it writes between two notices to the garbage collector.
const copyRowsPerNotice = 4096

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
	w.Ordered, w.Unique = true, sql.RefusesDuplicates(c.Table) || c.Table.Transactional() && c.Insert.Writes()[0].GeneratesKey
	activity.ProgressOf(ctx).Phase("writing rows", 0)
	var err error
	for n := 1; err == nil; n++ {
		var values [][]byte
		if values, err = p.Rows(); err == nil {
			err = c.PrepareRow(values)
		}
		if err == nil && n%copyRowsPerCheck == 1 {
			err = e.allow(s, planned)
		}
		if n%copyRowsPerNotice == 0 && p.Buffer != nil && c.Table.Transactional() {
			e.sql.ExpectGarbage() // Each collection has to follow the transaction's row locks and reads.
		}
		if err == nil {
			err = w.Write(exec.Bound{Plan: c.Insert, Values: values})
		}
	}
	if errors.Is(err, io.EOF) {
		err = w.Close()
	} else {
		w.Abandon()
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
