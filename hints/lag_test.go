package hints

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestLagIsTheAgeOfTheOldestPendingHint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers()
		o := testOptions(disk.Crashable(), p)
		s := open(t, o)
		for range 2 {
			add(t, s, host(1), "older")
			time.Sleep(time.Minute)
			add(t, s, host(1), "younger")
			time.Sleep(time.Second)
			want(t, "lag", s.Lag()[host(1)], "1m1s")
			closeStore(t, s)
			s = open(t, o)
			want(t, "lag after a restart", s.Lag()[host(1)], "1m1s")
			run(s, ReplayInterval)
			want(t, "peers that lag after the replay", len(s.Lag()), 0)
		}
		closeStore(t, s)
	})
}
