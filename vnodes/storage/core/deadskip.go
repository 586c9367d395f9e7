package core

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/deadrun"
	"github.com/nodedb/nodedb/vnodes/storage/doubt"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// skipper moves a cursor over a span of keys, unit by unit. A unit is an entry or a partition. The skipper seeks past
// the dead runs that it may use, and learns new runs from what it walks over. Its user calls start, and then move and
// pass in turns.
type skipper struct {
	view     *deadView // nil: the skipper is off
	cur      *pebbleCursor
	omitter  *omitter // nil for an index, whose runs are all empty
	now      int64
	level    deadrun.Level
	backward bool

	edge    []byte       // the boundary up to which the span was read
	limit   []byte       // the boundary at which the span ends
	ahead   *deadrun.Run // the next usable run; nil: there is none
	inside  bool         // the cursor is on a unit of the span
	skipped bool         // some run was used

	// The current unit.
	near []byte // the boundary before it
	unit deadrun.Sum
	kept bool // it is not dead

	// The run that is being learnt reaches from begin to edge.
	begin  []byte
	sum    deadrun.Sum
	cost   int
	steps  int // of the cursor, as far as they are part of some cost
	learnt deadrun.List
}

func (s *skipper) on() bool { return s.view != nil }

// before reports whether one boundary precedes another in the order of the read.
func (s *skipper) before(a, b []byte) bool {
	a, b = s.inOrder(a, b)
	return bytes.Compare(a, b) < 0
}

// inOrder converts two boundaries between the order of keys and the order of the read.
func (s *skipper) inOrder(a, b []byte) (first, second []byte) {
	if s.backward {
		return b, a
	}
	return a, b
}

// start begins the span [from, to). REQUIRES: the cursor is open, so all writes that it shows have cut their runs.
func (s *skipper) start(from, to []byte) {
	from, to = s.inOrder(from, to)
	s.edge, s.limit = append(s.edge[:0], from...), append(s.limit[:0], to...)
	s.restart()
	s.lookFrom(s.edge)
}

// disregard keeps the skipper from using a run that contains a partition at the start of its span.
func (s *skipper) disregard(prefix []byte) {
	if far := s.boundary(nil, prefix, !s.backward); s.before(s.edge, far) {
		s.lookFrom(far)
	}
}

// lookFrom finds the first usable run after a boundary. The sum of a part of a run is unknown, unless the run is empty.
func (s *skipper) lookFrom(boundary []byte) {
	from, to := s.inOrder(boundary, s.limit)
	s.ahead = s.view.Runs.Find(s.level, from, to, s.backward, func(r *deadrun.Run) bool {
		whole := bytes.Compare(from, r.From) <= 0 && bytes.Compare(r.To, to) <= 0
		return r.Since <= s.view.Seen && (r.Empty() || whole && r.Expired <= s.now)
	})
}

// boundary appends the lower or upper boundary of the unit that contains a key.
func (s *skipper) boundary(dst, key []byte, upper bool) []byte {
	if s.level == deadrun.OfPartitions {
		if key = key[:keys.Split(key)]; upper {
			return keys.AppendPrefixEnd(dst, key)
		}
	}
	if dst = append(dst, key...); upper {
		dst = append(dst, 0)
	}
	return dst
}

// seek moves the cursor to the first entry after the edge.
func (s *skipper) seek() bool {
	if s.backward {
		return s.cur.SeekLT(s.edge)
	}
	return s.cur.SeekGE(s.edge)
}

// step moves the cursor by one entry.
func (s *skipper) step() bool {
	if s.backward {
		return s.cur.Prev()
	}
	return s.cur.Next()
}

// move goes to the next unit that no usable run contains, and reports whether the cursor is on any entry. step is the
// cheapest way to the first entry after the edge.
func (s *skipper) move(step func() bool) (ok bool) {
	if s.skipAt(s.edge) {
		ok = s.seek()
	} else {
		ok = step()
	}
	for {
		if s.inside = ok; ok {
			s.near = s.boundary(s.near[:0], s.cur.Key(), s.backward)
			s.inside = s.before(s.near, s.limit)
		}
		if !s.inside {
			s.near = append(s.near[:0], s.limit...)
		}
		if !s.skipAt(s.near) {
			break
		}
		ok = s.seek()
	}
	if cost := s.newSteps(); cost < deadrun.MinCost {
		s.cost += cost
	} else { // Pebble has passed many of its own tombstones. As an empty run, they outlast writes between them
		s.learnUpTo(s.edge)
		s.cost = cost
		s.learnUpTo(s.near)
	}
	s.unit, s.kept = deadrun.Sum{}, false
	return ok
}

// skipAt moves the edge past the runs that begin up to a boundary, and past those that adjoin them. It reports whether
// there were any. REQUIRES: no entry is between the edge and the boundary.
func (s *skipper) skipAt(boundary []byte) (skipped bool) {
	for s.ahead != nil {
		run := s.ahead
		near, far := s.inOrder(run.From, run.To)
		if s.before(boundary, near) {
			break
		}
		if s.before(s.limit, far) {
			far = s.limit
		}
		if s.lookFrom(far); !run.Empty() && run.Count > s.omitter.room() {
			continue
		}
		s.cost += s.newSteps()
		if s.learnUpTo(near); !run.Empty() {
			s.omitter.add(run.Sum)
		}
		s.edge = append(s.edge[:0], far...)
		s.restart()
		boundary, skipped, s.skipped = far, true, true
		fault.DeadRuns.Take()
	}
	return skipped
}

