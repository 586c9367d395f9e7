package snapshot

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
)

const (
	// expiryPeriod is how often snapshots are looked at for those whose time is up.
	expiryPeriod = time.Minute
	// autoSnapshotTimeout is how long a DROP or TRUNCATE waits for the flush before its snapshot.
	autoSnapshotTimeout = time.Minute
	// pinnedFlushTimeout is how long a requested snapshot may delay changes of the ring and the schema for a flush.
	pinnedFlushTimeout = 10 * time.Second
)

// Cluster is what a Keeper needs of the node's view of the cluster.
type Cluster interface {
	View() *view.View
	// Config returns the settings in force.
	Config() *config.Config
	// Pin returns the newest applied state, and keeps newer states from being applied until release is called.
	Pin() (st *metalog.State, release func())
}

// Keeper takes a running node's snapshots: those that operators request, and automatic ones before data is deleted.
//
// Invariant: the ring and schema stored with a snapshot are those under which its files were linked, because no
// metadata is applied meanwhile.
type Keeper struct {
	Self    vnodes.HostID
	Shelf   *Shelf
	Store   *storage.Engine
	Clock   *clock.HLC
	Cluster Cluster
	Logger  *slog.Logger
	// Incomplete reports whether this node lacks rows of a table that other replicas have yet to refill.
	Incomplete func(row.StorageID) bool
	// Unreadable reports whether a table is incomplete as a whole, and not only in the store's lost spans.
	Unreadable func(row.StorageID) bool

	ages   ages
	budget budget
}

// Request describes a snapshot to take.
type Request struct {
	Name   string
	TTL    time.Duration // 0: the snapshot never expires
	Lease  time.Duration // if it is set, the snapshot expires early unless Shelf.Renew is called this often
	Tables []string
	// Records selects only the main tables of the S3 buckets among the named tables, without their chunks.
	Records bool
	// AllowLost accepts tables that are being healed. The caller must heed Snapshot.Lost.
	AllowLost bool
}

// Take snapshots this node's data of some tables. The snapshot expires after ttl, or never if ttl is 0.
func (k *Keeper) Take(ctx context.Context, name string, ttl time.Duration, names ...string) (*Snapshot, error) {
	return k.TakeRequested(ctx, Request{Name: name, TTL: ttl, Tables: names})
}

// TakeRequested is Take with all options.
func (k *Keeper) TakeRequested(ctx context.Context, r Request) (*Snapshot, error) {
	ring := k.Cluster.View().Ring.Epoch()
	flushed, err := k.Store.Integrity.FlushForCheckpoint(ctx)
	if err != nil {
		return nil, err
	}
	st, release := k.Cluster.Pin()
	defer release()
	if st.RingEpoch != ring { // what this node took over may not be flushed
		if flushed, err = k.flushPinned(ctx); err != nil {
			return nil, err
		}
	}
	tables, err := st.Catalog.TablesNamed(r.Tables)
	if err != nil {
		return nil, err
	}
	if r.Records {
		tables = slices.DeleteFunc(tables, func(t *schema.Table) bool { return !t.Has(schema.TraitBucket) })
	} else {
		tables = st.Catalog.WithCompanions(tables)
	}
	for _, t := range tables {
		if !t.Options.Memory && k.Incomplete(t.Storage) && (!r.AllowLost || k.Unreadable(t.Storage)) {
			return nil, wire.Errorf(wire.CodeBootstrapping, "this node's rows of %s are incomplete until the other replicas have refilled them", t.FullName())
		}
	}
	s, err := k.shelve(st, &Snapshot{Name: r.Name, Lease: int(math.Ceil(r.Lease.Seconds()))}, r.TTL, tables, flushed)
	if err == nil && len(s.Lost) > 0 && !r.AllowLost {
		refusal := wire.Errorf(wire.CodeBootstrapping, "this node healed damage while the snapshot was taken; try again")
		return nil, errors.Join(refusal, k.Shelf.Clear(r.Name))
	}
	return s, err
}

// flushPinned flushes what was written since the last flush, while the caller keeps the ring from changing again.
func (k *Keeper) flushPinned(ctx context.Context) (integrity.Flushed, error) {
	ctx, cancel := context.WithTimeout(ctx, pinnedFlushTimeout)
	defer cancel()
	flushed, err := k.Store.Integrity.FlushForCheckpoint(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		refusal := wire.Errorf(wire.CodeOverloaded, "the ring changed while the snapshot was taken; try again")
		return flushed, dberr.With(dberr.RingChanged, refusal)
	}
	return flushed, err
}

