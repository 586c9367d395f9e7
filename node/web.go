package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/console"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/query/server/ingest"
	"github.com/nodedb/nodedb/query/server/s3"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/query/upload"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// errRefilling is what /readyz says while memory tables get their rows back: who restarts nodes one by one has to wait for it. Where they wait for
// nodes that are down, the node is ready all the same.
var errRefilling = errors.New("memory tables are being refilled from the other replicas")

// errClock is what /readyz says while the node refuses writes because of its clock. The route needs no login, so the
// details are only in the log.
var errClock = errors.New("this node's clock differs too much from the other nodes' clocks; synchronize it with NTP")

// openSpool returns the source of temporary files for uploads, and removes those that an earlier process has left. They
// are in the data directory, and are encrypted if it is.
func openSpool(fs disk.FS, data string, room func() error) (formats.Spool, error) {
	create, err := distributed.SpillTo(fs, fs.PathJoin(data, "spool"), room)
	if err != nil {
		return nil, fmt.Errorf("remove the temporary files of earlier uploads: %w", err)
	}
	return func() (formats.SpoolFile, error) { return create() }, nil
}

// newWeb makes the HTTP door.
func (n *instance) newWeb(engine *query.Engine, authenticate security.Authenticator, spool formats.Spool) *httpapi.Server {
	tokens := security.Tokens{Guard: n.security, Version: n.cluster.ProtocolVersion}
	keys := httpapi.AccessKeys{Checker: n.security.Passwords, Engine: engine, Stamp: n.cluster.Timestamp, Audit: n.security.Issued}
	return httpapi.New(httpapi.Options{
		Authenticate: authenticate,
		Consistency:  n.cluster.defaultLevel(),
		Scheduler:    engine.Scheduler(),
		OpenSession:  n.webSessions(),
		PromQL:       engine,
		Changes:      engine,
		Registry:     n.metrics,
		Undo:         undoer{engine, n.doors.objects},
		Loader:       upload.Loader{Engine: engine},
		Spool:        spool,
		Ingest:       ingest.New(ingest.Options{Engine: engine, MaxSeries: n.Config.MaxActiveSeries, Now: n.Host.Wall, Metrics: n.metrics}),
		Bearer:       n.security.Bearer(), Certified: n.security.Certified,
		Administered: n.security.Administered,
		RequireTLS:   n.security.PlainRefusal(),
		Superuser: func(role string) bool {
			a := n.cluster.Catalog().Roles.Access(role)
			return a != nil && (a.Superuser || n.Config.Authorizer == "AllowAllAuthorizer")
		},
		Engine: engine, Memory: engine.Memory(), Catalog: engine.Catalog, Metrics: n.metricsHandler(), Logger: n.logger,
		Ring: func(context.Context) (ringstatus.Ring, error) { return n.Status(), nil },
		Ready: func() error {
			switch {
			case !n.ready.Load(), n.departure.active(), !n.snapshotsWork():
				return admin.ErrStarting
			case n.clock.Trusted() != nil:
				return errClock
			case n.Refilling() && !n.topology.Rebuilder.RefillBlocked():
				return errRefilling
			}
			return cmp.Or(n.cluster.health.Contact.Established(n.log.Addresses.Stranded()), n.cannotServe())
		},
		Copies: n.cluster.nodesOf, Stamp: n.cluster.Timestamp,
		Names: n.webNames(), Origins: n.Config.Origins(), Console: console.Serve, Requests: n.metrics.Requests(),
		Extra: slices.Concat(n.admin.Routes(),
			[]httpapi.Extra{httpapi.TokenRoute(tokens.Issue, n.security.Issued), httpapi.LogoutRoute(tokens.End)},
			keys.Routes(), []httpapi.Extra{admin.WithStoredNames(n.cluster.Catalog, s3.CheckRoute(n.doors.objects))}),
		Connections: n.doors.connections,
	})
}

// defaultLevel returns the consistency level of HTTP and PostgreSQL clients that name none, or 0 for those ports' own
// default. That is a local level, which a tie-breaker's datacenter could never meet.
func (c *cluster) defaultLevel() consistency.Level {
	ring := c.View().Ring
	self, ok := ring.Node(c.self)
	stores := func(n *vnodes.Node) bool { return n.DC == self.DC && n.ID != c.self && n.Then().Weight > 0 }
	if weight, err := strconv.ParseFloat(c.Config().Weight, 64); !ok || err != nil || weight > 0 ||
		c.Config().NumTokens > 0 || slices.ContainsFunc(ring.Nodes(), stores) {
		return 0
	}
	return consistency.Quorum
}

// nodesOf is how many nodes each datacenter has that own ranges.
func (c *cluster) nodesOf() map[string]int {
	count := map[string]int{}
	for _, m := range c.View().Ring.Nodes() {
		if m.State == vnodes.StateNormal && len(m.Tokens) > 0 {
			count[m.DC]++
		}
	}
	return count
}

// webNames are the names that the HTTP door answers to; nil: any. On a loopback address only this machine's programs ask, its browsers among them, and none of them needs
// another name. Elsewhere names are the usual way to a node, and only its operator knows them.
func (n *instance) webNames() []string {
	if addr, err := netip.ParseAddr(n.Config.Listen); len(n.Config.HTTPNames) == 0 && (err != nil || !addr.Unmap().IsLoopback()) {
		return nil
	}
	return append([]string{}, n.Config.HTTPNames...)
}
