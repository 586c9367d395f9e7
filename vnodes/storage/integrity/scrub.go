package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// Damage is a file that doesn't hold what was written to it.
type Damage struct {
	File string
	Why  error
	// Spans is what has to be cut out of tables and indexes, by whole tokens. None: a filter is damaged, say.
	Spans []lostspan.Span
	// Missing is the parts of Spans that have lost entries. None: all can be salvaged; the file's index is damaged, say.
	Missing []lostspan.Span
	// System says that the node's own entries can't be read: votes, its identity. Nobody has a copy of them.
	System bool
	// HasSystem says that the file has such entries, readable or not. Only a store that is not serving can rewrite it.
	HasSystem bool
	// Met says that a read or a compaction has failed on the file. Only Examine sets it.
	Met bool

	inArea   *pebble.KeyRange    // the damaged keys, if they are in one area of a series table; Spans then has one span
	allAreas []pebble.KeyRange   // the keys of that span in every area
	blob     *damagedBlob        // if the file is a blob file
	table    *pebble.SSTableInfo // if it is an SSTable
	gaps     []direct.Gap        // the keys of the lost entries
	filter   []byte              // the SSTable's Bloom filter, if that is sound
	entries  *hole               // see hole.Entries
	sparing  *sparingCut         // if a cut can leave tables between Spans alone
}

// inaccessible reports whether the file could not be opened for a reason that says nothing about its content. CutOutDamage would
// cut out its intact rows. d may be nil.
func (d *Damage) inaccessible() bool {
	return d != nil && isInaccessible(d.Why)
}

func (d *Damage) accessError() error {
	return fmt.Errorf("storage: cannot check a file: %w; correct that, and run the scrub again", d.Why)
}

// Scrubbed is how far a scrub is.
type Scrubbed struct {
	Files, Done int
	Bytes       uint64 // of those that are done
	Damage      []Damage
}

// ErrNoStore is the error of OpenToScrub for a directory that lacks a store.
var ErrNoStore = errors.New("not a node's data store")

// ScrubStep is called after each file of a scrub, and may wait.
type ScrubStep = func(so *Scrubbed, bytes int) error

// DataFiles returns the numbers of all SSTables and blob files, and of the manifest, oldest first.
func (in *Integrity) DataFiles() ([]uint64, error) {
	files, err := in.SSTables()
	manifest, _ := in.FS.Witness.Manifest()
	return slices.Sorted(slices.Values(slices.Concat(storefile.NumbersOf(files), storefile.AllBlobs(files), []uint64{manifest}))), err
}

// Scrub reads all files past the block cache and checks all their checksums. Damaged files become suspects, and don't stop the engine.
func (in *Integrity) Scrub(ctx context.Context, step ScrubStep) (Scrubbed, error) {
	all, err := in.DataFiles()
	if err != nil {
		return Scrubbed{}, err
	}
	return in.ScrubFiles(ctx, all, step)
}

// ScrubFiles is Scrub for some files, whose numbers ascend. It skips those that are no longer in use.
func (in *Integrity) ScrubFiles(ctx context.Context, numbers []uint64, step ScrubStep) (so Scrubbed, err error) {
	defer func() {
		for _, d := range so.Damage {
			in.Suspect(d.File)
		}
	}()
	skipped := func(number uint64) bool {
		_, found := slices.BinarySearch(numbers, number)
		return !found
	}
	if manifest, synced := in.FS.Witness.Manifest(); !skipped(manifest) {
		if d := in.scrubManifest(manifest, synced); d.inaccessible() {
			return so, d.accessError()
		} else if d != nil {
			so.Damage = append(so.Damage, *d)
		}
	}
	files, err := in.SSTables()
	blobs := slices.DeleteFunc(storefile.AllBlobs(files), skipped)
	files = slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool { return skipped(uint64(f.BackingSSTNum)) })
	slices.SortStableFunc(files, func(a, b pebble.SSTableInfo) int { // system entries first: their damage is final
		return cmp.Compare(keys.TableOf(a.Smallest.UserKey), keys.TableOf(b.Smallest.UserKey))
	})
	so.Files = len(files) + len(blobs)
	for i := 0; err == nil && i < len(files); i++ {
		f := &files[i]
		if d, err := in.scrubFile(ctx, f); err != nil {
			return so, (&Damage{Why: err}).accessError()
		} else if d != nil {
			so.Damage = append(so.Damage, *d)
		}
		so.Done, so.Bytes = so.Done+1, so.Bytes+f.Size
		err = errors.Join(ctx.Err(), step(&so, int(f.Size)))
	}
	var r direct.BlobReader
	var damaged []Damage
	for i := 0; err == nil && i < len(blobs); i++ {
		d, size := in.scrubBlob(ctx, &r, blobs[i])
		if d.inaccessible() {
			return so, d.accessError()
		} else if d != nil {
			damaged = append(damaged, *d)
		}
		so.Done, so.Bytes = so.Done+1, so.Bytes+uint64(size)
		err = errors.Join(ctx.Err(), step(&so, size))
	}
	damaged, failed := in.trace(ctx, damaged)
	so.Damage = append(so.Damage, damaged...)
	return so, cmp.Or(err, failed)
}

