package locks

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes"
)

// ID names an owner or a claim. The numbers of a node differ from process to process.
type ID struct {
	Node   vnodes.HostID
	Number uint64
}

func (id ID) compare(other ID) int {
	return cmp.Or(slices.Compare(id.Node[:], other.Node[:]), cmp.Compare(id.Number, other.Number))
}

// Session is who owns a lock.
type Session struct {
	ID  ID
	PID int32 // of a PostgreSQL connection; 0: none
}

// Policy says what a request does about a lock that is taken. Only append to this list: it is on the wire.
type Policy uint8

// The policies.
const (
	Wait Policy = iota
	NoWait
	SkipLocked
	// outwait waits only for the claims that the host had before, and holds up no claim. See Owner.AwaitWriters.
	outwait
)

// claimRequest asks a host for some locks, in their order. Sending it again asks how far it has come.
type claimRequest struct {
	ID     ID
	Owner  Session
	Mode   Mode
	Policy Policy
	Names  []string
	Since  int64 // when the owner began the request, in microseconds; it differs for each of its requests
	// Brief says that the owner will soon give up waiting, so the wait is part of no deadlock.
	Brief bool `msgpack:",omitempty"`
}

// claimAnswer is the state of a claim.
type claimAnswer struct {
	Waiting bool
	Refused []int // the places of the names that NoWait or SkipLocked did not get
}

// claim is a request at its host.
type claim struct {
	claimRequest
	next    int // the names before it are held or refused
	refused []int
	arrival uint64 // see table.arrivals
	renewed time.Time
	reply   func(claimAnswer) // nil: nobody waits for an answer
}

func (c *claim) waiting() bool { return c.next < len(c.Names) }

func (c *claim) conflicts(other *claim) bool {
	if other.Policy == outwait || c.Policy == outwait && other.arrival > c.arrival {
		return false
	}
	return c.Owner.ID != other.Owner.ID && c.Mode.conflicts(other.Mode)
}

// queue is the state of one lock.
type queue struct {
	holders, waiters []*claim
	room             [2]*claim // of holders
}

// table has the locks that a node hosts. It is safe for concurrent use, and its methods don't block.
//
// Invariants:
//  1. No two holders of a lock conflict, except as admitSoleWriters and adopt allow.
//  2. A waiter conflicts with a holder, or with a waiter before it.
type table struct {
	mu     sync.Mutex
	queues map[string]*queue
	claims map[ID]*claim
	ready  []func() // answers that unlock sends

	arrivals uint64 // numbers the claims
}

func newTable() *table { return &table{queues: map[string]*queue{}, claims: map[ID]*claim{}} }

func (t *table) unlock() {
	ready := t.ready
	t.ready = nil
	t.mu.Unlock()
	for _, send := range ready {
		send()
	}
}

// answer REQUIRES: mu is held.
func (t *table) answer(c *claim) {
	if reply := c.reply; reply != nil {
		a := claimAnswer{Waiting: c.waiting(), Refused: c.refused}
		c.reply, t.ready = nil, append(t.ready, func() { reply(a) })
	}
}

// acquire calls reply once: when the claim has its locks, or else at the next tick.
func (t *table) acquire(r *claimRequest, now time.Time, reply func(claimAnswer)) {
	t.mu.Lock()
	defer t.unlock()
	c := t.claimOf(r)
	t.answer(c)
	if c.renewed, c.reply = now, reply; !c.waiting() {
		t.answer(c)
	}
}

// try is acquire for this node's own claims, which have no lease. It returns at once, and a claim that waits stays queued.
func (t *table) try(r *claimRequest) claimAnswer {
	t.mu.Lock()
	defer t.unlock()
	c := t.claimOf(r)
	return claimAnswer{Waiting: c.waiting(), Refused: c.refused}
}

// claimOf returns the claim of a request, and begins it if it is new. REQUIRES: mu is held.
func (t *table) claimOf(r *claimRequest) *claim {
	c := t.claims[r.ID]
	if c == nil {
		t.arrivals++
		c = &claim{claimRequest: *r, arrival: t.arrivals}
		t.claims[r.ID] = c
		t.advance(c)
	}
	return c
}

