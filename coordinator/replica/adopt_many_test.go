package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
)

// A join or a failover would never end if a range had to fit into the queue of reads.
func TestAdoptTakesMorePartitionsThanTheQueueHolds(t *testing.T) {
	const queue, partitions = 4, 40
	bubble(t, 3, 3, func(t *testing.T, c *testCluster) {
		for i := range partitions {
			c.send(c.proposal(ballotAgo(time.Second), nil, fmt.Sprint("p", i), 7), []int{0}, []int{0})
		}
		state, err := c.nodes[0].replica.Acceptor.RoundsOf(&message.RoundsMessage{Storage: testStorage, Range: wholeRing})
		c.must(err)
		target := c.nodes[1]
		target.replica.Queue = queue
		target.restart(target.store)

		release, adopted := make(chan struct{}), make(chan error, 1)
		for range target.replica.Readers {
			c.must(target.replica.push(readJob{turn: func() { <-release }}))
		}
		synctest.Wait()
		go func() { adopted <- target.replica.Acceptor.Adopt(state.Entries) }()
		synctest.Wait()
		if err := target.replica.push(readJob{turn: func() {}}); err != nil {
			t.Errorf("a read beside the adoption: %v", err)
		}
		close(release)
		c.must(<-adopted)

		if kept := target.kept(); kept != partitions {
			t.Errorf("the replica has the Paxos state of %d partitions, want %d", kept, partitions)
		}
	})
}
