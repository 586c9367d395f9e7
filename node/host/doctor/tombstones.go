package doctor

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A table gets a warning above these limits.
const (
	muchDeadBytes       = 256 << 20 // if that is also more than its live bytes
	largePartitionBytes = 100 << 20
	manyTombstones      = 1000 // per read, at the 99th percentile
)

// TableVitals describes a table on one node. It names no key, because a diagnosis is often passed on.
type TableVitals struct {
	Table                row.StorageID
	LiveBytes, DeadBytes int64
	MaxPartitionBytes    int64
	TombstonesPerRead    int64 // the 99th percentile
}

// VitalsOf returns what the checks need of a table's statistics.
func VitalsOf(t *schema.Table, s *storeapi.TableStatistics) TableVitals {
	v := TableVitals{Table: t.Storage, LiveBytes: s.LiveBytes, DeadBytes: s.DeadBytes}
	v.TombstonesPerRead = s.Tombstones.P99
	if t.Series == nil { // a series table is made for large partitions
		v.MaxPartitionBytes = s.MaxPartitionBytes()
	}
	return v
}

func (v *TableVitals) mostlyDead() bool { return v.DeadBytes > max(muchDeadBytes, v.LiveBytes) }

// Notable reports whether any check warns about the table.
func (v *TableVitals) Notable() bool {
	return v.mostlyDead() || v.MaxPartitionBytes > largePartitionBytes || v.TombstonesPerRead > manyTombstones
}

// tombstones warns once for each table and check, and names the first node that has the problem.
func (d *Diagnosis) tombstones(c *Cluster) {
	d.Checks = append(d.Checks, "dead-data", "large-partition", "tombstones-per-read")
	warned := map[[2]string]bool{}
	size := func(bytes int64) string { return humanize.IBytes(uint64(bytes)) }
	for _, m := range c.Members {
		if m.Vitals == nil {
			continue
		}
		for _, v := range m.Vitals.Tables {
			t, ok := c.Catalog.TableByStorage(v.Table)
			if !ok {
				continue
			}
			name := t.Keyspace + "." + t.Name
			warn := func(check string, wrong bool, problem, fix string) {
				if key := [2]string{check, name}; wrong && !warned[key] {
					warned[key] = true
					d.check(check, true, Warning, "Table "+name, problem+" on "+m.Address, fix)
				}
			}
			warn("dead-data", v.mostlyDead(),
				fmt.Sprintf("has %s of tombstones and expired data beside %s of live data",
					size(v.DeadBytes), size(v.LiveBytes)),
				"Run nodedb tombstones to see what purging waits for. A lower gc_grace_seconds purges sooner.")
			warn("large-partition", v.MaxPartitionBytes > largePartitionBytes,
				"has a partition of "+size(v.MaxPartitionBytes),
				"Run nodedb nodetool tablestats on that node to see its key. "+BucketAdvice)
			warn("tombstones-per-read", v.TombstonesPerRead > manyTombstones,
				fmt.Sprintf("has reads that examine about %d tombstones or expired rows", v.TombstonesPerRead),
				"Narrow those queries, delete fewer and larger ranges, or lower gc_grace_seconds.")
		}
	}
}
