package distributed

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file has the background job that refreshes the blocks in memory, and merges their deltas into new stable rows.
// It only saves queries work: they check every block themselves.

const (
	followEvery = time.Second
	// mergeOneIn of a block's rows have changed when it is merged.
	mergeOneIn = 16
	// mergeAfter is the age of a file at which any change is merged, so that it stays usable after a restart.
	mergeAfter = time.Hour
)

// fewChanges are left to queries where they would take a read of a file, a splice or a merge.
var fewChanges = sizes.Vary("distributed.fewChanges", 64, 1)

// followChanges runs until the runner closes. It has no timer while no table was scanned lately.
func (r *Runner) followChanges() {
	step := func(ctx context.Context, run *background.Run) error {
		keys := r.blocks.Recent()
		if len(keys) == 0 {
			run.Skip()
			run.WakeOn(r.scanned)
			return nil
		}
		run.After(followEvery)
		var failed error
		for _, key := range keys {
			if b := r.blocks.Get(key); b != nil && ctx.Err() == nil {
				if err := r.follow(ctx, key, b); err != nil {
					failed = err
				}
			}
		}
		if failed != nil { // A query reports the cause, if it lasts.
			r.Logger.Debug("cannot refresh a block of the columnar cache", "why", failed)
		}
		return nil
	}
	background.Loop(r.life, background.Job{Name: "columnar_cache_merge", AtStart: true, Step: step})
}

// follow refreshes an entry of the cache. It stops once that has cost more than two blocks since the last query.
func (r *Runner) follow(ctx context.Context, key colcache.Key, old *block) (err error) {
	defer eval.Catch(&err)
	view, mostUnused := r.Cluster.View(), 2*pageRows
	if table, exists := view.Catalog.TableByStorage(key.Table); !exists || table.Epoch != key.Epoch {
		r.blocks.Replace(key, old, nil, 0)
		return nil
	}
	if old.unused >= mostUnused || old.stable != nil && !r.due(old) {
		return nil
	}
	ctx, slot := r.workers.enter(ctx)
	defer slot.end()
	if old.stable == nil {
		r.followSums(ctx, key, old)
		return nil
	}
	eval.Check(r.Readable(view.Ring.Epoch(), &storeapi.ReadSpec{Storage: key.Table, Range: key.Tokens}))
	b := *old
	if r.refresh(ctx, &b, max(r.Now().Unix(), b.lastExpiry()), new(rowOrigins)) {
		changes := b.reread - old.reread
		if b.unused += changes; changes > 0 {
			b.hot = max(0, changes-max(b.changed()-old.changed(), old.Rows-b.Rows))
		}
		if r.worthMerging(old) && r.merge(ctx, b) { // A merge comes one run late, because it hides which rows are hot.
			return nil
		}
		b.catchUp(slot.pace, b.lagging())
	} else {
		b = *old
		b.unused = mostUnused
	}
	r.blocks.Replace(key, old, &b, b.bytes())
	return nil
}

// due reports whether a block has work for the background job. Rows that keep changing are left to the next query.
func (r *Runner) due(b *block) bool {
	list, _, known := r.Changed(b.key.Table, b.Version, b.in)
	if b.keys == nil && len(b.columns) == 0 { // Each refresh of an evicted block reads its keys.
		return known && (len(list) >= fewChanges+2*b.hot || b.Until < r.Now().Unix()-int64(fewChanges) || r.worthMerging(b))
	}
	return known && (len(list) > 2*b.hot || b.Until <= r.Now().Unix() || r.worthMerging(b) || b.lagging() != nil)
}

// lagging returns the selectors of the loaded columns that lack many changes.
func (b *block) lagging() (list []string) {
	for _, c := range b.columns {
		if b.reread-c.reread >= fewChanges {
			list = append(list, c.selector)
		}
	}
	return list
}

// changed counts the fresh rows and the stable ones that have gone. An updated row is one of each.
func (b *block) changed() int { return b.delta.Fresh + b.gone() }

func (b *block) gone() int { return b.unchanged.Rows - (b.Rows - b.delta.Fresh) }

func (r *Runner) worthMerging(b *block) bool {
	changed := max(b.delta.Fresh, b.gone())
	return changed >= max(fewChanges, b.Rows/mergeOneIn) || changed > 0 && (b.delta.Bytes() > maxDeltaBytes/4 ||
		b.stored != nil && r.Now().Sub(time.Unix(b.stored.Written, 0)) > mergeAfter)
}

