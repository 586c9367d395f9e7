package replica

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

func proposalOf(m *testNode, mut row.Mutation) *message.ProposalMessage {
	ballot := paxos.Ballot{Time: uint64(time.Now().UnixMicro())}
	return &message.ProposalMessage{Fence: message.Fence{Ring: m.View().Ring.Epoch()}, Ballot: ballot, Value: (&message.Proposal{Origin: ballot, Mutation: mut.Append(nil)}).Append(nil)}
}

func TestWhatComesAfterAPurge(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		view := *m.View()
		view.Horizons.Tables = map[row.StorageID]row.Horizon{testStorage: {Closed: 30, Sealed: 20, Agreed: 10, Epoch: view.Epoch}}
		m.setView(&view)
		for name, x := range map[string]struct {
			message *message.WriteMessage // nil: a commit
			want    int                   // of rows written at 10, 20 and 21
		}{
			"a hint":               {&message.WriteMessage{Background: true}, 1},
			"a repair read before": {&message.WriteMessage{Repair: true}, 2},
			"a repair read after":  {&message.WriteMessage{Repair: true, Fence: message.Fence{Needs: view.Epoch}}, 3},
			"a commit":             {nil, 2},
		} {
			mut, done := mutation(name, 1, "v", 10), make(chan error, 1)
			mut.Rows = append(mut.Rows, mutation(name, 2, "v", 20).Rows[0], mutation(name, 3, "v", 21).Rows[0])
			if x.message == nil {
				m.runCommit(proposalOf(m, mut), func(err error) { done <- err })
			} else {
				x.message.Ring, x.message.Decoded = view.Ring.Epoch(), []row.Mutation{mut}
				m.replica.Write(x.message, func(err error) { done <- err })
			}
			wrote := <-done
			if rows, err := m.read(consistency.One, name); wrote != nil || err != nil || len(rows) != x.want {
				t.Errorf("%s: %v, %v, %v; want %d rows", name, wrote, rows, err, x.want)
			}
		}
	})
}

func TestOpenRounds(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		want := func(timestamp int64, n int) {
			t.Helper()
			c.settle()
			if open, err := m.replica.Acceptor.OpenRounds(testStorage, row.Horizon{Closed: timestamp}, func(vnodes.Token, []byte) bool { return true }); err != nil || len(open) != n {
				t.Errorf("at %d: %v, %v; want %d", timestamp, open, err, n)
			}
		}
		p := proposalOf(m, mutation("k", 1, "v", 10))
		m.runAccept(p, func(*message.AcceptReply, error) {})
		want(9, 0)
		want(10, 1)
		m.runCommit(p, func(error) {})
		want(10, 0)
	})
}

func TestWhatComesAfterAReopening(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		view := *m.View()
		view.Epoch = 50
		h := row.Horizon{Closed: 20, Sealed: 20, Agreed: 20, Epoch: 42, Changed: 40, Settled: 40, Fence: row.NoDeletion}.Reopen(50)
		view.Horizons.Tables = map[row.StorageID]row.Horizon{testStorage: h}
		m.setView(&view)
		const refused = -1
		for name, x := range map[string]struct {
			message  *message.WriteMessage // nil: a commit
			admitted uint64
			want     int // of rows written at 20 and 21
		}{
			"a stale hint":                       {&message.WriteMessage{Background: true}, 0, 1},
			"a hint of an earlier reopening":     {&message.WriteMessage{Background: true}, 30, 1},
			"a hint of this reopening":           {&message.WriteMessage{Background: true}, 50, 2},
			"a batch of a reopening yet unknown": {&message.WriteMessage{Background: true}, 60, refused},
			"a repair read before the purge":     {&message.WriteMessage{Repair: true}, 0, refused},
			"a repair read after it":             {&message.WriteMessage{Repair: true, Fence: message.Fence{Needs: 42}}, 0, 2},
			"a stale commit":                     {nil, 0, 1},
			"a commit of this reopening":         {nil, 50, 2},
		} {
			mut, done := mutation(name, 1, "v", 20), make(chan error, 1)
			mut.Rows, mut.Admitted = append(mut.Rows, mutation(name, 2, "v", 21).Rows[0]), x.admitted
			if x.message == nil {
				m.runCommit(proposalOf(m, mut), func(err error) { done <- err })
			} else {
				x.message.Ring, x.message.Decoded = view.Ring.Epoch(), []row.Mutation{mut}
				m.replica.Write(x.message, func(err error) { done <- err })
			}
			wrote := <-done
			if rows, err := m.read(consistency.One, name); (wrote != nil) != (x.want == refused) || err != nil || len(rows) != max(x.want, 0) {
				t.Errorf("%s: %v, %v, %v; want %d rows", name, wrote, rows, err, x.want)
			}
		}
	})
}

func TestCoordinatorThatMissedARoundIsRefused(t *testing.T) {
	bubble(t, 1, 1, func(t *testing.T, c *testCluster) {
		m := c.nodes[0]
		view, sealed := *m.View(), row.Horizon{Closed: 20, Sealed: 20, Changed: 40, Fence: row.NoDeletion}
		view.Epoch, view.Horizons = 50, view.Horizons.Next(50)
		tokens := row.TokensOf(row.OnlyToken(mutation("sealed", 1, "v", 20).Token))
		horizons := map[bool]row.Horizon{true: sealed, false: row.NoHorizon}
		view.Horizons.Set(testStorage, row.MapSpans(tokens, func(in bool) row.Horizon { return horizons[in] }))
		m.setView(&view)
		for _, key := range []string{"sealed", "open"} {
			mut, done := mutation(key, 1, "v", 20), make(chan error, 2)
			fence, proposal := message.Fence{Ring: view.Ring.Epoch(), Needs: 39}, proposalOf(m, mut)
			proposal.Fence = fence
			m.replica.Write(&message.WriteMessage{Fence: fence, Decoded: []row.Mutation{mut}}, func(err error) { done <- err })
			m.runAccept(proposal, func(_ *message.AcceptReply, err error) { done <- err })
			for range 2 {
				err := <-done
				if _, refused := message.Moved(err); refused != (key == "sealed") {
					t.Errorf("%s: %v", key, err)
				}
			}
		}
	})
}
