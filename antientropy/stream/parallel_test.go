package stream

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
)

type nearbyTransport struct{ rpc.Transport }

func (nearbyTransport) RoundTrip(vnodes.HostID) time.Duration { return time.Microsecond }

// Each call waits for all others, so the test deadlocks if the window or the server admits fewer.
func TestALargeMachineComparesMoreRangesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const parallel, ranges = 4, 4 * serverWorkers
		s := NewServer(ServerOptions{Parallel: parallel})
		defer s.Close()
		var begun sync.WaitGroup
		begun.Add(ranges)
		err := Each(t.Context(), ranges, ranges, func(ctx context.Context, _ int) error {
			return InWindow(ctx, nearbyTransport{}, vnodes.HostID{1}, func() error {
				s.jobs <- func() { begun.Done(); begun.Wait() }
				begun.Wait()
				return nil
			})
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}
