package integrity

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storage/wal"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// rescueFile has a Rescued as JSON, from before a rescue replaces its first file until it ends. Meanwhile only another
// rescue opens the store, because the replaced files no longer show what was lost.
const rescueFile = "nodedb-rescue"

// Rescued is what a rescue has done.
type Rescued struct {
	Files []RescuedFile
	// NoCopy says that the entries of CopyEntries could not be restored. Otherwise they are whole, whatever Files say.
	NoCopy bool
}

// RescuedFile is a damaged file that was replaced.
type RescuedFile struct {
	File, Why string
	// Lost has the keys that may have lost a write. Older values of them may show again.
	Lost []wal.LostKeys
}

func (f RescuedFile) lostAmong(r pebble.KeyRange) bool {
	return slices.ContainsFunc(f.Lost, func(k wal.LostKeys) bool { return k.Meets(r) })
}

// LostEntries reports whether system entries with a prefix may have lost a write.
func (f RescuedFile) LostEntries(prefix string) bool {
	return f.lostAmong(keys.EntriesWith(keys.SpaceSystem, prefix))
}

// LostSpans returns the parts of a table that may have lost a write with a file.
func (in *Integrity) LostSpans(f RescuedFile, id row.StorageID) (spans []lostspan.Span) {
	whole := lostspan.WholeTable(id)
	bounds := whole.Keys()
	for _, k := range f.Lost {
		if !k.Meets(bounds) || bytes.Equal(k.Last, bounds.Start) { // that is the end of a range deletion
			continue
		}
		if bytes.Compare(k.First, bounds.Start) < 0 {
			k.First = bounds.Start
		}
		if bytes.Compare(k.Last, bounds.End) >= 0 {
			k.Last = keys.AppendToken(nil, id, whole.Last)
		}
		spans = append(spans, in.SpansOf(k.First, k.Last)...)
	}
	return slices.Compact(spans)
}

func (r *Rescued) lostAmong(keys pebble.KeyRange) bool {
	return slices.ContainsFunc(r.Files, func(f RescuedFile) bool { return f.lostAmong(keys) })
}

// Rescuer is the state of Rescue.
type Rescuer struct {
	Rescued
	fs          disk.FS
	dir, keepIn string
}

func CheckIsStore(o *core.Options) error {
	names, err := o.FS.List(o.Dir)
	if errors.Is(err, os.ErrNotExist) || err == nil && !slices.ContainsFunc(names, followsFirstMarker) {
		return fmt.Errorf("storage: %s is %w: %w", o.Dir, ErrNoStore, os.ErrNotExist)
	}
	return err
}

// KeepFile makes a hard link to a store's file, unless the file is missing. folder is relative to the parent of the
// file's directory, which is the data directory or a tablespace.
func KeepFile(fs disk.FS, path, folder string) error {
	if _, err := fs.Stat(path); folder == "" || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	dir := fs.PathJoin(fs.PathDir(fs.PathDir(path)), folder)
	err := disk.MakeDir(fs, dir)
	if err == nil {
		err = vfs.LinkOrCopy(fs, path, fs.PathJoin(dir, fs.PathBase(path)))
	}
	if err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("storage: keep %s in %s: %w", path, dir, err)
	}
	return disk.SyncDir(fs, dir)
}

func (r *Rescuer) path() string { return r.fs.PathJoin(r.dir, rescueFile) }

// NewRescuer begins a rescue, or continues one that was interrupted.
func NewRescuer(o *core.Options, keepIn string) (*Rescuer, error) {
	r := &Rescuer{fs: o.FS, dir: o.Dir, keepIn: keepIn}
	return r, errors.Join(CheckIsStore(o), r.load())
}

// Finish lets the store open again.
func (r *Rescuer) Finish() error {
	return errors.Join(r.fs.Remove(r.path()), disk.SyncDir(r.fs, r.dir))
}

// load continues an interrupted rescue.
func (r *Rescuer) load() error {
	b, err := storefile.ReadWhole(r.fs, r.path())
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil && !errors.Is(err, storeapi.ErrCorrupt):
		return err
	case json.Unmarshal(b, &r.Rescued) != nil || len(r.Files) == 0:
		r.Files = []RescuedFile{{r.path(), "the record of an interrupted repair is damaged", []wal.LostKeys{wal.AnyKeys}}}
	}
	return nil
}

