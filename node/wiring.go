package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/acceptor"
	"github.com/nodedb/nodedb/coordinator/hot"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/maintenance/failover"
	"github.com/nodedb/nodedb/node/maintenance/handoff"
	"github.com/nodedb/nodedb/node/maintenance/layerfiles"
	"github.com/nodedb/nodedb/node/maintenance/retention"
	"github.com/nodedb/nodedb/node/maintenance/spans"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func (n *instance) openSecurity() (err error) {
	n.security, err = security.Open(security.Options{
		Config: n.Config, Logger: n.logger, Now: n.Host.Wall, Administrator: n.Administrator,
		Roles: func() *schema.Roles { return n.cluster.Catalog().Roles },
		ChangeSchema: func(ctx context.Context, ch *schema.Change) (schema.Target, string, error) {
			return n.cluster.ChangeSchema(ctx, ch)
		},
	})
	if err != nil {
		return err
	}
	return n.security.CheckNodeNames(n.directory.Peers())
}

func (n *instance) openStore() error {
	mode := core.SyncBatch
	if n.Config.CommitlogSync == "periodic" {
		mode = core.SyncPeriodic
	}
	siblings := storeSiblings()
	if n.Config.Replace != "" { // a new store is meant, and takes over the hints and snapshots of the old one
		siblings = nil
	}
	n.reserve = &reservePolicy{view: func() *view.View { return n.cluster.View() }, refused: map[string]bool{}}
	engine, err := storage.Open(core.Options{
		Heal: n.directory.Heals(), SalvageDir: filepath.Join(n.Config.Data, "snapshots"),
		FS: n.FS, Dir: filepath.Join(n.Config.Data, "store"), Sync: mode, SyncPeriod: time.Duration(n.Config.CommitlogSyncPeriod),
		OpenTables: n.files.Tables, CacheBytes: int64(n.Config.CacheSize), RowBytes: int64(n.Config.RowCacheSize), Logger: n.logger, Fatal: n.fatal, Metrics: n.metrics, Room: n.roomAgain,
		HeadBytes: n.Host.HeadBytes, EagerBlobBytes: n.Host.EagerBlobBytes, Jobs: n.jobs, Machine: n.Host.Machine,
		Siblings: siblings, CopyManifest: true, ClassOf: n.reserve.classOf, Temporary: func() (sorter.File, error) { return n.temporary() },
	})
	if err != nil {
		return fmt.Errorf("open %s: %w", n.Config.Data, err)
	}
	n.engine, n.reserve.engine = engine, engine
	create, err := distributed.SpillTo(n.FS, n.FS.PathJoin(n.Config.Data, "incoming"), engine.Room)
	if err != nil {
		return err
	}
	n.temporary = func() (sorter.File, error) { return create() }
	n.shares.MemTable = engine.MemTableBytes() // A small disk lowers it.
	resources.SetStoreBytes(n.shares.Store())
	measureShares(n.metrics, n.Host.Machine, n.shares)
	_ = n.FS.RemoveAll(filepath.Join(n.Config.Data, admin.TrialFolder)) // a killed scrub leaves it; it only takes space
	sys := system{engine}
	ceiling, err := sys.ceiling()
	if err != nil {
		return err
	}
	n.clock = clock.New(clock.Options{Wall: n.Host.Wall, Ceiling: ceiling, Persist: sys.putCeiling, Suspect: n.skew.Suspect})
	return nil
}

