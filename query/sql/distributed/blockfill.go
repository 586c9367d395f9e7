package distributed

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads the rows of a new block, and decides where it ends.

var (
	// readStep is how many rows of a block are read at a time. Short ones then fit the processor's cache.
	readStep = sizes.Vary("distributed.readStep", 2048, 1)
	// hurriedBytes ends a block that is built beside requests, once one of its columns is so large. A column is
	// compressed, written and opened in one step each, and requests wait for that step.
	hurriedBytes = sizes.Vary("distributed.hurriedBytes", 512<<10, 64)
	// maxFullReads bounds the reads for a block that end at the store's limits of bytes and work.
	maxFullReads = sizes.Vary("distributed.maxFullReads", 32, 1)
)

// maxFillTime ends a block on a slow disk.
const maxFillTime = 6 * time.Second

// These are sizes of a block, in quarters of the usual one.
const (
	leastSize     = 1 // From here on, it ends where a known block begins.
	usualSize     = 4
	stretchedSize = 6 // It may grow so far to reach a known block.
)

// blockStart is where a cached block begins.
type blockStart struct {
	at    rowkey.Key
	state string
}

// blockFiller collects the rows of a new block.
type blockFiller struct {
	block  // only its State and its expired rows
	values *eval.Packer
	keys   *colcache.KeysWriter

	scan     *scan
	key      colcache.Key
	rest     rowkey.Interval // from the block's start to the end of its range
	sawFirst bool            // Earlier blocks have a row of the partition in which this one begins.
	decoder  *rowDecoder
	starts   []blockStart // that lie ahead, in order

	maxBytes  int
	hurried   bool
	fullReads int
	keyBytes  int

	partitionFrom, longestPartition int // in rows
}

var keysWriters = sync.Pool{New: func() any { return new(colcache.KeysWriter) }}

func (s *scan) newFiller(ctx context.Context, key colcache.Key, selectors []string, maxBytes int) *blockFiller {
	of := make([]*types.Type, len(selectors))
	for i, selector := range selectors {
		of[i] = selectorType(s.node.Table, selector)
	}
	f := &blockFiller{
		values: eval.NewPacker(of), keys: keysWriters.Get().(*colcache.KeysWriter),
		scan: s, key: key, rest: key.Interval(nil), maxBytes: maxBytes,
		decoder: newRowDecoder(ctx, s.node.Table, selectors, s.terms.Seconds), hurried: s.Jobs.Scheduler().Hurried(),
	}
	f.From, f.Until = math.MinInt64, colcache.Never
	_, f.sawFirst = exec.PositionOf([]byte(key.After))
	for _, state := range append(s.blocks.Starts(key), s.disk.Starts(key)...) {
		if at, _ := exec.PositionOf([]byte(state)); at != nil && rowkey.At(at) > f.rest.From {
			f.starts = append(f.starts, blockStart{rowkey.At(at), state})
		}
	}
	slices.SortFunc(f.starts, func(a, b blockStart) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.state, b.state)) })
	return f
}

func (f *blockFiller) release() {
	f.values.Release()
	f.keys.Reset()
	keysWriters.Put(f.keys)
}

