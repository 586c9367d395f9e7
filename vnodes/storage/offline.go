package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// This file opens stores that no node uses, to check and repair them, or to read what is left of them.

// OpenToScrub opens a store that exists, and reads no table's file by itself: damage doesn't stop it. Logs and the manifest are checked as at each start.
func OpenToScrub(o core.Options) (*Engine, error) { return openToScrub(o, nil) }

func openToScrub(o core.Options, r *integrity.Rescuer) (*Engine, error) {
	o.Scrubbing, o.Heal, o.Fatal = true, true, func(error) {} // whoever asks is told
	o = o.WithDefaults()
	if _, err := o.FS.Stat(o.FS.PathJoin(o.Dir, storefile.FormatFile)); errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("storage: %s is %w: %w", o.Dir, integrity.ErrNoStore, err)
	} else if err != nil {
		return nil, fmt.Errorf("storage: %w", err)
	}
	e, err := open(o, r)
	if err != nil {
		return nil, err
	}
	_, missing, err := core.ManifestFiles(&o)
	if err == nil && len(missing) == 0 {
		return e, nil
	}
	for _, name := range missing {
		err = errors.Join(err, integrity.StandIn(o.FS, o.FS.PathJoin(o.Dir, name)))
	}
	if err := errors.Join(err, e.Close()); err != nil {
		return nil, err
	}
	return open(o, r)
}

// openReadable takes the unreadable entries out of a store that no node uses, and opens it for reads. It calls found
// before it changes a file.
func openReadable(
	ctx context.Context, o core.Options, needed integrity.EntryFilter, found func([]integrity.Damage) error,
) (*Engine, error) {
	e, err := OpenToScrub(o)
	if err != nil {
		return nil, err
	}
	so, err := e.Integrity.Scrub(ctx, func(*integrity.Scrubbed, int) error { return nil })
	if err == nil {
		err = found(so.Damage)
	}
	for i := 0; err == nil && i < len(so.Damage); i++ {
		err = e.Integrity.DropUnreadable(ctx, &so.Damage[i], needed)
	}
	if err := errors.Join(err, e.Close()); err != nil {
		return nil, err
	}
	o.Still, o.Heal, o.Fatal = true, true, func(error) {}
	return Open(o)
}

// OpenRemains opens a damaged store that will never serve again, for reads of the rows in its sound blocks. It removes
// the damage from the directory, so the rows may include deleted ones. The caller names the tables to read and defines
// the series tables among them, because the store's own entries about them may be lost.
func OpenRemains(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
) (*Engine, error) {
	return openRemains(ctx, fs, dir, tables, definitions, integrity.EveryEntry, func([]integrity.Damage) error { return nil })
}

