package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

// A cut removes much more than the damaged block: the same tokens in all other files, and in the memtable. This node may
// have the only copy of some of those rows, such as a write at ONE, or one that is still on its way to the other replicas.
// So a cut first takes a checkpoint of its spans, and Salvage reads back from it whatever is readable. The checkpoints
// stay until every span is regained.

const (
	// SalvagePrefix begins the names of these checkpoints in Options.SalvageDir. A number follows.
	SalvagePrefix = ".salvage-"
)

// keepForSalvage takes the checkpoint of a cut. REQUIRES: Integrity.mu and all stripes.
func (in *Integrity) keepForSalvage(ctx context.Context, damage []Damage, spans []Span) error {
	if in.salvageDir == "" {
		return nil
	}
	earlier, err := in.salvageCheckpoints()
	for _, d := range damage {
		if d.File != "" {
			err = errors.Join(err, standIn(in.fs.FS, in.fs.PathJoin(in.dir, in.fs.PathBase(d.File))))
		}
	}
	if err := errors.Join(err, disk.MakeDir(in.fs.FS, in.salvageDir), in.store.Flush(ctx)); err != nil {
		return err
	}
	var dir string
	for n := 1; dir == "" || slices.Contains(earlier, dir); n++ {
		dir = in.fs.PathJoin(in.salvageDir, SalvagePrefix+strconv.Itoa(n))
	}
	if err = in.store.checkpoint(dir, spans); err != nil { // it needs the manifest, and every file of the spans
		manifest, _ := in.fs.witness.manifest()
		in.suspects.add(manifestName(manifest), false)
	}
	if link, ok := errors.AsType[*os.LinkError](err); ok {
		in.suspects.add(link.Old, false)
	}
	return err
}

func (in *Integrity) salvageCheckpoints() (dirs []string, err error) {
	if in.salvageDir == "" {
		return nil, nil
	}
	names, err := in.fs.List(in.salvageDir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	slices.Sort(names)
	for _, name := range names {
		if strings.HasPrefix(name, SalvagePrefix) {
			dirs = append(dirs, in.fs.PathJoin(in.salvageDir, name))
		}
	}
	return dirs, err
}

// Salvager decides which salvaged rows return to the store.
type Salvager interface {
	// Wanted returns the parts of a lost span to salvage, as ranges that don't wrap.
	Wanted(Span) []vnodes.Range
	// Restore writes salvaged rows. They may include purged ones, so it must treat them like a late hint.
	Restore([]row.Mutation) error
}

// Salvage restores the readable rows of all lost spans, unless that is done, and returns the Loss that this holds for.
// If nothing is lost any more, it deletes the checkpoints. Calls must not overlap.
func (in *Integrity) Salvage(ctx context.Context, to Salvager) (*Loss, error) {
	if err := in.enter(); err != nil {
		return nil, err
	}
	defer in.leave()
	in.mu.Lock() // no cut is under way
	loss := in.Loss()
	dirs, err := in.salvageCheckpoints()
	in.mu.Unlock()
	for i := 0; err == nil && i < len(dirs); i++ {
		if len(loss.Spans) == 0 {
			err = in.fs.RemoveAll(dirs[i])
		} else if !loss.salvaged {
			err = in.salvageFrom(ctx, dirs[i], loss.Spans, to)
		}
	}
	if err != nil || loss.salvaged || len(loss.Spans) == 0 {
		return loss, err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.Loss() != loss {
		return nil, errCutAgain
	}
	in.publish(&Loss{Spans: loss.Spans, salvaged: true})
	return in.Loss(), nil
}

// salvageFrom restores the rows that one checkpoint has of some spans.
func (in *Integrity) salvageFrom(ctx context.Context, dir string, spans []Span, to Salvager) error {
	if _, err := in.fs.Stat(in.fs.PathJoin(dir, formatFile)); errors.Is(err, os.ErrNotExist) {
		return nil // the checkpoint is incomplete, so its cut never happened
	}
	// What is damaged beyond this is left to the other replicas.
	skipDamage := func(err error) error {
		if !errors.Is(err, ErrCorrupt) {
			return err
		}
		in.logger.Warn("storage: some rows beside a damaged block cannot be salvaged", "dir", dir, "why", err)
		return nil
	}
	from, err := openReadable(ctx, Options{FS: in.fs.FS, Dir: dir, CacheBytes: minCacheBytes, RowBytes: 1}, spans)
	if err != nil {
		return skipDamage(err)
	}
	defer func() { _ = from.Close() }() // its rows were only read
	kinds := map[row.StorageID]TableKind{}
	for _, s := range spans {
		kinds[s.Storage] = OnDisk
	}
	if err := from.SetTables(kinds, maxStorageID); err != nil {
		return skipDamage(err)
	}
	for _, s := range spans {
		for _, r := range to.Wanted(s) {
			unread, err := from.passRows(ctx, &ReadSpec{Storage: s.Storage, Range: r}, to)
			if err := errors.Join(err, skipDamage(unread)); err != nil {
				return err
			}
		}
	}
	return nil
}

// passRows gives all rows of a scan to a Salvager.
func (e *Engine) passRows(ctx context.Context, spec *ReadSpec, to Salvager) (readErr, restoreErr error) {
	for {
		page, err := e.Read(ctx, spec, nil)
		if err != nil {
			return err, nil
		}
		ms, stop, err := row.PageMutations(spec.Storage, page)
		if err != nil {
			return err, nil
		}
		if err := to.Restore(ms); err != nil || stop == nil {
			return nil, err
		}
		spec.After = stop
	}
}

// openReadable takes the unreadable entries out of a checkpoint, and opens it for reads of some spans.
func openReadable(ctx context.Context, o Options, spans []Span) (*Engine, error) {
	e, err := OpenToScrub(o)
	if err != nil {
		return nil, err
	}
	so, err := e.Integrity.Scrub(ctx, func(*Scrubbed, int) error { return nil })
	for i := 0; err == nil && i < len(so.Damage); i++ {
		err = e.Integrity.dropUnreadable(ctx, &so.Damage[i], spans)
	}
	if err := errors.Join(err, e.Close()); err != nil {
		return nil, err
	}
	o.Still, o.Heal, o.Fatal = true, true, func(error) {}
	return Open(o)
}

// dropUnreadable replaces a checkpoint's link to a damaged SSTable by a file with its readable entries.
func (in *Integrity) dropUnreadable(ctx context.Context, d *Damage, spans []Span) (err error) {
	if d.blob != nil {
		return in.keepReadableVersions(ctx, d.blob.unreadable)
	}
	if d.table == nil {
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, d.File, d.Why)
	}
	fs, path := in.fs.FS, in.pathOf(d.table)
	f, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewRawWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{
		Comparer: comparer, MergerName: mergerName, TableFormat: formatMajorVersion.MaxTableFormat(),
		DisableValueBlocks: true,
	})
	if err := errors.Join(in.copyReadable(ctx, d.table, spans, w), w.Close()); err != nil {
		return fmt.Errorf("storage: copy the readable part of %s: %w", d.File, err)
	}
	return fs.Rename(path+".tmp", path)
}

