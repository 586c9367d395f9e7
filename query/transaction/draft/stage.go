package draft

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the changes that replicas must know before COMMIT, because they store or validate rows. Each is made in
// the cluster's catalog at once, under the names that its table and columns have there.

func (s *statement) send(ch *schema.Change) error {
	_, warning, err := s.keeper.cluster.ChangeSchema(s.ctx, ch)
	s.warning = strings.TrimSpace(s.warning + " " + warning)
	return err
}

// staging creates a keyspace for one table of k.
func (s *statement) staging(k *schema.Keyspace) (string, error) {
	if err := s.begin(s.ctx, k); err != nil {
		return "", err
	}
	ch := s.keyspaceLike(k, s.temporaryName())
	ch.More.Draft.Changes = encode(k.CopyTypes(ch.Keyspace))
	return ch.Keyspace, s.send(ch)
}

func (s *statement) createTable() error {
	staging, err := s.staging(s.before.Keyspaces[s.ch.Keyspace])
	if err != nil {
		return err
	}
	create := s.ch
	create.Keyspace, create.Owner, create.Role = staging, "", schema.RoleDef{}
	if s.before.RecoveryOf(s.ch.Keyspace) != nil {
		create.More.Recovery = &schema.RecoveryChange{Staged: true}
	}
	if create.More.Txn != nil { // generated names must be free in the table's own keyspace
		t, _ := s.after.Table(s.ch.Keyspace, s.ch.Name)
		txn, uniques := *create.More.Txn, t.Indexes.Unique()
		slices.SortFunc(uniques, func(a, b *schema.Index) int { return int(a.Storage) - int(b.Storage) })
		txn.Unique, create.More.Txn = slices.Clone(txn.Unique), &txn
		for i := range txn.Unique {
			txn.Unique[i].Name = uniques[i].Name
		}
	}
	if err := s.send(&create); err != nil {
		return err
	}
	publish := s.step(schema.PublishTables, s.ch.Keyspace, s.ch.Name)
	publish.More.Draft.Staging, publish.Owner, publish.Role = staging, s.ch.Owner, s.ch.Role
	return s.set(s.pending.with(publish))
}

// truncate empties a table and the companions that it has in the transaction. They are copied together, so that a later
// ALTER TABLE reaches all copies, unless the transaction has made them differ from the stored table's companions.
func (s *statement) truncate() error {
	var tables []*schema.Table
	for _, t := range s.before.WithCompanions([]*schema.Table{s.table}) { // the owner's name comes first
		if t = s.stored(t); t == nil {
			return errChanged
		}
		tables = append(tables, t)
	}
	sameStorage := func(a, b *schema.Table) bool { return a.Storage == b.Storage }
	shared := s.keeper.cluster.Catalog()
	if shared.Keyspaces[tables[0].Keyspace] == nil {
		return errChanged
	}
	if slices.EqualFunc(tables, shared.WithCompanions(tables[:1]), sameStorage) {
		return s.stageEmpty(tables[0], false)
	}
	for _, t := range tables {
		if err := s.stageEmpty(t, true); err != nil {
			return err
		}
	}
	return nil
}

// stageEmpty stages an empty copy of a stored table. The copy replaces the table before the other pending changes
// apply, so these apply to the copy.
func (s *statement) stageEmpty(t *schema.Table, alone bool) error {
	staging, err := s.staging(s.keeper.cluster.Catalog().Keyspaces[t.Keyspace])
	if err != nil {
		return err
	}
	stage := s.step(schema.StageEmptyCopy, t.Keyspace, t.Name)
	stage.More.Draft.Staging, stage.More.Draft.Alone = staging, alone
	if err := s.send(stage); err != nil {
		return err
	}
	publish := s.step(schema.PublishTables, t.Keyspace, t.Name)
	if publish.ID, publish.More.Draft.Staging = t.ID, staging; !s.Stages(t) {
		publish.More.Draft.Epoch = t.Epoch
	}
	p := s.pending
	p.first = slices.Concat([]*schema.Change{publish}, p.first)
	return s.set(p)
}

var errChanged = conflict(errors.New("a table was dropped or truncated"))

func (s *statement) alterTable() error {
	ch, t := &s.ch, s.stored(s.table)
	if t == nil {
		return errChanged
	}
	setsLog, _ := ch.LogOptions()
	switch {
	case setsLog && t.ID != s.table.ID:
		return s.commitFirst()
	case ch.More.SQL != nil && ch.More.SQL.Constraint != nil && s.after.Highest != s.before.Highest:
		return s.addForeignKey(t)
	case len(ch.Dropped)+len(ch.Renamed) > 0, ch.More.SQL != nil && ch.More.SQL.RenameTo != "":
		return s.postpone()
	case len(ch.Columns) == 0 && s.after.Highest == s.before.Highest: // under the lock, only this transaction needs new rules
		if now, _ := s.after.Table(ch.Keyspace, ch.Name); now.Transactional() == t.Transactional() {
			return s.postpone()
		}
	}
	return s.alterStored(t)
}

