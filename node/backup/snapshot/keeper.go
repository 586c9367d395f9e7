package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// expiryPeriod is how often snapshots are looked at for those whose time is up.
	expiryPeriod = time.Minute
	// autoSnapshotTimeout is how long a DROP or TRUNCATE waits for the flush before its snapshot.
	autoSnapshotTimeout = time.Minute
)

// TablesNamed gives the tables that names such as KEYSPACE and KEYSPACE.TABLE stand for, in order; without names all that users made.
func TablesNamed(c *schema.Catalog, names []string) (tables []*schema.Table, err error) {
	for _, name := range names {
		keyspace, table, one := strings.Cut(name, ".")
		if ks, ok := c.Keyspace(keyspace); !ok || one && ks.Tables[table] == nil {
			return nil, fmt.Errorf("%w or keyspace: %s", ErrNoTable, name)
		}
	}
	for _, keyspace := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		all := c.Keyspaces[keyspace].Tables
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if len(names) == 0 && keyspace != httpapi.AnswersKeyspace || slices.Contains(names, keyspace) || slices.Contains(names, keyspace+"."+name) {
				tables = append(tables, all[name])
			}
		}
	}
	return tables, nil
}

// TakeSnapshot keeps what this node holds of some tables now, for a time; 0: until it is cleared.
func (n *Node) TakeSnapshot(ctx context.Context, name string, ttl time.Duration, names ...string) (*snapshot.Snapshot, error) {
	ring := n.cluster.View().Ring.Epoch()
	if err := n.engine.Flush(ctx); err != nil {
		return nil, err
	}
	n.applying.Lock()
	defer n.applying.Unlock()
	if n.published.RingEpoch != ring { // what this node took over may not be flushed
		return nil, wire.Errorf(wire.CodeOverloaded, "the ring changed while the snapshot was taken; try again")
	}
	tables, err := TablesNamed(n.published.Catalog, names)
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if !t.Options.Memory && n.withheld(t.Storage) {
			return nil, wire.Errorf(wire.CodeBootstrapping, "this node's rows of %s.%s are incomplete until the other replicas have refilled them", t.Keyspace, t.Name)
		}
	}
	return n.shelve(&snapshot.Snapshot{Name: name}, ttl, tables)
}

// shelve REQUIRES: applying.
func (n *Node) shelve(s *snapshot.Snapshot, ttl time.Duration, tables []*schema.Table) (*snapshot.Snapshot, error) {
	s.HostID, s.Address, s.Taken = n.cluster.self.String(), n.Config.Listen, time.UnixMicro(n.clock.Time()).UTC()
	s.Encrypted = n.Config.EncryptionKeyFile != "" || n.Config.EncryptionKeyCommand != ""
	if ttl > 0 {
		s.Expires = s.Taken.Add(ttl)
	}
	return s, n.snapshots.Take(s, n.published, tables)
}

// autoSnapshot keeps the tables that a state drops or truncates, under a name that is the same on all nodes. The change is decided: it goes on if that fails.
// REQUIRES: applying.
func (n *Node) autoSnapshot(next *metalog.State) {
	if !n.live().AutoSnapshot || n.published == nil || n.published.Catalog == next.Catalog {
		return
	}
	gone, _ := TablesNamed(n.published.Catalog, nil)
	gone = slices.DeleteFunc(gone, func(t *schema.Table) bool {
		_, stays := next.Catalog.TableByStorage(t.Storage)
		return stays || !allowsAutoSnapshot(t)
	})
	if len(gone) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), autoSnapshotTimeout)
	defer cancel()
	name := fmt.Sprintf("dropped-%s-%d", gone[0].Keyspace, gone[0].Storage)
	err := n.engine.Flush(ctx)
	if err == nil {
		_, err = n.shelve(&snapshot.Snapshot{Name: name}, time.Duration(n.live().AutoSnapshotTTL), gone)
	}
	if err != nil {
		n.logger.Error("tables are dropped or truncated without a snapshot", "why", err)
		return
	}
	n.logger.Info("a snapshot keeps what is dropped or truncated", "name", name)
}

