package locks

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Owner is the locks of one session. They never conflict with each other. It is safe for concurrent use.
type Owner struct {
	s       *Service
	session Session

	holding atomic.Int32 // grants that count for HoldsAny

	mu        sync.Mutex
	grants    []*grant         // by their numbers
	spreading []*grant         // those of them that spread
	held      map[heldLock]int // by how many grants that end with the transaction
	last      int64            // the number of the last grant
	marked    int64            // the last savepoint
	since     int64            // of the last request
	waits     map[ID]*wait     // by claim

	advisory int // how many of the grants are of advisory locks

	registered bool // with the service

	copiedFor keeperState // see grant.copied
}

type heldLock struct {
	name string
	mode Mode
}

// grant is the locks that an owner has got by one request, or is getting.
type grant struct {
	number int64
	names  []string // empty until the request has succeeded
	parts  []*part

	// Most grants have one lock at one host, and need no further memory.
	first   part
	onePart [1]*part
	oneName [1]string

	mode     Mode
	lasting  bool // it outlives the transaction
	advisory bool
	released bool
	holding  bool // it counts in Owner.holding

	queued atomic.Bool // a host has made the request wait
	brief  bool        // its further claims are Brief

	// If it has rows, and names is not empty:
	everywhere bool
	copied     bool            // all keepers under Owner.copiedFor have been sent its rows
	tables     []*schema.Table // of each name
	oneTable   [1]*schema.Table

	// If it spreads:
	lapsed bool  // safeAt was once longer ago than the lease
	safeAt int64 // when a quorum last had it, in Unix nanoseconds
}

// part is a grant's claim on one host.
type part struct {
	id        ID
	host      *vnodes.Node
	names     []string     // ascending
	confirmed atomic.Int64 // when the host was last known to have granted it, in Unix nanoseconds; 0: never
	forgotten atomic.Bool  // the host has restarted, or has let the lease end
	released  atomic.Bool
	answered  time.Time // when the grant arrived; only its request uses this

	justStarted, unsettled atomic.Bool // as in the answer that granted it
}

func (p *part) isGranted() bool { return p.confirmed.Load() != 0 && !p.forgotten.Load() }

// wait is a claim that is not granted yet.
type wait struct {
	host    vnodes.HostID
	since   time.Time
	abort   context.CancelCauseFunc
	partial bool // another host has granted the request
}

// Request asks for locks of one kind.
type Request struct {
	Locks   []Lock
	Mode    Mode
	Policy  Policy        // SkipLocked only for rows
	Timeout time.Duration // 0: none
	// Lasting keeps an advisory lock until Unlock, and not only until the transaction ends.
	Lasting bool
	// Everywhere makes rows wait for the sessions of other datacenters too.
	Everywhere bool

	since    int64         // see claimRequest.Since
	deadline time.Duration // after Service.started, if there is a Timeout
}

// limit returns a context that ends at the request's deadline. Only a request that waits requires one.
func (s *Service) limit(ctx context.Context, r *Request) (context.Context, context.CancelFunc) {
	if r.Timeout <= 0 {
		return ctx, func() {}
	}
	return context.WithDeadlineCause(ctx, s.started.Add(r.deadline), ErrTimeout)
}

// NewOwner returns an owner without locks. The caller must close it.
func (s *Service) NewOwner(pid int32) *Owner {
	return &Owner{s: s, session: Session{s.newID(), pid}, held: map[heldLock]int{}, waits: map[ID]*wait{}}
}

// Service returns the service of the owner's node.
func (o *Owner) Service() *Service { return o.s }

// Acquire takes locks. With SkipLocked it returns the places of those that others hold. After an error it has taken none
// of the rows.
func (o *Owner) Acquire(ctx context.Context, r Request) (skipped []int, err error) {
	wanted := o.appendMissing(make([]int, 0, fewLocks), &r)
	if len(wanted) == 0 {
		return nil, nil
	}
	if err := o.checkLimits(&r); err != nil {
		return nil, err
	}
	if r.Timeout > 0 {
		r.deadline = time.Since(o.s.started) + r.Timeout
	}
	r.sort(wanted)
	if r.Locks[0].table != nil {
		skipped, err = o.acquireRows(ctx, &r, wanted)
	} else {
		for i := 0; i < len(wanted) && err == nil; i++ {
			err = o.acquireOne(ctx, r, r.Locks[wanted[i]])
		}
	}
	if errors.Is(err, ErrTimeout) {
		o.s.Stats.Timeouts.Add(1)
	}
	return skipped, err
}

