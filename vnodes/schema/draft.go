package schema

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/trie"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A draft is the schema changes of a SQL transaction that has not committed yet. query/transaction/draft/DESIGN.md has the design.
// This file has the part that all nodes must know: the keyspaces in which a draft stages its tables, and the changes
// that commit it in one step.

// Draft marks a keyspace of a draft. Clients don't see such a keyspace. The draft's first keyspace is named ID, and only
// that one has the members after ID. The field names are stored.
type Draft struct {
	ID    string
	Owner vnodes.HostID // the node of the transaction's client
	// Undo removes what the draft has added to other keyspaces. It is applied backwards when the draft ends, and a
	// change of it that no longer applies is skipped.
	Undo []EncodedChange
	// Locked is the tables that no other transaction may write to.
	Locked []row.StorageID
	// KeepsValues has a rollback leave the staged tables in visible keyspaces, and skip the dropping of columns in Undo.
	KeepsValues bool
	// Loosened is the changes that a rollback applies, because rows were written without those constraints.
	Loosened []EncodedChange
	// Prepared is the changes of a transaction that is committing its rows. No other change may get in their way.
	Prepared []EncodedChange
	// Unlogged is the tables of a committed draft whose rows are not in their change log yet.
	Unlogged []row.StorageID
	// Unapplied is the layers of a committed draft, until all their rows are in their tables.
	Unapplied []Layer `msgpack:",omitempty"`
	// Reserved is the layers whose rows no other transaction may write or rely on. One without From reserves no row, and
	// only keeps other drafts and schema changes away from its table.
	Reserved []Layer `msgpack:",omitempty"`
}

// DraftStage says how far a draft has come. Only append to this list: it is stored.
type DraftStage uint8

// The stages of a draft.
const (
	DraftOpen DraftStage = iota
	DraftPrepared
	DraftCommitted
)

// Stage returns the draft's stage.
func (d *Draft) Stage() DraftStage {
	switch {
	case len(d.Unlogged)+len(d.Unapplied) > 0:
		return DraftCommitted
	case len(d.Prepared) > 0:
		return DraftPrepared
	}
	return DraftOpen
}

// EncodedChange is the bytes of a change. If its Op is AlterTable or DropTable, its ID is the table's.
type EncodedChange []byte

// keyspace returns Change.Keyspace without decoding the rest. REQUIRES: the change is valid.
func (b EncodedChange) keyspace() string {
	r := newReader(b)
	r.version("schema change", changeVersion)
	r.byte("operation")
	r.byte("flags")
	return r.string("keyspace")
}

// DraftStep says what a change of the Op ChangeDraft does. Only append to this list: it is stored.
type DraftStep uint8

// The steps of a draft. From PublishTables to ExpectTable, they are among the changes that a draft commits.
const (
	// BeginDraft creates a keyspace of the draft, with the change's name, replication and SQLChange.Schema, and
	// applies Changes, which create its user types.
	BeginDraft DraftStep = iota + 1
	// StageEmptyCopy puts an empty copy of the change's table into the keyspace Staging, and unless Alone is set,
	// copies of its companions.
	StageEmptyCopy
	// LockTables adds Tables, which are of the change's keyspace, to Draft.Locked.
	LockTables
	// AddUndo appends Changes to Draft.Undo.
	AddUndo
	// KeepDraft adds Values to Draft.KeepsValues, and Changes to Draft.Loosened.
	KeepDraft
	// PrepareDraft stores Changes as Draft.Prepared.
	PrepareDraft
	// CommitDraft applies Changes, or else the prepared ones, commits Layers, and ends the draft. With an Owner, it requires
	// that the draft has not ended.
	CommitDraft
	// EndDraft removes all that is left of a draft, if the draft is still at Stage. Values is as for KeepDraft.
	EndDraft
	// PublishTables moves the tables of Staging to the change's keyspace. If the change has an ID, they replace the
	// tables that they are copies of.
	PublishTables
	// RenameIndex renames the index or materialized view Index.Name of the change's table to To. With Values,
	// a unique index becomes a constraint.
	RenameIndex
	// PublishKeyspace makes the change's keyspace, which BeginDraft has created, an ordinary one.
	PublishKeyspace
	// ExpectEnum changes nothing. It fails unless the change's enum has the labels of SQLChange.Enum, or for nil does not
	// exist. With Values, the enum's columns must agree.
	ExpectEnum
	// ExpectTable changes nothing. It fails unless the change's table has Epoch, if that is not 0.
	ExpectTable
	// ReserveRows replaces Draft.Reserved with Layers.
	ReserveRows
)

