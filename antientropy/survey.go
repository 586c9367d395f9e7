package antientropy

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxSurveyed bounds the tasks of one survey.
var maxSurveyed = sizes.Vary("antientropy.maxSurveyed", 4096, 16)

// surveyEvery is how much of the schedule's future an ordinary turn may survey at once.
func (r *Repairer) surveyEvery() time.Duration { return min(time.Minute, r.Target/100) }

// surveyTurn surveys the task that next just gave, together with those that would follow it. It returns false if the task
// needs a session instead: it would be alone, or a survey has not settled it.
func (r *Repairer) surveyTurn(ctx context.Context, first *task) bool {
	tasks, gap := r.claimFollowers(first)
	if len(tasks) == 0 {
		return false
	}
	settled := 0
	rest := r.surveyClaimed(ctx, append(tasks, first), func(*task, error) { settled++ })
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range rest {
		t.unsettled = true
	}
	r.mu.nextAt = r.mu.nextAt.Add(gap * time.Duration(settled-1)) // each task that is left takes a turn of its own
	return true
}

// claimFollowers claims the tasks that are surveyed with the first: on an urgent turn the urgent ones that are due, and
// otherwise those whose turns come soon. gap is the part of the schedule that each takes.
func (r *Repairer) claimFollowers(first *task) (tasks []*task, gap time.Duration) {
	now := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	queue, most := &r.mu.agenda.byUrgency, maxSurveyed
	if !r.mu.urgent {
		queue, gap = &r.mu.agenda.byAge, r.gap(r.mu.agenda.byAge.Len()+1)
		most = int(min(r.surveyEvery()/gap, time.Duration(maxSurveyed)))
	}
	wanted := func(t *task) bool { return !t.unsettled && (t.equal == nil || r.mu.urgent) } // stamps are cheaper
	if !wanted(first) {
		return nil, 0
	}
	var passed []*task
	for range most - 1 {
		t := queue.first()
		if t == nil || r.mu.urgent && t.urgent.After(now) {
			break
		}
		t.busy = true
		if r.place(t); wanted(t) && len(r.suspectedPeers(t)) == 0 {
			tasks = append(tasks, t)
		} else {
			passed = append(passed, t)
		}
	}
	r.release(passed)
	return tasks, gap
}

// release ends the claims of tasks that were not compared. REQUIRES: mu.
func (r *Repairer) release(tasks []*task) {
	for _, t := range tasks {
		t.busy = false
		r.place(t)
	}
}

// surveyAll is surveyClaimed for any number of tasks that are not claimed. Busy ones are among the rest.
func (r *Repairer) surveyAll(ctx context.Context, tasks []*task, settled func(*task, error)) (rest []*task) {
	for some := range slices.Chunk(tasks, maxSurveyed) {
		var claimed []*task
		for _, t := range some {
			if r.claim(t) {
				claimed = append(claimed, t)
			} else {
				rest = append(rest, t)
			}
		}
		rest = append(rest, r.surveyClaimed(ctx, claimed, settled)...)
	}
	return rest
}

// surveyed is a task in a survey.
type surveyed struct {
	*task
	stamp stream.Stamp // this node's, from before the survey
	own   stream.Summary
	peers []stream.Peer
	down  []*vnodes.Node
	same  int // peers that hold what this node does
}