// AwaitWriters waits for the transactions that are writing a table now. Later writers neither wait nor are waited for.
func (o *Owner) AwaitWriters(ctx context.Context, t *schema.Table, timeout time.Duration) error {
	defer o.ReleaseAfter(o.Mark())
	_, err := o.Acquire(ctx, Request{Locks: []Lock{Table(t)}, Mode: SoleWriter, Policy: outwait, Timeout: timeout})
	return err
}

func (r *Request) sort(places []int) {
	slices.SortFunc(places, func(a, b int) int { return cmp.Compare(r.Locks[a].name, r.Locks[b].name) })
}

// fewLocks is for how many locks a request has room on the stack.
const fewLocks = 8

// appendMissing appends the places of the locks that the transaction doesn't have yet.
func (o *Owner) appendMissing(places []int, r *Request) []int {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, l := range r.Locks {
		has := func(m Mode) bool { return o.held[heldLock{l.name, m}] > 0 }
		hasStronger := l.table != nil && (has(Update) || has(NoKeyUpdate) && r.Mode != Update && r.Mode != KeyChange)
		if r.Lasting || !has(r.Mode) && !hasStronger {
			places = append(places, i)
		}
	}
	return places
}

// Holds reports whether the transaction has a lock in the given mode.
func (o *Owner) Holds(l Lock, mode Mode) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.held[heldLock{l.name, mode}] > 0
}

// HoldsAny reports whether the session has a lock, apart from the weak table locks that every statement takes. It takes
// no mutex.
func (o *Owner) HoldsAny() bool { return o.holding.Load() > 0 }

func (o *Owner) begin(r *Request) *grant {
	o.mu.Lock()
	defer o.mu.Unlock()
	if r.since == 0 {
		o.since = max(o.since+1, time.Now().UnixMicro())
		r.since = o.since
	}
	o.last++
	g := &grant{number: o.last, mode: r.Mode, lasting: r.Lasting, advisory: r.isAdvisory()}
	o.countAdvisory(g, 1)
	o.grants = append(o.grants, g)
	return g
}