func allowsAutoSnapshot(t *schema.Table) bool {
	return !t.Options.Memory && t.Options.Option("allow_auto_snapshot") != "false" && t.Keyspace != httpapi.AnswersKeyspace
}

// snapshotMoved keeps the tables of which this node is about to delete ranges, under a name that is the same on all
// nodes. Unlike a DROP, the deletion can wait, so it does not happen if the snapshot fails.
func (n *Node) snapshotMoved(ctx context.Context, st *metalog.State, foreign []foreignRanges) error {
	name := fmt.Sprint(snapshot.MovedPrefix, st.RingEpoch)
	if !n.live().AutoSnapshot || n.snapshots.Has(name) || fault.Planted("node/ranges-deleted-without-snapshot") {
		return nil
	}
	var tables []*schema.Table
	for _, f := range foreign {
		if !allowsAutoSnapshot(f.table) {
			continue
		}
		if holds, err := n.holdsAny(ctx, f.table, f.ranges...); err != nil {
			return err
		} else if holds {
			tables = append(tables, f.table)
		}
	}
	if len(tables) == 0 {
		return nil
	}
	if err := n.engine.Flush(ctx); err != nil {
		return err
	}
	n.applying.Lock()
	defer n.applying.Unlock()
	if n.published.RingEpoch != st.RingEpoch || n.published.Catalog != st.Catalog {
		return errors.New("the ring or the schema changed while the snapshot was taken")
	}
	if err := n.snapshots.Clear(name); err != nil { // what a crash left of an earlier attempt
		return err
	}
	if _, err := n.shelve(&snapshot.Snapshot{Name: name, Moved: true}, time.Duration(n.live().AutoSnapshotTTL), tables); err != nil {
		return err
	}
	n.logger.Info("a snapshot keeps the ranges that moved to other nodes", "name", name)
	return nil
}

func (n *Node) expireSnapshots(ctx context.Context) {
	for pause(ctx, expiryPeriod) == nil {
		if err := n.snapshots.Expire(time.UnixMicro(n.clock.Time())); err != nil {
			n.logger.Warn("snapshots whose time is up stay", "why", err)
		}
	}
}

// Snapshots are those of one node.
type Snapshots struct {
	Snapshots []snapshot.Snapshot `json:"snapshots"`
}

func (n *Node) listSnapshots(*http.Request) (Snapshots, error) {
	all, err := n.snapshots.List()
	return Snapshots{all}, err
}

func (n *Node) takeSnapshot(r *http.Request) (*snapshot.Snapshot, error) {
	q := r.URL.Query()
	ttl, err := time.ParseDuration(orElse(q.Get("ttl"), "0"))
	if err != nil || ttl < 0 {
		return nil, wire.Errorf(wire.CodeInvalid, "ttl: want a time such as 24h, got %q", q.Get("ttl"))
	}
	return n.TakeSnapshot(r.Context(), r.PathValue("name"), ttl, q["table"]...)
}

func (n *Node) clearSnapshot(r *http.Request) (httpapi.Health, error) {
	return wellDone, n.snapshots.Clear(r.PathValue("name"))
}

func (n *Node) snapshotFile(w http.ResponseWriter, r *http.Request) {
	f, err := n.snapshots.Open(r.PathValue("name"), r.PathValue("file"))
	if err != nil {
		refuseOperator(w, err)
		return
	}
	defer func() { _ = f.Close() }()
	w.Header().Set("Content-Type", "application/octet-stream")
	if info, err := f.Stat(); err == nil { // with its length, a plain file goes to the socket without a copy
		w.Header().Set("Content-Length", fmt.Sprint(info.Size()))
	}
	if _, err := io.Copy(w, f); err != nil {
		panic(http.ErrAbortHandler) // the client must see that the answer is cut short
	}
}