// DraftChange is the part of a change of the Op ChangeDraft. The field names are stored.
type DraftChange struct {
	Step    DraftStep
	ID      string
	Owner   vnodes.HostID   `msgpack:",omitempty"`
	Changes []EncodedChange `msgpack:",omitempty"`
	Stage   DraftStage      `msgpack:",omitempty"`
	Staging string          `msgpack:",omitempty"`
	Like    string          `msgpack:",omitempty"` // BeginDraft: the keyspace whose moving replicas it follows
	Epoch   uint64          `msgpack:",omitempty"` // PublishTables: of the replaced table when it was copied; 0: any
	Tables  []row.StorageID `msgpack:",omitempty"`
	Values  bool            `msgpack:",omitempty"`
	To      string          `msgpack:",omitempty"`
	Alone   bool            `msgpack:",omitempty"`
	Layers  []Layer         `msgpack:",omitempty"`
}

func (d *DraftChange) hasVersion13() bool {
	isNew := func(ch EncodedChange) bool { return len(ch) > 0 && ch[0] >= 13 }
	return d != nil && (d.Step == ExpectEnum || d.Step == ExpectTable || slices.ContainsFunc(d.Changes, isNew))
}

// Drafts returns the drafts that have not ended, by ID.
func (c *Catalog) Drafts() []*Draft {
	if c.public == nil {
		return nil
	}
	return c.allDrafts()
}

// Draft returns the draft with an ID, or nil.
func (c *Catalog) Draft(id string) *Draft {
	if k := c.Keyspaces[id]; k != nil && k.Draft != nil && k.Draft.ID == id {
		return k.Draft
	}
	return nil
}

// Preview returns the private catalog of a transaction: what clients would see if it committed its changes now. Each
// table keeps the epoch under which the replicas know its storage, and a truncated one the change log of the original.
func (c *Catalog) Preview(draft string, changes []*Change) (*Catalog, error) {
	next, err := c.applyAll(changes, c.Epoch)
	if err != nil {
		return nil, err
	}
	e := newEdit(next, nil, c.Epoch)
	for name, k := range next.Keyspaces {
		if k.Draft == nil && (k != c.Keyspaces[name] || len(c.lockedIn(k, draft)) > 0) {
			c.keepEpochs(e.own(k), draft)
		}
	}
	e.hide(c.Drafts())
	e.next.Private, e.next.summary = true, c.summarize()
	e.next.summary.private = true
	e.next.seal()
	return e.next, nil
}

// lockedIn returns the tables that a draft has locked, and that k has as c has them.
func (c *Catalog) lockedIn(k *Keyspace, draft string) (list []*Table) {
	for id, holder := range c.locks {
		if t := trie.Get(c.byStorage, id); holder == draft && t != nil && k.Tables.Get(t.Name) == t {
			list = append(list, t)
		}
	}
	return list
}

func (c *Catalog) keepEpochs(k *Keyspace, draft string) {
	tables := c.lockedIn(k, draft)
	for _, t := range (keyspaceChange{c.Keyspaces[k.Name], k}).tables() {
		if t != nil {
			tables = append(tables, t)
		}
	}
	for _, t := range tables {
		stored, ok := c.TableByStorage(t.Storage)
		held := c.LockOf(t.Storage) == draft
		if !ok || stored == t && !held {
			continue
		}
		own := t.at(stored.Epoch)
		if held {
			own.Holder = draft
		}
		if stored.Log == nil && t.Log != nil {
			own.Log = c.logOf(t.ID)
		}
		k.put(own)
	}
}

func (c *Catalog) logOf(table [16]byte) *ChangeLog {
	for t := range trie.Values(c.byStorage) {
		if t.ID == table {
			return t.Log
		}
	}
	return nil
}

