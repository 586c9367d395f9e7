package sqlsession

import (
	"cmp"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has what a transaction does for foreign keys and deferrable constraints.

// reachOf returns the tables that a statement writes, and after them those that the actions of foreign keys may write. linked
// says that one of them is the child or the parent of a foreign key, or has a deferrable unique index.
func reachOf(p *plan.Plan) (tables []*schema.Table, linked bool) {
	tables = WrittenBy(p)
	for _, t := range tables {
		linked = linked || slices.ContainsFunc(t.Indexes, (*schema.Index).IsDeferrable)
		if p.Catalog == nil || !p.Catalog.IsLinked(t) {
			continue
		}
		if linked = true; overwrites(p) && !keepsReferencedValues(p) || writtenBySQL(p) == nil { // a new row has no children
			tables = append(tables, p.Catalog.Reach(t)[1:]...)
		}
	}
	return tables, linked
}

// keepsReferencedValues reports whether a statement is SQL's UPDATE of columns that no foreign key refers to.
func keepsReferencedValues(p *plan.Plan) bool {
	body, ok := p.Body.(*sql.Statement)
	if !ok || body.Write == nil || body.Compound || body.Write.Kind != "UPDATE" || body.Write.NewKey != nil {
		return false
	}
	t, set := body.Write.Table, cmp.Or(body.Write.Change, body.Write.Blind)
	if set == nil || set.Plan == nil || t.Options.DefaultTTL > 0 {
		return false
	}
	written := map[string]bool{}
	for _, w := range set.Plan.Writes() {
		for _, cell := range slices.Concat(w.Cells, w.Statics) {
			written[cell.Column.Name] = true
		}
	}
	changes := func(c *schema.Column) bool { return written[c.Name] || t.Constraints.GenerationOf(c) != nil }
	return !slices.ContainsFunc(p.Catalog.LinksTo(t), func(l *schema.Link) bool { return slices.ContainsFunc(l.To, changes) })
}

// settling returns the parameters of the reads and writes that foreign keys add.
func settling(t *Transaction, level consistency.Level) *exec.Params {
	return &exec.Params{Level: level, Identity: t.role, Timestamp: exec.NoTimestamp}
}

func (t *Transaction) checkDeferred(ctx context.Context, e Engine, level consistency.Level, why transaction.Occasion) error {
	if !t.buffer.HasDeferred() {
		return nil
	}
	x := e.Executor()
	if t.draft != nil {
		x = t.Engine(e).Executor()
	}
	return t.buffer.CheckDeferred(ctx, x, settling(t, level), why)
}

// settleDeferred comes before the choice of how to commit, because the reads and claims of deferred constraints may make
// the transaction large.
func (t *Transaction) settleDeferred(ctx context.Context, e Engine, level consistency.Level) error {
	if !t.buffer.HasDeferred() {
		return nil
	}
	if t.draft != nil {
		if err := t.draft.Check(); err != nil {
			return err
		}
		t.buffer.ForgetDropped()
	}
	e = t.Engine(e)
	return t.persist(ctx, e, func() error { return t.checkDeferred(ctx, e, level, transaction.BeforeCommit) })
}

// deferrableNamed returns the hidden table of a table's constraint, or 0 if the constraint is not deferrable.
func deferrableNamed(t *schema.Table, name string) row.StorageID {
	if key := t.Constraints.ForeignKey(name); key != nil && key.Deferrable {
		return key.References
	}
	for _, x := range t.Indexes {
		if x.Name == name && x.IsDeferrable() {
			return x.Unique.Claims
		}
	}
	return 0
}

// constraintsNamed is deferrableNamed for each table of some keyspaces that has a constraint with a name.
func constraintsNamed(catalog *schema.Catalog, keyspaces []string, name string) (found []row.StorageID) {
	for _, keyspace := range keyspaces {
		k, exists := catalog.Keyspace(keyspace)
		if !exists {
			continue
		}
		for t := range k.Tables.All() {
			if t.HasConstraint(name) {
				found = append(found, deferrableNamed(t, name))
			}
		}
	}
	return found
}

// setConstraints runs SET CONSTRAINTS for some names, or for all constraints if names is nil.
func (t *Transaction) setConstraints(
	ctx context.Context, e Engine, s *Session, names []*syntax.From, deferred bool, level consistency.Level,
) error {
	var keys []row.StorageID
	e = t.Engine(e)
	for _, name := range names {
		path := s.Settings.Path
		if name.Keyspace != "" {
			path = []string{s.Settings.Keyspace(name.Keyspace)}
		}
		found := constraintsNamed(e.Catalog(), path, name.Name)
		switch keys = append(keys, found...); {
		case found == nil:
			return wire.Errorf(wire.CodeInvalid, "constraint %.100q does not exist", name.Name).WithState(sqlstate.UndefinedObject)
		case deferred && slices.Contains(found, 0):
			return wire.Errorf(wire.CodeInvalid, "constraint %q is not deferrable", name.Name).WithState(sqlstate.WrongObjectType)
		}
	}
	t.final = true // SET CONSTRAINTS is not a step that could run again
	if err := t.openBuffer(e).SetConstraints(keys, deferred); err != nil || deferred {
		return err
	}
	err := t.checkDeferred(ctx, e, level, transaction.MadeImmediate)
	e.Executor().ConstraintCounts().Count(err)
	return err
}
