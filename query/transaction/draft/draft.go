// Package draft keeps the schema changes of a SQL transaction until it commits, so that a transaction which does not
// commit destroys nothing. DESIGN.md has the rules.
//
// It may import query/cql, query/wire, query/postgres/sqlstate and lower layers. Start reading at Draft, then stage.go and
// commit.go.
package draft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// MaxChanges bounds the schema changes that wait for one COMMIT.
const MaxChanges = 4096

// Draft is the schema changes of one transaction. Catalog is safe for concurrent use. The other methods belong to the
// transaction's connection, which must end the draft with Close.
//
// Invariants:
//  1. The transaction's catalog is the cluster's newest one with the pending changes applied.
//  2. Each table, index and column of that catalog is stored under the same id in the cluster's, maybe by another name.
type Draft struct {
	// Alone says that the running statement is the only one of its transaction that changes anything. Only such a
	// statement may make a change that a rollback cannot undo.
	Alone bool

	keeper *Keeper
	id     string
	await  Await

	names      int              // how many temporary names were given
	begun      bool             // the cluster may know the draft
	undo       []*schema.Change // what removes each temporary column, index and view
	savepoints map[int64]pending
	unclaimed  row.StorageID // see LacksClaims
	fenced     map[row.StorageID]bool
	rewinds    sequence.Rewinds

	layerKeyspaces map[string]string // by the stored keyspace that each is replicated like
	layers         []schema.Layer    // see CommitLayers
	prepared       *preparedFiles    // see PrepareLayers
	reserved       bool              // the cluster may know of a reservation

	mu      sync.Mutex
	pending pending
	locked  []row.StorageID
	written map[row.StorageID]int // the bytes of each layer
	shared  *schema.Catalog       // the one that private was made from
	private *schema.Catalog
	broken  error // another client's change has made the pending ones impossible
	closed  bool
}

// pending is the changes that COMMIT applies. Its slices are never changed in place.
type pending struct {
	// first names tables as they are stored, so it comes before all else. It replaces truncated tables with their
	// copies, and removes what ROLLBACK TO has left behind.
	first  []*schema.Change
	then   []*schema.Change // in the order of the statements
	drops  []indexDrop
	copied []*schema.Table // the stored tables that a copy replaces, as they were when it was made
	undo   int             // the length of Draft.undo at a savepoint

	validated []*validation // see validatedBy
}

// indexDrop is a pending DROP INDEX.
type indexDrop struct {
	change *schema.Change
	index  row.StorageID
	table  string // its name at that point
}

func (p pending) all() []*schema.Change { return slices.Concat(p.first, p.then) }

func (p pending) with(changes ...*schema.Change) pending {
	p.then = slices.Concat(p.then, changes)
	return p
}

// Catalog returns the transaction's schema. If Check fails, it is the last one that was possible.
func (d *Draft) Catalog() *schema.Catalog {
	d.mu.Lock()
	defer d.mu.Unlock()
	shared := d.keeper.cluster.Catalog()
	if d.closed || !d.Pending() && d.locked == nil {
		d.broken, d.shared = nil, nil
		return shared.Public()
	}
	if shared != d.shared {
		private, err := shared.Preview(d.id, d.pending.all())
		if d.shared, d.broken = shared, err; err == nil {
			d.private = private
		}
	}
	return d.private
}

// Check fails if the draft cannot commit any more, because of another client's schema change.
func (d *Draft) Check() error {
	d.Catalog()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken != nil {
		return conflict(d.broken)
	}
	return nil
}

// Empty reports whether the draft has nothing to commit or to undo.
func (d *Draft) Empty() bool { return !d.begun && !d.Pending() && d.rewinds.Empty() }

// Rewinds implements exec.Draft.
func (d *Draft) Rewinds() *sequence.Rewinds { return &d.rewinds }

// Pending reports whether changes wait for COMMIT.
func (d *Draft) Pending() bool { return len(d.pending.first)+len(d.pending.then) > 0 }