// pass moves the edge past the current unit, which contains a key.
func (s *skipper) pass(key []byte) {
	if s.level == deadrun.OfPartitions {
		s.cost += s.newSteps()
	}
	if s.edge = s.boundary(s.edge[:0], key, !s.backward); s.kept {
		s.restart()
		return
	}
	if s.sum.Add(s.unit); s.cost >= deadrun.MinCost {
		s.learnUpTo(s.edge)
	}
}

func (s *skipper) newSteps() int {
	before := s.steps
	s.steps = s.cur.steps()
	return s.steps - before
}

// restart begins to learn a run at the edge.
func (s *skipper) restart() {
	s.begin, s.sum, s.cost = append(s.begin[:0], s.edge...), deadrun.Sum{}, 0
}

// learnUpTo ends the run that is being learnt. REQUIRES: no entry is between the edge and the boundary.
func (s *skipper) learnUpTo(boundary []byte) {
	if s.before(s.begin, boundary) {
		run := &deadrun.Run{Sum: s.sum, Cost: max(s.cost, 1), Since: s.view.Seen}
		run.From, run.To = s.inOrder(bytes.Clone(s.begin), bytes.Clone(boundary))
		s.learnt.Insert(run)
		s.edge = append(s.edge[:0], boundary...)
	}
	if s.restart(); s.learnt.Len() >= deadrun.PublishEvery {
		s.publish()
	}
}

// publish gives the learnt runs to the table, unless an error or a flush (doubt/published.go) may have hidden entries.
func (s *skipper) publish() {
	if s.learnt.Len() == 0 {
		return
	}
	if s.cur.err == nil && s.view.glance.SawAll() {
		s.view.Runs.Learn(s.level, &s.learnt, s.view.Seen)
	}
	s.learnt = deadrun.List{}
}

// entryCursor walks over the entries of an index or a view, and skips the runs of entries that were removed.
type entryCursor struct {
	pebbleCursor
	view  deadView
	skip  skipper
	found int

	lower, upper []byte
}

// OpenEntries returns a cursor over [lower, upper). REQUIRES: the view is not newer than the source.
func OpenEntries(from Source, view deadView, lower, upper []byte, backward bool) (*entryCursor, error) {
	it, err := lend.Iter(from.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	c := &entryCursor{pebbleCursor: pebbleCursor{it: it}, view: view, lower: lower, upper: upper}
	if c.skip.cur, c.skip.backward = &c.pebbleCursor, backward; view.Runs != nil {
		c.skip.view = &c.view
	}
	return c, err
}

// First goes to the first entry of [from, to) in the cursor's direction. Like following, it may go beyond that span.
func (c *entryCursor) First(from, to []byte) bool {
	if bytes.Compare(from, c.lower) < 0 { // the cursor can't tell that anything beyond its bounds is empty
		from = c.lower
	}
	if bytes.Compare(to, c.upper) > 0 {
		to = c.upper
	}
	seek := func() bool {
		switch n := keys.Split(from); {
		case c.skip.backward:
			return c.SeekLT(to)
		case n < len(from) && bytes.HasPrefix(to, from[:n]): // one term, for which SSTables have bloom filters
			return c.SeekPrefixGE(from)
		}
		return c.SeekGE(from)
	}
	if c.found++; !c.skip.on() {
		return seek()
	}
	c.skip.start(from, to)
	return c.skip.move(seek)
}

// Following goes to the next entry in the cursor's direction.
func (c *entryCursor) Following() bool {
	if c.found++; !c.skip.on() {
		return c.skip.step()
	}
	c.skip.kept = true
	c.skip.pass(c.Key())
	return c.skip.move(c.skip.step)
}

func (c *entryCursor) Close() error {
	c.skip.publish()
	c.view.end(&c.pebbleCursor, c.found, true)
	return c.pebbleCursor.Close()
}

var (
	// A table or index gets dead runs once a read passes trackFromSteps of Pebble's keys, and more than
	// trackFromRatio for each live entry.
	trackFromSteps = sizes.Vary("core.trackFromSteps", 256, 2)
	trackFromRatio = sizes.Vary("core.trackFromRatio", 4, 1)
)

// deadView is one read's access to the dead runs of a table or index. The zero value has no runs.
type deadView struct {
	deadrun.Moment
	core   *storeState
	id     row.StorageID
	glance doubt.Glance
}

// ViewDead precedes the opening of a cursor. e may be nil.
func (e *storeState) ViewDead(from Source, id row.StorageID) deadView {
	if e == nil {
		return deadView{}
	}
	v, runs := deadView{core: e, id: id}, e.Dead.Of(id)
	if runs == nil || !fault.DeadRuns.Allowed() {
		return v
	}
	runs.NoteUse(e.Counts.Reads.Load())
	v.glance = e.Doubt.GlanceAll()
	switch from := from.(type) {
	case *pebble.DB:
		v.Moment = runs.Moment()
	case *pinSource:
		v.Moment = from.dead[id]
	}
	return v
}

// end counts the steps of a cursor that has found some live entries. If the read could have skipped most of these
// steps, the table gets dead runs.
func (v *deadView) end(cur *pebbleCursor, live int, couldSkip bool) {
	if v.core == nil {
		return
	}
	steps := cur.steps()
	v.core.Counts.Steps.Add(uint64(steps))
	if couldSkip && v.Runs == nil && steps >= trackFromSteps && steps > trackFromRatio*live {
		v.core.Dead.Track(v.id, v.core.Counts.Reads.Load(), v.core.Stripes.LockAll)
	}
}

// inDoubt reports whether a partition may have a write that is not durable.
func (v *deadView) inDoubt(token vnodes.Token) bool {
	return v.core.Doubt.Has(doubt.SlotOf(v.id, token))
}
