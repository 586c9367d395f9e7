// Package node is the roof: it wires one machine's storage, clock, transport, metadata log, gossip, coordinator, query engine and doors
// together, and takes the node through start, join, and drain. It may import everything below it. Start reading at Start.
package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/batchlog"
	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/gossip"
	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/server/audit"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrOtherCluster says that the data directory belongs to a cluster of another name.
var ErrOtherCluster = errors.New("the data directory belongs to another cluster")

// Options of Start.
type Options struct {
	Config  *config.Config
	FS      disk.FS // disk.Real() by default
	Host    Host    // what the machine gives; zero: the real one
	Logger  *slog.Logger
	Release string // nodedb's version
	// Progress gets a line now and then while the node waits for others to found a cluster with.
	Progress func(string)
	// Backup takes one, as the settings backup_* say; nil: none are taken.
	Backup func(context.Context, *config.Config) (summary string, err error)
	// Administrator gets the first administrator's name and password, if this node made one; nil: nobody does. Nothing else has the password.
	Administrator func(name, password string)
	// Fatal is called once when the node can't go on: the process must end.
	Fatal func(error)
	// LogLevel is the one that Logger goes by; nil: log_level can't be changed while the node runs.
	LogLevel *slog.LevelVar
}

// Node is a running node.
//
// It is built bottom up, and everything that others can reach is registered before the transport serves:
//
//	engine → clock → transport → metadata log → hints, replica, coordinator → (found or join) → gossip → settle → doors
//
// It is taken down in the opposite order (Close).
type Node struct {
	Options
	logger      *slog.Logger
	engine      *storage.Engine
	clock       *clock.HLC
	transport   Transport
	log         *metalog.Log
	hints       *hints.Store
	replica     *replica.Replica
	coordinator *coordinator.Coordinator
	batches     *batchlog.Log
	repairer    *antientropy.Repairer
	purger      atomic.Pointer[purge.Purger]
	outdated    atomic.Pointer[error]          // why its rows may not be shown (followHorizons)
	lost        atomic.Pointer[[]storage.Span] // what a scrub has cut out, and rebuild has yet to fetch
	giver       *stream.Giver
	cluster     *cluster
	gossip      Membership
	metrics     *metrics.Registry
	doors       doors
	certificate *certs.Keeper  // nil: none is set
	peering     *certs.Peering // nil: nodes speak plainly
	audit       *audit.Log     // nil: none is kept
	cork        wake.Cork      // of all that hands bursts on: doors, transport, replica
	pending     pendingTables
	files       fileShares
	suspected   chan struct{} // has the clock judged (skew.go)
	judging     sync.Mutex    // one judgement at a time
	verdict     clock.Verdict // the last one; under judging
	clockSaid   time.Time     // when the log told of the clock; under judging
	ready       atomic.Bool
	stop        context.CancelFunc
	background  sync.WaitGroup
	fatalOnce   sync.Once
	applying    sync.Mutex // one state at a time is published
	moves       moves      // settle's
	progress    atomic.Pointer[moveProgress]
	ringNews    chan struct{} // wakes settle
	told        atomic.Bool   // to join, though it waits by its settings, or was called off

	published *metalog.State // the newest; under applying
	version   atomic.Uint32  // published.Version
	snapshots *snapshot.Shelf
	started   time.Time
	activity  activity.Board
	ingesting sync.Mutex // one restored file at a time
	tuning    sync.Mutex // one change of a setting at a time
}

