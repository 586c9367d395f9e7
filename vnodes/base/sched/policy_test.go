package sched

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// load is a closed loop of work: each of its streams queues again as soon as it has run.
type load struct {
	tag         Tag
	level       Level
	streams     int
	connections int           // 0: one
	step        time.Duration // between checkpoints, or of one short request
	think       time.Duration // between a stream's runs
	from        time.Duration
	blocksAfter time.Duration // in half of its slices; 0: never

	cpu, longestWait time.Duration
}

// machine runs a policy in virtual time. Before each round, its core spends unqueued on work outside the queue.
type machine struct {
	cores    int
	unqueued time.Duration
	bursts   bool // only before every second round
}

const simulated = 4 * time.Second

func (m machine) run(loads ...*load) {
	type stream struct {
		*load
		waiter
		due time.Duration
	}
	random := rand.New(rand.NewPCG(1, 2))
	p := &policy{cores: m.cores, hurriedUntil: simulated}
	var outside []*stream
	of := map[*waiter]*stream{}
	for _, l := range loads {
		for i := range l.streams {
			tag := l.tag
			tag.Client += uint64(i % max(l.connections, 1))
			s := &stream{l, waiter{tag: tag, path: pathOf(tag, l.level)}, l.from}
			outside, of[&s.waiter] = append(outside, s), s
		}
	}
	free := make([]time.Duration, m.cores)
	for last, rounds := time.Duration(0), 0; last < simulated; rounds++ {
		slices.Sort(free)
		now := max(free[0]+m.unqueued, last)
		if m.bursts && rounds%2 == 0 {
			now = max(free[0], last)
		}
		if m.unqueued > 0 {
			p.hurriedUntil = now + memory
		}
		outside = slices.DeleteFunc(outside, func(s *stream) bool {
			if s.due <= now {
				s.cost = s.step
				p.push(now, &s.waiter)
			}
			return s.due <= now
		})
		if free[0] = now; p.queue.len() == 0 {
			free[0], last = now+10*time.Microsecond, now
			continue
		}
		for _, w := range p.round(now, now-last, nil) {
			s, used := of[w], w.cost
			if w.tag.Class != Short {
				used += time.Duration(random.Int64N(int64(s.step) + 1))
				if s.blocksAfter > 0 && random.IntN(2) == 0 {
					used = s.blocksAfter
				}
				p.queue.charge(&w.path, used-w.cost)
				p.worked(now, used)
			}
			s.cpu, s.longestWait = s.cpu+used, max(s.longestWait, free[0]-s.due)
			free[0] += used
			s.due, outside = free[0]+s.think, append(outside, s)
		}
		last = now
	}
}

func near(t *testing.T, what string, got, want float64) {
	t.Helper()
	if math.Abs(got/want-1) > 0.05 {
		t.Errorf("%s is %.3f, want %.3f", what, got, want)
	}
}

const request = 10 * time.Microsecond

