package systables

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sizeEstimateRows tells of this node's primary ranges, as Spark and Trino read them to split a table.
func sizeEstimateRows(e *emitter) error {
	return e.estimates(func(t *schema.Table, primary []vnodes.Range) error { return e.estimated(t, primary, "") })
}

// tableEstimateRows tells of the ranges that begin a keyspace's replicas with this node, and of those that end with its tokens among its own datacenter's.
func tableEstimateRows(e *emitter) error {
	local := localPrimary(e.src.Topology())
	return e.estimates(func(t *schema.Table, primary []vnodes.Range) error {
		if slices.Equal(primary, local) {
			return e.estimated(t, primary, "primary", "local_primary")
		}
		if err := e.estimated(t, primary, "primary"); err != nil {
			return err
		}
		return e.estimated(t, local, "local_primary")
	})
}

// estimates calls f with every table that is asked for, and this node's primary ranges in its keyspace.
func (e *emitter) estimates(f func(t *schema.Table, primary []vnodes.Range) error) error {
	top := e.src.Topology()
	if _, ok := e.src.(Estimator); !ok || top.Ring == nil {
		return nil
	}
	for _, k := range e.src.Catalog().Public().Keyspaces {
		var primary []vnodes.Range
		for _, r := range top.Ring.Place(k.Replication).Ranges() {
			if owners := r.Replicas.Old; len(owners) > 0 && owners[0].ID == top.Self {
				primary = append(primary, r.Range)
			}
		}
		for t := range k.Tables.All() {
			if e.wanted != nil {
				if ok, err := e.wanted([][]byte{text(k.Name), text(t.Name)}); err != nil || !ok {
					if err != nil {
						return err
					}
					continue
				}
			}
			if err := f(t, primary); err != nil {
				return err
			}
		}
	}
	return nil
}

// estimated emits a row of each kind for each range of a table. Cassandra's ranges end at the least token where they end with the ring.
func (e *emitter) estimated(t *schema.Table, ranges []vnodes.Range, kinds ...string) error {
	for _, r := range ranges {
		partitions, bytes, err := e.src.(Estimator).Estimate(t.Storage, r)
		if err != nil {
			return err
		}
		if r.End == vnodes.MaxToken {
			r.End = vnodes.MinToken
		}
		f := fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "range_start": text(tokenText(r.Start)), "range_end": text(tokenText(r.End)),
			"partitions_count": bigint(partitions), "mean_partition_size": bigint(bytes),
		}
		for _, kind := range kinds {
			if kind != "" {
				f["range_type"] = text(kind)
			}
			if err := e.row(f); err != nil {
				return err
			}
		}
	}
	return nil
}

// localPrimary gives the ranges that end with this node's tokens on the ring of its own datacenter, none of which wraps.
func localPrimary(top Topology) (own []vnodes.Range) {
	type point struct {
		token vnodes.Token
		own   bool
	}
	var points []point
	self := slices.IndexFunc(top.Nodes, func(n NodeInfo) bool { return n.ID == top.Self })
	for _, n := range top.Nodes {
		if self < 0 || n.DC != top.Nodes[self].DC || !ownsRanges(n.State) {
			continue
		}
		for _, t := range n.Tokens {
			points = append(points, point{t, n.ID == top.Self})
		}
	}
	slices.SortFunc(points, func(a, b point) int {
		if a.token < b.token {
			return -1
		}
		return 1
	})
	start := vnodes.MinToken
	for _, p := range points {
		if p.own && p.token > start {
			own = append(own, vnodes.Range{Start: start, End: p.token})
		}
		start = p.token
	}
	if len(points) > 0 && points[0].own && start < vnodes.MaxToken {
		own = append(own, vnodes.Range{Start: start, End: vnodes.MaxToken})
	}
	return own
}
