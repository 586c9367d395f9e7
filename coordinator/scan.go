package coordinator

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const (
	// runMemory is the memory of one run's request, in bytes.
	runMemory = 2 << 10

	// A page ends with a round once it is fullEnough. A round aims at roundTarget of the room that is left.
	fullEnough  = 0.5
	roundTarget = 0.75
	// resumedGrowth bounds a round of a scan's later pages, as a multiple of what the page has covered.
	resumedGrowth = 16
)

var (
	// pageBytes and pageWork are the limits of a page whose request names none, as in package storage.
	pageBytes = sizes.Vary("coordinator.pageBytes", 1<<20, 256)
	pageWork  = sizes.Vary("coordinator.pageWork", 100_000, 8)
	// nearestPageBytes replaces pageBytes in a vector search, which needs the best rows of all runs.
	nearestPageBytes = sizes.Vary("coordinator.nearestPageBytes", 8<<20, 1024)

	// maxScanRounds bounds the round trips of one page, and maxRoundRuns the runs of each.
	maxScanRounds = sizes.Vary("coordinator.maxScanRounds", 64, 3)
	maxRoundRuns  = sizes.Vary("coordinator.maxRoundRuns", 4096, 3)
)

// scan reads one page of a token range that has several runs, which are stretches with the same replicas. The first
// run is read alone. If it leaves room, its density says how many more runs will fit. Those are read in a round, with
// one request for each node (scan_round.go).
//
// Invariants:
//  1. Each run is an ordinary read, which meets the consistency level and repairs its replicas by itself.
//  2. The page has consecutive runs, and only the last may be incomplete.
//  3. Only the first run fails the page. A later run that fails or is slow ends the page, and begins the next one.
type scan struct {
	c     *Coordinator
	ctx   context.Context
	r     *ReadRequest
	until time.Time
	place *vnodes.Placement

	page    row.Joiner
	stop    *row.Position // where the page ends so far; nil: at the end of the request's range
	bytes   int           // that the replicas have read for the page
	covered float64       // the sum of the widths of the page's runs
	rounds  int
}

// scanRun is the read of one run.
type scanRun struct {
	request ReadRequest
	width   float64       // its tokens; 1 in an ordered table, whose spans have similar sizes
	rest    *row.Position // where the next run begins; nil: there is none
	round   *scanRound    // nil: its requests travel alone

	done      chan struct{} // closed when the following are set
	page      []byte
	unreduced int // the size of the page before its replica reduced it, or 0
	err       error
}

// readRange reads a page of a token range.
func (c *Coordinator) readRange(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error)) {
	view := c.Cluster.View()
	if r.Snapshot != nil {
		view = r.Snapshot.View
	}
	place, _, ok := view.PlacementOf(r.Table)
	if !ok || r.Spec.Match != nil && r.Spec.Match.Global != nil || !fault.ScanRounds.Allowed() {
		c.readOnce(ctx, r, until, done)
		return
	}
	if _, _, rest := firstRun(place, r.Spec); rest == nil {
		c.readOnce(ctx, r, until, done)
		return
	}
	s := &scan{c: c, ctx: ctx, r: r, until: until, place: place}
	s.page.Now, s.page.RowLimit = r.Spec.Now, r.Spec.RowLimit
	first := s.runAfter(r.Spec.After)
	s.start(first)
	go func() { done(s.read(first)) }()
}

// readOnce reads from one set of replicas, or from a global index.
func (c *Coordinator) readOnce(ctx context.Context, r *ReadRequest, until time.Time, done func([]byte, error)) {
	if r.Snapshot != nil {
		c.readSnapshot(ctx, r, until, done)
		return
	}
	c.route(ctx, r, until, done)
}

// firstRun narrows a range read to the run in which it goes on. rest is where the next run begins, or nil.
func firstRun(
	place *vnodes.Placement, spec storeapi.ReadSpec,
) (_ storeapi.ReadSpec, _ *vnodes.Replicas, rest *row.Position) {
	if place.HasSpans() {
		return spanRange(place, spec)
	}
	if a := spec.After; a != nil && len(a.Key) == 0 {
		spec.Range.Start, spec.Range.After, spec.After = a.Token, "", nil
	}
	from := spec.Range.Start
	if spec.After != nil {
		from = spec.After.Token - 1 // the partition itself may go on
	}
	replicas, end := place.Run(from)
	if end < spec.Range.End {
		spec.Range.End, spec.Range.Through, rest = end, "", &row.Position{Token: end, Done: true}
	}
	return spec, replicas, rest
}

// runAfter returns the run that goes on from a position.
func (s *scan) runAfter(at *row.Position) *scanRun {
	run := &scanRun{request: *s.r, width: 1}
	spec := &run.request.Spec
	run.request.run, spec.After = run, at
	*spec, _, run.rest = firstRun(s.place, *spec)
	if from := spec.Range.Start; !s.place.HasSpans() {
		if spec.After != nil {
			from = max(from, spec.After.Token)
		}
		run.width = max(1, float64(uint64(spec.Range.End-from)))
	}
	return run
}

