package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// Each client gives its own row one of three values, again and again, and looks the value up after each acknowledged
// write. Meanwhile the index is built and swept, and nodes crash and are cut off.
func TestGlobalIndexUnderFaults(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range testscale.Count[uint64](1, 1, 100) {
		tell(t, 3, 1<<20, func(s story) {
			var working sync.WaitGroup
			end := time.Now().Add(60 * time.Second)
			for client := range 4 {
				working.Go(func() { s.writeAndLookUp(client, rand.New(rand.NewPCG(seed, uint64(client))), end) })
			}
			time.Sleep(time.Second)
			s.must(consistency.One, createGlobal)
			if s.isBuilding(0) {
				t.Errorf("seed %d: the build waits, although no node has failed", seed)
			}
			swept := uint64(0)
			for random := rand.New(rand.NewPCG(seed, 99)); time.Now().Before(end); {
				victim := 1 + random.IntN(3)
				if random.IntN(2) == 0 {
					s.machines[victim-1].crash(disk.Cut{})
				} else {
					s.net.Cut(ip(victim), ip(1+victim%3))
				}
				time.Sleep(ms(random, 100, 6000))
				s.net.HealAll()
				s.allOn()
				for range 4 {
					time.Sleep(ms(random, 0, 2000))
					swept += s.repairIndex("").Entries.Stale
				}
			}
			working.Wait()
			if p := s.repairIndex("?verify=true"); p.Entries.Missing > 0 || swept < 5 {
				t.Errorf("seed %d: %+v, and %d entries were swept", seed, p.Entries, swept)
			}
		})
	}
}

func (s story) writeAndLookUp(p int, random *rand.Rand, end time.Time) {
	run := func(format string, args ...any) history.Result {
		statement := &history.Statement{CQL: fmt.Sprintf(format, args...), Level: consistency.Quorum}
		return s.clients()[random.IntN(3)].Run(s.t.Context(), statement)
	}
	found := 0
	for ; time.Now().Before(end); time.Sleep(ms(random, 0, 1000)) {
		v := random.IntN(3)
		update := fmt.Sprintf("UPDATE check.t USING TIMESTAMP %d SET v = %d WHERE p = %d AND c = 0", time.Now().UnixMicro(), v, p)
		switch p {
		case 0:
			update = fmt.Sprintf("UPDATE check.t SET v = %d WHERE p = 0 AND c = 0 IF w = null", v)
		case 1:
			update = "BEGIN BATCH " + update + "; UPDATE check.t SET v = 7 WHERE p = 9 AND c = 0; APPLY BATCH"
		}
		if run("%s", update).Err != nil {
			continue
		}
		for sought := range 3 {
			r := run("SELECT p FROM check.t WHERE v = %d ALLOW FILTERING", sought)
			if r.Err == nil && slices.Contains(r.Rows, fmt.Sprint(p)) != (sought == v) {
				s.t.Errorf("after %s, the rows with %d are %q", update, sought, r.Rows)
			}
			if r.Err == nil && sought == v {
				found++
			}
		}
	}
	if found < 10 {
		s.t.Errorf("client %d found its row only %d times", p, found)
	}
}
