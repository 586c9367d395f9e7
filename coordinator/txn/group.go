package txn

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/turnqueue"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// groups let conditional requests for one partition share rounds: while one round is under way, the next ones gather,
// and are decided one after the other on what that one leaves, by a single proposal. A partition that many write to
// costs a round for all of them.
//
// Whoever comes first leads: it plays the rounds on its own goroutine. When it has ended, the first that waits leads
// those behind it.
type groups struct{ lanes turnqueue.Lanes[*member] }

// member is an LWT that waits for a group, or is in one.
type member struct {
	r     *ConditionalRequest
	until time.Time
	start groupStart[*member]
	err   error // of its own Decide, or else of the group that another member has led

	ownTimeout time.Duration // of coordinator.WithTimeout; equal within a group, which has one deadline

	// Of the round under way (reserved.go).
	probe    probe
	reserved error
}

// groupStart ends the wait of an LWT or a transaction. It carries the group that the request is to lead, with itself
// first, or nil once another member has led its group.
type groupStart[M any] chan []M

// awaitGroup returns the error of ctx only if withdraw has taken the request out of its queue. A request that is in a group
// already has to wait for the outcome; the leader's deadline is near its own.
func awaitGroup[M any](ctx context.Context, s groupStart[M], withdraw func() bool) ([]M, error) {
	select {
	case group := <-s:
		return group, nil
	case <-ctx.Done():
	}
	if withdraw() {
		return nil, ctx.Err()
	}
	return <-s, nil
}

// maxGroup bounds the LWTs or transactions of a round.
var maxGroup = sizes.Vary("txn.maxGroup", 128, 2)

// maxGroupBytes bounds what the LWTs of a round write together. Further ones are refused as overload.
const maxGroupBytes = 1 << 20

// join waits until the request is to lead a group, or has been led. In the first case the caller calls leave when its
// group's rounds have ended.
func (g *groups) join(ctx context.Context, name string, r *ConditionalRequest) (group []*member, err error) {
	until, _ := ctx.Deadline()
	m := &member{r: r, until: until, ownTimeout: coordinator.TimeoutOf(ctx), start: make(groupStart[*member], 1)}
	if turnqueue.Enter(&g.lanes, name, func(list []*member) []*member { return append(list, m) }) {
		return []*member{m}, nil
	}
	group, err = awaitGroup(ctx, m.start, func() bool {
		return turnqueue.Remove(&g.lanes, name, func(o *member) bool { return o == m })
	})
	return group, cmp.Or(err, m.err)
}

// leave tells the other members of a group its outcome, and starts the next group.
func (g *groups) leave(name string, group []*member, err error) {
	for _, m := range group[1:] {
		m.err = cmp.Or(m.err, err)
		m.start <- nil
	}
	if next, ok := turnqueue.Pass(&g.lanes, name); ok {
		next.start <- g.grow(name, []*member{next})
	}
}

// grow adds the waiting requests that can share its rounds to a group that has no proposal in doubt.
func (g *groups) grow(name string, group []*member) []*member {
	turnqueue.Remove(&g.lanes, name, func(m *member) bool {
		joins := len(group) < maxGroup && group[0].r.shares(m.r) && group[0].ownTimeout == m.ownTimeout
		if joins {
			group = append(group, m)
		}
		return joins
	})
	return group
}

// running reports whether a group is under way on a partition.
func (g *groups) running(name string) bool {
	_, held := turnqueue.State(&g.lanes, name)
	return held
}

// check returns an error if a request may not write a mutation under a view.
func (r *ConditionalRequest) check(view *view.View, m *row.Mutation) error {
	now, _ := view.TableNow(r.Table)
	return cmp.Or(view.CheckWrite(r.Table, now, m, r.Plain), m.CheckSize())
}

// shares reports whether two requests for one partition can be decided in one round: both look at rows that they name.
// A change log has to get them one by one.
func (r *ConditionalRequest) shares(o *ConditionalRequest) bool {
	return !r.Alone && !o.Alone && r.Table.Log == nil && r.Serial == o.Serial && r.Level == o.Level &&
		r.Table.ID == o.Table.ID && len(r.Spec.Slices) > 0 && len(o.Spec.Slices) > 0
}

// maxReadBytes and maxReadWork end the only page of an LWT that has a round to itself. Users meet them as a refusal.
const maxReadBytes, maxReadWork = 1 << 20, 100_000

// specOf is what all members look at. The page of a shared round may stop before a member's rows.
func specOf(group []*member) storeapi.ReadSpec {
	spec := group[0].r.Spec
	if len(group) == 1 {
		spec.ByteLimit, spec.WorkLimit = cmp.Or(spec.ByteLimit, maxReadBytes), cmp.Or(spec.WorkLimit, maxReadWork)
		return spec
	}
	spec.Slices = nil
	for _, m := range group {
		spec.Slices = append(spec.Slices, m.r.Spec.Slices...)
		spec.Now = max(spec.Now, m.r.Spec.Now)
	}
	slices.SortFunc(spec.Slices, func(a, b storeapi.Slice) int { return bytes.Compare(a.Start, b.Start) })
	disjoint := spec.Slices[:1]
	for _, s := range spec.Slices[1:] {
		switch last := &disjoint[len(disjoint)-1]; {
		case last.End == nil:
		case bytes.Compare(s.Start, last.End) >= 0:
			disjoint = append(disjoint, s)
		case s.End == nil || bytes.Compare(s.End, last.End) > 0:
			last.End = s.End
		}
	}
	spec.Slices = disjoint
	return spec
}

// decide asks one member after the other, each with what those before it leave, and gives what they write together;
// nil: nothing. A member that fails by itself keeps its error, and writes nothing.
func decide(view *view.View, group []*member, page []byte, stamp int64) (*row.Mutation, error) {
	var all []*row.Mutation
	size := 0
	for i, m := range group {
		if m.err = m.reserved; m.err != nil {
			continue
		}
		var mutation *row.Mutation
		mutation, m.err = m.r.Decide(page, stamp+2*int64(i)) // a collection that is set covers what lies one microsecond before
		if m.err != nil || mutation == nil {
			continue
		}
		if m.err = m.r.check(view, mutation); m.err != nil {
			continue
		}
		if m.err = m.probe.checkWrite(m.r.Table, mutation, &m.r.Spec); m.err != nil {
			continue
		}
		if size += mutation.Size(); size > maxGroupBytes && len(all) > 0 {
			m.err = &coordinator.Overloaded{What: "too many concurrent writes to one partition"}
			continue
		}
		all = append(all, mutation)
		if i == len(group)-1 {
			break
		}
		var err error
		if page, err = pageAfter(page, mutation); err != nil {
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, nil
	}
	return row.MergeMutations(all)
}

// pageAfter returns a page as the next member of a group sees it, after an earlier member's mutation.
func pageAfter(page []byte, m *row.Mutation) ([]byte, error) {
	wrote, err := m.Page()
	if err != nil {
		return nil, err
	}
	merged, err := readrepair.Merge(m.Storage, [][]byte{page, wrote}, false)
	if err != nil {
		return nil, err
	}
	return merged.Page, nil
}
