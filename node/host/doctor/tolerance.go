package doctor

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/query/server/httpapi/ringstatus"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// margin is what some quorums can lose.
type margin struct {
	nodes    int  // -1: a quorum is missing
	rack     bool // any one
	replicas int  // the fewest that are up
}

// ToleranceOf says what a cluster can lose beyond the nodes that are down. It is pure, and counts with the
// coordinator's own trackers.
func ToleranceOf(st *metalog.State, down map[vnodes.HostID]bool) *ringstatus.Tolerance {
	voters := voterMargin(st, down)
	least, known := voters, map[string]margin{} // by replication
	var limiting []string
	keyspaces := st.Catalog.Public().Keyspaces
	for _, name := range slices.Sorted(maps.Keys(keyspaces)) {
		if !metalog.FollowsReplication(keyspaces[name]) {
			continue
		}
		rep := keyspaces[name].Replication
		m, ok := known[replicationKey(rep)]
		if !ok {
			m = replicaMargin(st.Ring, rep, down)
			known[replicationKey(rep)] = m
		}
		if m.nodes < least.nodes {
			limiting = nil
		}
		if least = least.and(m); m.nodes == least.nodes {
			limiting = append(limiting, name)
		}
	}
	t := &ringstatus.Tolerance{
		Nodes: least.nodes, Rack: least.rack, Down: len(down), Keyspaces: limiting, Voters: voters.nodes == least.nodes,
	}
	if len(known) > 0 {
		t.Replicas = least.replicas
	}
	t.Summary = toleranceText(t, st.Catalog, len(domainsOf(st.Ring)) > 0)
	return t
}

// replicationKey is equal for the replications of keyspaces that are placed alike.
func replicationKey(rep vnodes.Replication) string {
	return fmt.Sprint(rep.Factor, rep.Datacenters, rep.Former().Factor, rep.Former().Datacenters)
}

func (m margin) and(other margin) margin {
	return margin{min(m.nodes, other.nodes), m.rack && other.rack, min(m.replicas, other.replicas)}
}

// marginOf returns the margin of one quorum. spare says how many of some nodes it can do without.
func marginOf(up []*vnodes.Node, spare func([]*vnodes.Node) int) margin {
	needsRack := func(n *vnodes.Node) bool {
		return spare(slices.DeleteFunc(slices.Clone(up), domain{datacenter: n.DC, rack: n.Rack}.has)) < 0
	}
	nodes := max(spare(up), -1)
	return margin{nodes, nodes > 0 && !slices.ContainsFunc(up, needsRack), math.MaxInt}
}

func voterMargin(st *metalog.State, down map[vnodes.HostID]bool) margin {
	var up []*vnodes.Node
	for _, id := range st.Voters {
		if n, ok := st.Ring.Node(id); ok && !down[id] {
			up = append(up, n)
		}
	}
	return marginOf(up, func(left []*vnodes.Node) int { return len(left) - len(st.Voters)/2 - 1 })
}

func replicaMargin(ring *vnodes.Ring, rep vnodes.Replication, down map[vnodes.HostID]bool) margin {
	up := func(nodes []*vnodes.Node) []*vnodes.Node {
		return slices.DeleteFunc(slices.Clone(nodes), func(n *vnodes.Node) bool { return down[n.ID] })
	}
	least := margin{math.MaxInt, true, math.MaxInt}
	for _, r := range ring.Place(rep).Ranges() {
		quorum, err := consistency.NewWrite(consistency.Quorum, r.Replicas, rep, "")
		if err != nil {
			return margin{nodes: -1}
		}
		m := marginOf(up(r.Replicas.All()), quorum.Spare)
		m.replicas = len(up(r.Replicas.Old))
		least = least.and(m)
	}
	return least
}

// namedLimits is how many keyspaces the summary of a tolerance names.
const namedLimits = 5

// limitsText names the keyspaces that limit a tolerance. It names a database in place of its schemas' keyspaces.
func limitsText(c *schema.Catalog, limiting []string) string {
	var names []string
	for _, keyspace := range limiting {
		if database := c.DatabaseOf(keyspace); database != "" {
			names = append(names, "database "+database)
		} else {
			names = append(names, "keyspace "+keyspace)
		}
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > namedLimits {
		names = append(names[:namedLimits], fmt.Sprintf("%d more", len(names)-namedLimits))
	}
	return english.WordSeries(names, "and")
}

// toleranceText says how many nodes may fail, and what stops working if more do.
func toleranceText(t *ringstatus.Tolerance, c *schema.Catalog, hasRacks bool) string {
	effects := func(queries, schemaChanges string) string {
		var list []string
		if len(t.Keyspaces) > 0 {
			list = append(list, queries+" in "+limitsText(c, t.Keyspaces))
		}
		if t.Voters {
			list = append(list, schemaChanges)
		}
		return strings.Join(list, ", and ") + "."
	}
	if t.Nodes < 0 {
		return "Too few nodes are up: " + effects("some reads and writes at QUORUM fail", "schema changes are blocked")
	}
	text, node := "The cluster ", "node"
	if t.Down > 0 {
		text, node = "With "+english.Plural(t.Down, "node", "")+" down, the cluster ", "more node"
	}
	switch {
	case t.Nodes == 0:
		text += "has no node to spare. If one fails, "
	case t.Rack:
		text += "can lose " + english.Plural(t.Nodes, node, "") + ", or any one rack. If it loses more, "
	case hasRacks:
		text += "can lose " + english.Plural(t.Nodes, node, "") + ", but not a whole rack. If it loses more, "
	default:
		text += "can lose " + english.Plural(t.Nodes, node, "") + ". If it loses more, "
	}
	text += effects("reads and writes at QUORUM may fail", "schema changes may be blocked")
	if t.Nodes == 0 && t.Replicas > 1 {
		text += fmt.Sprintf(" Every row has at least %d live replicas.", t.Replicas)
	}
	return text
}
