package purge

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// This file explores every state of a small model of purging and reopening: two replicas, one key, a few writes and deletes at any timestamps,
// replicas that lag behind the metadata log, sweeps that take time, hints, and a late copy of any write or repair. The horizon's transitions and
// fences are the real ones (row.Horizon). Three properties hold in every state:
//
//	no resurrection  no replica shows a write that a delete covers, once that delete was purged anywhere, unless the client sent the write after that
//	no lost write    a hint is never ignored
//	convergence      repair from any state makes both replicas show the same, and that is the newest write that no delete covers
//
// Each safeguard is then left out in turn, and the exploration has to find a violation.

type safeguard string

const (
	reopenFirst     safeguard = "a write at or below the horizon reopens the table"
	awaitReopening  safeguard = "a replica applies the reopening before the write"
	fenceStays      safeguard = "a reopening keeps stale copies fenced"
	markTravels     safeguard = "hints carry the epoch of admission"
	markAges        safeguard = "an agreement makes older marks stale"
	sealAwaitsOld   safeguard = "a seal waits for hints at or below it"
	sealAwaitsMarks safeguard = "a seal waits for hints with older marks"
	compareFirst    safeguard = "replicas are compared before an agreement"
	sweepStops      safeguard = "a reopening stops a running sweep"
	repairFenced    safeguard = "a repair from before an agreement is fenced"
	absentRefused   safeguard = "a replica refuses the write of a coordinator that missed a round"
)

// cell is a write or a delete; the zero value is none. Operations are numbered from 1.
type cell struct {
	op, time int8
	deleted  bool
}

func (c cell) merge(o cell) cell {
	if o.time > c.time || o.time == c.time && (o.deleted && !c.deleted || o.deleted == c.deleted && o.op > c.op) {
		return o
	}
	return c
}

// message is a hint, or a copy of a write or of a repair that the network holds back.
type message struct {
	cell
	repair bool
	epoch  int8 // Admitted of a write, Needs of a repair
}

const (
	modelOps     = 4
	modelEntries = 8 // two rounds and their reopenings
)

type modelReplica struct {
	holds    cell
	applied  int8 // epoch
	sweeping int8 // horizon of the running sweep; 0: none
	hint     message
}

type model struct {
	log      [modelEntries + 1]int8 // by epoch: the timestamp of a raise, or reopenEntry
	epoch    int8
	replicas [2]modelReplica
	late     message
	ops      [modelOps]cell
	count    int8
	dead     [modelOps + 1]bool // writes that a purged delete covered
	compared bool               // since the seal
}

const reopenEntry = -1

// raiseFunc is row.Horizon.Raise or row.Horizon.Advance.
type raiseFunc func(row.Horizon, int64, uint64) (row.Horizon, bool)

type explorer struct {
	without   safeguard
	raise     raiseFunc
	horizons  map[[modelEntries + 1]int8]*[modelEntries + 1]row.Horizon
	violation string
	heals     bool // each state is damaged too, and rounds also begin for the tombstones of other keys
}

func (e *explorer) has(s safeguard) bool { return e.without != s }

func (e *explorer) horizon(m *model, epoch int8) row.Horizon {
	all := e.horizons[m.log]
	if all == nil {
		all = &[modelEntries + 1]row.Horizon{row.NoHorizon}
		for i := 1; i <= int(m.epoch); i++ {
			if m.log[i] == reopenEntry {
				all[i] = all[i-1].Reopen(uint64(i))
			} else {
				all[i], _ = e.raise(all[i-1], int64(m.log[i]), uint64(i))
			}
		}
		e.horizons[m.log] = all
	}
	return all[epoch]
}

func (e *explorer) known(m *model, r int) row.Horizon { return e.horizon(m, m.replicas[r].applied) }

// shown is what a replica's reads and repairs see.
func (e *explorer) shown(m *model, r int) cell {
	if c := m.replicas[r].holds; !c.deleted || int64(c.time) > e.known(m, r).Agreed {
		return c
	}
	return cell{}
}

// deliver gives a replica a message, and reports whether it was written.
func (e *explorer) deliver(m *model, r int, msg message) bool {
	to := &m.replicas[r]
	if e.has(awaitReopening) {
		to.applied = max(to.applied, msg.epoch)
	}
	h, admitted := e.known(m, r), uint64(msg.epoch)
	floor := row.NoDeletion
	switch {
	case msg.repair && admitted < h.Epoch && e.has(repairFenced):
		floor = max(h.Agreed, h.Stale(0))
	case msg.repair:
	case !e.has(fenceStays), admitted != 0 && !e.has(markAges):
		floor = h.Sealed
	default:
		floor = max(h.Sealed, h.Stale(admitted))
	}
	if int64(msg.time) <= floor {
		return false
	}
	to.holds = to.holds.merge(msg.cell)
	return true
}

type successor func(what string, next model)

