package sim

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/gossip/rpc"
)

// usualSlowdown is the factor of the seeds that are slow by themselves. The default timeouts have to suffice for it.
const usualSlowdown = 10

// maxRowsWithSizes is the most rows that write-alone writes with random sizes. Those may give each row its own messages
// or its own turn (txn.maxBundle, txn.maxDrops, distributed.maxTransactions), and timeouts suit the sizes of a release.
const maxRowsWithSizes = 200

// What work takes at full speed.
const (
	messageCost   = 50 * time.Microsecond // at each end
	byteCost      = 100 * time.Nanosecond // of a message, at each end
	statementCost = 500 * time.Microsecond
	syncCost      = time.Millisecond
	readCost      = 200 * time.Microsecond

	// A node has chores, such as garbage collection, at pauses of up to chorePause. Each uses up to choreQuotas quotas.
	chorePause  = 3 * time.Second
	choreQuotas = 4

	quotaPeriod = 100 * time.Millisecond
)

// slowdownOf returns the factor by which a seed is slowed, or 0. One seed in eleven is slow, unless a flag says that all are.
func slowdownOf(seed uint64) int {
	if *slowdown == 0 && seed%11 == 3 {
		return usualSlowdown
	}
	return *slowdown
}

// slowed returns the script on slow nodes, with a step write-alone somewhere. The other steps stay as they are.
func (s productScript) slowed(seed uint64, factor int) productScript {
	g := &scriptGenerator{random: rand.New(rand.NewPCG(seed, hash(seed, "slow"))), last: map[string]string{}}
	g.add(&writeAloneAction)
	if g.script[0].number("rows") > maxRowsWithSizes {
		s = s.withSizes("")
	}
	s = slices.Insert(slices.Clone(s), 1+g.random.IntN(len(s)), g.script...)
	s[0] = s[0].with("slow", strconv.Itoa(factor))
	return s
}

// slowDown gives a new machine the speed of the script's cluster.
func (r *productRun) slowDown(m *machine) {
	factor := r.setup.number("slow")
	if factor == 0 {
		return
	}
	m.slow = newSlowMachine(factor, r.w.rand("chores of "+ip(m.i)))
	byHost := map[string]*slowMachine{}
	for i, n := range r.nodes.all {
		byHost[ip(i)] = n.slow
	}
	byHost[ip(m.i)] = m.slow
	r.w.net.SetWork(func(host string, verb rpc.Verb, size int) time.Duration {
		if verb == verbBeat { // gossip does not queue behind requests
			return 0
		}
		return byHost[host].work(messageCost + time.Duration(size)*byteCost)
	})
}

// slowMachine keeps the time that a machine's work takes. It has one CPU, which serves work in order, and stops until the
// next period once it has used its quota, as Linux's CFS does to a container. A nil slowMachine takes no time.
//
// No goroutine of the node waits here: it might hold a mutex, which would stop virtual time. What waits instead is all
// that enters or leaves the node, until the CPU and the disk have done the work that came before it.
type slowMachine struct {
	factor time.Duration

	mu        sync.Mutex
	random    *rand.Rand
	period    time.Time     // the start of the last period in which the CPU has worked
	used      time.Duration // of that period's quota
	cpuDone   time.Time
	diskDone  time.Time
	nextChore time.Time
}

func newSlowMachine(factor int, random *rand.Rand) *slowMachine {
	s := &slowMachine{factor: time.Duration(factor), random: random, nextChore: time.Now()}
	s.period = time.Now().Add(-s.upTo(quotaPeriod))
	return s
}

func (s *slowMachine) upTo(d time.Duration) time.Duration {
	return time.Duration(s.random.Int64N(int64(d)))
}

// work gives the CPU work, and returns how long it is until that and the disk's work are done.
func (s *slowMachine) work(cost time.Duration) time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for now := time.Now(); s.nextChore.Before(now); s.nextChore = s.nextChore.Add(s.upTo(chorePause)) {
		s.compute(s.nextChore, s.upTo(choreQuotas*quotaPeriod/s.factor))
	}
	s.compute(time.Now(), cost)
	return max(time.Until(s.cpuDone), time.Until(s.diskDone))
}

// compute queues work that has come at some time. REQUIRES: mu is held.
func (s *slowMachine) compute(at time.Time, cost time.Duration) {
	if at.After(s.cpuDone) {
		s.cpuDone = at
	}
	for quota := quotaPeriod / s.factor; cost > 0; {
		if s.used == quota && s.cpuDone.Sub(s.period) < quotaPeriod {
			s.cpuDone = s.period.Add(quotaPeriod)
		}
		if passed := s.cpuDone.Sub(s.period).Truncate(quotaPeriod); passed > 0 {
			s.period, s.used = s.period.Add(passed), 0
		}
		slice := min(cost, quota-s.used)
		s.cpuDone, s.used, cost = s.cpuDone.Add(slice), s.used+slice, cost-slice
	}
}

// await makes a client wait for some work.
func (s *slowMachine) await(cost time.Duration) {
	if s != nil {
		time.Sleep(s.work(cost))
	}
}

// useDisk begins a read or a sync. It follows the one under way, together with all others that wait for that one.
func (s *slowMachine) useDisk(cost time.Duration) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	cost *= s.factor
	if left := time.Until(s.diskDone); left <= cost {
		s.diskDone = time.Now().Add(max(left, 0) + cost)
	}
}

// slowReads is a file that was opened for reading on a slow machine.
type slowReads struct {
	vfs.File
	machine *slowMachine
}

func (f slowReads) ReadAt(p []byte, offset int64) (int, error) {
	f.machine.useDisk(readCost)
	return f.File.ReadAt(p, offset)
}

func TestASlowMachineKeepsToItsQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSlowMachine(10, rand.New(rand.NewPCG(1, 1)))
		s.period, s.nextChore = time.Now(), time.Now().Add(time.Hour)
		want := func(cost, want time.Duration) {
			t.Helper()
			if got := s.work(cost); got != want {
				t.Errorf("work of %v is done after %v, want %v", cost, got, want)
			}
		}
		want(4*time.Millisecond, 4*time.Millisecond)
		want(7*time.Millisecond, 101*time.Millisecond)
		want(100*time.Millisecond, 1101*time.Millisecond)
		time.Sleep(2 * time.Second)
		for range 3 {
			s.useDisk(syncCost)
		}
		want(time.Millisecond, 20*time.Millisecond)
	})
}