func (n *instance) openTransport() error {
	id, err := system{n.engine}.hostID(n.Host.NewID)
	if err != nil {
		return err
	}
	transport, book, err := n.bindTransport(id)
	if err != nil {
		return err
	}
	n.cluster = &cluster{
		self: id, name: n.Config.ClusterName, release: cassandraRelease, clock: n.clock, store: n.engine,
		book: book, jobs: n.jobs,
	}
	n.cluster.health = peers.Health{Self: id, Cluster: n.cluster, Disk: n.engine.SampleDisk, Logger: n.logger}
	n.transport = transport // for Close, if the directory is refused
	n.witness, err = peers.OpenWitness(peers.WitnessOptions{
		Self: id, Config: n.Config, Store: n.engine, Clock: n.clock, Cluster: n.cluster, Logger: n.logger,
		Transport: transport, Met: n.skew.CompareWith, Random: n.Host.Random, Go: n.cluster.waits.Go,
	})
	if err != nil {
		return err
	}
	n.transport = gatedTransport{transport, n.cluster, n.witness}
	n.cluster.transport = n.transport
	n.cluster.health.Contact = peers.Contact{Self: id, DC: n.Config.Datacenter, Cluster: n.cluster, Transport: transport}
	if tcp, ok := transport.(*rpc.TCP); ok {
		n.cluster.health.Contact.Packets = &peers.PacketProbe{Cluster: n.cluster, Transport: tcp, Logger: n.logger}
	}
	n.forwarder = forward.New(forward.Options{
		Self: id, Datacenter: n.Config.Datacenter, Transport: n.transport, Peer: n.cluster.peerByID,
	})
	measureInternode(n.metrics, transport, n.forwarder.Stats())
	n.settings = openSettings(n)
	n.cluster.traces = trace.New(vnodes.ParseAddress(book.Own().Peer), n.Host.Wall, n.cluster.shareTrace)
	n.cluster.view.Store(view.New(0, vnodes.NewRing(0, nil), schema.Empty()))
	return nil
}

// openTopology builds the parts that the metadata log calls as soon as it applies a state.
func (n *instance) openTopology() error {
	c := n.cluster
	n.history = n.openHistory()
	n.peers = &peers.Client{
		Self: c.self, Cluster: c, Transport: n.transport, Own: n.report, OwnVitals: n.vitals,
		OwnHistory: n.history.Excerpt, Go: c.waits.Go, Health: &c.health,
		HintLag: func() map[vnodes.HostID]time.Duration { return n.hints.Lag() },
	}
	c.peers = n.peers
	n.skew.Attach(n.clock, n.peers)
	n.snapshots = &snapshot.Keeper{
		Self: c.self, Store: n.engine, Clock: n.clock, Cluster: c, Logger: n.logger,
		Shelf: &snapshot.Shelf{FS: n.FS, Dir: filepath.Join(n.Config.Data, "snapshots"), Store: n.engine, Logger: n.logger},
	}
	n.snapshots.Register(n.metrics)
	n.topology = topology.New(topology.Options{
		Self: c.self, Config: n.Config, Cluster: c, Store: n.engine, Clock: n.clock, Transport: n.transport,
		Peers: n.peers, Snapshots: n.snapshots, Logger: n.logger, Metrics: n.metrics, NewID: n.Host.NewID,
		FileBytes: n.Host.FileBytes, Pacer: n.jobs.Pacer, Fatal: n.fatal, Rebuilt: n.ownEvent(timeline.DamageHealed),
		Outdated: func() bool { return n.outdated.Load() != nil }, Scheduler: n.jobs.Scheduler(),
		CreateTemporary: func() (topology.TemporaryFile, error) { return n.temporary() },
	})
	if n.departure.node = n; n.DrainBeforeLeaving {
		n.topology.Clients = &n.departure
	}
	rebuilder := &n.topology.Rebuilder
	n.snapshots.Incomplete = func(id row.StorageID) bool { return rebuilder.Incomplete(id) || rebuilder.Lacks(id) }
	n.snapshots.Unreadable = func(id row.StorageID) bool { return rebuilder.Unreadable(id) || rebuilder.Lacks(id) }
	c.fits = n.topology.CheckReplication
	return nil
}

