package txn

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// maxRiders bounds the transactions of a convoy, and maxConvoyParts its partitions.
const (
	maxRiders      = 128
	maxConvoyParts = 64
)

// convoys let this node's transactions on contended partitions share a round, as groups do for one partition. While a
// convoy runs, transactions that overlap it wait. They then run as one transaction, which evaluates each of them on
// the result of the previous ones. The replicas and recovery see nothing special.
type convoys struct {
	mu      sync.Mutex
	running map[string]bool // the partitions of the convoys under way
	waiting []*rider        // oldest first
}

// rider is a transaction that waits for a convoy, or is in one.
type rider struct {
	t     *transactor
	names []string      // its partitions when it began to wait
	start chan []*rider // the convoy that it is to lead; nil when another rider has led its convoy

	// Of the last evaluation.
	wrote bool
	alone bool  // it has to run by itself
	err   error // the convoy's timeout, if the outcome is unknown
}

// mayRide reports whether the transaction is contended, and can see other riders' writes in its pages.
func (t *transactor) mayRide() bool {
	return t.r.Shareable && !t.rode && t.span == nil && len(t.parts) <= maxConvoyParts && t.busyParticipants() > 0 &&
		!slices.ContainsFunc(t.r.Reads, limited) &&
		!slices.ContainsFunc(t.parts, func(p *participant) bool { return p.r.Table.Log != nil }) // a convoy would be one change
}

// limited reports whether a read's page can't be brought up to date by merging earlier writes into it.
func limited(r Read) bool {
	s := &r.Spec
	return s.After != nil || len(r.Table.Clustering) > 0 && (s.RowLimit > 0 || s.PartitionRows > 0 || s.NoRows || s.Reverse)
}

// errRides ends a transaction's attempts by itself, with none in doubt.
var errRides = errors.New("the transaction continues in a convoy")

// ride is run, in a convoy if there are others.
func (t *transactor) ride() error {
	t.rode = true
	me := &rider{t: t, start: make(chan []*rider, 1)}
	for _, p := range t.parts {
		me.names = append(me.names, p.name)
	}
	cs := &t.c.convoys
	if cs.change(func() { cs.waiting = append(cs.waiting, me) }); len(me.start) == 0 {
		for _, p := range t.parts {
			if t.c.busy.is(p.name) {
				t.noteConflict(p)
			}
		}
	}
	var riders []*rider
	select {
	case riders = <-me.start:
	case <-t.ctx.Done():
		at := -1
		cs.change(func() {
			if at = slices.Index(cs.waiting, me); at >= 0 {
				cs.waiting = slices.Delete(cs.waiting, at, at+1)
			}
		})
		if at >= 0 {
			return t.nothingWritten(t.ctx.Err())
		}
		riders = <-me.start
	}
	if len(riders) == 1 {
		defer cs.end(riders)
		return t.run()
	}
	if riders != nil {
		t.c.lead(riders)
	}
	if me.alone {
		return t.run()
	}
	t.wrote = me.wrote && me.err == nil
	return me.err
}

// change changes the convoys, and starts those that can start.
func (cs *convoys) change(f func()) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.running == nil {
		cs.running = map[string]bool{}
	}
	f()
	reserved := map[string]bool{} // by older riders that wait, so that younger ones can't starve them
	free := func(r *rider) bool {
		return !slices.ContainsFunc(r.names, func(name string) bool { return cs.running[name] || reserved[name] })
	}
	for i := 0; i < len(cs.waiting); {
		first := cs.waiting[i]
		if !free(first) {
			for _, name := range first.names {
				reserved[name] = true
			}
			i++
			continue
		}
		riders, names := gather(cs.waiting[i:], free)
		cs.waiting = slices.DeleteFunc(cs.waiting, func(r *rider) bool { return slices.Contains(riders, r) })
		for name := range names {
			cs.running[name] = true
		}
		first.start <- riders
	}
}

// gather returns the first rider, and the free ones that are connected to it by common partitions.
func gather(waiting []*rider, free func(*rider) bool) (riders []*rider, names map[string]bool) {
	names = map[string]bool{}
	taken := make([]bool, len(waiting))
	for more := true; more; {
		more = false
		for i, r := range waiting {
			if taken[i] || i > 0 && (len(riders) == maxRiders || len(names)+len(r.names) > maxConvoyParts ||
				r.t.r.Level != waiting[0].t.r.Level || !free(r) || !slices.ContainsFunc(r.names, func(n string) bool { return names[n] })) {
				continue
			}
			riders, taken[i], more = append(riders, r), true, true
			for _, name := range r.names {
				names[name] = true
			}
		}
	}
	return riders, names
}

