// Package node starts and stops one node, and wires its parts together: storage, clock, transport, metadata log, gossip,
// coordinator, query engine and listeners. The parts own their state; those that span the layers are in the packages
// below this folder. Start reading at Start.
package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/batchlog"
	"github.com/nodedb/nodedb/coordinator/hot"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/replica"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/rpc/forward"
	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/hints"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/network"
	"github.com/nodedb/nodedb/node/host/resources"
	"github.com/nodedb/nodedb/node/maintenance/deadlines"
	"github.com/nodedb/nodedb/node/maintenance/failover"
	"github.com/nodedb/nodedb/node/maintenance/handoff"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/maintenance/initscripts"
	"github.com/nodedb/nodedb/node/maintenance/layerfiles"
	"github.com/nodedb/nodedb/node/maintenance/recheck"
	"github.com/nodedb/nodedb/node/maintenance/retention"
	"github.com/nodedb/nodedb/node/maintenance/spans"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/node/monitor/timeline"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/hardware"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/base/sorter"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrOtherCluster says that the data directory belongs to another cluster than the settings name.
var ErrOtherCluster = errors.New("the data directory belongs to another cluster")

// Options of Start.
type Options struct {
	Config  *config.Config
	FS      disk.FS // disk.Real() by default
	Host    Host    // what the machine gives; zero: the real one
	Logger  *slog.Logger
	Release string // nodedb's version
	// Progress gets a line now and then while the node waits for others to found or upgrade a cluster with.
	Progress func(string)
	// Backup takes one, as the settings backup_* say; nil: none are taken.
	Backup func(context.Context, *config.Config) (summary string, err error)
	// ArchiveLogs archives the change logs beside those backups, every backup_log_interval; nil: only backups do.
	ArchiveLogs func(context.Context, *config.Config) (summary string, err error)
	// ReadOnly, if not empty, refuses all writes and changes that clients ask for, and is the reason that they are told.
	ReadOnly string
	// DrainBeforeLeaving makes a decommission move the clients to other nodes, as Drain does, before it removes this node.
	DrainBeforeLeaving bool
	// Mounted says that the node shows a backup as it was taken, so it does not delete the expired items of DynamoDB's API.
	Mounted bool
	// Administrator gets the first administrator's name and password, if this node made one; nil: nobody does. Nothing else has the password.
	Administrator func(name, password string)
	// Fatal is called once when the node can't go on: the process must end, unless the error is ErrRestart.
	Fatal func(error)
	// LogLevel is the one that Logger goes by; nil: log_level can't be changed while the node runs.
	LogLevel *slog.LevelVar
}

// instance has the parts of a running node.
//
// It is built bottom up, and everything that others can reach is registered before the transport serves:
//
//	engine → clock → transport → metadata log → hints, replica, coordinator → (found or join) → gossip → settle → doors
//
// It is taken down in the opposite order (Close).
type instance struct {
	Options
	logger      *slog.Logger
	settings    liveSettings
	engine      *storage.Engine
	clock       *clock.HLC
	transport   Transport
	forwarder   *forward.Forwarder
	log         *metalog.Log
	hints       *hints.Store
	replica     *replica.Replica
	coordinator *coordinator.Coordinator
	txn         *txn.Coordinator
	hot         *hot.Coordinator
	index       *index.Coordinator
	batches     *batchlog.Log
	repairer    *antientropy.Repairer
	purger      atomic.Pointer[purge.Purger]
	balancer    *spans.Balancer
	retention   atomic.Pointer[retention.Keeper]
	outdated    atomic.Pointer[error] // why its rows may not be shown (followHorizons)
	peers       *peers.Client
	skew        *peers.ClockWatcher
	witness     *peers.Witness
	snapshots   *snapshot.Keeper
	backups     backupTimes
	topology    *topology.Manager
	failover    *failover.Watcher
	handoff     *handoff.Deliverer
	directory   *healing.Directory
	deadlines   deadlines.Watcher
	healer      *healing.Healer
	handover    *healing.Handover
	rechecker   *recheck.Keeper
	splits      *splitGuard
	reserve     *reservePolicy
	layerFiles  *layerfiles.Service
	temporary   func() (sorter.File, error) // creates a file that is deleted when it is closed, or at the next start
	admin       *admin.API
	security    *security.Guard
	cluster     *cluster
	gossip      Membership
	metrics     *metrics.Registry
	history     *timeline.Recorder
	network     *network.Addresses
	doors       listeners
	cork        wake.Cork // of all that hands bursts on: doors, transport, replica
	files       *resources.Files
	shares      hardware.Shares
	memory      *budget.Pool // of requests
	activity    activity.Board
	started     time.Time
	ready       atomic.Bool
	jobs        *background.Runner
	fatalOnce   sync.Once
	closeOnce   sync.Once
	closeErr    error
	offline     bool   // see RecheckData
	joinVia     string // see startOver

	endDrain atomic.Pointer[context.CancelFunc] // nil until Drain begins

	lifetime    context.Context // ends when Close has finished
	endLifetime context.CancelFunc

	departure departure
	statuses  statusEvents

	addressChanges atomic.Int64 // of other members
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = disk.Real()
	}
	o.Host = o.Host.withDefaults()
	return o
}

