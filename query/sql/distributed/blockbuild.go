package distributed

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Reading a row costs much more than encoding one of its values. A block that goes to disk therefore gets all columns
// of numbers, times and short texts at once, whichever the query needs.
var maxSpareText = sizes.Vary("distributed.maxSpareText", 256, 4) // bytes a row, of a column that no query has needed

const (
	shortLived   = 5 * time.Minute // a table whose blocks are outdated so soon gets only needed columns for as long
	minFileLife  = 60              // seconds; a block in which a cell expires sooner is not worth a file
	pagesInBlock = 3               // pages of CQL, which end at exec.MaxPage, that one block with spare columns may take
)

// readStep is how many rows of a block are read at a time. Short ones then fit the processor's cache, and the buffers
// that CQL reuses.
var readStep = sizes.Vary("distributed.readStep", 2048, 1)

// hurriedBytes ends a block that is built beside requests, once one of its columns is so large. A column is compressed,
// written and opened in one step each, and requests wait for that step.
var hurriedBytes = sizes.Vary("distributed.hurriedBytes", 512<<10, 64)

type tableKey struct {
	table row.StorageID
	epoch uint64
}

// tableHabits is what earlier blocks have shown about the spare columns of a table.
type tableHabits struct {
	wide     sync.Map     // the selectors of texts above maxSpareText
	outdated atomic.Int64 // when a block was last found to be short-lived, in Unix nanoseconds
}

func (r *Runner) habitsOf(key colcache.Key) *tableHabits {
	h, _ := r.habits.LoadOrStore(tableKey{key.Table, key.Epoch}, &tableHabits{})
	return h.(*tableHabits)
}

func (r *Runner) noteOutdated(b *colcache.Block) {
	if b != nil && b.Rows > 0 && r.Now().Sub(time.Unix(b.Written, 0)) < shortLived {
		r.habitsOf(b.Key).outdated.Store(time.Now().UnixNano())
	}
}

// spareSelectors returns the columns that are worth storing before a query needs them.
func (s *scan) spareSelectors(key colcache.Key) (list []string) {
	habits := s.habitsOf(key)
	if !s.disk.Accepts() || time.Since(time.Unix(0, habits.outdated.Load())) < shortLived {
		return nil
	}
	short := []types.Kind{types.Varchar, types.Ascii, types.UUID, types.Timeuuid, types.Inet}
	for _, c := range s.node.Selectors {
		_, wide := habits.wide.Load(c.ID)
		if !c.Computed && !wide && (eval.ClassOf(c.Type) != eval.Strings || slices.Contains(short, c.Type.Kind)) {
			list = append(list, c.ID)
		}
	}
	return list
}

// build reads a block from the table, and stores it if it can. The block holds the needed columns.
func (s *scan) build(ctx context.Context, t *task, key colcache.Key, needed []string) *block {
	b := &block{State: colcache.State{From: math.MinInt64, Until: math.MaxInt64}}
	_, b.Version, _ = s.Changed(key.Table, 0, t.Range)
	withToken := union(needed, []string{s.node.TokenID()})
	selectors, pages := withToken, 1
	durable := !s.node.Table.Options.Memory
	if durable {
		if selectors = union(withToken, s.spareSelectors(key)); len(selectors) > len(withToken) {
			pages = pagesInBlock
		}
	}
	var page *eval.Packer
	page, b.Next = s.readRows(s.forBlock(ctx, b), t, selectors, pageRows, pages, true)
	defer page.Release()
	b.Rows = page.Rows
	if b.Until < s.terms.Seconds+minFileLife {
		s.habitsOf(key).outdated.Store(time.Now().UnixNano())
	} else if durable && b.Rows >= s.disk.MinRows && s.disk.Accepts() {
		columns := s.encode(ctx, key, selectors, page, len(withToken), colcodec.S2)
		paceOf(ctx).Disk(sizeOf(columns))
		header := colcache.Header{Key: key, State: b.State, Written: s.Now().Unix()}
		if b.stored = s.disk.Store(header, columns); b.stored != nil {
			b.open(paceOf(ctx), page, columns[:len(needed)])
			return b
		}
	}
	b.open(paceOf(ctx), page, s.encode(ctx, key, withToken, page, len(withToken), colcodec.None))
	return b
}