// openRemains is OpenRemains that passes the damage of rows to found, before it is forgotten.
func openRemains(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
	needed integrity.EntryFilter, found func([]integrity.Damage) error,
) (*Engine, error) {
	o := core.Options{FS: fs, Dir: dir, CacheBytes: core.MinCacheBytes, RowBytes: 1}
	finish := func(e *Engine, r integrity.Rescued) error {
		// A store reads the newest points of a series table only when it opens.
		if err := e.DefineSeries(definitions); err != nil || len(r.Files) == 0 {
			return err
		}
		var lost integrity.Damage
		for _, f := range r.Files {
			for _, id := range tables {
				lost.Missing = append(lost.Missing, e.Integrity.LostSpans(f, id)...)
			}
		}
		return found([]integrity.Damage{lost})
	}
	if _, err := Rescue(ctx, o, RescueOptions{Finish: finish}); err != nil {
		return nil, err
	}
	e, err := openReadable(ctx, o, needed, found)
	if err != nil {
		return nil, err
	}
	kinds := map[row.StorageID]core.TableKind{}
	for _, id := range tables {
		kinds[id] = core.OnDisk
	}
	if err := e.SetTables(kinds, keys.MaxStorageID); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// SalvageCopy cuts the damage out of the checkpoint in from, and makes a checkpoint of some of its tables in to. It returns
// the spans that the new checkpoint lacks. Damaged system entries, such as votes, stay if the rows can be read.
func SalvageCopy(ctx context.Context, fs disk.FS, from, to string, tables []row.StorageID) (lost []lostspan.Span, err error) {
	o := core.Options{FS: fs, Dir: from, CacheBytes: core.MinCacheBytes, Still: true, Fatal: func(error) {}}
	e, err := OpenToScrub(o)
	if err != nil {
		return nil, err
	}
	found, err := e.Integrity.Scrub(ctx, func(*integrity.Scrubbed, int) error { return nil })
	damage := slices.DeleteFunc(found.Damage, func(d integrity.Damage) bool { return d.System && len(d.Spans) == 0 })
	if err == nil && len(damage) > 0 {
		err = e.Integrity.CutOutDamage(ctx, damage)
	}
	if err = cmp.Or(err, e.Close()); err != nil {
		return nil, err
	}
	if e, err = Open(o); err != nil { // unlike a scrub, this reads the heads of series tables
		return nil, err
	}
	lost, err = e.Lost()
	ownEntries := e.ScanSpace(keys.SpaceEngine, "", "", func(string, []byte) bool { return true })
	// Without a flush since Open, Pebble 2.1.7 gives a checkpoint an empty manifest.
	return lost, cmp.Or(err, ownEntries, e.Flush(ctx), e.Checkpoint(to, tables), e.Close())
}

// RescueOptions are the options of Rescue.
type RescueOptions struct {
	// KeepIn is the folder for KeepFile; "": the replaced files are not kept.
	KeepIn string
	// Finish gets the store as from OpenToScrub, and deals with what was lost. Until it has succeeded, Open refuses a
	// store in which a file was replaced. It may be nil, and must be safe to repeat.
	Finish func(*Engine, integrity.Rescued) error
}

// Rescue makes a closed store open again after damage to its WALs, its manifest or its system entries. It leaves damaged
// SSTables and blob files of rows to Scrub and CutOutDamage. It is safe to interrupt, and to run again.
//
//  1. The inspection replaces a damaged manifest by its copy, and a damaged WAL by its sound records.
//  2. Each damaged SSTable of system entries is replaced by its readable entries.
//  3. Pebble rewrites those SSTables, so that the manifest describes them again.
//  4. The entries of CopyEntries are restored, and the engine's other entries get values that are always right.
func Rescue(ctx context.Context, o core.Options, ro RescueOptions) (integrity.Rescued, error) {
	o = o.WithDefaults()
	r, err := integrity.NewRescuer(&o, ro.KeepIn)
	if err != nil {
		return integrity.Rescued{}, err
	}
	o.Unloaded, o.Scrubbing, o.Heal, o.Fatal = true, true, true, func(error) {}
	step := func(open func(core.Options, *integrity.Rescuer) (*Engine, error), do func(*Engine) error) error {
		e, err := open(o, r)
		if err != nil {
			return err
		}
		return cmp.Or(do(e), e.Close())
	}
	if _, missing := o.FS.Stat(o.FS.PathJoin(o.Dir, storefile.FormatFile)); missing != nil { // the inspection restores it
		err = step(open, func(*Engine) error { return nil })
	}
	if err == nil {
		err = step(openToScrub, func(e *Engine) error { return r.ReplaceSSTables(ctx, &e.Integrity) })
	}
	if err == nil && len(r.Files) > 0 {
		err = step(openToScrub, func(e *Engine) error { return r.RestoreEntries(ctx, &e.Integrity) })
	}
	if o.Unloaded = false; err == nil && ro.Finish != nil {
		err = step(openToScrub, func(e *Engine) error { return ro.Finish(e, r.Rescued) })
	}
	if err == nil && len(r.Files) > 0 {
		err = r.Finish()
	}
	return r.Rescued, err
}

// TryRescue shows what Rescue would do, and changes no file of the store. It rescues hard links to the files in another
// directory, calls look with the result, and deletes that directory.
func TryRescue(ctx context.Context, o core.Options, dir string, look func(*Engine, integrity.Rescued) error) (err error) {
	o = o.WithDefaults()
	if err := integrity.CheckIsStore(&o); err != nil {
		return err
	}
	fs := o.FS
	lock, err := pebble.LockDirectory(o.Dir, fs)
	if err != nil {
		return core.LockError(o.Dir, err)
	}
	defer func() { err = cmp.Or(err, lock.Close()) }()
	made := dir
	if _, err := fs.Stat(fs.PathDir(dir)); errors.Is(err, os.ErrNotExist) {
		made = fs.PathDir(dir)
	} else if err := fs.RemoveAll(dir); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, fs.RemoveAll(made)) }()
	names, err := fs.List(o.Dir)
	err = errors.Join(err, disk.MakeDir(fs, dir))
	for _, name := range names {
		from := fs.PathJoin(o.Dir, name)
		if info, unknown := fs.Stat(from); err == nil && name != "LOCK" && (unknown != nil || !info.IsDir()) {
			err = vfs.LinkOrCopy(fs, from, fs.PathJoin(dir, name))
		}
	}
	if o.Dir, o.SalvageDir = dir, ""; err == nil {
		_, err = Rescue(ctx, o, RescueOptions{Finish: look})
	}
	return err
}

// openForSalvage implements remainsOpener.
func openForSalvage(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
	needed integrity.EntryFilter, found func([]integrity.Damage) error,
) (*core.Store, error) {
	e, err := openRemains(ctx, fs, dir, tables, definitions, needed, found)
	if err != nil {
		return nil, err
	}
	return e.Store, nil
}