// startInstance is Start.
func startInstance(ctx context.Context, o Options) (_ *instance, err error) {
	o = o.withDefaults()
	if o.FS == disk.Real() {
		makeDataPrivate(o.Config, o.Logger)
	}
	dir := healing.OpenDirectory(o.FS, o.Config, o.Host.Wall, o.Logger)
	defer func() { err = dir.Advise(err) }()
	if err := dir.CheckLimit(); err != nil {
		return nil, err
	}
	if err := dir.Resume(); err != nil {
		return nil, err
	}
	if !dir.Damaged() {
		n, err := startOrStartOver(ctx, o, dir)
		return n, dir.Stopping(err)
	}
	if err := errors.Join(healStore(ctx, o, dir), dir.Checked()); err != nil {
		return nil, err
	}
	return newNode(o, dir).start(ctx)
}

func newNode(o Options, dir *healing.Directory) *instance {
	o.Config = dir.Settings()
	n := &instance{Options: o, logger: o.Logger, metrics: metrics.NewRegistry(), skew: peers.NewClockWatcher(o.Logger), directory: dir}
	n.lifetime, n.endLifetime = context.WithCancel(context.Background())
	n.shares = configuredShares(o.Host.Machine, o.Config)
	n.splits = newSplitGuard(n)
	n.files = resources.ShareFiles(n.logger, n.metrics)
	n.jobs, n.started = newRunner(n.metrics, n.Config, newScheduler(n)), time.Now()
	return n
}

// start is Start on a store that is not known to be damaged.
func (n *instance) start(ctx context.Context) (_ *instance, err error) {
	life := n.jobs.Context()
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close(context.Background()))
		}
	}()
	if err := n.prepare(ctx); err != nil {
		return nil, err
	}
	recorded := false
	checkRecord := func() (err error) {
		recorded, err = n.security.CheckRecord(n.engine)
		return err
	}
	for _, step := range []func() error{n.openSecurity, n.reservePorts, n.openStore, checkRecord, n.openTransport, n.openTopology, n.openCluster} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	restarted := n.log.State() != nil
	if err := n.enter(ctx); err != nil {
		return nil, err
	}
	m, ok := n.log.State().Member(n.cluster.self)
	if err := n.skew.Check(ctx, ok && m.State != vnodes.StateNormal); err != nil {
		return nil, err
	}
	if err := n.checkSecurity(ctx, recorded); err != nil {
		return nil, err
	}
	if err := n.witness.Check(); err != nil {
		return nil, err
	}
	n.jobs.Go(func() { n.witness.Run(life, n.stopOutdated) })
	if err := n.startGossip(ctx); err != nil {
		return nil, err
	}
	for _, run := range []func(context.Context){
		n.hints.Run, n.topology.Run, n.topology.WatchDatacenters, n.topology.WatchAbsences,
		n.topology.Rebuilder.Refill, n.topology.Rebuilder.Rebuild, n.handover.Run,
		n.skew.Run, n.repairer.Run, n.keepBackups, n.cluster.keepAddresses, n.history.Run, n.balancer.Run,
		n.watchVotes, n.cluster.transactional.Load().Run, n.cluster.Changes().Run,
		n.keepLogArchive, n.failover.Run, n.cluster.locks.Run, n.secretKeeper().Run,
		n.purger.Load().RecordAnnouncements, n.deadlines.Run, n.splits.run,
	} {
		n.jobs.Go(func() { run(life) })
	}
	n.healer.Start(n.jobs)
	n.goWriters(life, n.batches.Run, n.forgetRounds)
	if restarted {
		n.catchUp(ctx)
	}
	if why := n.outdated.Load(); why != nil {
		return nil, *why
	}
	n.jobs.Go(func() { n.purger.Load().Run(life) })
	n.exportTraces(life)
	if err := n.serveClients(ctx, life); err != nil {
		return nil, err
	}
	n.goWriters(life, n.retention.Load().Run, n.rechecker.Run, func(ctx context.Context) { n.collectObjects(ctx) }) // they run statements
	n.jobs.Go(func() { n.snapshots.Run(life) })                                                                     // only now can a backup renew its leases
	n.jobs.Go(func() { n.doors.engine.Drafts().Run(life, n.cluster.self, n.cluster.healthy, n.logger) })
	if n.security.RequiresLogin() {
		n.jobs.Go(func() { n.security.EnsureAdministrator(life) })
	}
	n.ready.Store(true)
	return n.awaitSnapshots(ctx)
}