// Start opens the node's data, founds or joins its cluster, and opens the doors. It returns once requests are answered, or with the reason why not;
// then nothing is left running. ctx bounds the start (waiting for other founders, too), not the node's life.
func Start(ctx context.Context, o Options) (_ *Node, err error) {
	if o.FS == nil {
		o.FS = disk.Real()
	}
	o.Host = o.Host.withDefaults()
	n := &Node{Options: o, logger: o.Logger, metrics: metrics.NewRegistry(), suspected: make(chan struct{}, 1), ringNews: make(chan struct{}, 1), files: shareFiles(openFileLimit())}
	life, stop := context.WithCancel(context.Background())
	n.stop, n.started = stop, time.Now()
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close(context.Background()))
		}
	}()
	if n.FS, err = dataFS(ctx, n.FS, n.Config, n.logger); err != nil {
		return nil, err
	}
	for _, step := range []func() error{n.openCertificate, n.openAudit, n.openDoors, n.openStore, n.loadLost, n.openTransport, n.openCluster} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	restarted := n.log.State() != nil
	if err := n.enter(ctx); err != nil {
		return nil, err
	}
	m, ok := n.log.State().Member(n.cluster.self)
	if err := n.checkClock(ctx, ok && m.State != vnodes.StateNormal); err != nil {
		return nil, err
	}
	mark, err := n.checkMarks(restarted)
	if err != nil {
		return nil, err
	}
	if err := n.startGossip(); err != nil {
		return nil, err
	}
	n.goBackground(func() { n.hints.Run(life) })
	n.goBackground(func() { n.settle(life) })
	n.goBackground(func() { n.refill(life) })
	n.goBackground(func() { n.rebuild(life) })
	n.goBackground(func() { n.watchClock(life) })
	n.goBackground(func() { n.repairer.Run(life) })
	n.goBackground(func() { n.batches.Run(life) })
	n.goBackground(func() { n.forgetRounds(life) })
	n.goBackground(func() { n.expireSnapshots(life) })
	n.goBackground(func() { n.keepBackups(life) })
	if restarted {
		n.catchUp(ctx)
	}
	if why := n.outdated.Load(); why != nil {
		return nil, *why
	}
	n.goBackground(func() { n.keepMarks(life, mark) })
	n.goBackground(func() { n.purger.Load().Run(life) })
	n.exportTraces(life)
	passwords := auth.New(func() *schema.Roles { return n.cluster.Catalog().Roles })
	if err := n.serveDoors(passwords); err != nil {
		return nil, err
	}
	if isOpen(n.Config) {
		n.logger.Warn(strings.TrimSpace(fmt.Sprintf(openness, n.Config.Listen)))
	}
	if n.asksForPasswords() {
		n.goBackground(func() { n.administrate(life, passwords) })
	}
	n.ready.Store(true)
	return n, nil
}

// catchUpTimeout is how long a node that restarts asks for what was decided meanwhile before it opens its doors anyway: without a majority of the
// voters, reads and writes go on.
const catchUpTimeout = 2 * time.Second

// catchUp applies what was decided while the node was down, or a client that asks this node first could see a table that was truncated since.
func (n *Node) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := n.log.CatchUp(ctx); err != nil {
		n.logger.Warn("the schema and the ring here may be old until other nodes are heard", "epoch", n.log.State().Epoch, "why", err)
	}
}

func (n *Node) goBackground(f func()) {
	n.background.Add(1)
	go func() {
		defer n.background.Done()
		f()
	}()
}

func (n *Node) fatal(err error) {
	n.fatalOnce.Do(func() {
		if !errors.Is(err, ErrLeft) && !errors.Is(err, ErrDrained) {
			n.logger.Error("the node can't go on", "why", err)
		}
		n.Fatal(err)
	})
}

// resolve turns the founding list into addresses; a name that doesn't resolve is an error.
func (n *Node) resolve(ctx context.Context) ([]rpc.Peer, error) {
	var peers []rpc.Peer
	for _, name := range n.Config.Join {
		ips, err := net.DefaultResolver.LookupHost(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("--join %s does not resolve: %w", name, err)
		}
		if ips[0] == n.Config.Listen {
			continue
		}
		peers = append(peers, rpc.Peer{Addr: net.JoinHostPort(ips[0], strconv.Itoa(n.Config.StoragePort))})
	}
	return peers, nil
}