// queueOf REQUIRES: mu is held.
func (t *table) queueOf(name string) *queue {
	q := t.queues[name]
	if q == nil {
		q = &queue{}
		q.holders = q.room[:0]
		t.queues[name] = q
	}
	return q
}

// adopt records row locks that other hosts have granted. A conflicting holder here does not prevent that: its request
// has yet to pass those hosts, or else a failure has given the row two holders and COMMIT decides between them.
func (t *table) adopt(copies []claimRequest, now time.Time) {
	t.mu.Lock()
	defer t.unlock()
	for _, r := range copies {
		if t.claims[r.ID] != nil {
			continue
		}
		c := &claim{claimRequest: r, next: len(r.Names), renewed: now}
		t.claims[r.ID] = c
		for _, name := range r.Names {
			q := t.queueOf(name)
			q.holders = append(q.holders, c)
		}
	}
}

// guests returns the claims of other nodes.
func (t *table) guests(self vnodes.HostID) []*claim {
	t.mu.Lock()
	defer t.unlock()
	return t.sorted(func(c *claim) bool { return c.ID.Node != self })
}

func (t *table) has(c *claim) bool {
	t.mu.Lock()
	defer t.unlock()
	return t.claims[c.ID] != nil
}

// advance takes a claim's next locks until it has to wait. REQUIRES: mu is held.
func (t *table) advance(c *claim) {
	for ; c.waiting(); c.next++ {
		q := t.queueOf(c.Names[c.next])
		place := q.placeOf(c)
		switch {
		case !q.blocks(c, place):
			q.holders = append(q.holders, c)
		case c.Policy == Wait, c.Policy == outwait:
			q.waiters = slices.Insert(q.waiters, place, c)
			return
		default:
			c.refused = append(c.refused, c.next)
		}
	}
	t.answer(c)
}

// placeOf returns where a claim enters the queue: before the waiters that may be waiting for its owner.
func (q *queue) placeOf(c *claim) int {
	onlyKeys := func(other *claim) bool { return isRow(c.Names[c.next]) && other.Mode.keepsOnlyKeys() }
	place, free := len(q.waiters), true
	for _, h := range q.holders {
		free = free && onlyKeys(h) && !c.conflicts(h)
		if h.Owner.ID != c.Owner.ID {
			continue
		}
		if !onlyKeys(h) {
			return 0
		}
		if i := slices.IndexFunc(q.waiters[:place], h.conflicts); i >= 0 { // the many children of a row update it in turn
			place = i
		}
	}
	// As in PostgreSQL, children and updates never hold each other up, and a shared row lock waits only for holders.
	ofRow := isRow(c.Names[c.next])
	if free && len(q.holders) > 0 || (onlyKeys(c) || ofRow && c.Mode == Share) && !q.blocks(c, 0) {
		return 0
	}
	for !ofRow && place > 0 && c.Policy == Wait && q.passes(c, q.waiters[place-1]) { // requests that yield keep their order
		place--
	}
	return place
}

// passes reports whether a claim for one lock goes before a waiter: a newer one in the same mode, which holds nothing.
func (q *queue) passes(c, waiter *claim) bool {
	holds := slices.ContainsFunc(q.holders, func(h *claim) bool { return h.Owner.ID == waiter.Owner.ID })
	return len(c.Names) == 1 && c.Mode == waiter.Mode && c.Since < waiter.Since && !holds
}

// blocks reports whether a claim at some place in the queue has to wait.
func (q *queue) blocks(c *claim, place int) bool {
	return slices.ContainsFunc(q.holders, c.conflicts) || slices.ContainsFunc(q.waiters[:place], c.conflicts)
}

// release ends claims, whether they hold or wait. It ignores those that it doesn't know.
func (t *table) release(ids []ID) {
	t.mu.Lock()
	defer t.unlock()
	for _, id := range ids {
		if c := t.claims[id]; c != nil {
			t.remove(c)
		}
	}
}

// remove REQUIRES: mu is held.
func (t *table) remove(c *claim) {
	delete(t.claims, c.ID)
	t.answer(c)
	same := func(other *claim) bool { return other == c }
	for _, name := range c.Names[:min(c.next+1, len(c.Names))] {
		q := t.queues[name]
		if q == nil {
			continue
		}
		q.holders, q.waiters = slices.DeleteFunc(q.holders, same), slices.DeleteFunc(q.waiters, same)
		for i := 0; i < len(q.waiters); i++ {
			if !q.blocks(q.waiters[i], i) {
				t.grant(q, i)
				i--
			}
		}
		if len(q.holders)+len(q.waiters) == 0 {
			delete(t.queues, name)
		}
	}
}

