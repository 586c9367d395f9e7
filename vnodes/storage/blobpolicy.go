package storage

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

const (
	// lastLevel is Pebble's lowest level.
	lastLevel = 6
	// anyDepth makes a compaction copy references, and noDepth makes it copy the rows to new files.
	anyDepth, noDepth = math.MaxInt32, 0
)

// blobPlan is what one flush or compaction does with large rows. Pebble asks for its policies without naming the
// compaction, but on the goroutine that announced it, so plans are kept by goroutine. A wrong plan only costs writes.
type blobPlan struct {
	tables   []row.StorageID // whose SSTables may have references, besides tables of chunks; ascending
	keysOnly []row.StorageID // those whose bytes are mostly in blob files
	depth    int             // if the inputs refer to more overlapping blob files, the rows are copied to new ones

	// codec is that of the next blob file. Pebble takes its address before the first span, and reads it for each file.
	codec block.CompressionProfile
	work  *scheduledWork
}

// tableBytes is what a compaction's inputs hold of a table.
type tableBytes struct {
	inline, referenced int64
	updates            int64 // the part of inline in files without references, whose operands may bring rows back
}

// staysKeys reports whether the output will have little but keys and references.
func (b tableBytes) staysKeys() bool { return b.referenced > 4*b.inline && b.updates < b.inline/16 }

// inputsByTable counts each SSTable for its first table. One with references has no other.
func inputsByTable(inputs []pebble.LevelInfo) map[row.StorageID]tableBytes {
	sizes := map[row.StorageID]tableBytes{}
	for _, level := range inputs {
		for i := range level.Tables {
			f := &level.Tables[i]
			id := tableOfBound(f.Smallest.UserKey)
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

// begin plans the caller's compaction. A flush is one without inputs. Pebble's lock is held.
func (bs *blobs) begin(c pebble.CompactionInfo) {
	if !bs.enabled() {
		return
	}
	tables, last := bs.tables.Load(), c.Output.Level == lastLevel
	mayCopy := tables.inBlobs != nil && !bs.space.full.Load()
	plan := &blobPlan{tables: slices.Clone(bs.selection.selected()), work: newScheduledWork()}
	var rows tableBytes
	var kept int64 // bytes that are not worth copying
	for id, size := range inputsByTable(c.Input) {
		switch {
		case size.referenced == 0:
			continue
		case !mayCopy || !tables.ordinary(tables.kinds.get(id)):
			kept += size.referenced
		case bs.format.Load() < rowBlobFormat, last && size.inline > size.referenced && !bs.selection.has(id):
			continue // its rows return to the SSTables
		default:
			rows.inline += size.inline
			rows.referenced += size.referenced
		}
		plan.tables = append(plan.tables, id)
		if size.staysKeys() {
			plan.keysOnly = append(plan.keysOnly, id)
		}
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
	bs.plans.Store(goroutine(), plan)
}

// plan returns the caller's plan, or nil.
func (bs *blobs) plan() *blobPlan {
	if !bs.enabled() {
		return nil
	}
	stored, _ := bs.plans.Load(goroutine())
	plan, _ := stored.(*blobPlan)
	return plan
}

// blobPolicy is Pebble's policy for the spans that blobSpan allows blob files.
func (bs *blobs) blobPolicy() pebble.ValueSeparationPolicy {
	policy := pebble.ValueSeparationPolicy{
		Enabled:               bs.enabled(),
		MinimumSize:           min(minBlobBytes, bs.selection.minBytes),
		MaxBlobReferenceDepth: anyDepth,
		TargetGarbageRatio:    1, // invariant 2
	}
	if plan := bs.plan(); plan != nil {
		policy.MaxBlobReferenceDepth = plan.depth
	}
	return policy
}

// blobCodec returns the codec of the caller's blob files.
func (bs *blobs) blobCodec() *block.CompressionProfile {
	if plan := bs.plan(); plan != nil {
		return &plan.codec
	}
	return block.NoCompression
}

// blobSpan says whether the files that begin at a key may refer to blob files. They have to end by end (nil: nowhere), and
// it returns the end that also gives each table with references its own files.
func (bs *blobs) blobSpan(s *tableSet, start, end []byte) (pebble.ValueStoragePolicy, []byte) {
	plan, id := bs.plan(), tableOfBound(start)
	if plan == nil {
		return pebble.ValueStorageLowReadLatency, end
	}
	next, found := slices.BinarySearch(plan.tables, id)
	if found || s.inBlobs[id] {
		// A blob file may never be written again, so it gets the codec of the last level at once.
		plan.codec = *cmp.Or(s.codecs[id], defaultCompression.Levels[lastLevel])
		_, upper := tableSpan(id)
		return pebble.ValueStorageDefault, earlierEnd(end, upper)
	}
	if next < len(plan.tables) {
		lower, _ := tableSpan(plan.tables[next])
		end = earlierEnd(end, lower)
	}
	return pebble.ValueStorageLowReadLatency, end
}

// keysOnly reports whether the SSTables that begin at a key are too small a part of their table to be worth zstd.
func (bs *blobs) keysOnly(s *tableSet, start []byte) bool {
	plan, id := bs.plan(), tableOfBound(start)
	return plan != nil && s.codecs[id] == nil && slices.Contains(plan.keysOnly, id)
}

// earlierEnd returns the earlier of an end (nil: none) and a key.
func earlierEnd(end, key []byte) []byte {
	if end == nil || bytes.Compare(key, end) < 0 {
		return key
	}
	return end
}