func (n *Node) openStore() error {
	mode := storage.SyncBatch
	if n.Config.CommitlogSync == "periodic" {
		mode = storage.SyncPeriodic
	}
	engine, err := storage.Open(storage.Options{
		FS: n.FS, Dir: filepath.Join(n.Config.Data, "store"), Sync: mode, SyncPeriod: time.Duration(n.Config.CommitlogSyncPeriod),
		OpenTables: n.files.tables, CacheBytes: int64(n.Config.CacheSize), RowBytes: int64(n.Config.RowCacheSize), Logger: n.logger, Fatal: n.fatal, Metrics: n.metrics, Room: n.roomAgain,
	})
	if err != nil {
		return fmt.Errorf("open %s: %w", n.Config.Data, err)
	}
	n.engine = engine
	n.snapshots = &snapshot.Shelf{FS: n.FS, Dir: filepath.Join(n.Config.Data, "snapshots"), Store: engine}
	sys := system{engine}
	ceiling, err := sys.ceiling()
	if err != nil {
		return err
	}
	n.clock, err = clock.New(clock.Options{Wall: n.Host.Wall, Ceiling: ceiling, Persist: sys.putCeiling, Suspect: n.suspectClock})
	return err
}

func (n *Node) openTransport() error {
	id, err := system{n.engine}.hostID(n.Host.NewID)
	if err != nil {
		return err
	}
	n.transport, err = n.Host.Transport(net.JoinHostPort(n.Config.Listen, strconv.Itoa(n.Config.StoragePort)), rpc.Options{
		Identity: rpc.Identity{HostID: id, ClusterName: n.Config.ClusterName}, Logger: n.logger, Cork: &n.cork, Guard: n.guardPeers, Dial: n.dialPeers(),
	})
	if err != nil {
		return busy("storage_port", err)
	}
	n.transport = gatedTransport{n.transport, n.clusterVersion}
	n.cluster = &cluster{
		self: id, name: n.Config.ClusterName, release: cassandraRelease, transport: n.transport, clock: n.clock, store: n.engine,
		storagePort: n.Config.StoragePort, nativePort: n.Config.NativeTransportPort, fits: n.replicasFit,
	}
	n.cluster.settings.Store(n.Config)
	self, _ := netip.ParseAddr(n.Config.Listen)
	n.cluster.traces = trace.New(netip.AddrPortFrom(self, uint16(n.Config.StoragePort)), n.Host.Wall, n.cluster.shareTrace)
	n.cluster.view.Store(coordinator.NewView(0, vnodes.NewRing(0, nil), schema.Empty()))
	return nil
}

