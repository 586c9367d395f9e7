package row

import "github.com/nodedb/nodedb/vnodes"

// Increment is what one assignment adds to a counter, as a shard of no store, on its way to the owner that counts it (Counting). Number tells the assignments of a
// request apart, so that merging their fragments keeps them all, and a deletion of the same request covers them.
func Increment(number uint64, timestamp, by int64) Shard {
	return Shard{Incarnation: number, Clock: timestamp, Sum: by}
}

// Counting turns fragments of increments into fragments of one store's shards. Who uses it has made sure that nobody else writes this store's shards of the row between
// the read of what is held and the write of what comes out.
type Counting struct {
	Host        vnodes.HostID
	Incarnation uint64
	b           Builder
}

// Append appends what a fragment of increments and deletions comes to over the row that the store holds: its own shards, each with its new sum, and the deletions, which cover all
// that is held and what the fragment adds. All of it is stamped alike: above what the row holds and above covered, the newest deletion of the partition that covers the row, at or
// above now, µs.
func (c *Counting) Append(dst []byte, fragment, held View, covered, now int64) []byte {
	c.b.Reset()
	defer c.b.Reset()
	stamp := max(now, held.MaxTimestamp()+1, covered+1)
	x, old := fragment.Index(), held.Index()
	if x.Deletion() != NoDeletion {
		c.b.Delete(stamp)
	}
	for i := range x.Len() {
		cell := x.At(i)
		if cell.Timestamp = stamp; cell.Kind == Counter {
			cell.Value = AppendShard(nil, Shard{Host: c.Host, Incarnation: c.Incarnation, Clock: stamp, Sum: CounterSum(cell.Value) + c.sum(&old, cell.Column)})
		}
		c.b.Add(cell)
	}
	return c.b.Append(dst)
}

// sum is what this store's shard of a counter holds.
func (c *Counting) sum(held *Index, column ColumnID) int64 {
	cell, ok := held.Find(column)
	if !ok || cell.Kind != Counter {
		return 0
	}
	for i := range ShardCount(cell.Value) {
		if s := ShardAt(cell.Value, i); s.Host == c.Host && s.Incarnation == c.Incarnation {
			return s.Sum
		}
	}
	return 0
}
