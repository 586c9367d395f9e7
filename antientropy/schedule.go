package antientropy

import (
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// taskKey names a range of a table by where it starts.
type taskKey struct {
	table row.StorageID
	start vnodes.Boundary
}

// task is one range of one table that this node owns with others.
type task struct {
	key       taskKey
	table     *schema.Table
	rng       vnodes.Range
	owners    []*vnodes.Node // ring order, this node among them
	record    Record
	adopted   time.Time       // when this process learned of the range and its replicas
	cost      Cost            // of the record's session, if this node drove it
	equal     stream.Stamps   // behind which that session found all owners equal; nil: it didn't
	tried     time.Time       // when this node last drove it, also in vain
	urgent    time.Time       // from when on it comes first; zero: it doesn't
	latest    time.Time       // the newest suspicion: only a session that began since settles it
	rest      time.Time       // until when no suspicion makes it urgent
	caughtUp  time.Time       // when its suspected replicas were last compared alone
	missed    []vnodes.HostID // the replicas that its last session left out, until they have caught up
	missedAt  stream.Stamp    // this node's, from before that session
	failed    bool            // its next session has to include all replicas
	busy      bool            // in a session or a survey
	unsettled bool            // by a survey: it waits for its session
	mine      bool            // this node drives it, as of the agenda's view of who is up
	at        [2]int          // where it lies in the agenda's queues, from 1; 0: not there

	servedCall uint64 // the last call of Agree that came before a session which read the range and succeeded
}

// suspect makes a task urgent from a moment on. A suspicion that comes while another waits doesn't put it off, or an owner that loses hints all the time
// would keep its ranges from ever being compared.
func (t *task) suspect(at time.Time) {
	due := at
	if due.Before(t.rest) {
		due = t.rest
	}
	if t.urgent.IsZero() || due.Before(t.urgent) {
		t.urgent = due
	}
	if t.latest.Before(at) {
		t.latest = at
	}
}

// settled takes a task's urgency away, if a session began since it was due. What was suspected since comes again, after a pause.
func (t *task) settled(begun time.Time, pause time.Duration) {
	if t.urgent.IsZero() || begun.Before(t.urgent) {
		return
	}
	t.urgent = time.Time{}
	if begun.Before(t.latest) {
		t.rest = begun.Add(pause)
		t.suspect(t.latest)
	}
}

// last is when a task was last compared or tried.
func (t *task) last() time.Time {
	if t.tried.After(t.record.Compared) {
		return t.tried
	}
	return t.record.Compared
}

// drives reports whether a node is the first live owner.
func (t *task) drives(id vnodes.HostID, alive func(vnodes.HostID) bool) bool {
	for _, n := range t.owners {
		if alive(n.ID) {
			return n.ID == id
		}
	}
	return false
}

const (
	// idleWait is how often a node looks whether the ring or the schema changed what it has to do.
	idleWait = 5 * time.Second
	// share of the target that a round takes, in quarters: what is left is for ranges that have to be tried again.
	roundQuarters = 3
	// lateEighths of the target is how long a range waits at most for the gaps between turns. Large ranges take longer
	// than their gaps, so the small ones must make up for that.
	lateEighths = 7
	// forget is how long a suspicion is kept for tasks that come into being later.
	forget = time.Hour
)

// refresh brings the tasks up to the newest view. Ranges that move have none: who joins or leaves streams them.
func (r *Repairer) refresh() {
	view := r.View()
	r.mu.Lock()
	defer r.mu.Unlock()
	before, loaded := r.mu.view, r.mu.loaded
	if loaded && view.Epoch == before.Epoch {
		return
	}
	r.mu.view, r.mu.loaded = view, true
	if loaded && r.mu.records == nil && view.Ring == before.Ring && !before.Catalog.Moving() && !view.Catalog.Moving() {
		r.refreshTables(before.Catalog, view)
		return
	}
	old := r.mu.tasks
	r.mu.tasks = map[taskKey]*task{}
	r.mu.agenda.owners = map[vnodes.HostID]bool{}
	for _, ks := range view.Catalog.Placed(view.Ring) {
		for _, rr := range r.sharedRanges(view.Ring, ks.Replication) {
			for _, n := range rr.Replicas.Old {
				r.mu.agenda.owners[n.ID] = r.Alive(n.ID)
			}
			for t := range ks.Tables.All() {
				r.adopt(old, newTask(t, rr))
			}
		}
	}
	for k := range old {
		if r.mu.tasks[k] == nil {
			r.mu.dirty[k] = true
		}
	}
	for k := range r.mu.records {
		if r.mu.tasks[k] == nil && view.Epoch > 0 && len(view.Ring.Nodes()) > 0 {
			r.mu.dirty[k] = true // its table or range is gone
		}
	}
	if len(view.Ring.Nodes()) > 0 {
		r.mu.records = nil
	}
	r.mu.agenda.fill(r.mu.tasks, r.Self)
}

// refreshTables is refresh where only tables have changed. It leaves the tasks of the other tables alone. REQUIRES: mu.
func (r *Repairer) refreshTables(before *schema.Catalog, view stream.View) {
	a := &r.mu.agenda
	for was, is := range view.Catalog.ChangesSince(before) {
		old := map[taskKey]*task{}
		for _, rr := range r.rangesOf(before, was, view.Ring) {
			key := taskKey{was.Storage, rr.Range.Lower()}
			if t := r.mu.tasks[key]; t != nil {
				old[key], t.mine = t, false
				a.place(t)
				delete(r.mu.tasks, key)
			}
		}
		for _, rr := range r.rangesOf(view.Catalog, is, view.Ring) {
			for _, n := range rr.Replicas.Old {
				if _, known := a.owners[n.ID]; !known { // else notice sees whether it has come up or gone down
					a.owners[n.ID] = r.Alive(n.ID)
				}
			}
			t := r.adopt(old, newTask(is, rr))
			t.mine = t.drives(r.Self, a.up)
			a.place(t)
		}
		for key := range old {
			if r.mu.tasks[key] == nil {
				r.mu.dirty[key] = true
			}
		}
	}
}

// rangesOf returns the sharedRanges of one of a catalog's tables, which may be nil.
func (r *Repairer) rangesOf(c *schema.Catalog, t *schema.Table, ring *vnodes.Ring) []*vnodes.RangeReplicas {
	if t == nil {
		return nil
	}
	return r.sharedRanges(ring, c.ReplicationOf(t, ring))
}

// sharedRanges returns the ranges that this node owns with others, and that don't move.
func (r *Repairer) sharedRanges(ring *vnodes.Ring, rep vnodes.Replication) (shared []*vnodes.RangeReplicas) {
	ranges := ring.Place(rep).Ranges()
	for i := range ranges {
		if rr := &ranges[i]; !rr.Replicas.Moving() && len(rr.Replicas.Old) > 1 && rr.Replicas.Contains(r.Self) {
			shared = append(shared, rr)
		}
	}
	return shared
}

func newTask(t *schema.Table, rr *vnodes.RangeReplicas) *task {
	return &task{key: taskKey{t.Storage, rr.Range.Lower()}, table: t, rng: rr.Range, owners: rr.Replicas.Old}
}

// adopt makes a task, with what is known of its range. REQUIRES: mu.
func (r *Repairer) adopt(old map[taskKey]*task, t *task) *task {
	t.adopted = r.Now()
	t.record = Record{Table: t.key.table, Range: t.rng, Owners: ownersOf(t.owners)}
	if before := old[t.key]; before != nil && before.rng == t.rng && sameOwners(before.owners, t.owners) {
		t = before // the very one: a job or a session may be at it
	} else if rec, ok := r.mu.records[t.key]; ok && rec.Range == t.rng && rec.Owners == t.record.Owners {
		t.record = rec
	}
	for id, at := range r.mu.suspects {
		if t.owned(id) && t.record.Compared.Before(at) {
			t.suspect(at)
		}
	}
	r.mu.tasks[t.key] = t
	return t
}

func (t *task) owned(id vnodes.HostID) bool {
	return vnodes.Includes(t.owners, id)
}

func sameOwners(a, b []*vnodes.Node) bool {
	return slices.EqualFunc(a, b, func(x, y *vnodes.Node) bool { return x.ID == y.ID })
}

// Suspect has the ranges of a node looked at first: it was away, or hints for it were lost. While it is down nothing can be done for it, and it is suspected
// when it comes up.
func (r *Repairer) Suspect(id vnodes.HostID) {
	if id != r.Self && !r.Alive(id) {
		return
	}
	r.refresh()
	at := r.Now().Add(r.Grace)
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, since := range r.mu.suspects {
		if at.Sub(since) > forget {
			delete(r.mu.suspects, other)
		}
	}
	r.mu.suspects[id] = at
	if _, shares := r.mu.agenda.owners[id]; !shares {
		return
	}
	for _, t := range r.mu.tasks {
		if t.owned(id) {
			t.suspect(at)
			r.place(t)
		}
	}
	background.Signal(r.wake)
}

// suspectTries is how often a node is told of a suspicion, which may get lost on the way.
const suspectTries = 3

// LostHints is Suspect where hints for a node were lost, which only their holder knows: whoever drives the node's ranges is told, itself, too.
func (r *Repairer) LostHints(id vnodes.HostID) {
	r.Suspect(id)
	body, err := stream.EncodeSuspect(id)
	if err != nil {
		return // there is nothing in it that can't be encoded
	}
	view := r.View()
	drivers := r.driversOf(view, id)
	for _, n := range view.Ring.Nodes() {
		if n.ID != r.Self && drivers[n.ID] { // who is not up looks at its ranges, and others at it, when it comes up
			r.tellSuspect(r.Peer(n), body, suspectTries)
		}
	}
}

func (r *Repairer) tellSuspect(to rpc.Peer, body []byte, tries int) {
	r.Transport.Send(&rpc.Call{To: to, Verb: rpc.VerbRepair, Body: body, Timeout: recordTimeout, Done: func(_ []byte, err error) {
		if errors.Is(err, rpc.ErrTimeout) && tries > 1 {
			r.tellSuspect(to, body, tries-1)
		}
	}})
}

// next takes the task to do now, or says how long to wait. Urgent ones come first, as they became due, then by the time of their last comparison, spread over
// the target; an ordinary one that is due gets every second turn, or it would never be compared where others keep failing slowly.
func (r *Repairer) next() (best *task, wait time.Duration) {
	r.refresh()
	now := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notice()
	oldest := r.mu.agenda.byAge.first()
	if oldest == nil {
		return nil, idleWait
	}
	wait = idleWait
	if best = r.mu.agenda.byUrgency.first(); best != nil && best.urgent.After(now) {
		best, wait = nil, min(wait, best.urgent.Sub(now))
	}
	gap := r.gap(r.mu.agenda.byAge.Len())
	if r.mu.nextAt.IsZero() || r.mu.nextAt.Sub(now) > max(gap, r.surveyEvery()) {
		r.mu.nextAt = now.Add(gap)
	}
	d := r.mu.nextAt.Sub(now)
	if oldest.urgent.IsZero() && oldest.lag(now) > r.Target/8*lateEighths {
		d = 0
	}
	switch {
	case best == nil && d > 0:
		return nil, min(wait, d)
	case best == nil || d <= 0 && r.mu.urgent:
		best, r.mu.nextAt, r.mu.urgent = oldest, now.Add(gap), false
	default:
		r.mu.urgent = true
	}
	best.busy = true
	r.place(best)
	return best, 0
}

// gap returns the time between the ordinary turns of so many tasks.
func (r *Repairer) gap(tasks int) time.Duration {
	return max(r.Target*roundQuarters/4/time.Duration(tasks), 1)
}

// notice makes the agenda anew if an owner came up or went down. REQUIRES: mu.
func (r *Repairer) notice() {
	changed := false
	for id, up := range r.mu.agenda.owners {
		if now := r.Alive(id); now != up {
			r.mu.agenda.owners[id], changed = now, true
		}
	}
	if changed {
		r.mu.agenda.fill(r.mu.tasks, r.Self)
	}
}

// place puts a task that changed where it belongs; one that the ring or the schema ended lies nowhere any more. REQUIRES: mu.
func (r *Repairer) place(t *task) {
	if r.mu.tasks[t.key] == t {
		r.mu.agenda.place(t)
	}
}

// before orders tasks: longest not compared first; the rest makes the order total, so that a simulation repeats.
func (t *task) before(o *task) bool {
	switch {
	case !t.last().Equal(o.last()):
		return t.last().Before(o.last())
	case t.key.table != o.key.table:
		return t.key.table < o.key.table
	}
	return t.key.start.Less(o.key.start)
}

// peersOf splits a task's other owners into those that are up and those that aren't. The peers of this datacenter come
// first, so that only what none of them has is fetched from afar.
func (r *Repairer) peersOf(t *task) (up []stream.Peer, down []*vnodes.Node) {
	var here string
	for _, n := range t.owners {
		if n.ID == r.Self {
			here = n.DC
		}
	}
	var distant []stream.Peer
	for _, n := range t.owners {
		switch {
		case n.ID == r.Self:
		case !r.Alive(n.ID):
			down = append(down, n)
		case n.DC == here:
			up = append(up, stream.Peer{ID: n.ID, Addr: r.Peer(n)})
		default:
			distant = append(distant, stream.Peer{ID: n.ID, Addr: r.Peer(n), Distant: true, DC: n.DC})
		}
	}
	return append(up, distant...), down
}
