package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/locks"
	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/address"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/maintenance/transactional"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/server/native"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// agreementTimeout is how long a schema change waits for the live nodes to apply it before it is answered anyway.
const agreementTimeout = 5 * time.Second

// cluster is what coordinator, replica and query know of the cluster: the newest view, who is alive, the metadata log.
type cluster struct {
	self          vnodes.HostID
	name          string
	release       string
	book          *address.Book
	jobs          *background.Runner
	view          atomic.Pointer[view.View]
	members       atomic.Pointer[Membership] // nil until gossip runs
	log           *metalog.Log
	transport     rpc.Transport
	peers         *peers.Client
	health        peers.Health
	clock         *clock.HLC
	coordinator   *coordinator.Coordinator
	txn           *txn.Coordinator
	locks         *locks.Service
	repairer      *antientropy.Repairer
	store         *storage.Engine
	estimating    sync.Mutex
	admission     view.Admission
	traces        *trace.Recorder
	settings      atomic.Pointer[config.Config]
	fits          func(*schema.Change) error // a keyspace's new replication, on the disks
	statements    func(role string) ([]activity.Statement, []string)
	door          atomic.Pointer[native.Server]        // nil until it is open
	sql           atomic.Pointer[distributed.Runner]   // nil until then, and without SQL
	transactional atomic.Pointer[transactional.Keeper] // nil until it is wired
	changes       atomic.Pointer[changes.Service]      // likewise
	prepared      atomic.Pointer[query.PreparedPeers]  // likewise
	waits         sync.WaitGroup                       // goroutines of Await

	applying  sync.Mutex     // one state at a time is published
	published *metalog.State // the newest; under applying
	version   atomic.Uint32  // published.Version

	stored atomic.Pointer[schema.Catalog] // published.Catalog, which the store gets before the view
}

// Pin returns the newest published state, and keeps newer ones from being published until release is called.
func (c *cluster) Pin() (st *metalog.State, release func()) {
	c.applying.Lock()
	return c.published, c.applying.Unlock
}

// Config returns the settings in force, which nobody may write to. Node.Config stays what the node was started with.
func (c *cluster) Config() *config.Config { return c.settings.Load() }

// View is the newest view applied here.
func (c *cluster) View() *view.View { return c.view.Load() }

// Catalog is the newest schema applied here.
func (c *cluster) Catalog() *schema.Catalog { return c.view.Load().Catalog }

// Alive reports whether gossip believes a node up; before gossip runs only oneself is. A node whose metadata has diverged
// counts as down.
func (c *cluster) Alive(id vnodes.HostID) bool {
	if id == c.self {
		return true
	}
	m := c.members.Load()
	return m != nil && (*m).Alive(id) && !c.log.HasDiverged(id)
}

// Peer gives a node's RPC address.
func (c *cluster) Peer(n *vnodes.Node) rpc.Peer { return rpc.Peer{ID: n.ID, Addr: c.book.Of(n).Peer} }

// Await calls done once epoch is applied here.
func (c *cluster) Await(ctx context.Context, from rpc.Peer, epoch uint64, done func(error)) {
	if c.View().Epoch >= epoch {
		done(nil)
		return
	}
	c.waits.Add(1)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), untilOf(ctx))
	go func() {
		defer c.waits.Done()
		defer cancel()
		done(c.log.WaitFor(ctx, from, epoch))
	}()
}

// untilOf is the time left of ctx, at most a write's.
func untilOf(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return min(time.Until(d), agreementTimeout)
	}
	return agreementTimeout
}

// Write and Read are the coordinator's.
func (c *cluster) Write(ctx context.Context, r *coordinator.WriteRequest, done func(error)) {
	c.coordinator.Write(ctx, r, done)
}

// Read gives one page.
func (c *cluster) Read(ctx context.Context, r *coordinator.ReadRequest, done func(page []byte, err error)) {
	if r.Table.AsOf != 0 {
		c.Changes().ReadAsOf(ctx, r, done)
		return
	}
	c.coordinator.Read(ctx, r, done)
}

// ReadPartitions reads many partitions at once.
func (c *cluster) ReadPartitions(ctx context.Context, reads []coordinator.ReadRequest) [][]byte {
	return c.coordinator.ReadPartitions(ctx, reads)
}

// Conditional runs what depends on what a partition holds.
func (c *cluster) Conditional(ctx context.Context, r *txn.ConditionalRequest) error {
	return c.txn.Conditional(ctx, r)
}

// ReadNow gives a page that is at hand.
func (c *cluster) ReadNow(r *coordinator.ReadRequest, buf []byte) (page []byte, ok bool) {
	if r.Table.AsOf != 0 {
		return nil, false
	}
	return c.coordinator.ReadNow(r, buf)
}