func TestSaturatingLoadsShareByWeight(t *testing.T) {
	scans := func(owner string, shares int) load {
		return load{tag: Tag{Class: Bulk, Owner: owner}, level: Level{Shares: shares}, streams: 16, step: request}
	}
	reads := func(owner string, level Level) load {
		return load{tag: Tag{Owner: owner}, level: level, streams: 128, step: 5 * request}
	}
	job := func(name string, urgency uint8) load {
		return load{tag: Tag{Class: Maintenance, Owner: name, Urgency: urgency}, streams: 8, step: request}
	}
	with := func(l load, change func(*load)) load { change(&l); return l }
	crowd := func(l *load) { l.streams, l.connections = 1000, 1000 }
	for name, c := range map[string]struct {
		a, b  load
		ratio float64
	}{
		"shares of scans":        {scans("a", 4), scans("b", 1), 4},
		"shares of reads":        {reads("a", Level{Shares: 4}), reads("b", Level{Shares: 1}), 4},
		"a thousand connections": {scans("a", 0), with(scans("b", 0), crowd), 1},
		"hosts of one role":      {with(reads("", Level{}), func(l *load) { l.tag.Client = 1 << portBits }), with(reads("", Level{}), crowd), 1},
		"connections of a host":  {scans("", 0), with(scans("", 0), func(l *load) { l.tag.Client, l.streams = 1, 128 }), 1},
		"rare checkpoints":       {scans("a", 0), with(scans("b", 0), func(l *load) { l.step = 5 * time.Millisecond }), 1},
		"classes":                {reads("", Level{}), scans("", 0), 4},
		"a batch workload":       {reads("a", Level{}), reads("b", Level{Batch: true}), 4},
		"maintenance":            {reads("", Level{}), job("repair", 0), 8},
		"a job that is behind":   {reads("", Level{}), job("repair", MaxUrgency), 1},
		"two jobs":               {job("hints", 3), job("repair", 0), 4},
		"no credit for idleness": {scans("a", 0), with(scans("b", 0), func(l *load) { l.from = simulated / 2 }), 3},
	} {
		for _, cores := range []int{1, 4} {
			a, b := c.a, c.b
			machine{cores: cores}.run(&a, &b)
			near(t, fmt.Sprintf("%s, %d cores: the ratio", name, cores), float64(a.cpu)/float64(b.cpu), c.ratio)
			near(t, fmt.Sprintf("%s, %d cores: the cores in use", name, cores), float64(a.cpu+b.cpu)/float64(simulated), float64(cores))
		}
	}
}

func TestLightClientWaitsForFewSlices(t *testing.T) {
	for _, streams := range []int{2, 128, 1000} {
		heavy := &load{tag: Tag{Class: Bulk}, streams: streams, connections: streams, step: request}
		light := &load{streams: 1, step: request, think: 7 * time.Millisecond}
		if (machine{cores: 1}).run(heavy, light); light.cpu == 0 || light.longestWait > 3*pollEvery {
			t.Errorf("beside %d scans, a read waited for %v", streams, light.longestWait)
		}
	}
}

func TestHolderOfLocksPassesItsRole(t *testing.T) {
	low := Level{Shares: 1}
	others := &load{tag: Tag{Owner: "shop"}, streams: 100, step: 5 * request}
	role := &load{tag: Tag{Owner: "batch"}, level: low, streams: 1000, connections: 1000, step: request}
	holder := &load{tag: Tag{Owner: "batch", Urgency: 1}, level: low, streams: 1, step: request, think: time.Millisecond}
	if (machine{cores: 1}).run(others, role, holder); holder.cpu == 0 || holder.longestWait > 3*pollEvery {
		t.Errorf("the holder waited for %v, and the rest of its role for %v", holder.longestWait, role.longestWait)
	}
}

// A lone client's requests, and the writes of other nodes, never queue.
func TestUnqueuedWorkStarvesNoClass(t *testing.T) {
	for tag, want := range map[Tag]float64{{Class: Bulk}: 1.0 / 5, {Class: Maintenance}: 1.0 / 9, {Class: Maintenance, Urgency: MaxUrgency}: 0.5} {
		for _, bursts := range []bool{false, true} {
			for _, blocksAfter := range []time.Duration{0, request} {
				l := &load{tag: tag, streams: 2, blocksAfter: blocksAfter}
				machine{cores: 1, unqueued: 4 * time.Millisecond, bursts: bursts}.run(l)
				near(t, fmt.Sprintf("the share of %+v, with bursts %t and blocking after %v", tag, bursts, blocksAfter),
					float64(l.cpu)/float64(simulated), want)
			}
		}
	}
}

// Finding an idle core takes time too, and a little work repays little on many cores.
func TestALightLoadLeavesNoDebt(t *testing.T) {
	for _, tag := range []Tag{{}, {Class: Maintenance, Urgency: MaxUrgency}} {
		p := &policy{cores: 64}
		for i := range 10_000 {
			now := time.Duration(i) * 10 * time.Millisecond
			p.hurriedUntil = now + memory
			if p.push(now, &waiter{tag: tag, path: pathOf(tag, Level{}), cost: 3 * request}); p.behind(now) {
				t.Fatalf("%+v: the queue is behind in round %d", tag, i)
			}
			if w := p.round(now, 5*request, nil)[0]; tag.Class != Short {
				p.worked(now, w.cost)
			}
		}
	}
}