// addForeignKey adds it to the stored table under a temporary name, because replicas must know its references.
func (s *statement) addForeignKey(t *schema.Table) error {
	alter := func(on *schema.Table, change schema.ConstraintChange) *schema.Change {
		ch := &schema.Change{Op: schema.AlterTable, Keyspace: on.Keyspace, Name: on.Name, ID: on.ID}
		ch.SQL().Constraint = &change
		return ch
	}
	key := *s.ch.More.SQL.Constraint.ForeignKey
	name := key.Name
	key.Name = s.temporaryName()
	if err := s.addUndo(alter(t, schema.ConstraintChange{Name: key.Name})); err != nil {
		return err
	}
	rename := alter(s.table, schema.ConstraintChange{Name: key.Name, To: name})
	if err := s.stage(alter(t, schema.ConstraintChange{ForeignKey: &key}), s.pending.with(rename), s.table); err != nil {
		return err
	}
	if now := s.stored(t); now != nil && now.Constraints.ForeignKey(key.Name) != nil { // no other client knows of its references
		s.mu.Lock()
		defer s.mu.Unlock()
		s.locked = append(s.locked, now.Constraints.ForeignKey(key.Name).References)
	}
	return nil
}

// storedNames returns the names that the columns of s.table have in t, which is that table as it is stored.
func (s *statement) storedNames(t *schema.Table) columnNames {
	names := columnNames{}
	for _, c := range s.table.Columns {
		switch stored, ok := t.ColumnByID(c.ID); {
		case c.Kind == schema.PartitionKey:
			names[c.Name] = t.PartitionKey[c.Position].Name
		case c.Kind == schema.Clustering:
			names[c.Name] = t.Clustering[c.Position].Name
		case ok:
			names[c.Name] = stored.Name
		}
	}
	return names
}

// alterStored alters the stored table. New columns get temporary names.
func (s *statement) alterStored(t *schema.Table) error {
	ch, names := s.ch, s.storedNames(t)
	if len(ch.Options) > 0 {
		options := strings.Join(slices.Sorted(maps.Keys(ch.Options)), " and ")
		if err := s.checkFinal("the option " + options + " of table " + s.table.FullName()); err != nil {
			return err
		}
	}
	ch.Columns = slices.DeleteFunc(slices.Clone(ch.Columns), func(c schema.ColumnDef) bool { return names[c.Name] != "" })
	ch.IfColumn = false
	alter, p := names.translate(ch, t), s.pending
	if len(ch.Columns) > 0 {
		rename := &schema.Change{Op: schema.AlterTable, Keyspace: ch.Keyspace, Name: ch.Name, ID: s.table.ID}
		undo := &schema.Change{Op: schema.AlterTable, IfExists: true, IfColumn: true, Keyspace: t.Keyspace, Name: t.Name, ID: t.ID}
		rename.SQL().RenameAny = true
		for _, c := range ch.Columns {
			names[c.Name] = s.temporaryName()
			rename.Renamed = append(rename.Renamed, [2]string{names[c.Name], c.Name})
			undo.Dropped = append(undo.Dropped, names[c.Name])
		}
		if err := s.addUndo(undo); err != nil {
			return err
		}
		alter, p = names.translate(ch, t), p.with(rename)
	} else if len(ch.Options) == 0 {
		return s.postpone()
	}
	return s.stage(alter, p, s.table)
}

func (s *statement) createIndex() error {
	t := s.stored(s.table)
	if t == nil {
		return errChanged
	}
	now, _ := s.after.Table(s.ch.Keyspace, s.ch.Name)
	index := slices.MaxFunc(now.Indexes, func(a, b *schema.Index) int { return int(a.Storage) - int(b.Storage) })
	names, name := s.storedNames(t), s.temporaryName()
	rename := s.renameIndex(s.table.Name, name, index.Name)
	if p, ok := s.keepIndex(t, names[index.Column], index, name); ok {
		return s.set(p.with(rename))
	}
	create := names.translate(s.ch, t)
	if create.Index.Name = name; create.More.Txn != nil {
		create.More.Txn.Unique[0].Name, create.More.Txn.Ready = name, !t.MayGetPlainWrites()
	}
	if err := s.addUndo(&schema.Change{Op: schema.DropIndex, IfExists: true, Keyspace: t.Keyspace, Name: name}); err != nil {
		return err
	}
	err := s.stage(create, s.pending.with(rename), s.table)
	if now := s.stored(t); err == nil && now != nil && create.More.Txn != nil && create.More.Txn.Ready {
		for _, x := range now.Indexes.Unique() {
			if x.Name == name {
				s.unclaimed = x.Unique.Claims
			}
		}
	}
	if duplicate, ok := errors.AsType[*constraints.DuplicateError](err); ok {
		shown := *duplicate
		shown.Table, shown.Index = now, index
		return &shown
	}
	return err
}

