package hints

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Small hints fill a distant link, and don't queue up before a slow one.
func TestReplayFillsADistantLink(t *testing.T) {
	testscale.RequireCIOrRace(t)
	const roundTrip, size, count = 80 * time.Millisecond, 100, 160_000
	for perSecond, within := range map[time.Duration]time.Duration{20e6: 2 * time.Second, 1e6: 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var free time.Time // when the link has carried all that was sent
			var longestQueue time.Duration
			o := testOptions(disk.Crashable(), newPeers())
			o.RoundTrip = func(vnodes.HostID) time.Duration { return roundTrip }
			o.Deliver = func(_ vnodes.HostID, mutations [][]byte, done func(int, error)) {
				queue := max(time.Until(free), 0) + time.Duration(size*len(mutations))*time.Second/perSecond
				free, longestQueue = time.Now().Add(queue), max(longestQueue, queue)
				time.AfterFunc(queue+roundTrip, func() {
					for i := range mutations {
						done(i, nil)
					}
				})
			}
			s := open(t, o)
			var added sync.WaitGroup
			added.Add(count)
			for range count {
				s.Add(host(1), make([]byte, size), func(error) { added.Done() })
			}
			added.Wait()
			run(s, within)
			if got := s.stats.delivered.Load(); got != count || longestQueue > 3*roundTrip {
				t.Errorf("at %d bytes/s: %d of %d hints after %v, and a queue of %v", perSecond, got, count, within, longestQueue)
			}
			time.Sleep(time.Minute) // for the answers of a replay that failed the test
			closeStore(t, s)
		})
	}
}
