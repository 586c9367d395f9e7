package undo

import (
	"bytes"
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestEveryKeyIsLostBeyondTheMemoryBound(t *testing.T) {
	all, link := cascades{byLink: map[*schema.Link]*cascade{}}, new(schema.Link)
	key := func(i byte) []byte { return bytes.Repeat([]byte{i}, maxLostBytes/4) }
	for i := range byte(8) {
		all.lose(link, key(i), 10)
		if c := all.byLink[link]; !c.has(key(i), 10) || c.has(key(i), 9) || c.has([]byte("other"), 10) != (i >= 4) {
			t.Errorf("the wrong keys count as lost after key %d", i)
		}
	}
	all.queue = nil
	all.lose(link, key(9), 5)
	if c := all.byLink[link]; len(c.lostAt) != 4 || !c.has(key(9), 5) || len(all.queue) != 1 {
		t.Errorf("after an earlier loss: %d keys since %d, and %d passes to come", len(c.lostAt), c.since, len(all.queue))
	}
}