func (cs *convoys) end(riders []*rider) {
	cs.change(func() {
		for _, r := range riders {
			for _, name := range r.names {
				delete(cs.running, name)
			}
		}
	})
}

// lead runs a convoy until the deadline of its youngest rider, and tells the riders what came of it. After an error
// that says that nothing was written, each tries by itself: the error may be another's.
func (c *Coordinator) lead(riders []*rider) {
	first := riders[0].t
	v := &convoy{riders: riders, pages: map[string]int{}}
	r := &Request{Level: first.r.Level, Evaluate: v.evaluate}
	t := &transactor{c: c, r: r, client: context.Background(), ctx: first.ctx, begun: first.begun}
	for _, rider := range riders {
		own := rider.t.r
		r.Span, r.Writes = r.Span+own.Span+2, append(r.Writes, own.Writes...)
		for _, read := range own.Reads {
			if name := convoyName(&read); v.pages[name] == 0 {
				r.Reads = append(r.Reads, plain(read))
				v.pages[name] = len(r.Reads)
			}
		}
		if rider.t.begun.After(first.begun) && !own.ReadOnly {
			t.ctx, first = rider.t.ctx, rider.t
		}
	}
	t.memory.Init(c.Memory)
	defer t.memory.Close()
	t.allowance = allowance{client: first.client, timeout: c.core.Timeouts().Write, weight: first.allowance.weight}
	defer t.allowance.release()
	err := t.enlist()
	if err == nil {
		err = t.run()
	}
	c.convoys.end(riders)
	for i, rider := range riders {
		rider.t.attempts += t.attempts
		if rider.wrote && !rider.alone && OutcomeUnknown(err) {
			rider.err = err
		} else if err != nil || t.verdict != nil {
			rider.alone = true
		}
		if i > 0 {
			rider.start <- nil
		}
	}
}

// plain removes the limits of a read that is not limited by them.
func plain(r Read) Read {
	r.Spec.RowLimit, r.Spec.PartitionRows, r.Spec.NoRows = 0, 0, false
	return r
}

func convoyName(r *Read) string {
	spec := plain(*r).Spec
	return specName(r.Table.Storage, &spec, 0)
}

// convoy evaluates its riders as one transaction.
type convoy struct {
	riders  []*rider
	pages   map[string]int           // by convoyName: 1 + the index of a read's page
	written map[string]*row.Mutation // by partition: what the riders so far write
}

var errRidesAlone = errors.New("the transaction cannot share a round")

func (v *convoy) evaluate(tx *Transaction) (all []coordinator.Write, _ error) {
	v.written = map[string]*row.Mutation{}
	stamp := tx.Stamp
	for _, r := range v.riders {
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

// evaluateOne returns a rider's writes. Its own error goes into its verdict; the one returned ends the evaluation.
func (v *convoy) evaluateOne(tx *Transaction, r *rider, stamp int64) (writes []coordinator.Write, failed error) {
	defer budget.Recover(&failed, "evaluating a transaction")
	r.alone = false
	own := &Transaction{Stamp: stamp, Pages: make([][]byte, len(r.t.r.Reads))}
	for i := range own.Pages {
		own.Pages[i] = tx.Pages[v.pages[convoyName(&r.t.r.Reads[i])]-1]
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

// overlay replaces pages by what they would be after the writes of the riders so far.
func (v *convoy) overlay(reads []Read, pages [][]byte) error {
	for i := range reads {
		spec := &reads[i].Spec
		m := v.written[message.PartitionName(reads[i].Table.Storage, spec.Key)]
		if m == nil {
			continue
		}
		within := *m
		within.Rows = slices.DeleteFunc(slices.Clone(m.Rows), func(e row.Entry) bool {
			return len(spec.Slices) > 0 && !slices.ContainsFunc(spec.Slices, func(s storage.Slice) bool {
				return bytes.Compare(s.Start, e.Clustering) <= 0 && (s.End == nil || bytes.Compare(e.Clustering, s.End) < 0)
			})
		})
		wrote, err := within.Page()
		if err != nil {
			return err
		}
		merged, err := readrepair.Merge(m.Storage, [][]byte{pages[i], wrote}, false)
		if err != nil {
			return err
		}
		pages[i] = merged.Page
	}
	return nil
}
