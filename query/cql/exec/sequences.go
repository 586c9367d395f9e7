package exec

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file connects the executor to package sequence.

// Sequences returns the sequences as the executor's transaction sees them.
func (x *Executor) Sequences() *sequence.Sequences { return &x.sequences }

// firstRow is the sequence.Run of an executor.
func (x *Executor) firstRow(ctx context.Context, keyspace string, st cql.Statement, values ...[]byte) (first [][]byte, err error) {
	p, err := x.PlanStored(keyspace, st)
	if err != nil {
		return nil, WireError(err)
	}
	res, err := x.Run(ctx, p, &Params{Values: values, Level: consistency.Quorum, Timestamp: NoTimestamp})
	if err != nil || res.RowCount == 0 {
		return nil, err
	}
	first = make([][]byte, len(res.Columns))
	for i, rest := 0, res.Rows; i < len(first); i++ {
		n := int(types.Int32(rest[:4]))
		if rest = rest[4:]; n >= 0 {
			first[i], rest = rest[:n:n], rest[n:]
		}
	}
	return first, nil
}

// checkSequenceOption refuses to make a sequence of a table that has other rows.
func checkSequenceOption(catalog *schema.Catalog, ch *schema.Change) error {
	if t, ok := catalog.Table(ch.Keyspace, ch.Name); ok && ch.Op == schema.AlterTable && ch.Options[schema.OptionSequence] != "" &&
		!sequence.HoldsPositions(t) {
		return invalid("table %s cannot become a sequence: use CREATE SEQUENCE", t.Name)
	}
	return nil
}

// advanceSequences runs ALTER TABLE … ADVANCE SEQUENCES.
func (r *request) advanceSequences(c *plan.Change) (*Result, error) {
	t, ok := r.x.Catalog().Table(c.Keyspace, c.Name)
	switch {
	case ok:
		return &Result{Kind: ResultVoid}, r.x.sequences.Advance(r.ctx, t)
	case c.IfExists:
		return &Result{Kind: ResultVoid}, nil
	}
	return nil, dberr.With(dberr.UndefinedTable,
		invalid("%s", c.At("", fmt.Sprintf("Table '%s' doesn't exist", r.x.Catalog().NameOf(c.Keyspace, c.Name)))))
}

// Default evaluates a column's default outside a statement. It returns nil if there is none, or if it is a sequence.
func (x *Executor) Default(t *schema.Table, c *schema.Column) ([]byte, error) {
	term, err := plan.DefaultIn(x.Schema(), t, c)
	if _, named := plan.NamedSequenceOf(t, c); term == nil || err != nil || sequence.IsSerial(c) || named != "" {
		return nil, err
	}
	sources, memory := x.sources, budget.NewMeter(context.Background(), x.memory)
	defer memory.Reset()
	value, err := term.Eval(&plan.Env{Sources: &sources, Now: x.cluster.Seconds(), Scratch: memory})
	if err != nil {
		return nil, err
	}
	return c.Fit(value)
}