// set replaces the pending changes, unless they are impossible.
func (d *Draft) set(p pending) error {
	if len(p.first)+len(p.then) > MaxChanges {
		return wire.Errorf(wire.CodeInvalid, "a transaction may make at most %d schema changes: split it",
			MaxChanges).WithState(sqlstate.ProgramLimitExceeded)
	}
	shared := d.keeper.cluster.Catalog()
	private, err := shared.Preview(d.id, p.all())
	if err != nil {
		return conflict(err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending, d.shared, d.private, d.broken = p, shared, private, nil
	return nil
}

// Expect adds a step of schema.ExpectEnum. The draft commits only if that holds after the changes so far.
func (d *Draft) Expect(step *schema.Change) error { return d.set(d.pending.with(step)) }

// Mark remembers the draft's state as a savepoint.
func (d *Draft) Mark(savepoint int64) {
	p := d.pending
	p.undo = len(d.undo)
	d.savepoints[savepoint] = p
}

// RollBackTo discards the changes after a savepoint. One that Mark has not seen is from before the draft.
func (d *Draft) RollBackTo(savepoint int64) {
	p := d.savepoints[savepoint]
	leftovers := slices.Clone(d.undo[p.undo:])
	slices.Reverse(leftovers)
	p.first = slices.Concat(leftovers, p.first)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending, d.shared = p, nil
}

// IsNewerThan reports whether the draft has begun after a savepoint.
func (d *Draft) IsNewerThan(savepoint int64) bool {
	_, marked := d.savepoints[savepoint]
	return !marked
}

// stored returns a table of the transaction's catalog as the cluster's has it, or nil.
func (d *Draft) stored(t *schema.Table) *schema.Table {
	stored, _ := d.keeper.cluster.Catalog().TableByStorage(t.Storage)
	return stored
}

// Stages reports whether only this transaction can see the rows of a table.
func (d *Draft) Stages(t *schema.Table) bool {
	stored := d.stored(t)
	return stored != nil && d.isTemporary(stored.Keyspace)
}

// ChangeSchema adds a change to the draft. What replicas must know before COMMIT is staged, and the rest is pending.
func (d *Draft) ChangeSchema(ctx context.Context, ch *schema.Change) (target schema.Target, warning string, err error) {
	if err := d.Check(); err != nil {
		return target, "", err
	}
	if err := d.LockFor(ctx, ch); err != nil {
		return target, "", err
	}
	if err := d.Catalog().CheckCompanionChange(ch); err != nil {
		return target, "", err
	}
	s := statement{Draft: d, ctx: ctx, ch: *ch.WithCompanions(), before: d.Catalog()}
	if sets, _ := ch.LogOptions(); sets && ch.Op == schema.AlterTable || ch.RenamesTable() {
		shows := ch.ShowsLog(s.before) && feature.ShownLogs.In(d.keeper.cluster.ProtocolVersion())
		s.ch.More.Log = &schema.LogChange{Time: d.keeper.cluster.Timestamp(), Shows: shows}
	}
	if s.after, target, err = s.before.Apply(&s.ch, s.before.Epoch+1); err != nil || s.after == s.before {
		return target, "", err
	}
	s.ch.IfExists = false // it has been decided
	s.table, _ = s.before.Table(ch.Keyspace, ch.Name)
	if err := s.checkMode(); err != nil {
		return target, "", err
	}
	switch ch.Op {
	case schema.CreateTable:
		err = s.createTable()
	case schema.TruncateTable:
		err = s.truncate()
	case schema.AlterTable:
		err = s.alterTable()
	case schema.CreateIndex:
		err = s.createIndex()
	case schema.CreateView:
		err = s.createView()
	case schema.AlterKeyspace:
		err = s.alterKeyspace()
	case schema.CreateKeyspace:
		err = s.createKeyspace()
	default:
		err = s.postpone()
	}
	return target, s.warning, err
}

// statement is one call of ChangeSchema.
type statement struct {
	*Draft
	ctx           context.Context
	ch            schema.Change
	before, after *schema.Catalog // the transaction's
	table         *schema.Table   // the one that ch names, or nil
	warning       string
}

// postpone makes the change a pending one.
func (s *statement) postpone() error {
	p, ch := s.pending, &s.ch
	switch ch.Op {
	case schema.AlterTable, schema.DropTable:
		ch.ID = s.table.ID
		if v := s.validatedBy(ch); v != nil {
			p.validated = append(slices.Clip(p.validated), v)
		}
		copies := ch.More.SQL != nil && ch.More.SQL.ReadOnly != nil && *ch.More.SQL.ReadOnly
		if stored := s.stored(s.table); copies && stored != nil && !s.Stages(stored) {
			p.copied = append(slices.Clip(p.copied), stored)
		}
	case schema.DropKeyspace: // the node may create this table for a schema that replaces the dropped one
		p = p.with(&schema.Change{Op: schema.DropTable, IfExists: true, Keyspace: ch.Keyspace, Name: plan.SequencesTable})
	case schema.DropIndex:
		t, x := s.before.Keyspaces[ch.Keyspace].Index(ch.Name)
		p.drops = append(slices.Clip(p.drops), indexDrop{ch, x.Storage, t.Name})
	}
	return s.set(p.with(ch))
}

// temporaryName returns a name that nothing has.
func (d *Draft) temporaryName() string {
	d.names++
	return fmt.Sprint(d.id, "_", d.names)
}

func (d *Draft) isTemporary(name string) bool { return strings.HasPrefix(name, d.id) }

func conflict(why error) error {
	if errors.Is(why, metalog.ErrOlderMember) { // running it again does not help
		return exec.WireError(why)
	}
	return wire.Errorf(wire.CodeInvalid, "could not serialize access: the schema has changed while the transaction ran (%v). "+
		"Nothing was written; run the transaction again", why).WithState("40001")
}