// finish records a grant's locks, or after an error releases what it has.
func (o *Owner) finish(g *grant, names []string, err error) error {
	if err != nil {
		o.releaseAfterIf(g.number-1, func(other *grant) bool { return other == g })
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if g.names = names; g.spreads() { // a node may join
		o.s.register(o)
		o.isLost(g) // its lease begins
		if !g.released {
			o.spreading = append(o.spreading, g)
		}
	}
	if g.holding = len(names) > 0 && (names[0][0] != kindTable || !g.mode.weak()); g.holding {
		o.holding.Add(1)
		if !o.registered && !g.released { // rows on this node are copied too
			o.s.register(o)
		}
	}
	for i := 0; i < len(names) && !g.lasting; i++ {
		o.held[heldLock{names[i], g.mode}]++
	}
	return nil
}

// acquireOne takes a table lock or an advisory lock. After it has yielded, it begins at the host where it waited, so
// that it has no claim on the others until that wait is over.
func (o *Owner) acquireOne(ctx context.Context, r Request, l Lock) error {
	var first vnodes.HostID
	for range maxYields {
		err := o.acquireFrom(ctx, &r, l, first)
		for errors.Is(err, errTooSoon) { // meanwhile a holder claims the lock again, or its lease ends
			if err := o.pause(ctx, &r); err != nil {
				return err
			}
			err = o.acquireFrom(ctx, &r, l, first)
		}
		at, again := errors.AsType[yielded](err)
		if !again {
			return err
		}
		first = at.host
	}
	o.s.Stats.Deadlocks.Add(1)
	return ErrDeadlock
}

func (o *Owner) pause(ctx context.Context, r *Request) error {
	ctx, cancel := o.s.limit(ctx, r)
	defer cancel()
	if clock.Sleep(ctx, renewEvery/2) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// yielded is errYield with the host of the claim that waited.
type yielded struct {
	error
	host vnodes.HostID
}

// acquireFrom is one attempt of acquireOne.
func (o *Owner) acquireFrom(ctx context.Context, r *Request, l Lock, first vnodes.HostID) (err error) {
	g := o.begin(r)
	g.oneName[0] = l.name
	if l.name[0] != kindTable || !r.Mode.weak() {
		// Goroutines share this copy, which lets the caller's request stay on its stack.
		shared := &Request{Mode: r.Mode, Policy: r.Policy, Timeout: r.Timeout, since: r.since, deadline: r.deadline}
		err = o.claimAtAll(ctx, g, shared, l, first)
	} else if _, err = o.claim(ctx, g, o.s.self, r, g.oneName[:]); errors.Is(err, errYield) {
		err = yielded{err, o.s.Self}
	}
	return o.finish(g, g.oneName[:], err)
}

// claimAtAll asks all hosts of a lock. After a wait it asks those that have joined or restarted meanwhile.
func (o *Owner) claimAtAll(ctx context.Context, g *grant, r *Request, l Lock, first vnodes.HostID) error {
	for {
		keepers, required := o.s.hostsOf(l, r.Mode)
		voters, former := o.s.votersOf(l), o.s.formerHosts(l, r.Mode, settleRenewals)
		switch err := o.claimAtEach(ctx, g, r, union(union(keepers, voters), slices.Concat(former...)), first); {
		case err != nil:
			return err
		case g.queued.Swap(false):
		case required == 0:
			return nil
		default:
			return o.checkQuorum(g, l, keepers, voters, former)
		}
	}
}

// claimAtEach asks one host, which orders the contenders, and then the others at once. first may be none of them.
func (o *Owner) claimAtEach(ctx context.Context, g *grant, r *Request, hosts []*vnodes.Node, first vnodes.HostID) error {
	if i := slices.IndexFunc(hosts, func(n *vnodes.Node) bool { return n.ID == first }); i > 0 {
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	o.mu.Lock()
	hosts = slices.DeleteFunc(hosts, func(n *vnodes.Node) bool { return g.isClaimedAt(n, g.oneName[0]) })
	o.mu.Unlock()
	var granted atomic.Int64
	take := func(ctx context.Context, host *vnodes.Node) error {
		if !o.s.usable(host) {
			return nil
		}
		_, err := o.claim(ctx, g, host, r, g.oneName[:])
		switch {
		case err == nil:
			granted.Add(1)
		case errors.Is(err, errSilent):
			return nil
		case errors.Is(err, errYield):
			return yielded{err, host.ID}
		}
		return err
	}
	var err error
	for ; len(hosts) > 0 && granted.Load() == 0 && err == nil; hosts = hosts[1:] {
		err = take(ctx, hosts[0])
	}
	if err == nil && len(hosts) > 0 {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		var others sync.WaitGroup
		for _, host := range hosts {
			others.Go(func() {
				if err := take(ctx, host); err != nil {
					cancel(err)
				}
			})
		}
		others.Wait()
		err = context.Cause(ctx)
	}
	return err
}

var errSilent = errors.New("the host does not answer")

// maxSilent is after how many hosts without an answer a request goes on without its row locks.
const maxSilent = 3

// claim asks one host, and waits until it has decided on all names.
func (o *Owner) claim(ctx context.Context, g *grant, host *vnodes.Node, r *Request, names []string) (claimAnswer, error) {
	sent, p := time.Now(), o.addPart(g, host, names)
	asked, a := claimRequest{p.id, o.session, r.Mode, r.Policy, names, r.since, g.brief}, answer{Claim: claimAnswer{Waiting: true}}
	if host.ID == o.s.Self {
		a = answer{Claim: o.s.table.try(&asked), JustStarted: sent.Sub(o.s.started) < Lease, Unsettled: o.s.unsettled()}
		if a.Claim.Waiting {
			g.queued.Store(true)
		}
	}
	if p.answered = sent; a.Claim.Waiting {
		ctx, cancel := o.s.limit(ctx, r)
		defer cancel()
		var err error
		if a, sent, err = o.await(ctx, g, p, asked); err != nil {
			return claimAnswer{}, err
		}
		p.answered = time.Now()
	}
	if r.Policy == NoWait && len(a.Claim.Refused) > 0 {
		return claimAnswer{}, ErrTaken
	}
	p.unsettled.Store(a.Unsettled)
	p.justStarted.Store(a.JustStarted)
	p.confirmed.Store(sent.UnixNano())
	return a.Claim, nil
}

func (o *Owner) addPart(g *grant, host *vnodes.Node, names []string) *part {
	o.mu.Lock()
	defer o.mu.Unlock()
	p := &g.first
	if p.host == nil {
		g.parts = g.onePart[:0]
	} else {
		p = &part{}
	}
	p.id, p.host, p.names, g.parts = o.s.newID(), host, names, append(g.parts, p)
	return p
}

// await sends a claim until it no longer waits. It returns the last answer, and when it has asked for that.
func (o *Owner) await(ctx context.Context, g *grant, p *part, asked claimRequest) (a answer, sent time.Time, err error) {
	ctx, done := o.waiting(ctx, g, p, time.Now())
	defer done()
	for a.Claim.Waiting = true; a.Claim.Waiting; {
		sent = time.Now()
		answers := o.s.ask(p.host, &request{Claim: &asked})
		select {
		case a = <-answers:
		default:
			select {
			case a = <-answers:
			case <-ctx.Done():
				return a, sent, context.Cause(ctx)
			}
		}
		if a.err != nil {
			p.forgotten.Store(true)
			o.s.send(p.host, &request{Release: []ID{p.id}}, func(answer) {})
			return a, sent, errSilent
		}
		if a.Claim.Waiting {
			g.queued.Store(true)
		}
	}
	return a, sent, nil
}

// waiting returns a context that the detection of a deadlock can end.
func (o *Owner) waiting(ctx context.Context, g *grant, p *part, since time.Time) (_ context.Context, done func()) {
	ctx, abort := context.WithCancelCause(ctx)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waits[p.id] = &wait{p.host.ID, since, abort, slices.ContainsFunc(g.parts, (*part).isGranted)}
	o.s.register(o)
	o.s.Stats.Waiting.Add(1)
	return ctx, func() {
		abort(nil)
		o.s.Stats.Waiting.Add(-1)
		if time.Since(since) > countedWait {
			o.s.Stats.Waits.Add(1)
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.waits, p.id)
	}
}

// countedWait is how long a claim must take to count as a wait.
const countedWait = 10 * time.Millisecond

// Mark returns a savepoint. 0 is the beginning of the transaction.
func (o *Owner) Mark() int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.marked = o.last
	return o.last
}

// ReleaseAfter releases the locks that the transaction has taken since a savepoint.
func (o *Owner) ReleaseAfter(mark int64) {
	o.releaseAfterIf(mark, func(g *grant) bool { return !g.lasting })
}

// ReleaseRows releases the rows that the transaction has locked in one mode since a savepoint, except for some.
func (o *Owner) ReleaseRows(ctx context.Context, mark int64, mode Mode, except []Lock) {
	kept := map[string]Lock{}
	for _, l := range except {
		kept[l.name] = l
	}
	isFreed := func(name string) bool { return isRow(name) && kept[name].name == "" }
	ending, again := map[*grant]bool{}, Request{Mode: mode, Policy: NoWait}
	var places []int
	o.mu.Lock()
	for _, g := range o.grants[o.firstAfter(mark):] {
		if g.mode != mode || !slices.ContainsFunc(g.names, isFreed) {
			continue
		}
		ending[g] = true
		for _, name := range g.names {
			if !isFreed(name) {
				places, again.Locks = append(places, len(places)), append(again.Locks, kept[name])
			}
		}
	}
	o.mu.Unlock()
	if places != nil { // a host releases only whole claims
		again.sort(places)
		if _, err := o.acquireRows(ctx, &again, places); err != nil {
			return // all rows stay locked
		}
	}
	o.releaseAfterIf(mark, func(g *grant) bool { return ending[g] })
}

// Release gives up the transaction's lock of a table in one mode.
func (o *Owner) Release(l Lock, mode Mode) {
	o.releaseIf(func(g *grant) bool { return g.is(l, mode, false) })
}

func (g *grant) is(l Lock, mode Mode, lasting bool) bool {
	return g.lasting == lasting && g.mode == mode && len(g.names) == 1 && g.names[0] == l.name
}

// Unlock ends one request for a lasting lock, and reports whether there was any.
func (o *Owner) Unlock(l Lock, mode Mode) (found bool) {
	o.releaseIf(func(g *grant) bool {
		first := !found && g.is(l, mode, true)
		found = found || first
		return first
	})
	return found
}

// UnlockAll releases the lasting locks.
func (o *Owner) UnlockAll() { o.releaseIf(func(g *grant) bool { return g.lasting }) }

// Close releases all locks.
func (o *Owner) Close() { o.releaseIf(func(*grant) bool { return true }) }

// releasePatience bounds the wait for a host's answer to a release, which lets the next NOWAIT succeed.
const releasePatience = 100 * time.Millisecond

// firstAfter returns where the grants after a savepoint begin. REQUIRES: mu is held.
func (o *Owner) firstAfter(mark int64) int {
	return sort.Search(len(o.grants), func(i int) bool { return o.grants[i].number > mark })
}

func (o *Owner) releaseIf(goes func(*grant) bool) { o.releaseAfterIf(0, goes) }

// releaseAfterIf releases some of the grants after a savepoint.
func (o *Owner) releaseAfterIf(mark int64, goes func(*grant) bool) {
	local, remote := make([]ID, 0, 2*fewLocks), []*part(nil)
	o.mu.Lock()
	first := o.firstAfter(mark)
	kept := slices.DeleteFunc(o.grants[first:], func(g *grant) bool {
		if !goes(g) {
			return false
		}
		for i := 0; i < len(g.names) && !g.lasting; i++ {
			l := heldLock{g.names[i], g.mode}
			if o.held[l]--; o.held[l] == 0 {
				delete(o.held, l)
			}
		}
		if g.holding {
			o.holding.Add(-1)
		}
		o.countAdvisory(g, -1)
		for _, p := range g.parts {
			p.released.Store(true)
			if p.host.ID == o.s.Self {
				local = append(local, p.id)
			} else {
				remote = append(remote, p)
			}
		}
		g.released = true
		return true
	})
	o.grants = o.grants[:first+len(kept)]
	o.spreading = slices.DeleteFunc(o.spreading, func(g *grant) bool { return g.released })
	if len(o.grants) == 0 && o.registered {
		o.registered = false
		o.s.unregister(o)
	}
	o.mu.Unlock()
	if len(local) > 0 {
		o.s.table.release(local)
	}
	var awaited []<-chan answer
	for _, some := range byHost(remote) {
		host := some[0].host
		if answered := o.s.ask(host, &request{Release: idsOf(some)}); host.DC == o.s.DC && o.s.usable(host) {
			awaited = append(awaited, answered)
		}
	}
	for _, answered := range awaited {
		select {
		case <-answered:
		case <-time.After(releasePatience):
		}
	}
}

func byHost(parts []*part) (groups [][]*part) {
	for _, p := range parts {
		i := slices.IndexFunc(groups, func(g []*part) bool { return g[0].host.ID == p.host.ID })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], p)
	}
	return groups
}

