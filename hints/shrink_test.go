package hints

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestWaitingHintsLoseTheirExpiredValues(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const count, size = 20, 1000
			p, expiry, calls := newPeers(), time.Now().Add(time.Minute), 0
			p.down[host(1)] = true
			o := testOptions(disk.Crashable(), p)
			o.Segment, o.Shrink = size, func(mutation []byte) ([]byte, time.Duration) {
				if calls++; time.Now().Before(expiry) {
					return mutation, time.Until(expiry)
				}
				return mutation[:2], math.MaxInt64
			}
			s := open(t, o)
			runFor := func(d time.Duration) {
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				s.Run(ctx)
			}
			var want []string
			for i := range count {
				want = append(want, fmt.Sprintf("%02d", i))
				add(t, s, host(1), want[i]+strings.Repeat("v", size))
			}
			want[count-1] += strings.Repeat("v", size) // in the active segment
			runFor(time.Hour)
			if freed := s.stats.freed.Load(); freed != (count-1)*size || calls != 2*(count-1) {
				t.Errorf("%d bytes are freed after %d calls", freed, calls)
			}
			if restart {
				closeStore(t, s)
				s = open(t, o)
			}
			p.set(func() { p.down[host(1)] = false })
			runFor(time.Minute)
			if got := p.delivered(host(1)); !slices.Equal(got, want) || len(s.Lost()) > 0 || s.mu.peers[host(1)].bytes != 0 {
				t.Errorf("delivered %.4q, lost %v, %d bytes remain", got, s.Lost(), s.mu.peers[host(1)].bytes)
			}
			closeStore(t, s)
		})
	}
}