// openCluster loads the metadata log and wires the request path; then the transport serves.
func (n *instance) openCluster() (err error) {
	c := n.cluster
	n.log, err = metalog.Open(metalog.Options{
		Self: c.self, Name: c.name, Store: system{n.engine}, Transport: n.transport, Logger: n.logger, Release: n.Release,
		Book: c.book, Seeds: n.seeds, Invitations: n.splits.invitations, OnAddress: n.readdressed,
		Damage:  func(maxAge time.Duration) string { return n.healer.Damage(maxAge) },
		Node:    vnodes.Node{ID: c.self, Address: n.network.Peer.String(), DC: n.Config.Datacenter, Rack: n.Config.Rack, Weight: n.Config.FirstTokens()},
		Replace: n.Config.Replace, Replaces: n.topology.SetReplaces, Offline: n.offline,
		BeforeApply: beforeApply(n.settings, n.snapshots, n.topology),
		Now:         n.Host.Wall, NewID: n.Host.NewID, OnApply: n.applied, Fatal: n.fatal, HoldUpgrade: n.Config.HoldUpgrade,
	})
	if err != nil {
		return err
	}
	c.log, n.failover = n.log, n.openFailover()
	if st := n.log.State(); st != nil {
		if st.Name != n.Config.ClusterName {
			return n.otherNameError(st)
		}
		n.applied(st, schema.Target{})
		n.topology.Rebuilder.MarkPending(st.Catalog)
	}
	n.handoff = &handoff.Deliverer{Self: c.self, Cluster: c, Log: n.log, Forwarded: n.metrics.Counter("nodedb_hints_forwarded_total",
		"Hints delivered to a partition's current replicas in place of their target.")}
	n.hints, err = hints.Open(hints.Options{
		FS: n.FS, Dir: n.FS.PathJoin(n.Config.Data, "hints"), MaxBytes: c.Config().MaxHintsSizePerHost,
		MaxAge: time.Duration(c.Config().MaxHintWindow), Pacer: n.jobs.Pacer,
		Now:    func() time.Time { return time.UnixMicro(n.clock.Steady()) }, // a wall clock that jumps must not age hints
		Logger: n.logger, Deliver: n.handoff.Deliver, Alive: n.handoff.CanDeliver, Metrics: n.metrics, Fatal: n.fatal,
		Room: n.engine.Room, RoundTrip: n.transport.RoundTrip,
		Shrink: func(hint []byte) ([]byte, time.Duration) { return n.purger.Load().ShrinkHint(hint) },
		Lost:   n.lostHints, // Run tells, when there is a repairer
		Removed: func(id vnodes.HostID) bool {
			st := n.log.State()
			return st != nil && slices.Contains(st.Removed, id)
		},
	})
	if err != nil {
		return err
	}
	id := n.Host.NewID()
	incarnation := binary.BigEndian.Uint64(id[:])
	n.memory = requestPool(n.Config, n.shares.Requests)
	n.replica = n.newReplica(incarnation)
	if err := errors.Join(n.replica.OutwaitLeases(), n.openBatchLog()); err != nil {
		return err
	}
	n.coordinator = coordinator.New(coordinator.Options{
		Self: c.self, DC: n.Config.Datacenter, Cluster: c, Transport: n.transport, Local: n.replica, Hints: n.hints, BatchLog: n.batches, Clock: n.clock,
		Forwarder:    n.forwarder,
		FailFast:     c.health.Contact.FailFast,
		Admission:    &c.admission,
		Memory:       n.memory,
		Traces:       c.traces,
		Random:       n.Host.Random,
		NewID:        n.Host.NewID,
		Incarnation:  incarnation,
		WriteTimeout: time.Duration(n.Config.WriteRequestTimeout), ReadTimeout: time.Duration(n.Config.ReadRequestTimeout),
		RangeTimeout: time.Duration(n.Config.RangeRequestTimeout), Reopen: c.reopen, Announcer: announcer{n},
	})
	n.extendCoordinator()
	n.handoff.Coordinator, n.handoff.Hints = n.coordinator, n.hints
	if err := errors.Join(n.openRepair(incarnation), n.openPurge(incarnation)); err != nil {
		return err
	}
	n.openDeadlines()
	n.healer, n.handover = n.openHealer(), n.openHandover()
	return n.serveTransport()
}