// openCluster loads the metadata log and wires the request path; then the transport serves.
func (n *Node) openCluster() (err error) {
	c := n.cluster
	n.log, err = metalog.Open(metalog.Options{
		Self: c.self, Name: c.name, Store: system{n.engine}, Transport: n.transport, MetaPort: c.storagePort, Logger: n.logger,
		Node:    vnodes.Node{ID: c.self, Address: n.Config.Listen, DC: n.Config.Datacenter, Rack: n.Config.Rack, Weight: n.Config.FirstTokens()},
		Replace: n.Config.Replace, Replaces: system{n.engine}.putReplaces,
		Now: n.Host.Wall, NewID: n.Host.NewID, OnApply: n.applied, Fatal: n.fatal,
	})
	if err != nil {
		return err
	}
	c.log = n.log
	if st := n.log.State(); st != nil {
		if st.Name != n.Config.ClusterName {
			return fmt.Errorf("%w: %s holds data of cluster %q, but cluster_name is %q", ErrOtherCluster, n.Config.Data, st.Name, n.Config.ClusterName)
		}
		n.applied(st, schema.Target{})
		n.markPending(st.Catalog)
	}
	n.hints, err = hints.Open(hints.Options{
		FS: n.FS, Dir: n.FS.PathJoin(n.Config.Data, "hints"), MaxBytes: int64(n.Config.MaxHintsSizePerHost),
		MaxAge: time.Duration(n.Config.MaxHintWindow), BytesPerSecond: int64(n.Config.HintedHandoffRate),
		Now:    func() time.Time { return time.UnixMicro(n.clock.Steady()) }, // a wall clock that jumps must not age hints
		Logger: n.logger, Deliver: n.deliverHints, Alive: n.takesHints, Foreground: n.foreground, Metrics: n.metrics, Fatal: n.fatal,
		Room: n.engine.Room,
		Lost: n.lostHints, // Run tells, when there is a repairer
	})
	if err != nil {
		return err
	}
	id := n.Host.NewID()
	incarnation := binary.BigEndian.Uint64(id[:])
	n.replica = replica.New(replica.Options{Self: c.self, Store: n.engine, Cluster: c, Clock: n.clock, Pending: n.unready, Lost: n.hasLost, QueuedBytes: 2 * queuedBytes(),
		Grow: n.engine.AdmitGrowth, Admission: &c.admission, Cork: &n.cork, Incarnation: incarnation,
		RoundsKept: time.Duration(n.Config.PaxosPurgeGracePeriod)})
	if err := n.openBatchLog(); err != nil {
		return err
	}
	n.coordinator = coordinator.New(coordinator.Options{
		Self: c.self, DC: n.Config.Datacenter, Cluster: c, Transport: n.transport, Local: n.replica, Hints: n.hints, BatchLog: n.batches, Clock: n.clock,
		Admission:    &c.admission,
		Traces:       c.traces,
		Took:         n.activity.Took,
		Random:       n.Host.Random,
		NewID:        n.Host.NewID,
		Incarnation:  incarnation,
		WriteTimeout: time.Duration(n.Config.WriteRequestTimeout), ReadTimeout: time.Duration(n.Config.ReadRequestTimeout),
		RangeTimeout: time.Duration(n.Config.RangeRequestTimeout), Reopen: n.reopen,
	})
	c.coordinator = n.coordinator
	n.replica.Register(n.transport)
	n.batches.Register(n.transport)
	n.transport.Handle(rpc.VerbApplied, c.handleApplied)
	n.transport.Handle(rpc.VerbStatus, n.handleStatus)
	n.transport.Handle(rpc.VerbJoin, func(in *rpc.Inbound) {
		n.joinNow()
		in.Reply(nil, nil)
	})
	n.transport.Handle(rpc.VerbHot, n.handleHot)
	n.transport.Handle(rpc.VerbWitness, n.handleWitness)
	n.transport.Handle(rpc.VerbIngest, n.handleIngest)
	n.transport.Handle(rpc.VerbSQL, n.handleSQL)
	n.transport.Handle(rpc.VerbTrace, c.handleTrace)
	n.transport.Handle(rpc.VerbPing, func(in *rpc.Inbound) { in.Reply(nil, nil) })
	if err := errors.Join(n.openRepair(incarnation), n.openPurge(incarnation), n.openFiles()); err != nil {
		return err
	}
	n.transport.Serve()
	return nil
}

// applied publishes a state of the metadata log: storage first, so that what a view names exists.
//
// The log's goroutine may be ahead of the state that Start found when it opened the log: an older state changes nothing.
func (n *Node) applied(st *metalog.State, target schema.Target) {
	n.applying.Lock()
	defer n.applying.Unlock()
	if n.cluster.View().Epoch > st.Epoch {
		return
	}
	n.autoSnapshot(st)
	n.published = st
	n.version.Store(uint32(st.Version))
	tables, indexes := map[row.StorageID]storage.TableKind{}, []storage.Index(nil)
	for _, ks := range st.Catalog.Keyspaces {
		for _, t := range ks.Tables {
			tables[t.Storage] = kindOf(t)
			indexes = append(indexes, indexesOf(t)...)
		}
	}
	if err := n.engine.SetTables(tables, st.Catalog.Highest, indexes...); err != nil {
		n.fatal(fmt.Errorf("apply schema of epoch %d: %w", st.Epoch, err))
		return
	}
	n.followHorizons(st)
	before, view := n.cluster.View(), coordinator.NewView(st.Epoch, st.Ring, st.Catalog)
	view.Horizons = st.Horizons
	n.cluster.view.Store(view)
	if g := n.cluster.members.Load(); g != nil {
		(*g).SetEpoch(st.Epoch)
	}
	n.notify(before, st, target)
	n.notifyMoved(before.Ring, st)
	if before.Ring.Epoch() != st.RingEpoch {
		n.follow(st, st.Epoch == before.Epoch+1)
		n.wakeSettle()
	}
}

