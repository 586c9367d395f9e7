package blobfiles

import (
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

const (
	// anyDepth makes a compaction copy references, and noDepth makes it copy the rows to new files.
	anyDepth, noDepth = math.MaxInt32, 0
	// selectedBloomBits gives about 0.1% false positives.
	selectedBloomBits = 16
)

// blobPlan is what one flush or compaction does with large rows. Pebble asks for its policies without naming the
// compaction, but on the goroutine that announced it, so plans are kept by goroutine. A wrong plan only costs writes.
type blobPlan struct {
	tables   []row.StorageID // whose SSTables may have references, besides tables of chunks; ascending
	depth    int             // if the inputs refer to more overlapping blob files, the rows are copied to new ones
	selected bool            // the table of the current span is selected

	keysCodecs map[row.StorageID]*block.CompressionProfile // see tableBytes.keysCodec

	// codec is that of the next blob file. Pebble takes its address before the first span, and reads it for each file.
	codec block.CompressionProfile
	work  *core.ScheduledWork
	reads *direct.Compaction // nil: Pebble reads the blob files by itself
}

// tableBytes is what a compaction's inputs hold of a table.
type tableBytes struct {
	inline, referenced int64
	updates            int64 // the part of inline in files without references, whose operands may bring rows back
}

// keysCodec returns the codec for an output that will have little but keys and references, or nil for any other.
func (b tableBytes) keysCodec(last bool) *block.CompressionProfile {
	switch {
	case b.referenced <= 4*b.inline || b.updates >= b.inline/16:
		return nil
	case last:
		return sparingCompression
	}
	return core.DefaultCompression.Levels[0]
}

// inputsByTable counts each SSTable for its first table. One with references has no other.
func inputsByTable(inputs []pebble.LevelInfo) map[row.StorageID]tableBytes {
	sizes := map[row.StorageID]tableBytes{}
	for _, level := range inputs {
		for i := range level.Tables {
			f := &level.Tables[i]
			id := keys.TableOfBound(f.Smallest.UserKey)
			size := sizes[id]
			size.inline += int64(f.Size)
			references := direct.References(f)
			if len(references) == 0 {
				size.updates += int64(f.Size)
			}
			for _, r := range references {
				size.referenced += max(r.Bytes, 1)
			}
			sizes[id] = size
		}
	}
	return sizes
}

// Begin implements BlobHooks.
func (bs *Blobs) Begin(c pebble.CompactionInfo) {
	if !bs.HasBlobFormat() {
		return
	}
	tables, last := bs.Tables.Load(), c.Output.Level == core.LastLevel
	mayCopy := tables.InBlobs != nil && !bs.Space.Full.Load()
	returns := func(id row.StorageID) bool {
		t := tables.Get(id)
		return t != nil && largeOf(t).credit.returning.Load()
	}
	plan := &blobPlan{tables: slices.DeleteFunc(slices.Clone(bs.selection.selected()), returns), work: core.NewScheduledWork()}
	plan.keysCodecs = map[row.StorageID]*block.CompressionProfile{}
	var rows tableBytes
	var kept int64 // bytes that are not worth copying
	fetches := false
	for id, size := range inputsByTable(c.Input) {
		fetches = fetches || size.referenced > 0 && !tables.InBlobs[id]
		switch {
		case size.referenced == 0:
			continue
		case !mayCopy || !isOrdinary(tables, tables.Get(id)):
			kept += size.referenced
		case bs.Format.Load() < storefile.RowBlobFormat, returns(id), last && size.inline > size.referenced && !bs.BlobSets.Selects(id):
			continue // its rows return to the SSTables
		default:
			rows.inline += size.inline
			rows.referenced += size.referenced
		}
		plan.tables = append(plan.tables, id)
		plan.keysCodecs[id] = size.keysCodec(last)
	}
	slices.Sort(plan.tables)
	switch {
	case kept >= rows.referenced:
		plan.depth = anyDepth
	case !last:
		plan.depth = bs.rewriter.depth
	case rows.inline > rows.referenced || bs.rewriter.wants(c.Input):
		plan.depth = noDepth
	default:
		plan.depth = 3 * bs.rewriter.depth // the rewriter comes first, unless it is behind
	}
	if fetches {
		plan.reads = bs.Direct.FindCompaction(&c)
	}
	bs.plans.Store(direct.Job(), plan)
}

// End drops the caller's plan, and wakes the job that follows a flush or a compaction.
func (bs *Blobs) End(flush bool) {
	if plan, ok := bs.plans.LoadAndDelete(direct.Job()); ok {
		plan.(*blobPlan).reads.Close()
	}
	if flush {
		background.Signal(bs.selection.look)
	} else {
		background.Signal(bs.rewriter.look)
	}
}

// Work implements BlobHooks.
func (bs *Blobs) Work() *core.ScheduledWork {
	if plan := bs.plan(); plan != nil {
		return plan.work
	}
	return nil
}

// Configure adds the policies of blob files to Pebble's options.
func (bs *Blobs) Configure(p *pebble.Options) {
	for i := range core.LastLevel {
		p.Levels[i].FilterPolicy = upperFilters{core.BloomBits, bs}
	}
	p.Experimental.ValueSeparationPolicy = bs.blobPolicy
	p.CompactionConcurrencyRange = func() (normal, most int) { // A rewrite of blob files is long, so it comes on top.
		rewrites := min(int(bs.rewriter.running.Load()), 1)
		return bs.Shares.Compactions + rewrites, bs.Shares.MostCompactions + rewrites
	}
}

// plan returns the caller's plan, or nil.
func (bs *Blobs) plan() *blobPlan {
	if !bs.HasBlobFormat() {
		return nil
	}
	stored, _ := bs.plans.Load(direct.Job())
	plan, _ := stored.(*blobPlan)
	return plan
}

// blobPolicy is Pebble's policy for the spans that BlobSpan allows blob files.
func (bs *Blobs) blobPolicy() pebble.ValueSeparationPolicy {
	policy := pebble.ValueSeparationPolicy{
		Enabled:               bs.HasBlobFormat(),
		MinimumSize:           min(MinBlobBytes, bs.BlobSets.MinBytes),
		MaxBlobReferenceDepth: anyDepth,
		TargetGarbageRatio:    1, // invariant 2
	}
	if plan := bs.plan(); plan != nil {
		policy.MaxBlobReferenceDepth = plan.depth
	}
	return policy
}

// BlobCodec returns the codec of the caller's blob files.
func (bs *Blobs) BlobCodec() *block.CompressionProfile {
	if plan := bs.plan(); plan != nil {
		return &plan.codec
	}
	return block.NoCompression
}

// BlobSpan says whether the files that begin at a key may refer to blob files. They have to end by end (nil: nowhere), and
// it returns the end that also gives each table with references its own files.
func (bs *Blobs) BlobSpan(s *core.TableSet, start, end []byte) (pebble.ValueStoragePolicy, []byte) {
	plan, id := bs.plan(), keys.TableOfBound(start)
	if plan == nil {
		return pebble.ValueStorageLowReadLatency, end
	}
	plan.reads.Serve()
	next, found := slices.BinarySearch(plan.tables, id)
	plan.selected = found && bs.BlobSets.Selects(id)
	if found || s.InBlobs[id] {
		// A blob file may never be written again, so it gets the codec of the last level at once.
		plan.codec = *s.LastCodec(id)
		_, upper := keys.TableSpan(id)
		return pebble.ValueStorageDefault, keys.EarlierEnd(end, upper)
	}
	if next < len(plan.tables) {
		lower, _ := keys.TableSpan(plan.tables[next])
		end = keys.EarlierEnd(end, lower)
	}
	return pebble.ValueStorageLowReadLatency, end
}

// upperFilters is the filter policy above the last level. The SSTables of selected tables get larger filters, because a
// false positive costs a new row a collapse. Each filter records its own size.
type upperFilters struct {
	bloom.FilterPolicy
	blobs *Blobs
}

// NewWriter implements pebble.FilterPolicy.
func (f upperFilters) NewWriter(kind pebble.FilterType) pebble.FilterWriter {
	if plan := f.blobs.plan(); plan != nil && plan.selected {
		return bloom.FilterPolicy(selectedBloomBits).NewWriter(kind)
	}
	return f.FilterPolicy.NewWriter(kind)
}

// KeysCodec returns the codec of a table's SSTables if they are too small a part of it to be worth zstd, or else nil.
func (bs *Blobs) KeysCodec(s *core.TableSet, id row.StorageID) *block.CompressionProfile {
	if plan := bs.plan(); plan != nil && s.Codecs[id] == nil {
		return plan.keysCodecs[id]
	}
	return nil
}

// sparingCompression is for blocks that most reads need, and that are a small part of their table.
var sparingCompression = func() *block.CompressionProfile {
	profile := *block.FastestCompression
	profile.MinReductionPercent = 50
	return &profile
}()
