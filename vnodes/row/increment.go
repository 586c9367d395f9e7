package row

import (
	"bytes"
	"encoding/binary"

	"github.com/nodedb/nodedb/vnodes"
)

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
	Storage     StorageID // of the table that is counted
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
			shard := c.own(&old, cell.Column, stamp)
			shard.Clock = stamp
			shard.Sum += CounterSum(cell.Value)
			cell.Value = AppendShard(nil, shard)
		}
		c.b.Add(cell)
	}
	return c.b.Append(dst)
}

// own returns the shard that an increment adds to: the one that this process started last in this counter or, if the
// row holds none, a new one with sum zero.
//
// Invariant: a shard's key names one running sum. A merge keeps only the newer of two shards with the same key, so a
// sum that started again from zero under an old key would replace the old sum when a restore brings it back. The key
// therefore includes the table's storage id, the column, and the time at which the sum started:
//
//	Host         | host id, folded to 8 bytes | start, µs, u64 be |
//	Incarnation  the process's incarnation, mixed with the storage id and the column id
//
// Only the process that writes a shard interprets its key. To all others, older releases included, it is 24 bytes.
func (c *Counting) own(held *Index, column ColumnID, now int64) Shard {
	const half = len(c.Host) / 2
	const odd = 0x9e3779b97f4a7c15 // multiplying by an odd number maps distinct ids to distinct values
	own := Shard{Incarnation: c.Incarnation ^ (uint64(c.Storage)<<16|uint64(column))*odd}
	for i := range half {
		own.Host[i] = c.Host[i] ^ c.Host[half+i]
	}
	binary.BigEndian.PutUint64(own.Host[half:], uint64(now))
	cell, ok := held.Find(column)
	if !ok || cell.Kind != Counter {
		return own
	}
	for i := ShardCount(cell.Value) - 1; i >= 0; i-- { // shards are sorted by key, so the latest start comes first
		s := ShardAt(cell.Value, i)
		if s.Incarnation == own.Incarnation && bytes.Equal(s.Host[:half], own.Host[:half]) {
			return s
		}
	}
	return own
}
