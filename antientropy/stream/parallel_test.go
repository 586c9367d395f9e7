package stream

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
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

type slowPings struct{ rpc.Transport }

func (slowPings) RoundTrip(vnodes.HostID) time.Duration { return 20 * time.Millisecond }

func TestASaturatedNodeDoesNotWidenItsWindows(t *testing.T) {
	for waitForCore, want := range map[time.Duration]int{0: mostCalls, 20 * time.Millisecond: leastCalls} {
		synctest.Test(t, func(t *testing.T) {
			s := sched.New(sched.Options{Cores: 1, Yield: func(bool) { time.Sleep(waitForCore) }})
			widths := make([]int, 200)
			err := Each(s.ForJob(t.Context(), RepairJob), leastCalls, len(widths), func(ctx context.Context, i int) error {
				w := ctx.Value(windowsKey{}).(*Windows)
				w.change(func() { widths[i] = w.running })
				s.Served()
				task := sched.Begin(ctx)
				task.End()
				return InWindow(ctx, slowPings{}, vnodes.HostID{1}, func() error { return sleep(ctx, 30*time.Millisecond) })
			})
			if got := slices.Max(widths); got != want || err != nil {
				t.Errorf("a core is free after %v: %d ranges at once, want %d (%v)", waitForCore, got, want, err)
			}
		})
	}
}
