package vectors

import (
	"bytes"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/ivf"
)

// A generation of a vector index is built beside reads and writes, while searches use the one before it:
//
//	count    the vectors. A small table needs no generation
//	train    a model on a sample, store it, and have writers add their entries to it
//	walk     the table. Each page's entries are one batch with the place where it ends, so a crash goes on there
//	tune     measure how many lists a search must read
//	switch   searches to it, and delete the generation before it
//
// The next one is built once the index has had as many changes as it had vectors. The centroids thus follow the growth
// and the drift of the data, at a constant cost for each write.

const (
	// minRebuildChanges is the fewest changes after which a generation is replaced.
	minRebuildChanges = 1024
	// saveChangesEvery is how many changes a restart may forget.
	saveChangesEvery = 4096
	// tuningRows is the number of vectors, from the beginning of the table, among which the tuner's are chosen.
	tuningRows = 32 * ivf.TuningQueries
	// expiredFor is how long ago a vector must have expired for a build to leave it out. Clocks differ by far less.
	expiredFor = time.Hour
)

// vectorPageBytes bounds a page of the rows that a build reads.
var vectorPageBytes = sizes.Vary("vectors.vectorPageBytes", 256<<10, 256)

// Where the steps of a build begin, as shares of its progress.
const (
	sampleShare = 0.05
	trainShare  = 0.1
	walkShare   = 0.3
	tuneShare   = 0.95
)

// vectorPage is hit before a page's entries are written. An error has the build wait and go on from its stored state.
var vectorPage = fault.New("storage/vector-page")

var errEnoughRows = errors.New("enough rows were read")

// buildIsDue reports whether the builder should count the vectors of an index, or go on with a build.
func (x *Index) buildIsDue() bool {
	s, changes, exact := x.kept.state.Load(), x.kept.changes.Load(), x.Vector.ExactRows
	switch {
	case s.vectors < 0 || s.next != nil:
		return true
	case s.current != nil:
		return changes >= max(s.vectors, minRebuildChanges)
	default:
		return x.needsGeneration(s.vectors+changes) && (changes > exact/8 || x.kept.crowded.Load())
	}
}

func (x *Index) needsGeneration(vectors int64) bool {
	return vectors > x.Vector.ExactRows || vectors > 0 && x.kept.crowded.Load()
}

// Builder returns the job that builds vector indexes, one at a time.
func (sr *Searcher) Builder() background.Job {
	warned := false
	step := func(ctx context.Context, run *background.Run) (failed error) {
		for _, x := range sr.store.Indexes() {
			b := vectorBuild{owner: sr, x: x}
			if err := b.run(ctx); err != nil && !x.link.Gone.Load() && !errors.Is(err, storeapi.ErrDropped) {
				failed = err
			}
		}
		if failed = sr.store.UnlessEnding(failed); failed != nil && !warned {
			sr.options.Logger.Warn("storage: the build of a vector index failed and will be retried", "err", failed)
		}
		if warned = failed != nil; warned {
			run.After(sr.options.RetryAfter)
		}
		return failed
	}
	return background.Job{Name: "vector_index_build", Wake: sr.look, Step: step}
}

// vectorBuild is one look at one index.
type vectorBuild struct {
	owner *Searcher
	x     *Index
	job   context.Context // takes the progress, and has task
	task  *sched.Task
	page  []byte
}

func (b *vectorBuild) run(ctx context.Context) (err error) {
	ctx, task, end := sched.Join(ctx)
	defer end()
	b.job, b.task = ctx, task
	defer budget.Recover(&err, "building a vector index")
	defer b.owner.progress.Store(0)
	v, begun := b.x.kept, time.Now()
	if err := b.deleteOld(); err != nil {
		return err
	}
	if !b.x.buildIsDue() {
		if v.changes.Load()-v.saved < saveChangesEvery/2 {
			return nil
		}
		return b.save(b.owner.store.DB().NewBatch(), *v.state.Load())
	}
	if v.state.Load().next == nil {
		if err := b.begin(); err != nil || v.state.Load().next == nil {
			return errors.Join(err, b.deleteOld())
		}
	}
	if err := b.walk(); err != nil {
		return err
	}
	s := *v.state.Load()
	if s.probes, err = b.tune(s.next); err != nil {
		return err
	}
	s.current, s.next, s.walked = s.next, nil, false
	if err := b.save(b.owner.store.DB().NewBatch(), s); err != nil {
		return err
	}
	b.owner.builds.Add(1)
	b.owner.sketches.forget(b.x.Table, b.x.Column)
	b.owner.options.Logger.Info("storage: a vector index is ready", "index", b.x.ID, "table", b.x.Table, "vectors", s.vectors,
		"lists", s.current.model.Lists(), "probes", s.probes, "took", time.Since(begun))
	return b.deleteOld()
}