func idsOf(parts []*part) []ID {
	ids := make([]ID, len(parts))
	for i, p := range parts {
		ids[i] = p.id
	}
	return ids
}

// spreads reports whether a grant is of a lock that several nodes keep.
func (g *grant) spreads() bool {
	return len(g.names) == 1 && spreads(g.names[0], g.mode)
}

// upkeep returns the claims to renew. It also gives table locks and advisory locks to the hosts that lack them.
func (o *Owner) upkeep() (parts []*part) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range o.grants {
		// A session that waits for a hung disk must not keep rows from the others. COMMIT validates them anyway.
		if len(g.names) > 0 && g.names[0][0] == kindRow && o.s.Cluster.Unhealthy(o.s.Self) {
			continue
		}
		var gone []*part
		g.parts = slices.DeleteFunc(g.parts, func(p *part) bool {
			forgotten := p.forgotten.Load() && len(g.names) > 0
			if forgotten {
				gone, g.copied = append(gone, p), false
			} else if p.host.ID != o.s.Self && p.confirmed.Load() != 0 { // a claim that waits is sent again
				parts = append(parts, p)
			}
			return forgotten
		})
		for _, p := range gone { // a refused claim stays at its host until then
			o.s.send(p.host, &request{Release: []ID{p.id}}, func(answer) {})
		}
		if g.spreads() {
			o.isLost(g) // new claims must not hide a lapse
			o.spread(g)
		}
	}
	return parts
}

// spread REQUIRES: mu is held.
func (o *Owner) spread(g *grant) {
	l := Lock{name: g.names[0]}
	hosts, _ := o.s.hostsOf(l, g.mode)
	for _, host := range union(hosts, o.s.votersOf(l)) {
		if !o.s.usable(host) || slices.ContainsFunc(g.parts, func(p *part) bool { return p.host.ID == host.ID }) {
			continue
		}
		sent, p := time.Now(), &part{id: o.s.newID(), host: host, names: g.names}
		g.parts = append(g.parts, p)
		o.s.send(host, &request{Claim: &claimRequest{p.id, o.session, g.mode, NoWait, g.names, sent.UnixMicro(), false}}, func(a answer) {
			if a.err == nil && len(a.Claim.Refused) == 0 {
				p.confirmed.Store(sent.UnixNano())
			} else {
				p.forgotten.Store(true)
			}
		})
	}
}
