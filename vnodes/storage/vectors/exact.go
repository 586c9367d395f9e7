package vectors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// Beyond these, a search gives all rows, page by page.
const (
	maxCandidates   = 20_000 // that can't be told apart
	maxNearestBytes = 32 << 20
	maxSketchTime   = 2 * time.Second // of reading vectors into memory; the next search goes on with it
	searchTries     = 3
)

var (
	errScan      = errors.New("the vector sketches cannot answer this query")
	errCrowded   = fmt.Errorf("%w: too little memory", errScan)
	errOvertaken = errors.New("the nearest rows changed during the search")
)

// search is one attempt at a read by Nearest.
type search struct {
	owner  *Searcher
	spec   *storeapi.ReadSpec
	query  *sketch.Query
	column *sketchedColumn
	most   int64 // bytes of column
	begun  time.Time
	page   []byte // scratch

	best       []float64 // the highest of the least scores, ascending: Nearest.Rows rows have best[0] for sure
	candidates []candidate
}

// candidate is a row whose score may reach best[0].
type candidate struct {
	sketchedRow
	most float64
}

// ReadNearest answers a read with spec.Nearest: by an index, else from sketches, else with all rows.
func (sr *Searcher) ReadNearest(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) (page []byte, err error) {
	n, begun := spec.Nearest, time.Now()
	if spec.Key != nil || spec.After != nil || spec.Range.Start >= spec.Range.End || len(n.Vector) < 4 || n.Rows < 1 || n.Rows > maxCandidates {
		return sr.store.Scan(ctx, spec, buf)
	}
	var x *Index
	if n.Approximate {
		x = sr.store.IndexFor(spec.Storage, n)
	}
	if x != nil {
		if page, err := sr.searchIndex(ctx, x, spec, buf); !errors.Is(err, errScan) {
			return page, err
		}
	}
	for try := 0; try < searchTries && len(spec.Slices) == 0 && !errors.Is(err, errScan); try++ {
		f := search{owner: sr, spec: spec, query: sketch.NewQuery(n.Measure, n.Vector), begun: begun}
		f.column, f.most = sr.sketches.use(sketchID{spec.Storage, n.Column, n.Measure, len(n.Vector)})
		if page, err = f.run(ctx); !errors.Is(err, errScan) && !errors.Is(err, errOvertaken) {
			sr.exact.Add(1)
			return append(buf[:0], page...), err
		}
	}
	if x != nil && errors.Is(err, errCrowded) {
		x.kept.crowded.Store(true)
		sr.Wake()
	}
	sr.scans.Add(1)
	return sr.store.Scan(ctx, spec, buf)
}

func (f *search) run(ctx context.Context) ([]byte, error) {
	f.reset()
	ctx, task, end := sched.Join(ctx)
	defer end()
	inTurn := sched.AsControl(ctx) // other searches wait for a sector's turn
	for i := sectorOf(f.spec.Range.Start + 1); i <= sectorOf(f.spec.Range.End); i++ {
		task.Checkpoint()
		if err := f.visit(inTurn, i); err != nil {
			return nil, err
		}
	}
	page, err := f.readCandidates(ctx)
	if err != nil {
		return nil, err
	}
	var read sector
	if stop, err := read.add(f.column.sketchID, page); err != nil || stop != nil {
		return nil, cmp.Or(err, errScan)
	}
	bar := f.best[0]
	f.reset()
	if f.rank(&read); f.best[0] < bar {
		return nil, errOvertaken
	}
	fault.VectorSketches.Take()
	return page, nil
}

func (f *search) reset() {
	f.best, f.candidates = slices.Repeat([]float64{math.Inf(-1)}, f.spec.Nearest.Rows), f.candidates[:0]
}

func (f *search) visit(ctx context.Context, i int) error {
	s := &f.column.sectors[i]
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := f.refresh(ctx, i); err != nil {
		return err
	}
	if f.rank(s); len(f.candidates) > maxCandidates {
		return errScan
	}
	return nil
}

// rank looks at all vectors of a sector. Which remain candidates doesn't depend on their order, so replicas that agree give the same page.
func (f *search) rank(s *sector) {
	width := sketch.Width(f.column.bytes)
	for i := range s.rows {
		r := &s.rows[i]
		if r.token <= f.spec.Range.Start || r.token > f.spec.Range.End || r.expiry != row.NoExpiry && r.expiry <= f.spec.Now {
			continue
		}
		if f.spec.Range.HasKeys() && !f.spec.Range.Holds(r.token, []byte(r.key)) {
			continue
		}
		least, most := f.query.Rank(&r.Scale, s.codes[i*width:])
		if most < f.best[0] {
			continue
		}
		f.candidates = append(f.candidates, candidate{*r, most})
		if at, _ := slices.BinarySearch(f.best, least); at > 0 {
			copy(f.best, f.best[1:at])
			f.best[at-1] = least
		}
	}
	f.candidates = slices.DeleteFunc(f.candidates, func(c candidate) bool { return c.most < f.best[0] })
}

// readCandidates gives their rows as they are now, in the table's order.
func (f *search) readCandidates(ctx context.Context) ([]byte, error) {
	slices.SortFunc(f.candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.token, b.token), cmp.Compare(a.key, b.key), cmp.Compare(a.clustering, b.clustering))
	})
	var pages [][]byte
	for rest, room := f.candidates, maxNearestBytes; len(rest) > 0; {
		spec := storeapi.ReadSpec{Storage: f.spec.Storage, Token: rest[0].token, Key: []byte(rest[0].key), Now: f.spec.Now, ByteLimit: room}
		for ; len(rest) > 0 && rest[0].key == string(spec.Key); rest = rest[1:] {
			end := append([]byte(rest[0].clustering), 0)
			spec.Slices = append(spec.Slices, storeapi.Slice{Start: end[:len(end)-1], End: end})
		}
		spec.WorkLimit = 2 * maxCandidates // never reached: the page must have all candidates
		page, err := f.owner.store.Read(ctx, &spec, nil)
		if room -= len(page); err != nil || room <= 0 {
			return nil, cmp.Or(err, errScan)
		}
		pages = append(pages, page)
	}
	return row.Concat(pages)
}