// write lets a client write through an up-to-date coordinator. One replica acknowledges; the other one gets a hint, or misses the write.
func (e *explorer) write(m model, c cell, then successor) {
	h := e.horizon(&m, m.epoch)
	admitted, open := h.Admit(int64(c.time))
	if !open && e.has(reopenFirst) {
		if m.epoch < modelEntries {
			m.epoch++
			m.log[m.epoch], m.compared = reopenEntry, false
			e.write(m, c, then)
		}
		return
	}
	m.ops[m.count] = c
	m.count++
	msg := message{cell: c, epoch: int8(admitted)}
	for r := range m.replicas {
		next := m
		if !e.deliver(&next, r, msg) {
			e.violation = fmt.Sprintf("an acknowledged write %v is ignored", c)
		}
		then("write", next)
		if other := &next.replicas[1-r]; other.hint.op == 0 {
			hinted := next
			hinted.replicas[1-r].hint = msg
			if !e.has(markTravels) {
				hinted.replicas[1-r].hint.epoch = 0
			}
			then("write and hint", hinted)
		}
		if next.late.op == 0 && !c.deleted {
			next.late = msg
			then("write and keep a copy", next)
		}
	}
}

// writeWhileAbsent lets a client write through a coordinator that no round has drained, and that knows any earlier epoch.
// If the replica refuses, the coordinator catches up, which is write.
func (e *explorer) writeWhileAbsent(m model, c cell, then successor) {
	m.ops[m.count] = c
	m.count++
	for epoch := range m.epoch {
		admitted, open := e.horizon(&m, epoch).Admit(int64(c.time))
		for r := 0; open && r < len(m.replicas); r++ {
			if next := m; e.deliver(&next, r, message{cell: c, epoch: int8(admitted)}) {
				then("write while absent", next)
			} else if !e.has(absentRefused) {
				e.violation = fmt.Sprintf("an acknowledged write %v is ignored", c)
			}
		}
	}
}

// repair makes both replicas equal, as a session that the up-to-date leader of a round asks for.
func (e *explorer) repair(m *model) {
	m.replicas[0].applied, m.replicas[1].applied = m.epoch, m.epoch
	both := e.shown(m, 0).merge(e.shown(m, 1))
	for r := range m.replicas {
		m.replicas[r].holds = m.replicas[r].holds.merge(both)
	}
}

func (e *explorer) awaited(h row.Horizon, hint message) bool {
	switch {
	case hint.op == 0:
		return false
	case int64(hint.time) <= h.Closed:
		return e.has(sealAwaitsOld)
	}
	return h.Awaits(int64(hint.time), uint64(hint.epoch)) && e.has(sealAwaitsMarks)
}

// round takes the next stage of a round. Every stage begins with a question that all members answer under the newest epoch.
func (e *explorer) round(m model, then successor) {
	if m.epoch == modelEntries {
		return
	}
	h := e.horizon(&m, m.epoch)
	m.replicas[0].applied, m.replicas[1].applied = m.epoch, m.epoch
	raise := func(what string, to int64) {
		next := m
		next.epoch++
		next.log[next.epoch], next.compared = int8(to), false
		then(what, next)
	}
	switch {
	case h.Agreed == h.Closed && m.replicas[0].sweeping+m.replicas[1].sweeping == 0:
		for _, r := range m.replicas {
			if (r.holds.deleted || e.heals && r.holds.op != 0) && int64(r.holds.time) > h.Closed {
				raise("close", int64(r.holds.time))
			}
		}
	case h.Sealed < h.Closed && !e.awaited(h, m.replicas[0].hint) && !e.awaited(h, m.replicas[1].hint):
		raise("seal", h.Closed)
	case h.Agreed < h.Sealed && (m.compared || !e.has(compareFirst)):
		raise("agree", h.Sealed)
	case h.Agreed < h.Sealed:
		e.repair(&m)
		m.compared = true
		then("compare", m)
	}
}

// replica takes each step that one replica can.
func (e *explorer) replica(m model, r int, then successor) {
	now, h := m.replicas[r], e.known(&m, r)
	try := func(what string, enabled bool, do func(next *model, own *modelReplica)) {
		if enabled {
			next := m
			do(&next, &next.replicas[r])
			then(what, next)
		}
	}
	try("learn", now.applied < m.epoch, func(_ *model, own *modelReplica) { own.applied++ })
	try("hint", now.hint.op != 0, func(next *model, own *modelReplica) {
		if own.hint = (message{}); !e.deliver(next, r, now.hint) {
			e.violation = fmt.Sprintf("the hint %v is ignored", now.hint)
		}
	})
	try("late copy", m.late.op != 0, func(next *model, _ *modelReplica) { e.deliver(next, r, m.late) })
	try("read for a repair", m.late.op == 0 && now.holds.op != 0 && !now.holds.deleted, func(next *model, _ *modelReplica) {
		next.late = message{cell: now.holds, repair: true, epoch: int8(h.Needs())}
	})
	try("begin a sweep", now.sweeping == 0 && h.Agreed > 0, func(_ *model, own *modelReplica) { own.sweeping = int8(h.Agreed) })
	try("end the sweep", now.sweeping != 0, func(next *model, own *modelReplica) {
		own.sweeping = 0
		if !now.holds.deleted || now.holds.time > now.sweeping || h.Agreed < int64(now.sweeping) && e.has(sweepStops) {
			return
		}
		own.holds = cell{}
		for _, w := range m.ops[:now.holds.op] {
			next.dead[w.op] = next.dead[w.op] || !w.deleted && w.time <= now.holds.time
		}
	})
}

