package node

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Two replicas accepted a value, the third committed it and lost the row. It goes on saying that it has committed it: so it has to get it back.
func TestACommitOutlivesTheLossOfItsRow(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t)
	n := nodes[0]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(text string) {
		_, err := n.Engine().Query(t.Context(), &query.Session{}, text, &query.Params{Level: consistency.Quorum, Timestamp: exec.NoTimestamp})
		must(err)
	}
	run("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	for name, memory := range map[string]bool{"scrubbed": false, "restarted": true} {
		run(fmt.Sprintf("CREATE TABLE ks.%s (k blob PRIMARY KEY) WITH memory = %t", name, memory))
		table, _ := n.cluster.View().Catalog.Table("ks", name)
		now, done := n.clock.Now(), make(chan error, 1)
		proposal := func(key string, stamp int64) *message.ProposalMessage {
			var b row.Builder
			b.Add(row.Cell{Column: row.Marker, Timestamp: stamp})
			m := row.Mutation{Storage: table.Storage, Token: vnodes.PartitionToken([]byte(key)), Key: []byte(key), Rows: []row.Entry{{Clustering: []byte{}, Fragment: b.Append(nil)}}}
			p := message.Proposal{Origin: paxos.Ballot{Time: uint64(now)}, Stamp: now, Mutation: m.Append(nil)}
			return &message.ProposalMessage{Fence: message.Fence{Ring: n.cluster.View().Ring.Epoch()}, Ballot: p.Origin, Value: p.Append(nil)}
		}
		for key, at := range map[string][]*instance{"committed": nodes[1:], "open": nodes[:2]} {
			for _, m := range at {
				steps := []message.Step{{Propose: proposal(key, now)}}
				m.replica.Acceptor.Run(t.Context(), rpc.VerbPaxosAccept, steps, func(err error) { done <- err })
				must(<-done)
			}
		}
		steps := []message.Step{{Propose: proposal("committed", now-1)}} // the round as it was, with an older row
		n.replica.Acceptor.Run(t.Context(), rpc.VerbPaxosCommit, steps, func(err error) { done <- err })
		must(<-done)
		if memory {
			n.topology.Rebuilder.MarkPending(n.cluster.Catalog())
			n.topology.Rebuilder.Refill(t.Context())
		} else {
			must(n.topology.Rebuilder.Regain(t.Context(), lostspan.Span{Storage: table.Storage, First: vnodes.MinToken, Last: vnodes.MaxToken}))
		}
		for key, want := range map[string]bool{"committed": true, "open": false} {
			page, err := n.engine.Read(t.Context(), &storeapi.ReadSpec{Storage: table.Storage, Token: vnodes.PartitionToken([]byte(key)), Key: []byte(key), Now: 1}, nil)
			must(err)
			if latest, err := row.LatestOf(page); err != nil || (latest == now) != want {
				t.Errorf("%s: the %s value is written: %t, %v", name, key, latest == now, err)
			}
		}
	}
}