// catchUpTimeout is how long a node that restarts asks for what was decided meanwhile before it opens its doors anyway: without a majority of the
// voters, reads and writes go on.
const catchUpTimeout = 2 * time.Second

// catchUp applies what was decided while the node was down, or a client that asks this node first could see a table that was truncated since.
func (n *instance) catchUp(ctx context.Context) {
	if !n.offline {
		n.bindEarly(n.Config.NativeTransportPort)
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := n.log.CatchUp(ctx); err != nil {
		n.logger.Warn("cannot fetch the latest cluster metadata; this node's schema and ring may be stale "+
			"until it reaches other nodes", "epoch", n.log.State().Epoch, "why", err)
	}
}

// goWriters starts background work that writes with timestamps, once the clock has been checked. If the node stops first,
// each function is still called, with the context that has ended.
func (n *instance) goWriters(life context.Context, writers ...func(context.Context)) {
	for _, run := range writers {
		n.jobs.Go(func() {
			_ = n.clock.AwaitCheck(life) // run sees it too
			run(life)
		})
	}
}

func (n *instance) fatal(err error) {
	if end := n.endDrain.Load(); end != nil && !errors.Is(err, ErrDrained) {
		(*end)()
	}
	n.fatalOnce.Do(func() {
		if !errors.Is(err, ErrLeft) && !errors.Is(err, ErrDrained) && !errors.As(err, new(startOver)) {
			n.logger.Error("fatal error; the node is stopping", "why", err)
		}
		n.Fatal(n.directory.Advise(n.directory.Stopping(err)))
	})
}

// checkSecurity compares a node that has no record of its protections with the other members, and writes the record.
func (n *instance) checkSecurity(ctx context.Context, recorded bool) error {
	n.secretKeeper().Start(ctx)
	if !recorded && !n.security.RequiresLogin() {
		var requireLogin []bool
		for id, report := range n.peers.All(n.log.State()) {
			if id != n.cluster.self {
				requireLogin = append(requireLogin, report.Login)
			}
		}
		if err := n.security.CheckPeers(requireLogin); err != nil {
			return err
		}
	}
	if security.IsOpen(n.Config) {
		n.logger.Warn(strings.TrimSpace(fmt.Sprintf(api.OpenWarning, n.Config.Listen)))
	}
	if err := n.security.LoadNodeSecret(n.engine); err != nil {
		return err
	}
	return n.security.Record(n.engine)
}

// stopOutdated stops a node whose data directory is too old to be read.
func (n *instance) stopOutdated(why error) {
	n.outdated.Store(&why)
	n.fatal(why)
}

// enter founds or joins a cluster, unless the node belongs to one already, and upgrades a cluster that is too old to serve.
func (n *instance) enter(ctx context.Context) error {
	restarted := n.log.State() != nil
	if !restarted {
		if err := n.refuseNeighbor(ctx); err != nil {
			return err
		}
		seeds := n.seeds(ctx)
		if tokens, ok := n.Config.Tokens(); ok && tokens == 0 && len(seeds.Addresses)+len(seeds.Missing) == 1 {
			return errors.New("a node with weight 0 owns no data, so it cannot bootstrap a cluster: list other nodes " +
				"with --join, or raise its weight")
		}
		if tokens, ok := n.Config.Tokens(); ok && tokens == 0 && n.Config.Replace != "" { // a member ignores replace
			return fmt.Errorf("%w: replace: a node with weight 0 cannot replace another node: raise its weight", config.ErrConfig)
		}
		if err := n.log.FoundOrJoin(ctx, seeds, n.Progress); err != nil {
			return err
		}
		if isFirstSeed(n.log.State(), n.cluster.self) {
			if err := n.initScripts().Schedule(); err != nil {
				return err
			}
		}
	}
	st := n.log.State()
	err := n.transport.SetIdentity(rpc.Identity{HostID: n.cluster.self, ClusterName: st.Name, ClusterID: st.ClusterID})
	if err != nil {
		return err
	}
	if err := n.splits.checkStart(ctx, restarted); err != nil {
		return err
	}
	if err := n.settled(st); err != nil {
		return err
	}
	if m, ok := st.Member(n.cluster.self); ok {
		n.history.Note(startEvent(m, restarted))
	}
	n.log.Addresses.Locate(ctx)
	if !n.log.Gate.TooOld() {
		return nil
	}
	if err := n.witness.Check(); err != nil {
		return err
	}
	return n.log.RaiseVersion(ctx, n.Progress)
}

// isFirstSeed is true for exactly one of the nodes that have just bootstrapped a cluster, and for no node that joins.
func isFirstSeed(st *metalog.State, self vnodes.HostID) bool {
	first := slices.IndexFunc(st.Members, func(m metalog.Member) bool { return m.State == vnodes.StateNormal })
	return first >= 0 && st.Members[first].ID == self
}

func (n *instance) initScripts() initscripts.Scripts {
	return initscripts.Scripts{Dir: n.Config.InitScripts, Store: n.engine, Logger: n.logger}
}

// settled refuses settings that were decided when the node joined and that this release can't change: ignoring them would hide a mistake.
func (n *instance) settled(st *metalog.State) error {
	m, ok := st.Member(n.cluster.self)
	if !ok {
		return nil
	}
	if m.DC != n.Config.Datacenter {
		return fmt.Errorf("datacenter is %s, but this node joined in %s, and a node cannot change datacenter: "+
			"restore the setting, or join as a new node with an empty data directory",
			n.Config.Datacenter, m.DC)
	}
	return nil
}

// changed takes gossip's news of a node.
func (n *instance) changed(id vnodes.HostID, address string, up bool) {
	n.logger.Info("peer status changed", "host_id", id, "address", address, "up", up)
	m, member := n.log.State().Member(id)
	if up {
		if member {
			n.transport.Retry(n.cluster.Peer(&m.Node))
		}
		n.hints.Wake(id)
		n.repairer.Suspect(id)
		n.skew.CompareWith(id) // its clock may differ
	} else {
		n.splits.memberDown()
	}
	if member && n.ready.Load() {
		n.statuses.changed(&m.Node, up, n.cluster.notifyStatus)
		n.history.Note(livenessEvent(m, up))
	}
}

// heard takes gossip's news of an epoch.
func (n *instance) heard(id vnodes.HostID, epoch uint64) {
	if m, ok := n.log.State().Member(id); ok {
		n.log.Heard(n.cluster.Peer(&m.Node), epoch)
	}
}

// busy says what to do when a port can't be had.
func busy(setting string, err error) error {
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return fmt.Errorf("%w (listen must be an address of this machine)", err)
	}
	return fmt.Errorf("%w (is another nodedb running here? set %s, or listen on another address)", err, setting)
}