func (n *instance) newReplica(incarnation uint64) *replica.Replica {
	c := n.cluster
	return replica.New(replica.Options{Self: c.self, Store: n.engine, Cluster: c, Clock: n.clock, Pending: n.topology.Rebuilder.Unreadable, Lost: n.topology.Rebuilder.HasLost,
		QueuedBytes: int(n.shares.WriteQueue), Readers: n.shares.Readers,
		Grow: n.reserve.admitGrowth, Admission: &c.admission, Cork: &n.cork, Incarnation: incarnation,
		LargestRow: n.engine.LargestRow, LargeReadBytes: n.memory.Total / 2,
		Scheduler: n.jobs.Scheduler(), Reduce: exec.Reduce, ShortReaders: n.shares.Statements, WriteReads: n.engine.WriteReads,
		Paxos: acceptor.Options{RoundsKept: time.Duration(n.Config.PaxosPurgeGracePeriod), Reserve: n.engine.Reserve(),
			SyncedWrites: n.Config.CommitlogSync != "periodic", NewPin: n.engine.NewPin, Incomplete: n.topology.Outdated}})
}

// extendCoordinator builds the parts of the request path that are not plain reads and writes.
func (n *instance) extendCoordinator() {
	core := n.coordinator
	n.index, n.hot = index.New(core), hot.New(core)
	n.txn = txn.New(core, n.replica.Acceptor, n.index)
	n.txn.DiskStalled = func() bool { return n.cluster.health.Stalled(n.cluster.self) }
	n.txn.CommitRoom = func() error { return n.engine.Reserve().Admit(0, storeapi.Decided) }
	n.settings.tuneRequests(core, n.hints)
	core.Serial, core.Indexes, core.Relief = n.txn, n.index, n.hot
	n.cluster.coordinator, n.cluster.txn = core, n.txn
	n.cluster.locks = locks.New(&core.Options, func() []vnodes.HostID { return n.log.State().Voters })
}

// serveTransport builds the parts that use the whole request path, and registers the remaining RPC handlers. Then the
// transport serves.
func (n *instance) serveTransport() error {
	c := n.cluster
	if err := n.openRecheck(); err != nil {
		return err
	}
	if err := n.backups.open(n.engine); err != nil {
		n.logger.Warn("cannot read the time of the last backup; the backup age ignores it", "why", err)
	}
	n.admin = &admin.API{
		Self: c.self, Config: n.Config, Release: n.Release, Compatible: cassandraRelease, Started: n.started,
		Cluster: c, Store: n.engine, Clock: n.clock, Transport: n.transport, Log: n.log, Coordinator: n.coordinator,
		Repairer: n.repairer, Purger: n.purger.Load(), Peers: n.peers, Topology: n.topology, Snapshots: n.snapshots,
		Activity: &n.activity, Logger: n.logger, Settings: n.settings.Current, NewID: n.Host.NewID, Wall: n.Host.Wall,
		Ready: func() bool { return n.ready.Load() && n.endDrain.Load() == nil }, Lifetime: n.lifetime,
		AwaitApplied: func(ctx context.Context, st *metalog.State) { c.agree(ctx, st, false) },
		Go:           c.waits.Go, Fatal: n.fatal, BackedUp: n.backups.full.set,
		Transactions: n.txn, Entries: n.index, Jobs: n.jobs, Failover: n.failover.Manager,
		Indexes: c.transactional.Load(), Changes: c.Changes, ReadOnly: n.ReadOnly, KeptCommits: n.replica.Acceptor.KeptCommits, LockWaits: c.LockWaits,
		Executor: func() *exec.Executor { return n.Engine().Executor() },
		Objects:  func() *objectstore.Store { return n.doors.objects },
	}
	n.layerFiles = &layerfiles.Service{
		Self: c.self, DC: n.Config.Datacenter, Cluster: c, Transport: n.transport, Store: n.engine, Admission: &c.admission,
		Scheduler: n.jobs.Scheduler(), Logger: n.logger, Readable: n.replica.Readable, Lifetime: n.jobs.Context(), Go: c.waits.Go,
		Ingested: n.metrics.Counter("nodedb_transaction_ingested_rows_total",
			"Rows of large SQL transactions that this replica has ingested as SSTables, instead of writing them."),
	}
	n.transport.Handle(rpc.VerbLayerFiles, n.layerFiles.Handle)
	n.admin.Register()
	c.statements = n.admin.Statements
	n.replica.Register(n.forwarder)
	n.batches.Register(n.transport)
	n.txn.Register(n.transport)
	n.transport.Handle(rpc.VerbApplied, c.handleApplied)
	n.transport.Handle(rpc.VerbStatus, n.peers.Handle)
	n.transport.Handle(rpc.VerbWitness, n.witness.Handle)
	n.transport.Handle(rpc.VerbLocks, c.locks.Handle)
	n.transport.Handle(rpc.VerbSQL, c.handleSQL)
	n.transport.Handle(rpc.VerbTrace, c.handleTrace)
	n.transport.Handle(rpc.VerbPrepared, func(in *rpc.Inbound) { c.prepared.Load().Handle(in) })
	n.transport.Handle(rpc.VerbPing, func(in *rpc.Inbound) { in.Reply(in.Body, nil) })
	err := n.topology.Attach(topology.Parts{
		Log: n.log, Coordinator: n.coordinator, Replica: n.replica, Repairer: n.repairer, Hints: n.hints, Batches: n.batches,
		PublishAnnouncements: func(ctx context.Context) error { return n.purger.Load().PublishAnnouncements(ctx) },
		Changes:              c.Changes(),
		OldStores:            n.handover,
	})
	if err == nil {
		n.transport.Serve()
	}
	return err
}

