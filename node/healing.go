package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ErrRestart is in the error of Start or Options.Fatal if the node's store is damaged, and the next Start will try to
// heal it; or if a node without data gives up its own cluster to join another.
// Close the node, and start it again with the same options.
var ErrRestart = healing.ErrRestart

// scrubProgressEvery is how often the log shows the progress of a scrub before the start.
const scrubProgressEvery = 10 * time.Second

// healStore repairs a damaged store before the node starts, or else sets it aside.
func healStore(ctx context.Context, o Options, dir *healing.Directory) (err error) {
	n := newNode(o, dir)
	defer func() { err = errors.Join(err, n.Close(context.Background())) }()
	if err := n.prepare(ctx); err != nil {
		return err
	}
	var logged time.Time
	found, damage := admin.ScrubData(ctx, admin.ScrubOptions{
		Data: o.Config.Data, FS: n.FS, Repair: true, FailFast: true,
		Progress: func(s api.Scrub) {
			if time.Since(logged) >= scrubProgressEvery {
				logged = time.Now()
				n.logger.Info("the store is damaged; verifying all files before the start", "done", s.Done, "files", s.Files)
			}
		},
	})
	for _, f := range found.Damaged {
		n.logger.Error("a file is damaged", "file", f.File, "why", f.Why, "cut_out", found.Repaired)
	}
	switch {
	case found.Repaired:
		return errors.Join(dir.CountIncident(), dir.CheckLimit())
	case errors.Is(damage, admin.ErrDataLoss):
		return fmt.Errorf("%w: %s: %w", storeapi.ErrCorrupt, found.Damaged[0].File, damage)
	case damage != nil && !errors.Is(damage, storeapi.ErrCorrupt) && !errors.Is(damage, integrity.ErrNoStore):
		return fmt.Errorf("the store is damaged, and its repair has failed: %w", damage)
	case damage == nil:
		return nil
	}
	if err := n.openSecurity(); err != nil {
		return err
	}
	if n.transport, _, err = n.bindTransport(n.Host.NewID()); err != nil {
		return err
	}
	n.transport.Serve() // without handlers, so that other nodes don't wait for this one
	seeds := func() []string { return n.network.Seeds(ctx, n.network.Endpoints(n.Config).Peer).Addresses }
	if err := dir.Replace(ctx, n.transport, seeds); err != nil {
		return errors.Join(err, damage)
	}
	return nil
}

// openHealer wires the healing of a running node.
func (n *instance) openHealer() *healing.Healer {
	return healing.New(healing.Options{
		Self: n.cluster.self, Dir: n.directory, Store: n.engine, Cluster: n.cluster, Transport: n.transport, State: n.log.State,
		Metrics: n.metrics, Pace: n.repairer.Pace, Found: n.ownEvent(timeline.DamageFound), Fatal: n.fatal,
	})
}

// openHandover wires the handover of the stores that the node has set aside.
func (n *instance) openHandover() *healing.Handover {
	return &healing.Handover{
		Self: n.cluster.self, Dir: n.directory, Cluster: n.cluster, Transport: n.transport, State: n.log.State,
		Open: func(ctx context.Context, dir string, st *metalog.State) (*storage.Engine, error) {
			return openRemains(ctx, n.FS, dir, st)
		},
	}
}

// openRemains opens a damaged store. It hides what is purged, so that it compares equal to a replica with the same rows.
func openRemains(ctx context.Context, fs disk.FS, dir string, st *metalog.State) (*storage.Engine, error) {
	var ids []row.StorageID
	tables, definitions := st.Catalog.Stored(), map[row.StorageID]series.Definition{}
	for _, t := range tables {
		ids = append(ids, t.Storage)
		if t.Series != nil && st.Catalog.Lists(t) {
			definitions[t.Storage] = seriesOf(t)
		}
	}
	engine, err := storage.OpenRemains(ctx, fs, dir, ids, definitions)
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		if _, purged := st.Horizons.Tables[t.Storage]; purged {
			engine.Hide(t.Storage, purge.Of(st, t))
		}
	}
	return engine, nil
}

// ownEvent returns a function that adds an event about this node to the timeline.
func (n *instance) ownEvent(kind string) func() {
	return func() { n.history.Note(timeline.Event{Kind: kind, Subject: nameIn(n.log.State(), n.cluster.self)}) }
}