// renew extends the leases of claims, and returns those that the table doesn't have.
func (t *table) renew(ids []ID, now time.Time) (unknown []ID) {
	t.mu.Lock()
	defer t.unlock()
	for _, id := range ids {
		if c := t.claims[id]; c != nil {
			c.renewed = now
		} else {
			unknown = append(unknown, id)
		}
	}
	return unknown
}

// tick removes the claims of other nodes whose lease has ended, and tells the waiting ones that they still wait.
func (t *table) tick(self vnodes.HostID, now time.Time) {
	t.mu.Lock()
	defer t.unlock()
	for _, c := range t.sorted(func(c *claim) bool { return c.ID.Node != self }) {
		if now.Sub(c.renewed) > Lease {
			t.remove(c)
		} else {
			t.answer(c)
		}
	}
}

// sorted REQUIRES: mu is held.
func (t *table) sorted(wanted func(*claim) bool) (list []*claim) {
	for _, c := range t.claims {
		if wanted(c) {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b *claim) int { return a.ID.compare(b.ID) })
	return list
}

// Edge says that one session waits for another.
type Edge struct {
	Waiter, Blocker Session
	Claim           ID     // the waiter's
	Name            string // of the lock
	Mode            Mode   // that the waiter asks for
	Since           int64  // microseconds, by the waiter's clock
	Queued          bool   // the blocker doesn't hold the lock, but is ahead in its queue
	BlockerSince    int64  // the Since of the blocker's claim
	Spreads         bool   // the blocker holds a lock that it requires on all hosts of that lock
}

// admitSoleWriters lets a large transaction lock a further table although other writers hold it, if all of those are
// waiting for that transaction. They go on only after it has ended, and their COMMIT validates their rows.
// REQUIRES: mu is held.
func (t *table) admitSoleWriters() {
	type wait struct{ waiter, soleWriter ID }
	waiting, waits := t.sorted((*claim).waiting), map[wait]bool{}
	for _, c := range waiting {
		for _, h := range t.queues[c.Names[c.next]].holders {
			if h.Mode == SoleWriter && c.conflicts(h) {
				waits[wait{c.Owner.ID, h.Owner.ID}] = true
			}
		}
	}
	for _, c := range waiting {
		q := t.queues[c.Names[c.next]]
		keepsOut := func(h *claim) bool {
			return c.conflicts(h) && (h.Mode != RowExclusive || !waits[wait{h.Owner.ID, c.Owner.ID}])
		}
		if c.Mode == SoleWriter && slices.ContainsFunc(q.holders, c.conflicts) && !slices.ContainsFunc(q.holders, keepsOut) {
			t.grant(q, slices.Index(q.waiters, c))
		}
	}
}

// grant makes a waiter a holder. REQUIRES: mu is held.
func (t *table) grant(q *queue, place int) {
	w := q.waiters[place]
	q.holders, q.waiters = append(q.holders, w), slices.Delete(q.waiters, place, place+1)
	w.next++
	t.advance(w)
}

// edges returns who waits for whom. Of the conflicting waiters ahead it names only the nearest, which waits for the others.
// It first ends the cycles that need no victim.
func (t *table) edges() (list []Edge) {
	t.mu.Lock()
	defer t.unlock()
	t.admitSoleWriters()
	for _, c := range t.sorted((*claim).waiting) {
		if c.Brief {
			continue
		}
		name := c.Names[c.next]
		q := t.queues[name]
		for _, h := range q.holders {
			if c.conflicts(h) {
				list = append(list, Edge{c.Owner, h.Owner, c.ID, name, c.Mode, c.Since, false, h.Since, spreads(name, h.Mode)})
			}
		}
		for _, w := range slices.Backward(q.waiters[:slices.Index(q.waiters, c)]) {
			if c.conflicts(w) {
				list = append(list, Edge{c.Owner, w.Owner, c.ID, name, c.Mode, c.Since, true, w.Since, false})
				break
			}
		}
	}
	return list
}