// changeSchema has a change decided; it returns when it is applied here and the live nodes have applied it, or agreementTimeout later. The warning names
// the nodes that have not.
func (c *cluster) changeSchema(ctx context.Context, ch *schema.Change) (target schema.Target, warning string, err error) {
	if err := c.Catalog().CheckCompanionChange(ch); err != nil {
		return schema.Target{}, "", err
	}
	before := c.Catalog()
	if err := checkTruncate(ch, before, c.log.State().Ring, c.Alive); err != nil {
		return schema.Target{}, "", err
	}
	doomed := doomedBy(before, ch)
	unfinished := c.finishTransactions(ctx, doomed)
	unpublished := c.publishDoomedLogs(ctx, ch)
	if ch, err = c.beforeUniqueIndex(ch); err != nil {
		return schema.Target{}, "", err
	}
	var unique *transactional.IndexWaiter
	if ch.Op == schema.CreateIndex && ch.More.Txn != nil {
		unique = c.transactional.Load().NewIndexWaiter(ctx, ch)
		defer unique.Close()
	}
	proposing, stop := withGraceForIndex(ctx, ch)
	defer stop()
	st, target, err := c.proposeWhileHealthy(proposing, ch)
	if err != nil {
		return schema.Target{}, "", unavailableVoters(err)
	}
	exec.ReportDecision(ctx, st.Catalog)
	wait, cancel := context.WithTimeout(ctx, max(agreementTimeout, coordinator.TimeoutOf(ctx))) // TRUNCATE may have one
	defer cancel()
	slow, down := c.agree(wait, st, len(doomed) > 0)
	warning = disagreement(effectOf(ch, doomed), slow, down) + lateWritesWarning(before, st.Ring, doomed, slices.Concat(slow, down))
	warning = strings.TrimSpace(warning + " " + standbyWarning(st.Ring, doomed))
	if unfinished != nil {
		warning = strings.TrimSpace(fmt.Sprintf("%s Transactions that were in progress may still commit on other tables (%v).",
			warning, unfinished))
	}
	warning = strings.TrimSpace(warning + " " + unpublished)
	waiting, err := c.awaitTransactional(ctx, ch, st.Catalog)
	if unique != nil {
		err = unique.Await(ctx, st.Catalog)
	}
	waiting = strings.TrimSpace(waiting + " " + c.awaitChangeLog(ctx, ch, st.Catalog))
	waiting = strings.TrimSpace(waiting + " " + c.awaitRecovery(ctx, ch))
	waiting = strings.TrimSpace(waiting + " " + c.tablespaceWarning(ch, st))
	return target, strings.TrimSpace(warning + " " + waiting), err
}

// ProposeSchema has a schema change decided. A change of replication begins a move of ranges.
func (c *cluster) ProposeSchema(ctx context.Context, ch *schema.Change) (*metalog.State, schema.Target, error) {
	if ch.More.Spans != nil {
		return c.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Change: ch.Append(nil)})
	}
	clockErr := c.clock.AdmitWrite() // before the next line takes timestamps
	ch = c.withRecoveryTime(ctx, c.withLogChange(ch))
	ch = ch.WithCompanions()
	if hasTimestamp(ch) {
		if err := cmp.Or(clockErr, c.clock.Trusted()); err != nil {
			return nil, schema.Target{}, wire.Errorf(wire.CodeOverloaded, "%v", &coordinator.ClockSkew{Why: err})
		}
		c.clock.Keep()
	}
	if ch.Op != schema.AlterKeyspace || ch.Recovery().Enable != nil {
		return c.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntrySchema, Change: ch.Append(nil)})
	}
	if err := c.fits(ch); err != nil {
		return nil, schema.Target{}, err
	}
	return c.log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Change: ch.Append(nil)})
}

// agree waits until the live, awaited members have applied a state's epoch. It gives the addresses of those that have not, and of those that are not asked because they are
// believed down. It waits for an unhealthy member only if the change destroys data.
func (c *cluster) agree(ctx context.Context, st *metalog.State, destroys bool) (slow, down []string) {
	var all sync.WaitGroup
	failed := make([]bool, len(st.Members))
	for i := range st.Members {
		n := &st.Members[i].Node
		switch {
		case n.ID == c.self, !st.Ring.Awaited(n):
		case !c.Alive(n.ID):
			down = append(down, n.Address)
		case c.Unhealthy(n.ID) && !destroys:
			failed[i] = true
		default:
			all.Add(1)
			c.AskApplied(ctx, n, st.Epoch, func(err error) {
				failed[i] = err != nil
				all.Done()
			})
		}
	}
	all.Wait()
	for i := range st.Members {
		if failed[i] {
			slow = append(slow, st.Members[i].Address)
		}
	}
	return slow, down
}

// disagreement is the warning to a client whose change is decided but not applied everywhere. Nodes that are down apply it before they answer again;
// they matter where data goes with the old schema, for it may be only from here that they are down.
func disagreement(op schema.Op, slow, down []string) string {
	destroys := op == schema.TruncateTable || op == schema.DropTable || op == schema.DropKeyspace
	late := slices.Clone(slow)
	if destroys {
		for _, address := range down {
			late = append(late, address+" (down)")
		}
	}
	if len(late) == 0 {
		return ""
	}
	who := "nodes have"
	if len(late) == 1 {
		who = "node has"
	}
	return fmt.Sprintf("The schema change is committed, but %d %s not applied it yet: %s.", len(late), who, api.ListNames(late))
}