// scrubManifest returns nil if a manifest has all that was synced, or was replaced meanwhile. Only the next start would
// read it otherwise.
func (in *Integrity) scrubManifest(number uint64, synced int64) *Damage {
	path := in.FS.PathJoin(in.Dir, storefile.ManifestName(number))
	b, err := storefile.ReadWhole(in.FS, path)
	if end, _ := storefile.ScanManifest(b); err == nil && end < synced {
		err = fmt.Errorf("it has no valid record at byte %d, yet %d bytes were synced", end, synced)
	}
	if current, _ := in.FS.Witness.Manifest(); err == nil || current != number {
		return nil
	}
	return &Damage{File: path, Why: err, System: true, HasSystem: true}
}

// scrubFile gives nil for a file that is whole, or was compacted away meanwhile.
func (in *Integrity) scrubFile(ctx context.Context, f *pebble.SSTableInfo) (*Damage, error) {
	task := sched.Begin(ctx)
	defer task.End()
	r, why := in.openFile(ctx, &task, in.PathOf(f))
	if isInaccessible(why) {
		return nil, why
	}
	var unsound direct.Gap
	if why == nil {
		defer func() { _ = r.Close() }() // it was only read
		if !in.checksumsHold(&task, r, in.PathOf(f)) {
			why = r.ValidateBlockChecksums() // which names the damage
		}
		if why == nil {
			unsound.First, unsound.Last, why = in.unsoundChunks(ctx, r, f)
		}
	}
	if why == nil {
		return nil, nil
	}
	d := &Damage{File: in.Suspects.RealPath(in.PathOf(f)), Why: why, table: f, HasSystem: keys.TableOf(f.Smallest.UserKey) == 0}
	if unsound.First != nil {
		in.loseKeys(d, unsound)
	} else if err := in.assess(ctx, d); err != nil {
		return nil, err
	}
	if now, err := in.SSTables(); err == nil && !slices.Contains(storefile.NumbersOf(now), uint64(f.BackingSSTNum)) {
		return nil, nil
	}
	return d, nil
}

// checksumsHold verifies the blocks of an SSTable as they are stored. Pebble would also decompress them, which takes
// most of its time.
func (in *Integrity) checksumsHold(task *sched.Task, r *sstable.Reader, path string) bool {
	layout, err := r.Layout() // which verifies the indexes and the metaindex
	if err != nil {
		return false
	}
	file, err := in.FS.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // it was only read
	return direct.CheckBlocks(slicedFile{file, task}, layout) == nil
}

// slicedFile has a checkpoint before each read, because Pebble verifies a whole SSTable in one call.
type slicedFile struct {
	vfs.File
	task *sched.Task
}

// ReadAt implements vfs.File.
func (f slicedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.task.Disk(len(p))
	f.task.Checkpoint()
	return f.File.ReadAt(p, offset)
}

func (in *Integrity) openFile(ctx context.Context, task *sched.Task, path string) (*sstable.Reader, error) {
	f, err := in.FS.Open(path)
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(storefile.BlockChecker{File: slicedFile{f, task}})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, in.Reading)
	if err != nil {
		return nil, errors.Join(err, readable.Close())
	}
	return r, nil
}

// SpansOf gives the whole tokens from one key to another, without the system key space. Of a series table it gives all
// tokens: its keys are ordered by window first, and its log not by token at all.
func (in *Integrity) SpansOf(first, last []byte) (spans []lostspan.Span) {
	for id := max(1, keys.TableOf(first)); id <= keys.TableOf(last); id++ {
		s := lostspan.WholeTable(id)
		if id == keys.TableOf(first) && !in.Series.Has(id) {
			s.First = keys.TokenOfBound(first)
		}
		if id == keys.TableOf(last) && !in.Series.Has(id) {
			s.Last = keys.TokenOfBound(last)
		}
		spans = append(spans, s)
	}
	return spans
}

// Examine verifies the suspected files, and returns their damage. It also verifies the files that CutOutDamage would
// have to split, so that the result can be passed to it.
func (in *Integrity) Examine(ctx context.Context) (damage []Damage, err error) {
	if err := in.Enter(); err != nil {
		return nil, err
	}
	defer in.Leave()
	suspected, seen := in.Suspects.All(), map[uint64]bool{}
	for next := slices.Sorted(maps.Keys(suspected)); len(next) > 0; {
		so, err := in.ScrubFiles(ctx, next, func(*Scrubbed, int) error { return nil })
		if err != nil {
			return nil, err
		}
		damage = append(damage, so.Damage...)
		for _, number := range next {
			if seen[number] = true; !isAmong(number, so.Damage) {
				in.Suspects.Clear(number)
			}
		}
		split, err := in.splitBy(possibleCuts(damage))
		if err != nil {
			return nil, err
		}
		next = slices.DeleteFunc(storefile.NumbersOf(split), func(number uint64) bool { return seen[number] })
	}
	if len(damage) > 0 {
		if err := in.Suspects.CheckPresent(); err != nil { // its files are not damaged, and will be back
			return nil, err
		}
	}
	for i := range damage {
		number, _ := storefile.Number(damage[i].File)
		damage[i].Met = suspected[number]
	}
	return damage, nil
}

// isAmong reports whether a file is one of the damaged ones.
func isAmong(number uint64, damage []Damage) bool {
	return slices.ContainsFunc(damage, func(d Damage) bool {
		damaged, ok := storefile.Number(d.File)
		return ok && damaged == number
	})
}