// fill reads the block's rows at one pin. On a slow disk, they end in time for the task's deadline.
func (f *blockFiller) fill(ctx context.Context) {
	d, unsynced := f.decoder, new(storeapi.Unsynced) // The pages share one wait for the writes in doubt.
	spec := storeapi.ReadSpec{Storage: f.key.Table, Now: f.scan.terms.Seconds, Local: storeapi.LocalOptions{Once: true, Unsynced: unsynced}}
	if !restrict(&spec, f.rest) {
		return
	}
	pinned, release := f.scan.pinnedPages(f.scan.node.Table)
	defer release()
	step, begun := 0, time.Now()
	var pages pageSource = func(ctx context.Context, spec storeapi.ReadSpec, buf []byte) ([]byte, error) {
		step = min(readStep, max(rowsOfSize(f.maxSize())-f.Rows, 0)+1) // One more row tells whether a block follows.
		spec.RowLimit = step
		return pinned(ctx, spec, buf)
	}
	d.begin(f.rest.From, f.sawFirst)
	pages.walk(ctx, spec, func(page []byte) *row.Position {
		before := f.Rows
		stop := d.decode(page, f.take)
		f.values.Flush()
		f.noteExpired(d.expired, spec.Now)
		if d.expired = d.expired[:0]; stop == nil {
			return nil
		}
		if f.Rows-before < step {
			f.fullReads++
		}
		if f.endsAtStart([]byte(rowkey.At(stop))) {
			return nil
		}
		if f.hasWorked(f.maxSize()) || time.Since(begun) > maxFillTime || exec.HalfSpent(ctx, begun) {
			f.endAt(stop)
			return nil
		}
		return stop
	})
	d.pace.Wait(func() { eval.Check(unsynced.Await(ctx)) })
}

// take adds the decoder's row, or ends the block before it.
func (f *blockFiller) take() bool {
	d := f.decoder
	if len(f.starts) > 0 && f.endsAtStart(d.key) {
		return false
	}
	following := 0 // rows that are expected in the same partition, and worth ending early for
	if !d.sawRow {
		f.partitionFrom, f.longestPartition = f.Rows, max(f.longestPartition, f.Rows-f.partitionFrom)
		following = min(f.longestPartition-1, pageRows/16)
	}
	if f.Rows > 0 && f.hasSize(f.maxSize(), following) {
		at := f.keys.Last().Behind()
		if !d.sawRow {
			at.Clustering, at.Done = nil, true
		}
		f.endAt(at)
		return false
	}
	f.values.Add(d.values)
	f.keys.Add(d.key, d.until)
	f.Rows, f.keyBytes, f.Until = f.Rows+1, f.keyBytes+len(d.key), min(f.Until, d.until)
	return true
}

func (f *blockFiller) maxSize() int {
	if len(f.starts) > 0 {
		return stretchedSize
	}
	return usualSize
}

func rowsOfSize(size int) int { return pageRows * size / usualSize }

// hasSize reports whether the block has reached a size, or would with some more rows.
func (f *blockFiller) hasSize(size, moreRows int) bool {
	return f.Rows+moreRows >= rowsOfSize(size) || f.values.Bytes+f.keyBytes >= f.maxBytes*size/usualSize ||
		f.hurried && f.values.WidestText() >= hurriedBytes*size/usualSize
}

// hasWorked reports whether the reads so far are as many as a block of some size may take.
func (f *blockFiller) hasWorked(size int) bool { return f.fullReads*usualSize >= maxFullReads*size }

// endsAtStart passes the known starts up to a key. It ends the block at the first, unless the block is too small.
func (f *blockFiller) endsAtStart(key []byte) bool {
	for ; len(f.starts) > 0 && string(f.starts[0].at) <= string(key); f.starts = f.starts[1:] {
		if f.Rows > 0 && f.hasSize(leastSize, 0) || f.hasWorked(leastSize) {
			f.Next = []byte(f.starts[0].state)
			at, sawRow := exec.PositionOf(f.Next)
			if len(f.scan.node.Table.Statics) > 0 && sawRow != f.sawRowBefore(at) {
				f.endAt(at)
			}
			return true
		}
	}
	return false
}

func (f *blockFiller) endAt(at *row.Position) {
	f.Next = exec.PageStateAt(&plan.Plan{}, f.scan.node.Table, bounds(f.key.Tokens), at, f.sawRowBefore(at))
}

// sawRowBefore reports whether a position behind the block's rows divides a partition after a live row.
func (f *blockFiller) sawRowBefore(at *row.Position) bool {
	p, inside := rowkey.At(at).Inside()
	has := func(key rowkey.Key) bool { return strings.HasPrefix(string(key), string(p)) }
	return inside && (has(f.keys.Last()) || f.sawFirst && has(f.rest.From))
}
