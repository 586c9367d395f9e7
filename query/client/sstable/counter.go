package sstable

import (
	"encoding/binary"
	"fmt"
)

// A counter's value has a shard for each node that has counted. A mark below zero says that a shard is its node's whole sum:
//
//	n [2] | n × mark [2] | shards: node [16] | clock [8] | sum [8]
const (
	nodeBytes  = 16
	shardBytes = nodeBytes + 16
)

// shards gives a counter as a cell for each: Path is the node, Value its clock and sum, so the larger value is the newer.
func (f *File) shards(c Cell) (all []Cell) {
	if len(c.Value) < 2 {
		c.Value = nil
		return []Cell{c} // deleted
	}
	n := int(int16(binary.BigEndian.Uint16(c.Value)))
	head := 2 + 2*max(n, -n)
	if head > len(c.Value) || (len(c.Value)-head)%shardBytes != 0 {
		f.r.fail(fmt.Errorf("%w: invalid counter size of %d bytes", ErrDamaged, len(c.Value)))
		return nil
	}
	for at := 2; at < head; at += 2 {
		if int8(c.Value[at]) >= 0 {
			f.r.fail(fmt.Errorf("%w: counters from before Cassandra 2.1. Start Cassandra on these files, and "+
				"import from the running cluster", ErrFormat))
		}
	}
	for rest := c.Value[head:]; len(rest) > 0; rest = rest[shardBytes:] {
		all = append(all, Cell{Column: c.Column, Path: rest[:nodeBytes], Value: rest[nodeBytes:shardBytes], Time: c.Time})
	}
	return all
}

// Sum is a shard's.
func (c *Cell) Sum() int64 { return int64(binary.BigEndian.Uint64(c.Value[8:])) }
