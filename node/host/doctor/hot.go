package doctor

import (
	"fmt"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// MaxHot is how many hot partitions a node reports.
	MaxHot = 10
	// leastRelieved is how many of a partition's requests must have been saved a trip before that is worth a warning.
	leastRelieved = 10_000
)

// BucketAdvice is the fix for a partition that grows without bound.
const BucketAdvice = "To keep it small, add a column such as the day to the partition key, or give the rows a TTL."

// ShardAdvice is the fix for an ordered table with ascending keys.
const ShardAdvice = "Splitting does not help: copy the rows to a table WITH ordered = {'shards': 16}, or begin the key " +
	"with a column that varies."

// Ascending returns the tables whose writes go to one end of their keys, given what the nodes have seen (pressure.Ends).
// Tables with fewer writes than least are left out.
func Ascending(catalog *schema.Catalog, least int64, seen ...pressure.Heat) (tables []string) {
	for _, h := range pressure.Join(MaxHot, seen...).Top {
		if t, ok := catalog.TableByStorage(h.Partition.Table); ok && h.Requests.Writes >= least && h.Requests.Ascends() {
			tables = append(tables, t.Keyspace+"."+t.Name)
		}
	}
	return tables
}

// Grows reports whether the writes to a partition of a table look as if it grew without bound. A series table is made
// for such writes.
func Grows(t *schema.Table, r *pressure.Requests) bool { return t.Series == nil && r.Grows() }

// hotPartitions reports the hottest partition of each table. It names no key, because a diagnosis is often passed on.
func (d *Diagnosis) hotPartitions(c *Cluster) {
	var seen, ends []pressure.Heat
	for _, m := range c.Members {
		if m.Vitals != nil {
			seen = append(seen, pressure.Heat{Top: m.Vitals.Hot})
			ends = append(ends, pressure.Heat{Top: m.Vitals.Ends})
		}
	}
	d.Checks = append(d.Checks, "hot-partition", "growing-partition", "ascending-keys")
	for _, table := range Ascending(c.Catalog, leastRelieved, ends...) {
		d.check("ascending-keys", true, Warning, "Table "+table,
			"has ascending keys: most writes go to one end of the table, and so to the replicas of one span", ShardAdvice)
	}
	told := map[*schema.Table]bool{}
	for _, h := range pressure.Join(MaxHot, seen...).Top {
		r := &h.Requests
		t, ok := c.Catalog.TableByStorage(h.Partition.Table)
		if !ok || told[t] || r.Shared+r.Combined < leastRelieved {
			continue
		}
		told[t] = true
		subject := "Table " + t.Keyspace + "." + t.Name
		d.check("hot-partition", true, Warning, subject,
			fmt.Sprintf("has a hot partition: in the last two minutes, %d of its reads were merged with other reads, "+
				"and %d writes were merged with other writes", r.Shared, r.Combined),
			"Run nodedb hot to see its key. If its replicas are still busier than other nodes, turn off token-aware "+
				"routing for its statements, so that all nodes serve it.")
		d.check("growing-partition", Grows(t, r), Warning, subject,
			"has a hot partition that keeps growing: most writes add a row at one end", BucketAdvice)
	}
}
