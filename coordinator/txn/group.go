package txn

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// groups let conditional requests for one partition share rounds: while one round is under way, the next ones gather,
// and are decided one after the other on what that one leaves, by a single proposal. A partition that many write to
// costs a round for all of them.
//
// Whoever comes first leads: it plays the rounds on its own goroutine. When it has ended, the first that waits leads
// those behind it.
type groups struct {
	mu      sync.Mutex
	waiting map[string][]*member // by partition; there while somebody leads
}

// member is a request in line.
type member struct {
	r     *ConditionalRequest
	until time.Time
	lead  chan []*member // it is to lead these, itself the first
	ended chan error     // somebody led it
	err   error          // of its own Decide
}

// maxGroup bounds the requests of a round, and maxGroupBytes what they write together.
const (
	maxGroup      = 128
	maxGroupBytes = 1 << 20
)

// join waits until the request is to lead a group, or has been led. In the first case the caller calls leave when its
// group's rounds have ended.
func (g *groups) join(ctx context.Context, name string, r *ConditionalRequest) (group []*member, err error) {
	until, _ := ctx.Deadline()
	m := &member{r: r, until: until, lead: make(chan []*member, 1), ended: make(chan error, 1)}
	g.mu.Lock()
	list, busy := g.waiting[name]
	if !busy {
		if g.waiting == nil {
			g.waiting = map[string][]*member{}
		}
		g.waiting[name] = nil
		g.mu.Unlock()
		return []*member{m}, nil
	}
	g.waiting[name] = append(list, m)
	g.mu.Unlock()
	select {
	case group = <-m.lead:
		return group, nil
	case err = <-m.ended:
		return nil, err
	case <-ctx.Done():
	}
	g.mu.Lock()
	if i := slices.Index(g.waiting[name], m); i >= 0 {
		g.waiting[name] = slices.Delete(g.waiting[name], i, i+1)
		g.mu.Unlock()
		return nil, ctx.Err()
	}
	g.mu.Unlock()
	select { // it has just been taken: the leader's deadline is near its own
	case group = <-m.lead:
		return group, nil
	case err = <-m.ended:
		return nil, err
	}
}

// leave ends a group: the others hear how it went, and who waits is led next.
func (g *groups) leave(name string, group []*member, err error) {
	for _, m := range group[1:] {
		if m.err != nil {
			m.ended <- m.err
		} else {
			m.ended <- err
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	list := g.waiting[name]
	if len(list) == 0 {
		delete(g.waiting, name)
		return
	}
	var next []*member
	next, g.waiting[name] = fill([]*member{list[0]}, list[1:])
	next[0].lead <- next
}

// grow adds waiting requests to a group that has no proposal in doubt.
func (g *groups) grow(name string, group []*member) []*member {
	g.mu.Lock()
	defer g.mu.Unlock()
	group, g.waiting[name] = fill(group, g.waiting[name])
	return group
}

// fill adds the waiting requests that can share a group's rounds to it, and returns the others.
func fill(group, waiting []*member) (_, rest []*member) {
	for _, m := range waiting {
		if len(group) < maxGroup && group[0].r.shares(m.r) {
			group = append(group, m)
		} else {
			rest = append(rest, m)
		}
	}
	return group, rest
}

// running reports whether a group is under way on a partition.
func (g *groups) running(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, running := g.waiting[name]
	return running
}

// check returns an error if a request may not write a mutation under a view.
func (r *ConditionalRequest) check(view *view.View, m *row.Mutation) error {
	now, _ := view.TableNow(r.Table)
	return cmp.Or(view.CheckWrite(r.Table, now, m, r.Plain), m.CheckSize())
}

// shares reports whether two requests for one partition can be decided in one round: both look at rows that they name.
// A change log has to get them one by one.
func (r *ConditionalRequest) shares(o *ConditionalRequest) bool {
	return r.Table.Log == nil && r.Serial == o.Serial && r.Level == o.Level && r.Table.ID == o.Table.ID && len(r.Spec.Slices) > 0 && len(o.Spec.Slices) > 0
}

// specOf is what all members look at.
func specOf(group []*member) storage.ReadSpec {
	spec := group[0].r.Spec
	if len(group) == 1 {
		return spec
	}
	spec.Slices = nil
	for _, m := range group {
		spec.Slices = append(spec.Slices, m.r.Spec.Slices...)
		spec.Now = max(spec.Now, m.r.Spec.Now)
	}
	slices.SortFunc(spec.Slices, func(a, b storage.Slice) int { return bytes.Compare(a.Start, b.Start) })
	spec.Slices = slices.CompactFunc(spec.Slices, func(a, b storage.Slice) bool { return bytes.Equal(a.Start, b.Start) })
	return spec
}

// decide asks one member after the other, each with what those before it leave, and gives what they write together;
// nil: nothing. A member that fails by itself keeps its error, and writes nothing.
func decide(view *view.View, group []*member, page []byte, stamp int64) (*row.Mutation, error) {
	var all []*row.Mutation
	size := 0
	for i, m := range group {
		var mutation *row.Mutation
		mutation, m.err = m.r.Decide(page, stamp+2*int64(i)) // a collection that is set covers what lies one microsecond before
		if m.err != nil || mutation == nil {
			continue
		}
		if m.err = m.r.check(view, mutation); m.err != nil {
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
		wrote, err := mutation.Page()
		if err != nil {
			return nil, err
		}
		merged, err := readrepair.Merge(mutation.Storage, [][]byte{page, wrote}, false)
		if err != nil {
			return nil, err
		}
		page = merged.Page
	}
	if len(all) == 0 {
		return nil, nil
	}
	return row.MergeMutations(all)
}