// lateWritesWarning says which writes to the doomed tables of a catalog can still be acknowledged. A replica that has
// applied the change refuses them, so the nodes at the late addresses have to meet the consistency level alone.
func lateWritesWarning(c *schema.Catalog, ring *vnodes.Ring, doomed []*schema.Table, late []string) string {
	const lost = "may be acknowledged by those nodes and then deleted with the old data"
	switch {
	case len(late) == 0:
	case slices.ContainsFunc(doomed, func(t *schema.Table) bool { return formQuorum(late, ring, c.ReplicationOf(t, ring)) }):
		return " Until then, writes " + lost + ". Write through other nodes until nodedb status shows those as up."
	case slices.ContainsFunc(doomed, (*schema.Table).MayGetPlainWrites):
		return " Until then, writes below a quorum " + lost + ". Their writes at QUORUM or LOCAL_QUORUM are safe."
	}
	return ""
}

// formQuorum reports whether the nodes at some addresses meet QUORUM or LOCAL_QUORUM for any range.
func formQuorum(addresses []string, ring *vnodes.Ring, replication vnodes.Replication) bool {
	isOther := func(n *vnodes.Node) bool { return !slices.Contains(addresses, n.Address) }
	for _, r := range ring.Place(replication).Ranges() {
		replicas := slices.DeleteFunc(slices.Clone(r.Replicas.All()), isOther)
		for _, local := range replicas {
			for _, level := range []consistency.Level{consistency.Quorum, consistency.LocalQuorum} {
				tracker, err := consistency.NewWrite(level, r.Replicas, replication, local.DC)
				if err != nil || tracker.Enough(replicas) {
					return true
				}
			}
		}
	}
	return false
}

// standbyWarning tells the client that has deleted some tables' rows what becomes of a standby datacenter's writes.
func standbyWarning(ring *vnodes.Ring, doomed []*schema.Table) string {
	standby, ok := errors.AsType[*vnodes.StandbyError](ring.RequireAwaited(vnodes.Replication{}))
	if !ok || !slices.ContainsFunc(doomed, (*schema.Table).MayGetPlainWrites) {
		return ""
	}
	return fmt.Sprintf("Datacenter %s is on standby. The writes that it acknowledges until it learns of this change "+
		"will be deleted with the old data.", standby.Datacenter)
}

// Traces are what traced requests did.
func (c *cluster) Traces() *trace.Recorder { return c.traces }

// Timestamp stamps a write, µs. The timestamp is tentative until the coordinator sends the write.
func (c *cluster) Timestamp() int64 { return c.clock.Tentative() }

// TimestampsAheadUntil is when the wall clock will have caught up with Timestamp, µs; 0 unless it was set back.
func (c *cluster) TimestampsAheadUntil() int64 { return c.clock.AheadUntil() }

// ClockUnchecked reports whether the clock has yet to be compared with another node's.
func (c *cluster) ClockUnchecked() bool { return c.clock.NeedsComparison() }

// Seconds is now for TTLs.
func (c *cluster) Seconds() int64 { return c.clock.Seconds() }

// Clients are those of this node's CQL door.
func (c *cluster) Clients() []systables.Client {
	if door := c.door.Load(); door != nil {
		return door.Clients()
	}
	return nil
}

// Estimate tells how many partitions of a table lie in a range here, and their mean size. One after the other, whoever asks: it reads data.
func (c *cluster) Estimate(table row.StorageID, r vnodes.Range) (partitions, mean int64, err error) {
	c.estimating.Lock()
	defer c.estimating.Unlock()
	t, ok := c.Catalog().TableByStorage(table)
	partitions, mean, err = c.store.Estimate(table, r, ok && t.Ordered != nil)
	if errors.Is(err, storeapi.ErrDropped) {
		return 0, 0, nil // between the schema and now
	}
	return partitions, mean, err
}

// Settings are this node's.
func (c *cluster) Settings() map[string]string { return c.settings.Load().Values() }

// Topology describes the cluster for the system tables.
func (c *cluster) Topology() systables.Topology {
	v := c.View()
	t := systables.Topology{ClusterName: c.name, ReleaseVersion: c.release, Self: c.self, Ring: v.Ring}
	for _, n := range v.Ring.Nodes() {
		at := c.book.Of(n)
		t.Nodes = append(t.Nodes, systables.NodeInfo{
			Node: n, Up: c.Alive(n.ID), Peer: vnodes.ParseAddress(at.Peer), Client: vnodes.ParseAddress(at.CQL),
		})
	}
	return t
}

// ReplicasDown implements exec.Cluster.
func (c *cluster) ReplicasDown(t *schema.Table, token vnodes.Token, key []byte) bool {
	place, _, ok := c.View().PlacementOf(t)
	return ok && !slices.ContainsFunc(place.Replicas(token, key).All(), func(n *vnodes.Node) bool { return c.Alive(n.ID) })
}
