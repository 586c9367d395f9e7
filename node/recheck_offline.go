package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/maintenance/recheck"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

const (
	// offlinePoll is the pause between two looks at the progress of RecheckData.
	offlinePoll = 10 * time.Millisecond
	// offlinePatience is how long RecheckData waits for work that keeps failing.
	offlinePatience = 10 * time.Second
)

// RecheckData follows a ScrubData that has accepted a loss. If the stopped node is its cluster's only member, it rebuilds
// the indexes and checks the constraints. What it cannot do is pending in the result, and the node does that when it
// starts. fs is that of ScrubOptions.
func RecheckData(ctx context.Context, fs disk.FS, data string) (doctor.Recheck, error) {
	st, pending, cut, err := pendingRechecks(fs, data)
	if err != nil || pending == nil && !cut || !canRecheckOffline(st) {
		return doctor.Recheck{Pending: pending}, err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	c := config.Default()
	c.Data, c.ClusterName, c.Datacenter, c.Rack = data, st.Name, st.Members[0].DC, st.Members[0].Rack
	o := Options{Config: c, FS: fs, Logger: slog.New(slog.DiscardHandler), Fatal: stop}
	o.Host.Transport = func(string, rpc.Options) (Transport, error) { return new(noNetwork), nil }
	o = o.withDefaults()
	n := newNode(o, healing.OpenDirectory(o.FS, c, o.Host.Wall, o.Logger))
	var status doctor.Recheck
	if err = n.startOffline(ctx); err == nil {
		status, err = n.awaitRecheck(ctx)
	}
	if err != nil {
		status.Pending, status.Waits = pending, err.Error()
	}
	return status, n.Close(context.WithoutCancel(ctx))
}

// pendingRechecks also reports whether ranges are cut out, and wait for their salvage.
func pendingRechecks(fs disk.FS, data string) (st *metalog.State, tables []string, cut bool, err error) {
	e, err := storage.OpenToScrub(core.Options{
		FS: fs, Dir: filepath.Join(data, "store"), SalvageDir: filepath.Join(data, "snapshots"),
	})
	if err != nil {
		return nil, nil, false, err
	}
	if st, err = metalog.Stored(e); err == nil && st != nil {
		tables, err = recheck.Pending(e, st.Catalog)
	}
	return st, tables, len(e.Integrity.Loss().Spans) > 0, errors.Join(err, e.Close())
}

// canRecheckOffline is false if the work needs other nodes, has to wait for the upgrade of a cluster that is older than
// the previous release, or for the recovery of a SQL transaction that has changed the schema.
func canRecheckOffline(st *metalog.State) bool {
	for _, k := range st.Catalog.Keyspaces {
		if k.Draft != nil {
			return false
		}
	}
	return len(st.Members) == 1 && st.Upgraded()
}

// startOffline starts the request path and the jobs that a recheck waits for. The node's settings are unknown, so it
// opens no port, records no setting, and starts no job that purges or expires data.
func (n *instance) startOffline(ctx context.Context) (err error) {
	n.offline = true
	if n.network, err = network.Resolve(ctx, n.Config, n.Host.Lookup, nil); err != nil {
		return err
	}
	for _, step := range []func() error{n.openSecurity, n.openStore, n.openTransport, n.openTopology, n.openCluster} {
		if err := step(); err != nil {
			return err
		}
	}
	if err := n.skew.Check(ctx, false); err != nil {
		return err
	}
	n.catchUp(ctx)
	n.doors.objects = newObjectStore(n, query.NewEngine(n.cluster, query.Options{Exec: n.rechecker.Exec}))
	n.goWriters(n.jobs.Context(), n.topology.Rebuilder.Rebuild, n.cluster.transactional.Load().Run, n.batches.Run,
		n.watchVotes, n.rechecker.Run)
	return nil
}

// awaitRecheck waits until the damaged ranges are served again, and all tables are checked.
func (n *instance) awaitRecheck(ctx context.Context) (doctor.Recheck, error) {
	for working := time.Now(); ; {
		whole := len(n.engine.Integrity.Loss().Spans) == 0 // a range has its tasks before it is served
		status := n.rechecker.Status()
		why := n.topology.Rebuilder.WaitsFor()
		if whole {
			why = status.Waits
		}
		switch {
		case whole && status.Pending == nil:
			return status, nil
		case why == "":
			working = time.Now()
		case time.Since(working) > offlinePatience:
			return status, errors.New(why)
		}
		if err := clock.Sleep(ctx, offlinePoll); err != nil {
			return status, cmp.Or(context.Cause(ctx), err)
		}
	}
}

// noNetwork is the Transport of a node that reaches no other, and that none can reach.
type noNetwork struct{ calls sync.WaitGroup }

func (t *noNetwork) Send(c *rpc.Call) {
	if done := c.Done; done != nil {
		t.calls.Go(func() { done(nil, rpc.ErrUnreachable) })
	}
}

func (*noNetwork) Handle(rpc.Verb, rpc.Handler)          {}
func (*noNetwork) RoundTrip(vnodes.HostID) time.Duration { return 0 }
func (*noNetwork) Broken(vnodes.HostID) bool             { return false }
func (*noNetwork) SetIdentity(rpc.Identity) error        { return nil }
func (*noNetwork) Retry(rpc.Peer)                        {}
func (*noNetwork) Serve()                                {}

func (t *noNetwork) Close() error {
	t.calls.Wait()
	return nil
}