func TestTheGuaranteeIsAPartOfTheQuota(t *testing.T) {
	p, tag := &policy{cores: 8, quota: 0.5}, Tag{Class: Maintenance, Urgency: MaxUrgency}
	var now, used time.Duration
	p.push(now, &waiter{tag: tag, path: pathOf(tag, Level{})})
	for ; now < simulated; now += 10 * time.Millisecond {
		p.hurriedUntil = now + memory
		p.push(now, &waiter{tag: tag, path: pathOf(tag, Level{})})
		for _, w := range p.round(now, 10*time.Millisecond, nil) {
			used += w.cost
			p.worked(now, w.cost)
		}
	}
	if cores := float64(used) / float64(now); cores > p.quota*1.05 {
		t.Errorf("tasks use %.2f cores", cores)
	}
}

func TestOneStallMakesNoSliceLonger(t *testing.T) {
	p, tag := &policy{cores: 2, hurriedUntil: simulated}, Tag{Class: Maintenance, Urgency: MaxUrgency}
	for i := range 1000 {
		now, waited := time.Duration(i)*time.Millisecond, request
		if i == 999 {
			waited = 15 * time.Millisecond
		}
		p.hurriedUntil = now + memory
		p.push(now, &waiter{tag: tag, path: pathOf(tag, Level{})})
		slice := p.round(now, waited, nil)[0].cost
		if p.worked(now, slice); slice != p.slice(now) {
			t.Fatalf("slice %d takes %v", i, slice)
		}
	}
}

func TestLoneTaskQueuesOnlyIfItTakesTheLastCore(t *testing.T) {
	for _, c := range []struct{ cores, tasks, want int }{{1, 1, 100}, {2, 1, 0}, {2, 2, 100}, {8, 7, 0}, {8, 8, 100}} {
		p, queued := &policy{cores: c.cores}, 0
		for i := range 120 {
			now := time.Second + quietSlice*time.Duration(i)/time.Duration(c.tasks)
			if p.worked(now, quietSlice); i >= 20 && p.unqueuedSlice(now, false) == 0 {
				queued++
			}
		}
		if queued != c.want {
			t.Errorf("%+v: %d of 100 slices were queued", c, queued)
		}
	}
}

func TestTasksLeaveRequestsAPartOfTheQuota(t *testing.T) {
	p := &policy{cores: 2, quota: 0.5, hurriedUntil: simulated}
	var now, used time.Duration
	for now < simulated {
		now, used = now+pollEvery, used+2*pollEvery
		now += p.quotaPause(now, used)
	}
	near(t, "the part of the quota in use", float64(used)/float64(now)/p.quota, quotaUse)
	if pause := p.quotaPause(now, 2*used); pause != 0 {
		t.Errorf("a node without requests pauses for %v", pause)
	}
}

func TestQueueForgetsIdleClients(t *testing.T) {
	p := &policy{cores: 1}
	for i := range 10_000 {
		now, tag := time.Duration(i)*memory/100, Tag{Owner: fmt.Sprint(i)}
		p.push(now, &waiter{tag: tag, path: pathOf(tag, Level{}), cost: request})
		p.round(now, 0, nil)
	}
	if n := len(p.queue.root.children[0].children); n > 200 {
		t.Errorf("the queue remembers %d roles", n)
	}
}

func TestNewConnectionWaitsForOneTurnOfItsHost(t *testing.T) {
	crowd := &load{streams: 1000, connections: 1000, step: request, think: time.Millisecond}
	heavy := &load{tag: Tag{Client: 2000}, streams: 1, step: 50 * request}
	late := &load{tag: Tag{Client: 3000}, streams: 1, step: request, from: time.Second}
	if (machine{cores: 1}).run(crowd, heavy, late); late.cpu == 0 || late.longestWait > 2100*request {
		t.Errorf("the new connection waited for %v", late.longestWait)
	}
}
