package ddl

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The sequence of a serial or identity column is a part of its table. This file moves it: to the table's copy, or to a
// sequence of its own. Other sessions must not draw from it meanwhile (Locks.Renumbered).

// copySequences has the serial and identity columns of a table's copy go on where the table's are.
func (s *script) copySequences(from, copied *schema.Table) error {
	to, _ := s.engine.Schema().Catalog.Table(copied.Keyspace, copied.Name)
	for _, c := range exec.SequencesOf(from) {
		column, _ := to.Column(c.Name)
		if err := s.moveSequence(use{from, c}, use{to, column}); err != nil {
			return err
		}
	}
	return nil
}

// moveSequence has a new sequence go on where another is. After a rollback, that one goes on where the new one is.
func (s *script) moveSequence(from, to use) error {
	x := s.engine.Sequences()
	last, called, err := x.SequencePosition(s.ctx, from.table, from.column)
	if err == nil && called {
		err = x.SetSequence(s.ctx, to.table, to.column, last, true)
		last++
	}
	s.engine.OnRollback(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), undoTimeout)
		defer cancel()
		if next, _ := x.FirstUnreserved(ctx, to.table, to.column); next != nil && *next > last {
			_ = x.RaiseSequence(ctx, from.table, from.column, *next) // a rollback cannot fail
		}
	})
	return err
}

// canDetach reports whether a column is a serial one of a database.
func (s *script) canDetach(t *schema.Table, c *schema.Column) bool {
	q, ok := plan.SequenceOf(c)
	return ok && q.Name != "" && !q.Always && !q.ByDefault && inDatabase(s.keyspaceOf(t)) && !t.MayGetPlainWrites()
}

// detach makes the sequence of a serial column one of CREATE SEQUENCE, which the column owns and has as its default.
func (s *script) detach(t *schema.Table, c *schema.Column) (*schema.Table, error) {
	serial, _ := plan.SequenceOf(c)
	q := schema.Sequence{Start: serial.Start, Increment: 1, Min: min(1, serial.Start), Table: t.Name, Column: c.Name}
	q.Type = cmp.Or(map[types.Kind]string{types.Smallint: "smallint", types.Int: "integer"}[c.Type.Kind], "bigint")
	q.Max = schema.SequenceLimits[q.Type]
	create, err := planCQL(exec.CreateSequenceTable(cql.Name{Keyspace: t.Keyspace, Name: serial.Name}, sequenceOption(&q)), s.schema)
	if err != nil {
		return nil, s.placed(err)
	}
	named := &schema.Table{Keyspace: t.Keyspace, Name: serial.Name}
	s.locks.Renumbered = append(s.locks.Renumbered, t)
	if err := s.addImplied(create, editPlan(t, c, schema.ColumnEdit{Default: new(plan.NextOf(t.Keyspace, named))})); err != nil {
		return nil, err
	}
	if err := s.flush(); err != nil {
		return nil, err
	}
	return s.current(named), s.moveSequence(use{s.current(t), c}, use{table: s.current(named)})
}