// shelve takes a snapshot under the state st, which the caller has pinned.
func (k *Keeper) shelve(
	st *metalog.State, s *Snapshot, ttl time.Duration, tables []*schema.Table, flushed integrity.Flushed,
) (*Snapshot, error) {
	k.stamp(s, ttl)
	return s, k.Shelf.Take(s, st, tables, flushed)
}

// stamp records who takes a snapshot, and when.
func (k *Keeper) stamp(s *Snapshot, ttl time.Duration) {
	s.HostID, s.Address, s.Taken = k.Self.String(), k.Cluster.Config().Listen, time.UnixMicro(k.Clock.Time()).UTC()
	if m, ok := k.Cluster.View().Ring.Node(k.Self); ok {
		s.Address = m.Address
	}
	s.Encrypted = k.Cluster.Config().EncryptionKeyFile != "" || k.Cluster.Config().EncryptionKeyCommand != ""
	if ttl > 0 {
		s.Expires = s.Taken.Add(ttl)
	}
	if len(s.Logs) > 0 { // the archive compares it with the logs' timestamps, which stay ahead of a clock that was set back
		s.Taken = time.UnixMicro(k.Clock.Stamp()).UTC()
	}
}

func allowsAutoSnapshot(t *schema.Table) bool {
	return t.Supports(schema.FeatureSnapshot) == nil && t.Options.Option("allow_auto_snapshot") != "false" && !schema.IsTransient(t.Keyspace)
}

// BeforeCleanup snapshots the tables of which this node is about to delete ranges. name is the same on all nodes, and
// begins with MovedPrefix. holds reports whether the node has anything of a table in those ranges.
func (k *Keeper) BeforeCleanup(
	ctx context.Context, st *metalog.State, name string, all []*schema.Table, holds func(*schema.Table) (bool, error),
) error {
	if !k.Cluster.Config().SnapshotBeforeCleanup || k.Shelf.Has(name) {
		return nil
	}
	var tables []*schema.Table
	for _, t := range all {
		if !allowsAutoSnapshot(t) {
			continue
		}
		if held, err := holds(t); err != nil {
			return err
		} else if held {
			tables = append(tables, t)
		}
	}
	if len(tables) == 0 || !k.hasRoom(name) {
		return nil
	}
	flushed, err := k.Store.Integrity.FlushForCheckpoint(ctx)
	if err != nil {
		return err
	}
	now, release := k.Cluster.Pin()
	defer release()
	if now.RingEpoch != st.RingEpoch || now.Catalog != st.Catalog {
		return errors.New("the ring or the schema changed while the snapshot was taken")
	}
	if err := k.Shelf.Clear(name); err != nil { // what a crash left of an earlier attempt
		return err
	}
	ttl := time.Duration(k.Cluster.Config().AutoSnapshotTTL)
	s, err := k.shelve(now, &Snapshot{Name: name, Moved: true, Automatic: true}, ttl, tables, flushed)
	if err != nil {
		return err
	}
	k.budget.add(s)
	k.Logger.Info("took an automatic snapshot of the ranges that moved to other nodes", "name", name)
	return nil
}

// Run deletes snapshots whose time to live or lease has passed, and automatic ones that must give way, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	counted := false
	step := func(_ context.Context, run *background.Run) (err error) {
		if run.Ticked {
			k.ages.pass(k.Cluster.View().Catalog.Highest)
			err = k.Shelf.Expire(time.UnixMicro(k.Clock.Time()))
		}
		if !counted || run.Ticked && k.budget.bytes.Load() > 0 || k.isOverBudget() {
			counted = true
			err = errors.Join(err, k.giveWay())
		} else if !run.Ticked {
			run.Skip()
		}
		if err != nil {
			k.Logger.Warn("cannot delete expired snapshots", "why", err)
		} else if k.budget.bytes.Load() > 0 {
			run.After(roomPeriod)
		}
		return err
	}
	job := background.Job{Name: "snapshot_expiry", AtStart: true, Tick: expiryPeriod, Wake: k.budget.woken(), Step: step}
	background.Loop(ctx, job)
}
