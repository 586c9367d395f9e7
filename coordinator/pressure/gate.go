// Package pressure is what a coordinator does about more requests than it can answer: it says which are taken (Gate),
// which partitions they go to (Watchers), and which travel to the replicas together (Grouper). It may
// import vnodes with its subpackages. Start reading at Gate.
package pressure

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

const (
	// busyRequests is how many requests are in flight before anybody looks whose they are: up to there they take no lock.
	busyRequests = 256
	// leastLimit is taken however slow answers are: far datacenters and dead replicas are no overload.
	leastLimit = 1024
	// modest: a connection that holds less than this part of the mean is taken also while a limit that has just fallen refuses all others.
	modest = 2
)

// Gate admits requests.
//
// It takes as many as ended within the last Wait, so that by Little's law none waits much longer, whether processors, a disk or compactions are what is short. The more
// places a request's connection, role, keyspace and partition hold, the more it has to leave free (Choudhury and Hahne's dynamic threshold): who holds less in any of the four finds one.
type Gate struct {
	Most int // in flight, however fast they end
	Wait time.Duration

	inFlight atomic.Int64
	calm     atomic.Int64 // requests that came while the gate was not busy

	mu struct {
		sync.Mutex
		held    map[holder]int64
		clients int64     // that hold any
		since   time.Time // the window began
		taken   int64     // while the gate is busy, ever
		before  int64     // had ended at since
		ended   int64     // in the last window
	}
}

// holder is the hash of a connection, keyspace, partition or role whose places are counted; 0 is none. It is computed
// before the gate's lock is taken.
type holder uint64

var holderSeed = maphash.MakeSeed()

// holderOf tells equal names apart by their index in Place.holders.
func holderOf[T comparable](index int, name T) holder {
	var none T
	if name == none {
		return 0
	}
	return holder(maphash.Comparable(holderSeed, name) + uint64(index))
}

// shares say, in the order of Place.holders, what part of the places that one holds it has to leave free.
var shares = [...]struct {
	part  int64
	whose string
}{{2, "from this connection"}, {8, "to this keyspace"}, {4, "to this partition"}, {8, "from this role"}}

// Place is what a request holds while the gate is busy.
type Place struct{ holders [len(shares)]holder }

// Enter admits a request, or says why not. token is 0 where it is not one partition's. Who was admitted calls Leave, and Free if it got a place.
func (g *Gate) Enter(ctx context.Context, keyspace string, token vnodes.Token) (_ *Place, refused string) {
	others := g.inFlight.Add(1) - 1
	if others < min(busyRequests, int64(g.Most)) {
		g.calm.Add(1)
		return nil, ""
	}
	flow := sched.From(ctx)
	p := Place{[...]holder{
		holderOf(0, flow.Tag().Client|1<<63), holderOf(1, keyspace), holderOf(2, token), holderOf(3, flow.Role()),
	}}
	if whose := g.take(&p, others); whose != "" {
		g.Leave()
		return nil, "too many requests " + whose + " are waiting on this coordinator; nothing was done, try again later"
	}
	return new(p), ""
}

func (g *Gate) take(p *Place, others int64) (whose string) {
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	free, most, whose := g.limit(now, others)-others, int64(0), "from all clients"
	for i, h := range p.holders {
		if h == 0 {
			continue
		}
		left := g.mu.held[h] / shares[i].part
		if free -= left; left > most {
			most, whose = left, shares[i].whose
		}
	}
	client := p.holders[0]
	isModest := modest*(g.mu.held[client]+1)*g.mu.clients < others-busyRequests && others < int64(g.Most)
	if free <= 0 && !isModest {
		return whose
	}
	if g.mu.held == nil {
		g.mu.held = map[holder]int64{}
	}
	for _, h := range p.holders {
		g.mu.held[h]++
	}
	if g.mu.held[client] == 1 {
		g.mu.clients++
	}
	g.mu.taken++
	return ""
}

// limit is how many may be in flight now. A new burst has shown nothing yet, and is taken whole. REQUIRES: mu.
func (g *Gate) limit(now time.Time, inFlight int64) int64 {
	ended := g.calm.Load() + g.mu.taken - inFlight
	if age := now.Sub(g.mu.since); age >= g.Wait {
		g.mu.since, g.mu.before, g.mu.ended = now, ended, ended-g.mu.before
		if age >= 2*g.Wait || inFlight < leastLimit/2 {
			g.mu.ended = int64(g.Most)
		}
	}
	return min(int64(g.Most), max(leastLimit, g.mu.ended, ended-g.mu.before))
}

// Leave ends a request.
func (g *Gate) Leave() { g.inFlight.Add(-1) }

// Free gives a place back; nil is none.
func (g *Gate) Free(p *Place) {
	if p == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.held[p.holders[0]] == 1 {
		g.mu.clients--
	}
	for _, h := range p.holders {
		if g.mu.held[h]--; g.mu.held[h] == 0 {
			delete(g.mu.held, h)
		}
	}
}
