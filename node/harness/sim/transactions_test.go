package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc/simnet"
	"github.com/nodedb/nodedb/node/harness/history"
)

// transactionsShape has the sessions run transactions on a few partitions. A seed is short, and has few ranges.
func transactionsShape(r *rand.Rand, c *conf) {
	c.loads = []string{"lists", "bank"}
	c.think = pick(r, 30*time.Millisecond, 100*time.Millisecond, 200*time.Millisecond)
	c.busy, c.sessions = 14*time.Second, 6+r.IntN(4)
	c.write, c.read = pick(r, 500*time.Millisecond, time.Second, 2*time.Second), time.Second // a lost message may cost that
	for i := range c.tokens {
		c.tokens[i] = 2
	}
}

// slightLoss loses, repeats and reorders messages. Under mildLoss few contended transactions would meet their deadline.
func slightLoss(r *rand.Rand, c *conf) *fault {
	return &fault{kind: kindNet, at: 1, last: c.busy, net: simnet.Faults{Drop: pick(r, 0.001, 0.004, 0.015), Duplicate: 0.01,
		MinDelay: c.net.MinDelay, MaxDelay: pick(r, time.Millisecond, 3*time.Millisecond, 10*time.Millisecond)}}
}

// transactionsFaults: machines crash between two disk operations, and so in the middle of a round, while messages are
// lost. In a third of the seeds clocks jump as well.
func transactionsFaults(r *rand.Rand, c *conf) []*fault {
	list := []*fault{slightLoss(r, c)}
	for at := ms(r, 500, 2000); at < c.busy-3*time.Second; {
		f := anyFault(r, c)
		f.at, f.last = at, ms(r, 100, 2500)
		list = append(list, f)
		at += f.last + ms(r, 1500, 3500)
	}
	if r.IntN(3) == 0 {
		c.mend = byReads // repair timestamps are meaningless once clocks jump
		c.jumps = true
		list = append(list, &fault{kind: kindClock, at: ms(r, 1000, 8000), last: ms(r, 500, 4000),
			who: shuffled(r, all(c))[:1+r.IntN(c.nodes)], ahead: pick[time.Duration](r, 1, -1) * pick(r, ms(r, 1, 5000), time.Hour)})
	}
	return list
}

// clockBound is how long an idle node may take to compare its clock with the others'.
const clockBound = 70 * time.Second

// inTime returns the clients of the nodes whose timestamps are those of the majority, once all other nodes refuse
// writes. A node does that for as long as timestamps that it gave with a wrong clock are ahead.
func (w *world) inTime(ctx context.Context, clients []history.Client) (agreeing []history.Client, ok bool) {
	write := history.Statement{CQL: "DELETE FROM check.lists0 WHERE k = -1", Level: consistency.Quorum}
	ok = w.await(clockBound, "with one time", func() string {
		list, why := w.nodes()
		if why != "" {
			return why
		}
		stamps := make([]int64, len(list))
		for i, n := range list {
			stamps[i] = n.Engine().Executor().Cluster().Timestamp()
		}
		median := slices.Sorted(slices.Values(stamps))[(len(stamps)-1)/2]
		agreeing = nil
		for i, stamp := range stamps {
			apart := time.Duration(stamp-median) * time.Microsecond
			if apart.Abs() <= clock.DefaultMaxSkew {
				agreeing = append(agreeing, clients[i])
			} else if apart < 0 || !strings.Contains(fmt.Sprint(clients[i].Run(ctx, &write).Err), "can't be trusted") {
				return fmt.Sprintf("the timestamps of machine %d are %v from the majority's", i+1, apart)
			}
		}
		if 2*len(agreeing) <= len(list) {
			return "no majority agrees on the time"
		}
		return ""
	})
	return agreeing, ok
}

func transactionsMovesShape(r *rand.Rand, c *conf) {
	movesShape(r, c)
	transactionsShape(r, c)
	c.think, c.busy = pick(r, 100*time.Millisecond, 200*time.Millisecond), 24*time.Second
}

func transactionsMovesFaults(r *rand.Rand, c *conf) []*fault {
	list := movesFaults(r, c)
	list[0] = slightLoss(r, c) // in the place of mildLoss
	if slices.ContainsFunc(list, func(f *fault) bool { return f.kind == kindReplicate }) {
		// A cancellation may call the new replication factor off, which the final comparison would still expect.
		list = slices.DeleteFunc(list, func(f *fault) bool { return f.kind == kindCancel })
	}
	return list
}

// soleShape begins with one node, which decides its transactions and LWTs in one batch each.
func soleShape(r *rand.Rand, c *conf) {
	c.nodes, c.joiners, c.tokens = 2, 1, c.tokens[:2]
	transactionsShape(r, c)
	c.busy = 20 * time.Second
}

// soleFaults: the only replica loses power. A second node then joins, and the replication factor may rise and fall again.
func soleFaults(r *rand.Rand, c *conf) (list []*fault) {
	c.level, c.reads = consistency.Quorum, consistency.Quorum
	for at := ms(r, 500, 2000); at < c.busy-3*time.Second; at += crashWait + ms(r, 1500, 4000) {
		list = append(list, &fault{kind: kindPower, at: at, last: ms(r, 100, 500), who: []int{1}, after: operations(r),
			keep: pick(r, 0, 0, 50)})
	}
	list = append(list, &fault{kind: kindJoin, at: c.busy/4 + ms(r, 0, 2000), last: c.busy / 2, who: []int{2}})
	changes := []*fault{
		{kind: kindReplicate, at: c.busy/2 + ms(r, 0, 2000), last: c.busy, after: 2},
		{kind: kindReplicate, at: c.busy*3/4 + ms(r, 0, 2000), last: c.busy, after: 1},
	}
	return append(list, changes[:r.IntN(3)]...)
}
