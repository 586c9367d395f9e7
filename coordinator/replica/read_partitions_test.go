package replica

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

func TestManyPartitionsCostARequestForEachNode(t *testing.T) {
	scanBubble(t, 5, true, func(t *testing.T, b *scanBed) {
		const absent, differs = 7, 8
		var reads []coordinator.ReadRequest
		for k := range 30 {
			m := mutation(fmt.Sprint(k), 0, "v", 1)
			if k == differs {
				b.store(m, 0)
			} else if k != absent {
				b.store(m, -1)
			}
			spec := storeapi.ReadSpec{Storage: testStorage, Token: m.Token, Key: m.Key, Now: 1}
			reads = append(reads, coordinator.ReadRequest{Level: consistency.All, Table: b.table, Spec: spec})
		}
		c := b.nodes[0].coordinator
		pages := c.ReadPartitions(t.Context(), reads)
		b.settle()
		for i := range b.nodes {
			if sent := b.sent(rpc.VerbRead, i); sent > 1 {
				t.Errorf("node %d has got %d requests", i, sent)
			}
		}
		for k, page := range pages {
			want, err := coordinator.ReadAndWait(t.Context(), c.Read, &reads[k])
			if k == differs {
				want = nil
			}
			if err != nil || !bytes.Equal(page, want) {
				t.Errorf("partition %d is %x, want %x (%v)", k, page, want, err)
			}
		}
	})
}
