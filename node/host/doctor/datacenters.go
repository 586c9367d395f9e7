package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// longLag is the lag between two reachable datacenters from which it is reported.
const longLag = time.Minute

// expected reports whether a member is awaited. One that is not may be down without being a fault.
func (c *Cluster) expected(m *Member) bool { return c.Ring.Status(m.DC).Awaited() }

func (d *Diagnosis) datacenters(c *Cluster) {
	d.Checks = append(d.Checks, "datacenter", "lag", "link", "mtu")
	for _, dc := range c.Ring.Datacenters() {
		problem, fix := c.describe(dc)
		d.check("datacenter", dc.Status != vnodes.Active, Warning, "Datacenter "+dc.Name, problem, fix)
	}
	for _, from := range c.Network.Datacenters {
		for _, l := range from.Links {
			lag := time.Duration(l.LagSeconds) * time.Second
			d.check("lag", lag >= longLag && l.RoundTripSeconds > 0, Warning, "Datacenter "+l.To,
				fmt.Sprintf("lacks writes that %s took %v ago", from.Name, lag),
				"Start its nodes that are down. If the lag grows while all are up, the link is slower than the write rate.")
		}
	}
	unreached, lossy := map[string][]string{}, map[string][]string{}
	for _, l := range c.Network.BrokenLinks {
		if l.LargePacketsOnly {
			lossy[l.From] = append(lossy[l.From], l.To)
		} else {
			unreached[l.From] = append(unreached[l.From], l.To)
		}
	}
	for _, m := range c.Members {
		d.check("mtu", len(lossy[m.Address]) > 0, Fault, m.Address,
			"exchanges small packets with these nodes, but loses large ones: "+strings.Join(lossy[m.Address], ", "),
			"An MTU is probably too high for the path, as over a tunnel or with jumbo frames on one side. Lower it on the nodes "+
				"(ip link), or let ICMP's \"fragmentation needed\" and \"packet too big\" through the firewall.")
		d.check("link", len(unreached[m.Address]) > 0, Warning, m.Address,
			"cannot reach these nodes, although they are running: "+strings.Join(unreached[m.Address], ", "),
			"Open storage_port between these nodes, in both directions, and check the route.")
	}
}

// describe returns the finding for a datacenter that is not active.
func (c *Cluster) describe(dc vnodes.Datacenter) (problem, fix string) {
	switch dc.Status {
	case vnodes.Withdrawing:
		return "is being put on standby: the other datacenters are merging their replicas",
			"Wait. The merge requires the nodes of the other datacenters to be up."
	case vnodes.Returning:
		return "is returning from standby: its replicas are catching up, and its local reads may be stale",
			"Wait until nodedb status shows it as active."
	}
	members := slices.DeleteFunc(slices.Clone(c.Members), func(m Member) bool { return m.DC != dc.Name })
	all := len(members)
	if all == 0 {
		return "is on standby, and has no nodes any more",
			"If a keyspace still names it, remove it with ALTER KEYSPACE. The cluster then forgets the datacenter."
	}
	up := len(slices.DeleteFunc(members, func(m Member) bool { return m.gone() }))
	for _, status := range c.Network.Datacenters {
		if status.Name == dc.Name && len(status.BlockingKeyspaces) > 0 && up == all {
			problem, fix = ringstatus.BlockedReturn(dc.Name, status.BlockingKeyspaces)
			if dc.AwaitsFailback() {
				fix += " Then run: nodedb failback"
			}
			return problem, fix
		}
	}
	return fmt.Sprintf("is on standby, with %d of %d nodes up: its replicas are not part of quorums, "+
			"and tombstones are kept for it", up, all),
		"Start or reconnect its nodes. If it then stays on standby, run: nodedb failback. " +
			"If it is permanently lost, run: nodedb recover"
}

// failoverAdvice returns a sentence if all nodes of an awaited datacenter are gone, and else "".
func failoverAdvice(ring *vnodes.Ring, gone map[string]bool) string {
	reached := map[string]bool{}
	for _, n := range ring.Nodes() {
		reached[n.DC] = reached[n.DC] || !gone[n.ID.String()]
	}
	for _, n := range ring.Nodes() {
		if !reached[n.DC] && ring.Awaited(n) && len(n.Tokens) > 0 {
			return " To go on without datacenter " + n.DC + ", run: nodedb failover --from " + n.DC
		}
	}
	return ""
}

// transitions reports the work on tables that a datacenter on standby holds up.
func (d *Diagnosis) transitions(c *Cluster) {
	d.Checks = append(d.Checks, "table-waits", "provisional-index")
	standby := c.Ring.RequireAwaited(vnodes.Replication{})
	tables := slices.Clone(c.Catalog.Having(schema.InTransition))
	slices.SortFunc(tables, func(a, b *schema.Table) int { return int(a.Storage) - int(b.Storage) })
	for _, t := range tables {
		name, what := t.Keyspace+"."+t.Name, "has no snapshots or history of its change log yet"
		if t.MigratingSince != 0 {
			what = "cannot be used in transactions yet"
		}
		waits := t.MigratingSince != 0 || t.Log != nil && t.Log.Starting && t.MayGetPlainWrites()
		d.check("table-waits", waits && standby != nil, Warning, name, what, fmt.Sprintf("It is waiting because %v.", standby))
		d.check("provisional-index", t.Provisional && standby == nil, Warning, name,
			"has an index that was built without some nodes, and may lack the rows that only those nodes had",
			"Wait: the index is completed once those nodes are back. nodedb jobs shows errors under table_transition.")
	}
}