// applyAll applies the changes of a draft. The result is not sealed.
func (c *Catalog) applyAll(changes []*Change, epoch uint64) (*Catalog, error) {
	for _, ch := range changes {
		if ch.Op == AlterTable || ch.Op == DropTable {
			if t, ok := c.Table(ch.Keyspace, ch.Name); ok && ch.ID != t.ID && ch.ID != [16]byte{} {
				return nil, alteredMeanwhile(t)
			}
		}
		var err error
		if c, _, err = c.applyUnsealed(ch, epoch); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// checkExpected tests SQLChange.Expects.
func (e *edit) checkExpected() error {
	steps, err := DecodeChanges(e.ch.sql().Expects)
	if err == nil {
		_, err = e.next.applyAll(steps, e.next.Epoch)
	}
	return err
}

func alteredMeanwhile(t *Table) error {
	return invalid("Table '%s' was altered concurrently", t.FullName())
}

// DecodeChanges decodes the changes of a draft.
func DecodeChanges(list []EncodedChange) (changes []*Change, err error) {
	for _, b := range list {
		ch, err := DecodeChange(b)
		if err != nil {
			return nil, invalid("A change of the transaction cannot be read: %v", err)
		}
		changes = append(changes, ch)
	}
	return changes, nil
}

// applyPrepared applies a draft's prepared changes. PrepareDraft has checked the epochs of their tables.
func (c *Catalog) applyPrepared(d *Draft, epoch uint64) (*Catalog, error) {
	changes, err := DecodeChanges(d.Prepared)
	for _, ch := range changes {
		if ch.Op == ChangeDraft {
			ch.More.Draft.Epoch = 0
		}
	}
	if err != nil {
		return nil, err
	}
	return c.applyAll(changes, epoch)
}

// checkPrepared refuses a catalog in which a transaction whose rows may be committed could not commit its draft.
func (c *Catalog) checkPrepared(before *Catalog) error {
	for _, d := range c.Drafts() {
		if len(d.Prepared) == 0 {
			continue
		}
		_, err := c.applyPrepared(d, c.Epoch)
		for _, other := range c.Drafts() {
			if err == nil && other != d && len(other.Prepared) > 0 {
				err = c.applyBoth(other, d)
			}
		}
		if was := before.Draft(d.ID); err == nil && was != nil && len(was.Prepared) > 0 {
			err = c.keepsReplaced(before, d)
		}
		if err != nil {
			return &Error{Kind: ErrCommitting, Msg: fmt.Sprintf("The change conflicts with a transaction that is committing (%v): try again", err)}
		}
	}
	return nil
}

func (c *Catalog) applyBoth(first, second *Draft) error {
	next, err := c.applyPrepared(first, c.Epoch)
	if err == nil {
		_, err = next.applyPrepared(second, c.Epoch)
	}
	return err
}

// keepsReplaced fails if a table that a prepared draft replaces has changed, because the change would be lost.
func (c *Catalog) keepsReplaced(before *Catalog, d *Draft) error {
	changes, err := DecodeChanges(d.Prepared)
	for _, ch := range changes {
		if ch.Op != ChangeDraft || ch.More.Draft.Epoch == 0 {
			continue
		}
		was, existed := before.Table(ch.Keyspace, ch.Name)
		if t, ok := c.Table(ch.Keyspace, ch.Name); ok && existed && t.Epoch != was.Epoch {
			return alteredMeanwhile(t)
		}
	}
	return err
}

// changeDraft applies a change of the Op ChangeDraft.
func (e *edit) changeDraft() error {
	step := e.ch.More.Draft
	home := e.next.Draft(step.ID)
	e.changed = step.Step != CommitDraft && step.Step != EndDraft // those may come too late
	switch step.Step {
	case BeginDraft:
		return e.beginDraft(step)
	case StageEmptyCopy:
		return e.stageEmptyCopy(step)
	case LockTables:
		return e.lockTables(home, step.Tables)
	case ReserveRows:
		return e.reserveRows(home, step.Layers)
	case AddUndo, KeepDraft, PrepareDraft:
		if home == nil {
			return errDraftAborted
		}
		return e.extendDraft(*home, step)
	case CommitDraft:
		return e.commitDraft(home, step)
	case EndDraft:
		if home != nil && step.Stage == home.Stage() {
			e.rollBack(*home, step.Values)
		}
		return nil
	case PublishTables:
		return e.publishTables(step)
	case PublishKeyspace:
		return e.publishKeyspace(step)
	case RenameIndex:
		return e.renameIndex(step.To, step.Values)
	case ExpectEnum:
		return e.expectEnum(step.Values)
	case ExpectTable:
		_, t, err := e.table()
		if t != nil && step.Epoch != 0 && t.Epoch != step.Epoch {
			return alteredMeanwhile(t)
		}
		return err
	}
	return invalid("Unknown step %d of a transaction: upgrade nodedb on this node", step.Step)
}

var errDraftAborted = invalid("Another node has rolled the transaction back, because its node seemed to be down")

func (e *edit) beginDraft(step *DraftChange) error {
	name, mark := e.ch.Keyspace, &Draft{ID: step.ID}
	if name == step.ID {
		mark.Owner = step.Owner
	} else if e.next.Draft(step.ID) == nil {
		return errDraftAborted
	}
	like := e.next.Keyspaces[step.Like]
	if _, err := e.createKeyspace(); err != nil {
		return err
	}
	k := e.own(e.next.Keyspaces[name])
	if k.Draft = mark; like != nil && like.Class == k.Class && maps.Equal(like.Options, k.Options) {
		k.Former = like.Former
		k.place()
	}
	changes, err := DecodeChanges(step.Changes) // the types of its table
	if err == nil {
		e.next, err = e.next.applyAll(changes, e.next.Epoch)
	}
	return err
}

func (e *edit) extendDraft(d Draft, step *DraftChange) error {
	changes, err := DecodeChanges(step.Changes)
	switch {
	case err != nil:
	case step.Step == AddUndo:
		d.Undo = slices.Concat(d.Undo, step.Changes)
	case step.Step == KeepDraft:
		added := slices.DeleteFunc(slices.Clone(step.Changes), func(ch EncodedChange) bool {
			return slices.ContainsFunc(d.Loosened, func(known EncodedChange) bool { return slices.Equal(known, ch) })
		})
		e.changed = len(added) > 0 || step.Values && !d.KeepsValues
		d.KeepsValues, d.Loosened = d.KeepsValues || step.Values, slices.Concat(d.Loosened, added)
	default:
		d.Prepared = step.Changes
		_, err = e.next.applyAll(changes, e.next.Epoch)
	}
	e.own(e.next.Keyspaces[d.ID]).Draft = &d
	return err
}

func (e *edit) commitDraft(d *Draft, step *DraftChange) error {
	before := e.next
	changes, err := DecodeChanges(step.Changes)
	switch {
	case err != nil:
	case d == nil && step.Owner != vnodes.HostID{}: // its locks are gone
		err = errDraftAborted
	case d != nil && d.Stage() == DraftCommitted:
		return nil
	case len(changes)+len(step.Layers) > 0:
		if err = e.from.checkLayers(step.Layers); err == nil {
			e.next, err = before.applyAll(changes, before.Epoch)
		}
	case d == nil || len(d.Prepared) == 0: // another node has committed it
		return nil
	default:
		e.next, err = before.applyPrepared(d, before.Epoch)
	}
	if err != nil {
		return err
	}
	e.next = newEdit(e.next, nil, before.Epoch).next
	if e.changed = true; d == nil {
		return nil
	}
	home, unlogged := *before.Keyspaces[d.ID], e.next.unlogged(before, d.ID)
	if e.endDraft(d); len(unlogged)+len(step.Layers) > 0 {
		home.Tables, home.Draft = TableSet{}, &Draft{ID: d.ID, Owner: d.Owner, Unlogged: unlogged, Unapplied: step.Layers}
		e.keepLayers(e.from, d, home.Draft)
		e.next.Keyspaces[d.ID] = &home
	}
	return nil
}

// unlogged returns the tables that have a change log now, and had none while a draft staged them.
func (c *Catalog) unlogged(before *Catalog, draft string) (list []row.StorageID) {
	staged := map[row.StorageID]bool{}
	for _, k := range before.Keyspaces {
		if k.Draft == nil || k.Draft.ID != draft {
			continue
		}
		for t := range k.Tables.All() {
			staged[t.Storage] = t.Log == nil
		}
	}
	for _, t := range c.Having(WithLog) {
		if staged[t.Storage] {
			list = append(list, t.Storage)
		}
	}
	slices.Sort(list)
	return list
}

// rollBack ends a draft that has not committed.
func (e *edit) rollBack(d Draft, keepValues bool) {
	if keepValues || d.KeepsValues {
		d.Undo = slices.DeleteFunc(slices.Clone(d.Undo), func(b EncodedChange) bool {
			ch, err := DecodeChange(b)
			return err == nil && len(ch.Dropped) > 0
		})
		for _, k := range maps.Clone(e.next.Keyspaces) {
			if k.Draft != nil && k.Draft.ID == d.ID && k.Name != d.ID {
				e.own(k).Draft = nil
			}
		}
	}
	d.Undo = slices.Concat(d.Loosened, d.Undo)
	e.endDraft(&d)
}

// RolledBack returns the catalog as it would be if the transactions that have not begun to commit were rolled back,
// and without the keyspaces of any draft.
func (c *Catalog) RolledBack() *Catalog {
	if c.Public() == c {
		return c
	}
	e := newEdit(c, nil, c.Epoch)
	for _, d := range c.Drafts() {
		if d.Stage() == DraftOpen && !d.KeepsValues {
			e.rollBack(*d, false)
		}
	}
	e.next.seal()
	return e.next.Public()
}

// endDraft removes all that is left of a draft.
func (e *edit) endDraft(d *Draft) {
	e.changed = true
	for _, b := range slices.Backward(d.Undo) {
		if ch, err := DecodeChange(b); err == nil {
			if next, err := e.next.applyAll([]*Change{ch}, e.next.Epoch); err == nil {
				e.next = next
			}
		}
	}
	maps.DeleteFunc(e.next.Keyspaces, func(_ string, k *Keyspace) bool { return k.Draft != nil && k.Draft.ID == d.ID })
}