// surveyClaimed compares tasks by a survey, and releases them. A task whose live owners are equal ends as after a session
// that found no difference, and settled is called with that session's error. The rest need sessions.
func (r *Repairer) surveyClaimed(ctx context.Context, tasks []*task, settled func(*task, error)) (rest []*task) {
	begun := r.Now()
	survey, all := r.newSurvey(tasks, begun)
	shared := slices.DeleteFunc(slices.Clone(all), func(s *surveyed) bool { return len(s.peers) == 0 })
	for i, own := range survey.Own(ctx, rangesOf(shared)) {
		shared[i].own = own
	}
	surveyPeers(ctx, survey, slices.DeleteFunc(shared, func(s *surveyed) bool { return !s.own.Small }))
	done := make(map[*task]bool, len(all))
	records := map[rpc.Peer][][]byte{}
	for _, s := range all {
		if s.same < len(s.peers) {
			continue
		}
		out := &stream.Outcome{Items: s.own.Items, Scanned: s.own.Bytes, Stamp: s.stamp}
		var err error
		if len(s.down) > 0 {
			err = r.failure(out, s.down)
		}
		r.mu.Lock()
		s.unsettled, s.equal = false, nil
		r.keep(s.task, out, begun, len(s.down) > 0, false, err)
		record := s.record.Append(nil)
		r.mu.Unlock()
		r.count(out, err == nil, err == nil)
		for i := 0; err == nil && i < len(s.peers); i++ {
			records[s.peers[i].Addr] = append(records[s.peers[i].Addr], record)
		}
		done[s.task] = true
		settled(s.task, err)
	}
	r.mu.Lock()
	r.release(tasks)
	r.mu.Unlock()
	for peer, list := range records {
		if body, err := stream.EncodeRecords(survey.Needs, survey.Ring, tasks[0].key.table, list); err == nil {
			r.Transport.Send(&rpc.Call{To: peer, Verb: rpc.VerbRepair, Body: body, Timeout: recordTimeout, Done: func([]byte, error) {}})
		}
	}
	return slices.DeleteFunc(slices.Clone(tasks), func(t *task) bool { return done[t] })
}

// newSurvey returns a survey under the newest view, and those of the tasks that it may compare.
func (r *Repairer) newSurvey(tasks []*task, begun time.Time) (*stream.RangeSurvey, []*surveyed) {
	r.refresh()
	r.mu.Lock()
	view := r.mu.view
	tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *task) bool { return r.mu.tasks[t.key] != t })
	r.mu.Unlock()
	survey := &stream.RangeSurvey{
		Needs: view.Ring.Epoch(), Ring: view.Ring.Epoch(), Now: begun.Unix(), Store: r.Store, Transport: r.Transport, Pace: r.pace,
	}
	all := make([]*surveyed, 0, len(tasks))
	for _, t := range tasks {
		if stamp, err := r.stamp(t.key.table, t.rng); err == nil && !r.Pending(t.key.table) { // a session reports the error
			survey.Needs = max(survey.Needs, t.table.Epoch, view.Horizons.Of(t.key.table).Needs())
			peers, down := r.peersOf(t)
			all = append(all, &surveyed{task: t, stamp: stamp, peers: peers, down: down})
		}
	}
	return survey, all
}

// surveyPeers surveys all live owners at once, and counts those that are equal to this node.
func surveyPeers(ctx context.Context, survey *stream.RangeSurvey, all []*surveyed) {
	shared := map[rpc.Peer][]*surveyed{}
	for _, s := range all {
		for _, p := range s.peers {
			shared[p.Addr] = append(shared[p.Addr], s)
		}
	}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for peer, some := range shared {
		asked.Go(func() {
			found := survey.Of(ctx, peer, rangesOf(some))
			mu.Lock()
			defer mu.Unlock()
			for i, s := range some {
				if s.own.Equal(found[i]) {
					s.same++
				}
			}
		})
	}
	asked.Wait()
}

func rangesOf(all []*surveyed) []stream.TableRange {
	ranges := make([]stream.TableRange, len(all))
	for i, s := range all {
		ranges[i] = stream.TableRange{Table: s.key.table, Range: s.rng}
	}
	return ranges
}

// Survey returns a survey of ranges that move, under the ring of an epoch. needs is the newest epoch of their tables.
func (r *Repairer) Survey(ring, needs uint64) *stream.RangeSurvey {
	return &stream.RangeSurvey{Needs: max(ring, needs), Ring: ring, Now: r.Now().Unix(), Store: r.Store,
		Transport: r.Transport, Urgent: true}
}

// Exchange makes this node and another equal in a range that moves, under the ring of an epoch. Where it gives no error, all that the other held when it began is durable here. It goes
// as fast as both can.
func (r *Repairer) Exchange(ctx context.Context, t *schema.Table, span vnodes.Range, ring uint64, with *vnodes.Node) error {
	// The session has no Now, so that a wrong clock strips no value from the rows that move.
	s := stream.Session{
		Table: t.Storage, Range: span, Needs: max(ring, t.Epoch), Ring: ring, Store: r.Store, Transport: r.Transport, Apply: r.Apply,
		Urgent: true, Ordered: t.Ordered != nil,
	}
	out, err := s.Run(ctx, []stream.Peer{{ID: with.ID, Addr: r.Peer(with)}})
	if err != nil {
		return err
	}
	return out.Failed[with.ID]
}
