package txn

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// maxTxnGroupParts bounds the partitions of a group.
var maxTxnGroupParts = sizes.Vary("txn.maxTxnGroupParts", 64, 3)

// txnGroups let this node's transactions on contended partitions share a round, as LWTs do on one partition. While a
// group runs, transactions that overlap it wait. They then run as one transaction, which evaluates each of them on
// the result of the previous ones. The replicas and recovery see nothing special.
type txnGroups struct {
	mu      sync.Mutex
	running map[string]bool // the partitions of the groups under way
	waiting []*txnMember    // oldest first
}

// txnMember is a transaction that waits for a group, or is in one.
type txnMember struct {
	t     *transactor
	names []string // its partitions when it began to wait
	start groupStart[*txnMember]

	// Of the last evaluation.
	wrote bool
	alone bool  // it has to run by itself
	err   error // the group's timeout, if the outcome is unknown
}

// mayGroup reports whether the transaction is contended, and can see other members' writes in its pages.
func (t *transactor) mayGroup() bool {
	return t.r.Shareable && !t.grouped && t.span == nil && len(t.parts) <= maxTxnGroupParts && t.busyParticipants() > 0 &&
		!slices.ContainsFunc(t.r.Reads, limited) &&
		!slices.ContainsFunc(t.parts, func(p *participant) bool { return p.r.Table.Log != nil }) // a group would be one change
}

// limited reports whether a read's page can't be brought up to date by merging earlier writes into it.
func limited(r Read) bool {
	s := &r.Spec
	return s.After != nil || len(r.Table.Clustering) > 0 && (s.RowLimit > 0 || s.PartitionRows > 0 || s.NoRows || s.Reverse)
}

// errGrouped ends a transaction's attempts by itself, with none in doubt.
var errGrouped = errors.New("the transaction continues in a group")

// runInGroup is run, in a group if there are others.
func (t *transactor) runInGroup() error {
	t.grouped = true
	me := &txnMember{t: t, start: make(groupStart[*txnMember], 1)}
	for _, p := range t.parts {
		me.names = append(me.names, p.name)
	}
	gs := &t.c.txnGroups
	if gs.change(func() { gs.waiting = append(gs.waiting, me) }); len(me.start) == 0 {
		for _, p := range t.parts {
			if t.c.busy.is(p.name) {
				t.noteConflict(p)
			}
		}
	}
	members, err := awaitGroup(t.ctx, me.start, func() bool {
		at := -1
		gs.change(func() {
			if at = slices.Index(gs.waiting, me); at >= 0 {
				gs.waiting = slices.Delete(gs.waiting, at, at+1)
			}
		})
		return at >= 0
	})
	if err != nil {
		return t.nothingWritten(err)
	}
	if len(members) == 1 {
		defer gs.end(members)
		return t.run()
	}
	if members != nil {
		t.c.lead(members)
	}
	if me.alone {
		return t.run()
	}
	t.wrote = me.wrote && me.err == nil
	return me.err
}

// change changes the groups, and starts those that can start.
func (gs *txnGroups) change(f func()) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.running == nil {
		gs.running = map[string]bool{}
	}
	f()
	reserved := map[string]bool{} // by older members that wait, so that younger ones can't starve them
	free := func(r *txnMember) bool {
		return !slices.ContainsFunc(r.names, func(name string) bool { return gs.running[name] || reserved[name] })
	}
	for i := 0; i < len(gs.waiting); {
		first := gs.waiting[i]
		if !free(first) {
			for _, name := range first.names {
				reserved[name] = true
			}
			i++
			continue
		}
		members, names := gather(gs.waiting[i:], free)
		gs.waiting = slices.DeleteFunc(gs.waiting, func(r *txnMember) bool { return slices.Contains(members, r) })
		for name := range names {
			gs.running[name] = true
		}
		first.start <- members
	}
}

// gather returns the first member, and the free ones that are connected to it by common partitions.
func gather(waiting []*txnMember, free func(*txnMember) bool) (members []*txnMember, names map[string]bool) {
	names = map[string]bool{}
	taken := make([]bool, len(waiting))
	for more := true; more; {
		more = false
		for i, r := range waiting {
			if taken[i] || i > 0 && (len(members) == maxGroup || len(names)+len(r.names) > maxTxnGroupParts ||
				!r.t.isLike(waiting[0].t) || !free(r) ||
				!slices.ContainsFunc(r.names, func(n string) bool { return names[n] })) {
				continue
			}
			members, taken[i], more = append(members, r), true, true
			for _, name := range r.names {
				names[name] = true
			}
		}
	}
	return members, names
}

// isLike reports whether two transactions can be in one group, which has one consistency level and one deadline.
func (t *transactor) isLike(o *transactor) bool {
	return t.r.Level == o.r.Level && t.ownTimeout == o.ownTimeout
}

func (gs *txnGroups) end(members []*txnMember) {
	gs.change(func() {
		for _, r := range members {
			for _, name := range r.names {
				delete(gs.running, name)
			}
		}
	})
}

