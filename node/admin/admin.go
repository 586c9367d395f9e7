// Package admin serves the HTTP routes for operators and commands, and collects what they report: status, repair,
// snapshots, restores, settings and diagnostics. Their response types are in package api. Start reading at API.Routes.
package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/antientropy"
	"github.com/nodedb/nodedb/antientropy/purge"
	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/index"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/maintenance/failover"
	"github.com/nodedb/nodedb/node/maintenance/topology"
	"github.com/nodedb/nodedb/node/maintenance/transactional"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/query/activity"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrStarting is what /readyz reports until the node answers requests, and again while it drains.
var ErrStarting = errors.New("the node is starting or draining")

// ErrDrained reports that an operator has asked this node to stop.
var ErrDrained = errors.New("this node was asked to drain and stop")

// Cluster is what the routes need of the node's view of the cluster.
type Cluster interface {
	view.Cluster
	Catalog() *schema.Catalog
	// Config returns the settings in force.
	Config() *config.Config
	// Estimate returns how many partitions of a table this node has in a range, and their mean size.
	Estimate(table row.StorageID, r vnodes.Range) (partitions, mean int64, err error)
}

// API serves the admin routes of one node. The node sets the exported fields before it calls Register, and they don't
// change afterwards.
//
// Invariants:
//
//  1. A route is for superusers unless it is marked Everybody; package httpapi enforces that.
//  2. A route that changes the ring calls package topology, so the same checks apply to every caller.
type API struct {
	Self         vnodes.HostID
	Config       *config.Config // the settings at the start
	Release      string         // nodedb's version
	Compatible   string         // the Cassandra version that drivers are told
	Started      time.Time
	Cluster      Cluster
	Store        *storage.Engine
	Clock        *clock.HLC
	Transport    rpc.Transport
	Log          *metalog.Log
	Coordinator  *coordinator.Coordinator
	Transactions *txn.Coordinator
	Entries      *index.Coordinator // of global indexes
	Repairer     *antientropy.Repairer
	Purger       *purge.Purger
	Indexes      *transactional.Keeper
	Peers        *peers.Client
	Topology     *topology.Manager
	Failover     *failover.Manager
	Snapshots    *snapshot.Keeper
	Activity     *activity.Board
	Jobs         *background.Runner
	Logger       *slog.Logger
	LogLevel     *slog.LevelVar // nil: log_level can't be changed
	NewID        func() [16]byte
	Wall         func() time.Time
	ReadOnly     string // why the routes that change something are refused; "": they are not
	// Changes returns the reader of change logs.
	Changes func() *changes.Service
	// Executor returns the executor of statements.
	Executor func() *exec.Executor
	// KeptCommits is acceptor.Acceptor.KeptCommits.
	KeptCommits func(message.SnapshotID) (commits []row.Mutation, kept bool)
	// LockWaits returns who waits for whom in the cluster.
	LockWaits func() []systables.LockWait
	// Objects returns the store of S3's buckets.
	Objects func() *objectstore.Store
	// Ready reports whether the node answers requests.
	Ready func() bool
	// Lifetime ends when the node has stopped, and has closed its store.
	Lifetime context.Context
	// Tune puts changed settings in force.
	Tune func(*config.Config)
	// Go runs a function on a goroutine that the node waits for before it closes the store.
	Go func(func())
	// BackedUp records when a backup of all tables succeeded.
	BackedUp func(time.Time) error
	// Fatal stops the node.
	Fatal func(error)

	ingesting sync.Mutex // one restored file at a time
	tuning    sync.Mutex // one change of a setting at a time

	cuts sync.Map // *cut by the name of its snapshot

	tolerance atomic.Pointer[knownTolerance]
}

// Register adds the handlers by which the routes of other nodes reach this node.
func (a *API) Register() {
	a.Transport.Handle(rpc.VerbHot, a.handleHot)
	a.Transport.Handle(rpc.VerbActivity, a.handleActivity)
	a.Transport.Handle(rpc.VerbIngest, a.handleIngest)
}

// Routes returns all admin routes.
func (a *API) Routes() []httpapi.Extra {
	routes := append(append(a.adminRoutes(), a.operatorRoutes()...), a.historyRoute(), a.profileRoute(), rowsRoute(a))
	routes = append(routes, a.logRoutes()...)
	routes = append(routes, failoverRoutes(a.Failover)...)
	routes = append(routes, upgradeRoutes(a.Log)...)
	for i := range routes {
		routes[i] = WithStoredNames(func() *schema.Catalog { return a.Cluster.Catalog() }, routes[i])
		if job, ok := routeJobs[routes[i].ID]; ok {
			routes[i].Handler = a.asJob(job, routes[i].Handler)
		}
		if x := &routes[i]; a.ReadOnly != "" && x.Method != http.MethodGet && x.ID != "cancelQuery" {
			x.Handler = func(w http.ResponseWriter, _ *http.Request) {
				httpapi.Refuse(w, wire.Errorf(wire.CodeUnauthorized, "%s", a.ReadOnly))
			}
		}
	}
	return routes
}