// pause reports the progress, and lets requests run.
func (b *vectorBuild) pause(progress float64) error {
	sr := b.owner
	sr.progress.Store(math.Float64bits(progress))
	b.x.link.Place.Store(uint64(progress*(1<<32)) << 32)
	background.Progress(b.job, int64(100*progress), 100, "percent")
	b.task.Checkpoint()
	switch {
	case sr.store.Closing():
		return storeapi.ErrClosed
	case b.x.link.Gone.Load():
		return storeapi.ErrDropped
	}
	return nil
}

// begin counts the vectors, and begins the next generation unless the table is small.
func (b *vectorBuild) begin() error {
	v, options := b.x.kept, b.x.Vector
	s, changes := *v.state.Load(), v.changes.Load()
	s.vectors = 0
	if err := b.readAll(0, sampleShare, func([]byte) error { s.vectors++; return nil }); err != nil {
		return err
	}
	var model *ivf.Model
	if b.x.needsGeneration(s.vectors) {
		b.x.link.Ready.Store(s.current != nil)
		trainer := ivf.NewTrainer(options.Measure, options.Dimensions, int(s.vectors), int(b.owner.options.CacheBytes/4))
		err := b.readAll(sampleShare, trainShare, func(vector []byte) error { trainer.Add(vector); return nil })
		if err != nil {
			return err
		}
		model, err = trainer.Train(func(done float64) error { return b.pause(trainShare + done*(walkShare-trainShare)) })
		if err != nil {
			return err
		}
	}
	batch := b.owner.store.DB().NewBatch()
	if model == nil {
		s.current = nil
	} else {
		s.last++
		s.next = newGeneration(b.x.ID, s.last, model)
		_ = batch.Set(modelKey(b.x.ID, s.last), model.Append(nil), nil) // fails only for indexed batches
	}
	v.changes.Add(-changes)
	err := b.save(batch, s)
	if err != nil {
		v.changes.Add(changes)
	}
	return err
}

// readAll shows visit each vector of the table, while the progress goes from one share to another.
func (b *vectorBuild) readAll(from, to float64, visit func(vector []byte) error) error {
	for after := (*row.Position)(nil); ; {
		var err error
		after, err = b.readPage(after, func(_ *row.PageReader, cell *row.Cell) error { return visit(cell.Value) })
		if err != nil || after == nil {
			return err
		}
		if err := b.pause(from + (to-from)*shareBefore(after.Token)); err != nil {
			return err
		}
	}
}

func shareBefore(token vnodes.Token) float64 {
	return float64(uint64(token-vnodes.MinToken)) / (1 << 64)
}

// readPage shows visit the vectors of one page, and returns where the next page begins; nil: there is none.
func (b *vectorBuild) readPage(after *row.Position, visit func(*row.PageReader, *row.Cell) error) (*row.Position, error) {
	sr := b.owner
	if err := sr.store.Enter(); err != nil {
		return nil, err
	}
	defer sr.store.Leave()
	spec := storeapi.ReadSpec{
		Storage: b.x.Table, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}, After: after,
		ByteLimit: vectorPageBytes, WorkLimit: sr.options.PageRows,
	}
	ctx := context.WithoutCancel(b.job) // any error here is the store's; pause ends the build
	var err error
	if b.page, err = sr.store.ReadWhole(ctx, &spec, b.page); err != nil {
		return nil, err
	}
	b.task.Disk(len(b.page))
	longAgo := time.Now().Add(-expiredFor).Unix()
	var r row.PageReader
	var cell row.Cell
	for r.Reset(b.page); err == nil; {
		var event row.Event
		switch event, err = r.Next(); {
		case err != nil:
		case event == row.PageEnd:
			return r.Stop().Clone(), nil
		case event == row.PageRow:
			var ok bool
			if cell, ok = b.x.vectorIn(r.Row); ok && cell.LiveAt(longAgo) {
				err = visit(&r, &cell)
				b.task.Checkpoint()
			}
		}
	}
	return nil, err
}