// lead runs a group until the deadline of its youngest member, and tells the members what came of it. After an error
// that says that nothing was written, each tries by itself: the error may be another's.
func (c *Coordinator) lead(members []*txnMember) {
	first := members[0].t
	v := &txnGroup{members: members, pages: map[string]int{}}
	r := &Request{Level: first.r.Level, Evaluate: v.evaluate}
	t := &transactor{c: c, r: r, client: context.Background(), ctx: first.ctx, begun: first.begun}
	for _, txnMember := range members {
		own := txnMember.t.r
		r.Span, r.Writes = r.Span+own.Span+2, append(r.Writes, own.Writes...)
		for _, read := range own.Reads {
			if name := txnGroupName(&read); v.pages[name] == 0 {
				r.Reads = append(r.Reads, plain(read))
				v.pages[name] = len(r.Reads)
			}
		}
		if txnMember.t.begun.After(first.begun) && !own.ReadOnly {
			t.ctx, first = txnMember.t.ctx, txnMember.t
		}
	}
	t.memory.Init(c.Memory)
	defer t.memory.Close()
	t.allowance = allowance{client: first.client, timeout: c.core.Timeouts().For(first.client).Write,
		weight: first.allowance.weight, distance: first.allowance.distance}
	defer t.allowance.release()
	err := t.enlist()
	if err == nil {
		err = t.run()
	}
	c.txnGroups.end(members)
	for i, txnMember := range members {
		txnMember.t.attempts += t.attempts
		if txnMember.wrote && !txnMember.alone && OutcomeUnknown(err) {
			txnMember.err = err
		} else if err != nil || t.verdict != nil {
			txnMember.alone = true
		}
		if i > 0 {
			txnMember.start <- nil
		}
	}
}

// plain removes the limits of a read that is not limited by them.
func plain(r Read) Read {
	r.Spec.RowLimit, r.Spec.PartitionRows, r.Spec.NoRows = 0, 0, false
	return r
}

func txnGroupName(r *Read) string {
	spec := plain(*r).Spec
	return specName(r.Table.Storage, &spec, 0)
}

// txnGroup evaluates its members as one transaction.
type txnGroup struct {
	members []*txnMember
	pages   map[string]int           // by txnGroupName: 1 + the index of a read's page
	written map[string]*row.Mutation // by partition: what the members so far write
}

var errRidesAlone = errors.New("the transaction cannot share a round")

func (v *txnGroup) evaluate(tx *Transaction) (all []coordinator.Write, _ error) {
	v.written = map[string]*row.Mutation{}
	stamp := tx.Stamp
	for _, r := range v.members {
		writes, err := v.evaluateOne(tx, r, stamp)
		if err != nil {
			return nil, err
		}
		for i := range writes {
			m, name := &writes[i].Mutation, message.PartitionName(writes[i].Table.Storage, writes[i].Mutation.Key)
			if before := v.written[name]; before != nil {
				if m, err = row.MergeMutations([]*row.Mutation{before, m}); err != nil {
					return nil, err
				}
			}
			v.written[name] = m
		}
		all, r.wrote = append(all, writes...), len(writes) > 0
		stamp += r.t.r.Span + 2
	}
	return all, nil
}

// evaluateOne returns a member's writes. Its own error goes into its verdict; the one returned ends the evaluation.
func (v *txnGroup) evaluateOne(tx *Transaction, r *txnMember, stamp int64) (writes []coordinator.Write, failed error) {
	defer budget.Recover(&failed, "evaluating a transaction")
	r.alone = false
	own := &Transaction{Stamp: stamp, Pages: make([][]byte, len(r.t.r.Reads))}
	for i := range own.Pages {
		own.Pages[i] = tx.Pages[v.pages[txnGroupName(&r.t.r.Reads[i])]-1]
	}
	if err := v.overlay(r.t.r.Reads, own.Pages); err != nil {
		return nil, err
	}
	own.Read = func(reads ...Read) (pages [][]byte, _ error) {
		if r.alone = r.alone || slices.ContainsFunc(reads, limited); r.alone {
			return nil, errRidesAlone
		}
		if pages, failed = tx.Read(reads...); failed == nil {
			failed = v.overlay(reads, pages)
		}
		return pages, failed
	}
	writes, r.t.verdict = r.t.r.Evaluate(own)
	if r.alone = r.alone || r.t.r.ReadOnly && len(writes) > 0; r.alone || r.t.verdict != nil {
		return nil, failed
	}
	return writes, failed
}

// overlay replaces pages by what they would be after the writes of the members so far.
func (v *txnGroup) overlay(reads []Read, pages [][]byte) (err error) {
	for i := range reads {
		spec := &reads[i].Spec
		m := v.written[message.PartitionName(reads[i].Table.Storage, spec.Key)]
		if m == nil {
			continue
		}
		within := *m
		within.Rows = slices.DeleteFunc(slices.Clone(m.Rows), func(e row.Entry) bool {
			return len(spec.Slices) > 0 && !slices.ContainsFunc(spec.Slices, func(s storeapi.Slice) bool {
				return bytes.Compare(s.Start, e.Clustering) <= 0 && (s.End == nil || bytes.Compare(e.Clustering, s.End) < 0)
			})
		})
		if pages[i], err = pageAfter(pages[i], &within); err != nil {
			return err
		}
	}
	return nil
}