// keepIndex handles an index that equals one whose DROP is pending, since a table cannot have both. It returns pending
// changes that give the old index a temporary name instead of dropping it.
func (s *statement) keepIndex(t *schema.Table, column string, index *schema.Index, name string) (p pending, ok bool) {
	p = s.pending
	for _, drop := range p.drops {
		at := slices.Index(p.then, drop.change)
		if at >= 0 && index.Unique == nil && index.Shape == nil && slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
			return x.Storage == drop.index && x.Unique == nil && x.Shape == nil && x.Column == column && x.Target == index.Target &&
				x.Class() == index.Class() && maps.Equal(x.Options, index.Options)
		}) {
			p.then = slices.Clone(p.then)
			p.then[at] = s.renameIndex(drop.table, drop.change.Name, name)
			return p, true
		}
	}
	return p, false
}

func (s *statement) renameIndex(table, from, to string) *schema.Change {
	ch := s.step(schema.RenameIndex, s.ch.Keyspace, table)
	ch.Index.Name, ch.More.Draft.To = from, to
	return ch
}

func (s *statement) createView() error {
	s.table, _ = s.before.Table(s.ch.Keyspace, s.ch.More.Base)
	t := s.stored(s.table)
	if t == nil {
		return errChanged
	}
	for name, stored := range s.storedNames(t) {
		if name != stored {
			return s.commitFirst()
		}
	}
	create := s.ch
	create.Keyspace, create.Name, create.More.Base = t.Keyspace, s.temporaryName(), t.Name
	if err := s.addUndo(&schema.Change{Op: schema.DropView, IfExists: true, Keyspace: t.Keyspace, Name: create.Name}); err != nil {
		return err
	}
	return s.stage(&create, s.pending.with(s.renameIndex(s.table.Name, create.Name, s.ch.Name)), s.table)
}

// checkFinal refuses a change that takes effect at once and has no undo, if a rollback could follow. A staged table goes
// with the rollback anyway, unless that is to a savepoint.
func (s *statement) checkFinal(what string) error {
	if s.Alone || s.table != nil && s.Stages(s.table) && len(s.savepoints) == 0 {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "%s cannot be changed inside a transaction, because ROLLBACK could not undo that: "+
		"send the statement by itself, with autocommit and without BEGIN", what).WithState(sqlstate.ActiveTransaction)
}

// checkMode is checkFinal for a change by which a table becomes or ceases to be transactional. All writers must know that.
func (s *statement) checkMode() error {
	now, stays := s.after.Table(s.ch.Keyspace, s.ch.Name)
	if s.table == nil || !stays || now.Transactional() == s.table.Transactional() {
		return nil
	}
	return s.checkFinal("the transactional_mode of table " + s.table.FullName())
}

func (s *statement) alterKeyspace() error {
	if err := s.checkFinal("the options of " + s.ch.Keyspace); err != nil {
		return err
	}
	shared := s.keeper.cluster.Catalog()
	recreated := slices.ContainsFunc(s.pending.then, func(ch *schema.Change) bool {
		return ch.Op == schema.CreateKeyspace && ch.Keyspace == s.ch.Keyspace
	})
	if _, ok := s.preview(shared, &s.ch, s.pending); !ok || recreated {
		return s.commitFirst()
	}
	return s.send(&s.ch)
}

// LacksClaims reports whether the last change has created a unique index whose claims the transaction has to write.
func (d *Draft) LacksClaims(x *schema.Index) bool { return x.Unique.Claims == d.unclaimed }