// extend reads more columns of a stored block from the table, and stores them beside the others. It reports whether
// they belong to the same rows.
func (s *scan) extend(ctx context.Context, t *task, b *block, needed []string) bool {
	key := b.stored.Key
	selectors := union(needed, slices.DeleteFunc(s.spareSelectors(key), b.stored.Has))
	window := &block{State: b.State}
	page, _ := s.readRows(s.forBlock(ctx, window), t, selectors, b.Rows, pagesInBlock, false)
	defer page.Release()
	// A read returns only after the writes that it saw are in the change log.
	changed, _, known := s.changedIn(key, &b.State)
	if !known || len(changed) > 0 || page.Rows != b.Rows || window.From != b.From || window.Until != b.Until {
		return false
	}
	columns := s.encode(ctx, key, selectors, page, len(needed), colcodec.S2)
	paceOf(ctx).Disk(sizeOf(columns))
	s.disk.Extend(b.stored, columns)
	b.open(paceOf(ctx), page, columns[:len(needed)])
	return true
}

// readRows reads up to a number of rows from the beginning of a task, and about as many bytes as some pages hold.
// A new block may end earlier; see hurriedBytes. On a slow disk, the rows end in time for the task's deadline.
func (s *scan) readRows(
	ctx context.Context, t *task, selectors []string, rows, pages int, isNew bool,
) (*eval.Packer, []byte) {
	p, next := s.planOf(selectors, sql.ByToken), t.After
	page, bytes := eval.NewPacker(s.typesOf(p)), 0
	pace, step := paceOf(ctx), min(rows, readStep)
	hurried := s.Jobs.Scheduler().Hurried()
	if hurried {
		step = min(step, eval.ShortRows)
	}
	for begun := time.Now(); ; {
		res := s.execute(ctx, s.own, p, &exec.Params{Values: bounds(t.Range), PageSize: step, PageState: next})
		page.Add(res.Rows, res.RowCount)
		if bytes += len(res.Rows); res.RowCount < step { // it has done all the work that a page may
			bytes += max(0, exec.MaxPage-len(res.Rows))
		}
		rowBytes := 1 + len(res.Rows)/max(1, res.RowCount)
		next, step = res.PageState, min(rows-page.Rows, readStep, (pages*exec.MaxPage-bytes)/rowBytes)
		res.Release()
		if pace.Checkpoint(); hurried {
			step = min(step, 1+hurriedBytes/2/rowBytes)
		}
		if next == nil || step <= 0 || hurried && isNew && page.WidestText() >= hurriedBytes ||
			exec.HalfSpent(ctx, begun) {
			return page, next
		}
	}
}

// encode encodes the first needed columns of a page, and those of the other selectors that are not wide.
func (s *scan) encode(
	ctx context.Context, key colcache.Key, selectors []string, page *eval.Packer, needed int, c colcodec.Compression,
) (columns []colcache.Column) {
	pace := paceOf(ctx)
	for i, selector := range selectors {
		if i >= needed && page.TextBytes(i) > maxSpareText*page.Rows {
			s.habitsOf(key).wide.Store(selector, true)
			continue
		}
		columns = append(columns, colcache.Column{Selector: selector, Data: page.Encode(i, c)})
		pace.Checkpoint()
	}
	return columns
}

func sizeOf(columns []colcache.Column) (bytes int) {
	for _, c := range columns {
		bytes += len(c.Data)
	}
	return bytes
}

// open adds the first columns of a page to a block, from their encoded form.
func (b *block) open(pace *pace, page *eval.Packer, columns []colcache.Column) {
	for i, c := range columns {
		pace.Checkpoint()
		b.add(c.Selector, eval.Must(eval.OpenPacked(page.Type(i), b.Rows, c.Data)))
	}
}

// union returns a new list: a, then what else b has.
func union(a, b []string) (list []string) {
	for _, s := range slices.Concat(a, b) {
		if !slices.Contains(list, s) {
			list = append(list, s)
		}
	}
	return list
}
