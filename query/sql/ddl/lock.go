package ddl

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A script must be built from a catalog that was read under its locks, but only the script tells which locks it requires.
// So it takes them before its first step, and is built again if one is new and the catalog has changed.

// Locks is what a script locks until its transaction ends.
type Locks struct {
	Renumbered []*schema.Table  // others may not draw from the sequences of their columns
	Changes    []*schema.Change // a draft locks their tables
	Changed    []plan.Object    // others may neither change these nor begin to use them
	Used       []plan.Object    // others may not change these
}

// errOutdated ends a script that has to be built again. It has changed nothing.
var errOutdated = errors.New("the schema has changed while the statement took its locks")

// addLocks adds the locks of a change that leads from the script's catalog to another.
func (s *script) addLocks(ch *schema.Change, after *schema.Catalog) {
	l, before := &s.locks.pending, s.schema.Catalog
	l.Changes = append(l.Changes, ch)
	was, existed := before.Table(ch.Keyspace, ch.Name)
	now, _ := after.Table(ch.Keyspace, ch.Name)
	isEnum := ch.More.SQL != nil && ch.More.SQL.Enum != nil
	if isEnum || ch.Op == schema.CreateSQLView || ch.Op == schema.DropSQLView || existed && was.Options.IsSequence() {
		l.Changed = append(l.Changed, plan.Object{Keyspace: ch.Keyspace, Name: ch.Name, IsType: isEnum})
		if isEnum {
			s.expectEnum(ch.Keyspace, ch.Name, ch)
		}
		return
	}
	known, uses := objectsOf(was), objectsOf(now)
	added := map[plan.Object]int{} // how many more columns have each object
	for _, o := range known {
		added[o]--
	}
	for _, o := range uses {
		if added[o]++; added[o] != 1 {
			continue
		}
		if !slices.Contains(known, o) { // otherwise whoever changes it finds the table, and locks that
			l.Used = append(l.Used, o)
		}
		if o.IsType {
			s.expectEnum(o.Keyspace, o.Name, ch)
		}
	}
}

// expectEnum has COMMIT fail unless an enum is as the steps so far leave it. Its lock is only in memory, and can be lost.
// next is the change that relies on that. nil ends a change of the enum, whose columns must then agree.
func (s *script) expectEnum(keyspace, name string, next *schema.Change) {
	step := s.schema.Catalog.ExpectEnum(keyspace, name, next == nil)
	s.addWork(func() error { return s.engine.Expect(step, next) })
}

// objectsOf returns the enums and sequences of a table's columns. t may be nil.
func objectsOf(t *schema.Table) (objects []plan.Object) {
	if t == nil {
		return nil
	}
	for _, c := range t.Columns {
		if e := c.Enum(); e != nil {
			objects = append(objects, plan.Object{Keyspace: cmp.Or(e.Keyspace, t.Keyspace), Name: e.Name, IsType: true})
		}
		if keyspace, name := plan.NamedSequenceOf(t, c); name != "" {
			objects = append(objects, plan.Object{Keyspace: keyspace, Name: name})
		}
	}
	return objects
}

// scriptLocks takes the locks of a script, and notices when the script is outdated.
type scriptLocks struct {
	pending        Locks // of the steps that have yet to run
	takenAtStart   int64 // Engine.LocksTaken before catalogAtStart was read
	catalogAtStart *schema.Catalog
	started        bool // a step may have run, so the script cannot be built again
	outdated       bool // see errOutdated
}

// take takes the pending locks, before a number of steps run.
func (l *scriptLocks) take(ctx context.Context, engine Engine, steps int) error {
	if err := engine.TakeLocks(ctx, l.pending); err != nil {
		return err
	}
	l.pending = Locks{}
	if !l.started && engine.LocksTaken() != l.takenAtStart && engine.Schema().Catalog != l.catalogAtStart {
		l.outdated = true
		return errOutdated
	}
	l.started = l.started || steps > 0
	return nil
}