// enter founds or joins a cluster, unless the node belongs to one already.
func (n *Node) enter(ctx context.Context) error {
	if n.log.State() == nil {
		peers, err := n.resolve(ctx) // a member starts also where a founder's name is gone
		if err != nil {
			return err
		}
		if tokens, ok := n.Config.Tokens(); ok && tokens == 0 && len(peers) == 0 {
			return errors.New("a node of weight 0 owns nothing, so it can't be the first: name others by --join, or give it a weight")
		}
		if tokens, ok := n.Config.Tokens(); ok && tokens == 0 && n.Config.Replace != "" { // a member ignores replace
			return fmt.Errorf("%w: replace: a node of weight 0 can't replace another: give it a weight", config.ErrConfig)
		}
		if err := n.log.FoundOrJoin(ctx, peers, n.Progress); err != nil {
			return err
		}
	}
	st := n.log.State()
	if err := n.settled(st); err != nil {
		return err
	}
	return n.transport.SetIdentity(rpc.Identity{HostID: n.cluster.self, ClusterName: st.Name, ClusterID: st.ClusterID})
}

// settled refuses settings that were decided when the node joined and that this release can't change: ignoring them would hide a mistake.
func (n *Node) settled(st *metalog.State) error {
	m, ok := st.Member(n.cluster.self)
	if !ok {
		return nil
	}
	if m.DC != n.Config.Datacenter {
		return fmt.Errorf("datacenter is %s, but this node joined with %s, and that can't be changed: set it back, or join as a new node with an empty data directory",
			n.Config.Datacenter, m.DC)
	}
	return nil
}

func (n *Node) startGossip() error {
	st := n.log.State()
	var seeds []string
	for i := range st.Members {
		if st.Members[i].ID != n.cluster.self {
			seeds = append(seeds, st.Members[i].Address)
		}
	}
	g, err := n.Host.Membership(gossip.Options{
		Self: n.cluster.self, Address: n.Config.Listen, Port: n.Config.GossipPort, ClusterID: st.ClusterID, Seeds: seeds,
		Store: system{n.engine}, Logger: n.logger, OnChange: n.changed, OnEpoch: n.heard, Members: n.addresses,
		Admit: n.fileGuard(n.files.nodes, "gossip").admits, Peering: n.peering,
	})
	if err != nil {
		return busy("gossip_port", err)
	}
	n.gossip = g
	n.cluster.members.Store(&g)
	g.SetEpoch(n.log.State().Epoch)
	return nil
}

func (n *Node) addresses() map[vnodes.HostID]string {
	st := n.log.State()
	out := make(map[vnodes.HostID]string, len(st.Members))
	for i := range st.Members {
		out[st.Members[i].ID] = st.Members[i].Address
	}
	return out
}

// changed takes gossip's news of a node.
func (n *Node) changed(id vnodes.HostID, address string, up bool) {
	n.logger.Info("node seen", "host_id", id, "address", address, "up", up)
	if up {
		if m, ok := n.log.State().Member(id); ok {
			n.transport.Retry(n.cluster.Peer(&m.Node))
		}
		n.hints.Wake(id)
		n.repairer.Suspect(id)
		n.suspectClock() // its clock may differ
	}
	n.announce(address, up)
}

// heard takes gossip's news of an epoch.
func (n *Node) heard(id vnodes.HostID, epoch uint64) {
	if m, ok := n.log.State().Member(id); ok {
		n.log.Heard(n.cluster.Peer(&m.Node), epoch)
	}
}

// busy says what to do when a port can't be had.
func busy(setting string, err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w (listen has to be an address of this machine)", err)
	}
	return fmt.Errorf("%w (is another nodedb running here? set %s, or listen on another address)", err, setting)
}