// createKeyspace creates a hidden keyspace, unless a pending change frees its name.
func (s *statement) createKeyspace() error {
	k, stored := s.after.Keyspaces[s.ch.Keyspace], s.keeper.cluster.Catalog().Keyspaces[s.ch.Keyspace]
	publish := s.step(schema.PublishKeyspace, k.Name, "")
	publish.Owner, publish.Role = s.ch.Owner, s.ch.Role
	published := slices.ContainsFunc(s.pending.then, func(ch *schema.Change) bool { return ch.Keyspace == k.Name })
	switch {
	case stored == nil:
		create := s.keyspaceLike(k, k.Name)
		create.More.Recovery = s.ch.More.Recovery
		if k.Place != (schema.Place{}) {
			create.SQL().Place = &k.Place
		}
		err := s.begin(s.ctx, k)
		if err == nil {
			err = s.send(create)
		}
		if err != nil {
			return err
		}
	case stored.Draft == nil || published:
		return s.postpone()
	case stored.Draft.ID != s.id:
		return conflict(fmt.Errorf("another transaction is creating %s", k.Name))
	}
	return s.set(s.pending.with(publish))
}

// addUndo has the cluster remember a change that removes what is about to be added.
func (s *statement) addUndo(undo *schema.Change) error {
	if err := s.begin(s.ctx, s.before.Keyspaces[s.ch.Keyspace]); err != nil {
		return err
	}
	add := s.step(schema.AddUndo, s.id, "")
	add.More.Draft.Changes = encode([]*schema.Change{undo})
	s.undo = append(s.undo, undo)
	return s.send(add)
}

// stage makes a change of the stored table, and then p the pending changes.
func (s *statement) stage(stored *schema.Change, p pending, t *schema.Table) error {
	if !s.agrees(stored, p, t) {
		if now := s.stored(t); now == nil || now.Epoch != t.Epoch || !s.Pending() {
			return conflict(fmt.Errorf("another client is changing table %s", t.Name))
		}
		return s.commitFirst()
	}
	sent := *stored
	sent.More.Log = nil // the node gives a change log its time
	if err := s.send(&sent); err != nil {
		return err
	}
	return s.set(p)
}

// preview returns the transaction's catalog after a change of the cluster's.
func (s *statement) preview(shared *schema.Catalog, stored *schema.Change, p pending) (*schema.Catalog, bool) {
	next, _, err := shared.Apply(stored, shared.Epoch+1)
	if err == nil {
		next, err = next.Preview(s.id, p.all())
	}
	return next, err == nil
}

// agrees reports whether a change before the pending ones gives a table that the statement would give after them.
func (s *statement) agrees(stored *schema.Change, p pending, t *schema.Table) bool {
	private, ok := s.preview(s.keeper.cluster.Catalog(), stored, p)
	if !ok {
		return false
	}
	got, ok := private.Table(t.Keyspace, t.Name)
	want, _ := s.after.Table(t.Keyspace, t.Name)
	return ok && definition(got) == definition(want)
}

func definition(t *schema.Table) string {
	text := t.Create(false)
	for _, x := range t.Indexes {
		text += x.Create(t)
	}
	for _, v := range t.Views {
		text += fmt.Sprintln(v.Name)
	}
	return text
}

func (s *statement) commitFirst() error {
	return wire.Errorf(wire.CodeInvalid, "this schema change must take effect at once, but depends on an earlier one of the "+
		"transaction, which takes effect at COMMIT: COMMIT first").WithState("55006")
}

// columnNames maps a transaction's names of columns to the stored ones.
type columnNames map[string]string

func (n columnNames) of(name string) string {
	if stored, ok := n[name]; ok {
		return stored
	}
	return name
}

// translate returns a change as one of the stored table t.
func (n columnNames) translate(ch schema.Change, t *schema.Table) *schema.Change {
	ch.Keyspace, ch.Name, ch.Index.Column = t.Keyspace, t.Name, n.of(ch.Index.Column)
	ch.Columns = mapped(ch.Columns, func(c *schema.ColumnDef) { c.Name = n.of(c.Name) })
	ch.More.Rules = mapped(ch.More.Rules, func(r *schema.ColumnRules) { r.Column = n.of(r.Column) })
	if ch.More.SQL != nil {
		sql := *ch.More.SQL
		sql.Columns = mapped(sql.Columns, func(c *schema.ColumnDeclaration) { c.Column = n.of(c.Column) })
		sql.Edits = mapped(sql.Edits, func(e *schema.ColumnEdit) { e.Column = n.of(e.Column) })
		ch.More.SQL = &sql
	}
	if ch.More.Txn != nil {
		txn := *ch.More.Txn
		txn.Unique = mapped(txn.Unique, func(u *schema.UniqueDef) {
			u.Columns = mapped(u.Columns, func(name *string) { *name = n.of(*name) })
		})
		ch.More.Txn = &txn
	}
	return &ch
}

// mapped returns a changed copy of a list.
func mapped[T any](list []T, change func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		change(&list[i])
	}
	return list
}