func (r *Rescuer) save() error {
	b, err := json.Marshal(r.Rescued)
	if err != nil {
		return err
	}
	return storefile.WriteWhole(r.fs, r.path(), b)
}

func (r *Rescuer) has(path string) bool {
	return slices.ContainsFunc(r.Files, func(f RescuedFile) bool { return r.fs.PathBase(f.File) == r.fs.PathBase(path) })
}

// note keeps and records a file that is about to be replaced, unless an interrupted rescue has done so.
func (r *Rescuer) note(path string, why error, lost []wal.LostKeys) error {
	if r.has(path) {
		return nil
	}
	if err := KeepFile(r.fs, path, r.keepIn); err != nil {
		return err
	}
	text := strings.Replace(why.Error(), fmt.Sprintf("%v: %s", storeapi.ErrCorrupt, path), "it", 1)
	r.Files = append(r.Files, RescuedFile{path, text, lost})
	return r.save()
}

// replace is step 1 for one file.
func (r *Rescuer) replace(path string, content []byte, why error, lost []wal.LostKeys) error {
	if err := r.note(path, why, lost); err != nil {
		return err
	}
	return storefile.WriteWhole(r.fs, path, content)
}

// ReplaceSSTables is step 2.
func (r *Rescuer) ReplaceSSTables(ctx context.Context, in *Integrity) error {
	files, err := in.SSTables()
	files = slices.DeleteFunc(files, func(f pebble.SSTableInfo) bool { return keys.TableOfBound(f.Smallest.UserKey) != 0 })
	if err != nil {
		return err
	}
	found, err := in.ScrubFiles(ctx, storefile.NumbersOf(files), func(*Scrubbed, int) error { return nil })
	lost := map[string][]wal.LostKeys{} // two virtual SSTables may share a file
	for _, d := range found.Damage {
		for _, gap := range d.gaps {
			lost[d.File] = append(lost[d.File], wal.LostKeys{First: gap.First, Last: gap.Last})
		}
	}
	for i := 0; err == nil && i < len(found.Damage); i++ {
		d := &found.Damage[i]
		if err = r.note(d.File, d.Why, wal.JoinLost(lost[d.File])); err == nil {
			err = in.DropUnreadable(context.WithoutCancel(ctx), d, EveryEntry)
		}
	}
	return err
}

// RestoreEntries is steps 3 and 4.
func (r *Rescuer) RestoreEntries(ctx context.Context, in *Integrity) error {
	files, err := in.SSTables()
	highest := row.StorageID(0)
	for i := 0; err == nil && i < len(files); i++ {
		if highest = max(highest, keys.TableOfBound(files[i].Largest.UserKey)); r.has(in.PathOf(&files[i])) {
			err = in.renew(ctx, &files[i])
		}
	}
	if err == nil && r.lostAmong(lostspan.WholeTable(0).Keys()) {
		var restored bool
		if restored, err = in.Copied.Restore(); err == nil && !restored {
			r.NoCopy = true
			err = errors.Join(KeepFile(r.fs, in.Copied.Path(), r.keepIn), r.save())
		}
	}
	if err != nil {
		return err
	}
	// Row sizes are estimates, and any scrub voids seals and zones. That leaves the header flags and the indexes.
	b := in.DB.NewBatch()
	for id := highest; id > 0; id-- {
		if flag := keys.EntriesWith(keys.SpaceEngine, core.HeadersName(id)); r.lostAmong(flag) {
			_ = b.Set(flag.Start, nil, nil) // fails only for indexed batches
		}
	}
	err = in.ScanSpace(keys.SpaceEngine, core.IndexPrefix, "", func(name string, _ []byte) bool {
		state, id := keys.EntriesWith(keys.SpaceEngine, name), keys.TableOfBound([]byte(name[len(core.IndexPrefix):]))
		if r.lostAmong(state) || r.lostAmong(lostspan.WholeTable(id).Keys()) {
			_ = b.Delete(state.Start, nil) // the index is built again
		}
		return true
	})
	return errors.Join(err, in.DB.Apply(b, pebble.Sync), b.Close())
}

// StoresAbove reports whether any table or index with a higher id has data.
func (in *Integrity) StoresAbove(id row.StorageID) (bool, error) {
	files, err := in.SSTables()
	_, end := keys.TableSpan(id)
	return slices.ContainsFunc(files, func(f pebble.SSTableInfo) bool { return bytes.Compare(f.Largest.UserKey, end) > 0 }), err
}