// laterRun is runAfter for a run after the first, which may use the room that the page has left.
func (s *scan) laterRun(at *row.Position) *scanRun {
	run := s.runAfter(at)
	r := &run.request
	r.Room = nil
	r.Spec.After, r.Spec.Local.Columns = nil, nil // its range says where it begins, and picked rows can't be cut
	if r.Spec.Nearest == nil {
		r.Spec.ByteLimit = s.byteLimit() - s.bytes
	}
	if r.Spec.RowLimit > 0 {
		r.Spec.RowLimit -= s.page.Rows
	}
	return run
}

func (s *scan) start(run *scanRun) { s.c.startRun(s.ctx, run, s.until) }

func (c *Coordinator) startRun(ctx context.Context, run *scanRun, until time.Time) {
	run.done = make(chan struct{})
	c.readOnce(ctx, &run.request, until, func(page []byte, err error) {
		run.page, run.err = page, err
		close(run.done)
	})
}

// read waits for the first run, and adds rounds to it.
func (s *scan) read(first *scanRun) (_ []byte, failed error) {
	defer budget.Recover(&failed, "scanning token ranges")
	patience, cancel := context.WithTimeout(s.ctx, time.Until(s.until)/4)
	defer cancel()
	if <-first.done; first.err != nil {
		return nil, first.err
	}
	more, err := s.add(first)
	for more && s.fill() < fullEnough && s.mayAsk(patience) {
		more, err = s.readRound(patience)
	}
	if err != nil {
		return nil, err
	}
	return s.page.Finish(s.stop), nil
}

// mayAsk counts a round trip, and reports whether the page has time for it.
func (s *scan) mayAsk(patience context.Context) bool {
	s.rounds++
	return s.rounds < maxScanRounds && patience.Err() == nil
}

// add appends a run to the page, and reports whether another may follow.
func (s *scan) add(run *scanRun) (more bool, err error) {
	stop, err := s.page.Add(run.page)
	s.stop = cmp.Or(stop, run.rest)
	s.bytes += max(len(run.page), run.unreduced)
	s.covered += run.width
	return err == nil && stop == nil && run.rest != nil && s.fill() < 1, err
}

func (s *scan) byteLimit() int {
	if s.r.Spec.Nearest != nil {
		return nearestPageBytes
	}
	return cmp.Or(s.r.Spec.ByteLimit, pageBytes)
}

// fill returns the largest share of one of its limits that the page has used.
func (s *scan) fill() float64 {
	p := &s.page
	work := float64(p.Rows+p.Counted+p.Omitted.Examined) / float64(cmp.Or(s.r.Spec.WorkLimit, pageWork))
	fill := max(work, float64(s.bytes)/float64(s.byteLimit()))
	if p.RowLimit > 0 {
		fill = max(fill, float64(p.Rows)/float64(p.RowLimit))
	}
	return fill
}

// growth returns the width of the next round, as a multiple of what the page has covered. A scan that has found nothing
// takes its table for small, unless it has needed an earlier page.
func (s *scan) growth() float64 {
	fill, found := s.fill(), float64(s.page.Partitions)
	growth := roundTarget * (1 - fill) / max(fill, 1/float64(pageBytes))
	if found > 0 {
		growth *= found / (found + 1) // few partitions say little
	} else if s.page.RowLimit > 0 {
		growth = min(growth, 4*float64(s.page.RowLimit))
	}
	switch resumed := s.r.Spec.After != nil; {
	case s.place.HasSpans(), resumed && found == 0:
		return min(growth, 1)
	case resumed:
		return min(growth, resumedGrowth)
	}
	return growth
}

// nextRuns returns the runs of the next round: at least one, and as many as probably fit into the page.
func (s *scan) nextRuns(memory *budget.Account) (runs []*scanRun, width float64) {
	wanted := s.covered * s.growth()
	for at := s.stop; at != nil && len(runs) < maxRoundRuns; {
		run := s.laterRun(at)
		if runs != nil && (width+run.width > wanted || memory.Charge(runMemory) != nil) {
			break
		}
		runs, width, at = append(runs, run), width+run.width, run.rest
	}
	return runs, width
}

// readRound adds the next runs to the page, and reports whether more may follow.
func (s *scan) readRound(patience context.Context) (more bool, err error) {
	var memory budget.Account
	memory.Init(s.c.Memory)
	defer memory.Close()
	runs, width := s.nextRuns(&memory)
	if len(runs) > 1 && fault.ScanRounds.Take() {
		defer s.startRound(runs, width).end()
	} else {
		for _, run := range runs {
			s.start(run)
		}
	}
	for _, run := range runs {
		err := run.wait(patience)
		if errors.Is(err, errNotInRound) && s.mayAsk(patience) {
			run = s.laterRun(s.stop)
			s.start(run)
			err = run.wait(patience)
		}
		if failed := err != nil; failed { // invariant 3
			return false, nil
		}
		if more, err := s.add(run); !more {
			return false, err
		}
	}
	return true, nil
}

// wait returns the run's error, or that of ctx if the run has not ended in time.
func (r *scanRun) wait(ctx context.Context) error {
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	select {
	case <-r.done:
		return r.err
	default:
		return ctx.Err()
	}
}