// keepReadableVersions replaces rows that have a version in a damaged block of a blob file by their other versions.
func (in *Integrity) keepReadableVersions(ctx context.Context, keys [][]byte) error {
	files, err := in.files()
	damaged := map[string]bool{}
	for _, key := range keys {
		damaged[string(key)] = true
		err = cmp.Or(err, in.db.Delete(key, pebble.NoSync))
	}
	blobs := in.direct.NewFetcher(true)
	defer blobs.Close()
	for i := range files {
		in.eachReadable(ctx, &files[i], func(key pebble.InternalKey, v pebble.LazyValue) {
			isDeletion := key.Kind() == pebble.InternalKeyKindDelete || key.Kind() == pebble.InternalKeyKindDeleteSized
			if err != nil || isDeletion || !damaged[string(key.UserKey)] {
				return
			}
			if value, unread := fetch(blobs, v); unread == nil {
				err = in.db.Merge(key.UserKey, value, pebble.NoSync)
			} else if isNoFile(unread) {
				err = unread
			}
		})
	}
	return err
}

// fetch returns the value of an SSTable's entry. It reports no damage.
func fetch(blobs *direct.Fetcher, v pebble.LazyValue) ([]byte, error) {
	if inBlobFile(v) {
		return blobs.Value(v)
	}
	value, _, err := v.Value(nil)
	return value, err
}

// copyReadable copies the entries of an SSTable's sound blocks. The copy can't refer to blob files, so it gets their
// values, for the keys of some spans.
func (in *Integrity) copyReadable(ctx context.Context, f *pebble.SSTableInfo, spans []Span, w sstable.RawWriter) (err error) {
	blobs := in.direct.NewFetcher(true)
	defer blobs.Close()
	in.eachReadable(ctx, f, func(key pebble.InternalKey, v pebble.LazyValue) {
		has := func(s Span) bool { return new(s.keys()).Contains(bytes.Compare, key) }
		if err != nil || inBlobFile(v) && !slices.ContainsFunc(spans, has) {
			return
		}
		if value, unread := fetch(blobs, v); unread == nil {
			err = w.Add(key, value, false)
		} else if isNoFile(unread) {
			err = unread
		}
	})
	return err
}