// merge replaces a block by one or more without changes, and reads no row. It fails if the block's file has gone.
func (r *Runner) merge(ctx context.Context, b block) bool {
	inMemory := b.loaded()
	if !r.loadKeys(&b) {
		return false
	}
	selectors := b.selectors
	if !r.load(ctx, &b, selectors) {
		selectors = inMemory
		b.catchUp(paceOf(ctx), selectors)
	}
	r.stats.Merges.Add(1)
	if b.Rows == 0 && b.Next != nil { // The next scan builds one block of this and the following one.
		if r.blocks.Replace(b.key, r.blocks.Get(b.key), nil, 0); b.stored != nil {
			r.disk.Remove(b.stored)
		}
		return true
	}
	// The last share comes first, so that a scan finds each that it is led to.
	for _, share := range slices.Backward(b.divide()) {
		merged := r.encodeShare(paceOf(ctx), &b, share, selectors, inMemory)
		if merged.unused, merged.hot = b.unused, b.hot; share.Key == b.key {
			r.blocks.Replace(b.key, r.blocks.Get(b.key), merged, merged.bytes())
		} else {
			r.keepBlock(share.Key, merged)
		}
	}
	return true
}

// blockShare is the rows of a block that become one block in a merge.
type blockShare struct {
	colcache.Header
	first int
	keys  colcache.KeysWriter
}

// textBytes is the size of the loaded texts in a task's answer, where they have no dictionary.
func (b *block) textBytes() (bytes int) {
	for _, c := range b.columns {
		if eval.ClassOf(c.Type()) == eval.Strings {
			for _, text := range c.Unpack().S {
				bytes += len(text)
			}
		}
	}
	return bytes
}

// divide returns equal shares of a block, which are not much larger than a new block. REQUIRES: all is loaded.
func (b *block) divide() []*blockShare {
	count := max(1, (b.Rows+pageRows/2)/pageRows, max(int(b.bytes()), b.textBytes())/(2*exec.MaxPage))
	rows := (b.Rows + count - 1) / count
	begin := func(key colcache.Key, first int) *blockShare {
		state := colcache.State{Next: b.Next, Version: b.Version, From: b.lastExpiry(), Until: colcache.Never}
		return &blockShare{Header: colcache.Header{Key: key, State: state}, first: first}
	}
	share := begin(b.key, 0)
	shares := []*blockShare{share}
	b.delta.EachKey(b.keys, func(key []byte, until int64) {
		if share.Rows == rows {
			next, at := b.key, share.keys.Last().Behind()
			share.Next = exec.PageStateAt(&plan.Plan{}, b.table, bounds(b.key.Tokens), at, !at.Done)
			next.After = string(share.Next)
			share = begin(next, share.first+rows)
			shares = append(shares, share)
		}
		share.keys.Add(key, until)
		share.Rows, share.Until = share.Rows+1, min(share.Until, until)
	})
	return shares
}

// encodeShare makes a block of a share's columns, and stores it if it can. Some columns stay in memory.
func (r *Runner) encodeShare(pace *pace, of *block, share *blockShare, selectors, inMemory []string) *block {
	rows := eval.UpTo(share.first + share.Rows)[share.first:]
	columns := []colcache.Column{{Selector: colcache.KeysSelector, Data: share.keys.Bytes()}}
	for _, selector := range selectors {
		encoded := eval.Encode(of.current(selector).Pick(rows), colcodec.S2)
		columns = append(columns, colcache.Column{Selector: selector, Data: encoded})
		pace.Checkpoint()
	}
	var stored *colcache.Block
	if !of.table.Options.Memory && (share.Rows >= r.disk.MinRows || of.stored != nil) && r.disk.Accepts() {
		pace.Disk(sizeOf(columns))
		share.Written = r.Now().Unix()
		stored = r.disk.Store(share.Header, columns)
	}
	if stored == nil {
		selectors = inMemory
	}
	b := newBlock(share.Key, of.table, share.State, selectors, stored)
	b.keys, b.From = eval.Must(colcache.OpenKeys(columns[0].Data, b.Rows)), of.From
	b.expired = slices.DeleteFunc(slices.Clone(of.expired), func(e expiredRow) bool { return e.key.Only().Clip(b.in).Empty() })
	for _, c := range columns[1:] {
		if slices.Contains(inMemory, c.Selector) {
			b.add(c.Selector, eval.Must(eval.OpenPacked(of.current(c.Selector).Type(), b.Rows, c.Data)))
		}
	}
	return b
}
