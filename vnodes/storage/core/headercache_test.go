package core

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/rangetree"
)

func TestHeaderCacheIsBounded(t *testing.T) {
	c := headerCache{limit: maxHeaderCacheBytes}
	large := &seekableHeader{ranges: rangetree.New([]row.RangeDeletion{{Timestamp: 1}})}
	large.rest.Static = make(row.View, int(maxHeaderCacheBytes/5)-large.ranges.Memory())
	m := row.Mutation{Storage: 1, Header: make([]byte, 2<<10)} // a pending write is not decoded
	var prefix []byte
	for i := range 20 {
		m.Key = []byte{byte(i)}
		prefix = keys.AppendPrefix(nil, m.Storage, m.Token, m.Key)
		c.admit(prefix)
		c.update(c.find(prefix), large, 0)
	}
	if len(c.mu.entries) != 4 || c.find(prefix) == nil {
		t.Errorf("%d entries, want the last 4", len(c.mu.entries))
	}
	c.follow(&write{ended: []uint16{0}}, slices.Repeat([]row.Mutation{m}, maxPendingBytes/len(m.Header)), false)
	if c.find(prefix) != nil {
		t.Error("an entry that nobody reads still collects writes")
	}
	if c.forgetAll(); c.bytes.Load() != 0 {
		t.Errorf("the empty cache counts %d bytes", c.bytes.Load())
	}
}