// openFailover builds the part that begins failovers, and keeps data from crossing between diverged histories.
// REQUIRES: the metadata log is open, and the transport does not serve yet.
func (n *instance) openFailover() *failover.Watcher {
	n.witness.Require(n.log.Vouch)
	n.metrics.GaugeFunc("nodedb_members_diverged", "Nodes whose metadata has diverged from this node's. Above 0 means split brain.",
		func() float64 { return float64(len(n.log.Diverged())) })
	return &failover.Watcher{
		Manager: &failover.Manager{
			Self: n.cluster.self, Log: n.log, Logger: n.logger, Cluster: n.cluster, RecordLoss: n.topology.RecordAcceptedLoss,
		},
		Transport: n.transport, Peers: n.peers,
		Enabled: func() bool { return n.cluster.Config().AutoFailover },
	}
}

// openRetention wires the expiry of series tables. It follows the purger's steady clock, which believes a large jump
// ahead only after a day, and it waits while the other nodes' clocks disagree with this one.
func (n *instance) openRetention() {
	purger := n.purger.Load()
	rollups := &retention.Summariser{Engine: n.Engine, Log: n.log, Now: n.Host.Wall, AwaitWrites: func(ctx context.Context) error {
		return clock.Sleep(ctx, time.Duration(n.cluster.Config().WriteRequestTimeout))
	}}
	n.retention.Store(retention.New(retention.Options{
		BeforeDrop: rollups.BeforeDrop, Ending: rollups.Ending, HasRows: rollups.HasRows,
		Self: n.cluster.self, Log: n.log, Alive: n.cluster.healthy, Interval: purger.Interval, Logger: n.logger, Metrics: n.metrics,
		Now: func() (time.Time, error) { return time.UnixMicro(purger.SteadyTime()), n.clock.Trusted() },
	}))
}

// leastSpanSize is what a smaller span_size counts as. Sizes on disk are not known more exactly.
const leastSpanSize = 64 << 10

// openSpans wires the balancer of ordered tables.
func (n *instance) openSpans() {
	n.balancer = spans.New(spans.Options{
		Self: n.cluster.self, Cluster: n.cluster, Log: n.log, Transport: n.transport, Logger: n.logger, Metrics: n.metrics,
		Size: n.engine.Size, Ends: n.engine.Ends,
		TakeLoad: n.coordinator.TakeLoad, CleanedUp: n.topology.CleanedUp, Go: n.jobs.Go,
		Working: func() time.Duration { return max(n.purger.Load().Working(), n.cluster.transactional.Load().Working()) },
		Settings: func() (uint64, time.Duration) {
			c := n.cluster.Config()
			return uint64(max(c.SpanSize, leastSpanSize)), time.Duration(c.SpanBalanceInterval)
		},
		Spare: func() uint64 {
			if spare, known := n.engine.Spare(); known {
				return max(spare, 1)
			}
			return 0
		},
	})
}