// walk gives the next generation the entries of the rows that were written before it began.
func (b *vectorBuild) walk() error {
	var prefix []byte
	for s := *b.x.kept.state.Load(); !s.walked; {
		batch := b.owner.store.DB().NewBatch()
		after, err := b.readPage(s.after, func(r *row.PageReader, cell *row.Cell) error {
			prefix = keys.AppendPrefix(prefix[:0], b.x.Table, r.Token, r.Key)
			s.next.addEntry(batch, prefix, r.Clustering, cell)
			return nil
		})
		if err = errors.Join(err, vectorPage.Hit()); err != nil {
			return errors.Join(err, batch.Close())
		}
		s.after, s.walked = after, after == nil
		if err := b.save(batch, s); err != nil || s.walked {
			return err
		}
		if err := b.pause(walkShare + (tuneShare-walkShare)*shareBefore(after.Token)); err != nil {
			return err
		}
	}
	return nil
}

// tune returns how many lists of a generation a search must read. It leaves them in the cache, as far as they fit.
func (b *vectorBuild) tune(g *generation) (probes int, err error) {
	var queries [][]byte
	seen, rng := 0, rand.New(rand.NewPCG(1, 1))
	err = b.readAll(tuneShare, tuneShare, func(vector []byte) error {
		if seen++; len(queries) < ivf.TuningQueries {
			queries = append(queries, bytes.Clone(vector))
		} else if at := rng.IntN(seen); at < len(queries) {
			copy(queries[at], vector)
		}
		if seen == tuningRows {
			return errEnoughRows
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnoughRows) {
		return 0, err
	}
	tuner, lists := g.model.NewTuner(queries), listReader{owner: b.owner, g: g}
	for number := range g.model.Lists() {
		if err := b.tuneBy(tuner, &lists, number); err != nil {
			return 0, err
		}
		if err := b.pause(tuneShare + (1-tuneShare)*float64(number)/float64(g.model.Lists())); err != nil {
			return 0, err
		}
	}
	return tuner.Probes(), nil
}

func (b *vectorBuild) tuneBy(tuner *ivf.Tuner, lists *listReader, number int) error {
	if err := b.owner.store.Enter(); err != nil {
		return err
	}
	defer b.owner.store.Leave()
	if err := lists.read(number, func(p *postings, _ listPart) { tuner.Add(number, p.vectors) }); err != nil {
		return b.owner.store.ReadError("read a vector index", err)
	}
	return nil
}

// save writes a batch together with a state, closes the batch, and puts the state into effect.
func (b *vectorBuild) save(batch *pebble.Batch, s vectorState) (err error) {
	sr, v := b.owner, b.x.kept
	defer func() { err = errors.Join(err, batch.Close()) }()
	if err := sr.store.Enter(); err != nil {
		return err
	}
	defer sr.store.Leave()
	changes := v.changes.Load()
	_ = batch.Set(b.x.link.StateKey, s.encode(changes), nil) // as above
	if err := sr.store.ApplyBuilt(b.task, b.x.link.Gone, batch); err != nil {
		return err
	}
	v.saved = changes
	old := v.state.Swap(&s)
	b.x.link.Ready.Store(s.isReady())
	if old.current != s.current {
		sr.lists.retire(old.current)
	}
	if old.generations() != s.generations() {
		sr.store.AwaitWriters()
	}
	return nil
}

// deleteOld deletes what is left of the generations that are no longer used.
func (b *vectorBuild) deleteOld() error {
	sr := b.owner
	if err := sr.store.Enter(); err != nil {
		return err
	}
	defer sr.store.Leave()
	lower, upper := keys.TableSpan(b.x.ID)
	for _, g := range b.x.kept.state.Load().generations() {
		if g != nil {
			upper = generationPrefix(b.x.ID, g.number)
			break
		}
	}
	it, err := lend.Iter(sr.store.DB().NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper}))
	if err != nil {
		return err
	}
	found := it.First()
	if err := errors.Join(it.Error(), it.Close()); err != nil || !found {
		return err
	}
	batch := sr.store.DB().NewBatch()
	_ = batch.DeleteRange(lower, upper, nil) // batches that are not indexed take anything
	return sr.store.Rewrite(batch)
}