// check holds a state against the properties.
func (e *explorer) check(m model) {
	e.repair(&m)
	got := e.shown(&m, 0)
	if got != e.shown(&m, 1) && (got.op != 0 && !got.deleted || !m.replicas[1].holds.deleted) {
		e.violation = "repair leaves the replicas different"
	}
	if got.op != 0 && !got.deleted && m.dead[got.op] {
		e.violation = fmt.Sprintf("the deleted write %v is back", got)
	}
	for _, w := range m.ops[:m.count] {
		covers := func(o cell) bool { return o.op != w.op && o.time >= w.time }
		if !w.deleted && got != w && !slices.ContainsFunc(m.ops[:m.count], covers) {
			e.violation = fmt.Sprintf("the write %v is lost", w)
		}
	}
}

// explore visits all states of a client's script, breadth first. It returns their number, and the shortest way to a violation.
func explore(raise raiseFunc, without safeguard, script []cell) (states int, violation string) {
	return (&explorer{without: without, raise: raise}).explore(script)
}

func (e *explorer) explore(script []cell) (states int, violation string) {
	type visit struct {
		model
		parent int
		what   string
	}
	e.horizons = map[[modelEntries + 1]int8]*[modelEntries + 1]row.Horizon{}
	queue, seen := []visit{{}}, map[model]bool{{}: true}
	for at := 0; at < len(queue); at++ {
		m := queue[at].model
		then := func(what string, next model) {
			if !seen[next] {
				seen[next] = true
				queue = append(queue, visit{next, at, what})
			}
		}
		e.check(m)
		if e.heals {
			e.checkHealing(m)
		}
		if int(m.count) < len(script) {
			c := script[m.count]
			c.op = m.count + 1
			e.write(m, c, then)
			e.writeWhileAbsent(m, c, then)
		}
		e.round(m, then)
		e.replica(m, 0, then)
		e.replica(m, 1, then)
		if e.violation != "" {
			var steps []string
			for ; at > 0; at = queue[at].parent {
				steps = append(steps, queue[at].what)
			}
			slices.Reverse(steps)
			return len(queue), fmt.Sprintf("%s, with the script %v after: %s", e.violation, script, strings.Join(steps, ", "))
		}
	}
	return len(queue), ""
}

// scripts are all mixed orders of three writes and deletes at two timestamps, two that need a third timestamp, and one that reopens twice.
func scripts() (all [][]cell) {
	choices := []cell{{time: 1}, {time: 2}, {time: 1, deleted: true}, {time: 2, deleted: true}}
	for i := range 4 * 4 * 4 {
		script := []cell{choices[i%4], choices[i/4%4], choices[i/16]}
		if script[0].deleted != script[1].deleted || script[1].deleted != script[2].deleted {
			all = append(all, script)
		}
	}
	return append(all,
		[]cell{{time: 3, deleted: true}, {time: 2}, {time: 1, deleted: true}},
		[]cell{{time: 3, deleted: true}, {time: 1, deleted: true}, {time: 2}},
		[]cell{{time: 2, deleted: true}, {time: 2}, {time: 2, deleted: true}, {time: 1}})
}

func TestModelOfReopening(t *testing.T) {
	testscale.RequireCIOrRace(t)
	total := 0
	for _, script := range scripts() {
		for _, raise := range []raiseFunc{row.Horizon.Raise, row.Horizon.Advance} {
			states, violation := explore(raise, "", script)
			if total += states; violation != "" {
				t.Fatal(violation)
			}
		}
	}
	t.Logf("%d states", total)
}

func TestModelNeedsEachSafeguard(t *testing.T) {
	write1, write2 := cell{time: 1}, cell{time: 2}
	delete1, delete2 := cell{time: 1, deleted: true}, cell{time: 2, deleted: true}
	for without, script := range map[safeguard][]cell{
		reopenFirst:     {delete2, write1},
		awaitReopening:  {delete2, write1},
		fenceStays:      {write2, delete2, write1},
		markTravels:     {delete2, write1},
		markAges:        {delete2, write2, delete2, write1},
		sealAwaitsOld:   {write1, delete2},
		sealAwaitsMarks: {delete2, delete1, write2},
		compareFirst:    {write1, delete2},
		sweepStops:      {delete2, write1, delete1},
		absentRefused:   {delete2, write1},
		repairFenced:    {write1, delete2},
	} {
		if _, violation := explore(row.Horizon.Advance, without, script); violation == "" {
			t.Errorf("nothing goes wrong without the safeguard %q", without)
		} else {
			t.Logf("without %q: %s", without, violation)
		}
	}
}
