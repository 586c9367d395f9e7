package integrity

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file reads SSTables that may be damaged, and replaces them by what is readable.

// isInaccessible reports whether a file could not be opened for a reason that says nothing about its content.
func isInaccessible(err error) bool {
	return storefile.IsNoFile(err) || errors.Is(err, os.ErrPermission)
}

// eachReadable visits the entries of all sound blocks of an SSTable's file, in key order.
func (in *Integrity) eachReadable(ctx context.Context, f *pebble.SSTableInfo, visit func(direct.Entry)) (direct.Remains, error) {
	file, err := in.FS.Open(in.PathOf(f))
	if isInaccessible(err) {
		return direct.Remains{}, err
	} else if err != nil {
		return direct.Remains{Gaps: []direct.Gap{{}}}, nil
	}
	defer func() { _ = file.Close() }() // it was only read

	r, err := in.openFile(ctx, new(sched.Task), in.PathOf(f)) // the caller may hold the stripes
	if isInaccessible(err) {
		return direct.Remains{}, err
	} else if err == nil {
		defer func() { _ = r.Close() }() // likewise
	}
	return in.Direct.ReadRemains(ctx, file, r, visit)
}

// blobRemains opens a damaged blob file. The result is nil if nothing of the file is left.
func (in *Integrity) blobRemains(number uint64) (*direct.BlobRemains, error) {
	file, err := in.FS.FS.Open(in.BlobPath(number))
	if isInaccessible(err) {
		return nil, err
	} else if err != nil {
		return nil, nil
	}
	r, err := direct.ReadBlobRemains(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return r, nil
}

// EntryFilter reports whether the copy of a damaged SSTable needs an entry.
type EntryFilter func(*direct.Entry) bool

func EveryEntry(*direct.Entry) bool { return true }

// DropUnreadable replaces a damaged SSTable by a file with its readable entries. The readable values of a damaged blob
// file move to the SSTables that refer to them. The store must be opened again before Pebble reads these files.
func (in *Integrity) DropUnreadable(ctx context.Context, d *Damage, needed EntryFilter) error {
	if d.table != nil {
		return in.replaceFile(ctx, d.table, needed)
	}
	if d.blob == nil {
		return fmt.Errorf("%w: %s: %w", storeapi.ErrCorrupt, d.File, d.Why)
	}
	values, err := in.blobRemains(d.blob.number)
	if err != nil {
		return err
	}
	defer values.Close()
	_, files, err := in.referrers([]Damage{*d})
	for i := 0; err == nil && i < len(files); i++ {
		numbers := storefile.BlobsOf(&files[i])
		err = in.replaceFile(ctx, &files[i], func(e *direct.Entry) (keep bool) {
			if e.Blob == nil || numbers[e.Blob.ReferenceID] != d.blob.number {
				return true
			}
			e.Value, keep = values.Value(e.Blob)
			if e.Blob = nil; !keep && e.Key.Kind() == pebble.InternalKeyKindSetWithDelete { // the deletion still holds
				e.Key.SetKind(pebble.InternalKeyKindDelete)
				return true
			}
			return keep
		})
	}
	return err
}

// replaceFile replaces an SSTable's file by its range deletions and readable entries, as edit leaves them.
func (in *Integrity) replaceFile(ctx context.Context, f *pebble.SSTableInfo, edit func(*direct.Entry) (keep bool)) error {
	fs, path := in.FS.FS, in.PathOf(f)
	file, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewRawWriter(objstorageprovider.NewFileWritable(file), sstable.WriterOptions{
		Comparer: keys.Comparer, MergerName: keys.MergerName, TableFormat: core.FormatMajorVersion.MaxTableFormat(),
		DisableValueBlocks: true,
	})
	var references uint64
	remains, unread := in.eachReadable(ctx, f, func(e direct.Entry) {
		switch {
		case err != nil || !edit(&e):
		case e.Blob == nil:
			err = w.Add(e.Key, e.Value, false)
		default:
			// If a blob file's first reference is lost, Pebble 2.1.7 adds the entry and returns an error. That concerns
			// only its own rewriting of blob files, which is off.
			_ = w.AddWithBlobHandle(e.Key, *e.Blob, 0, false)
			references, err = references+1, w.Error()
		}
	})
	for i := 0; err == nil && i < len(remains.Deletions); i++ {
		err = w.EncodeSpan(remains.Deletions[i])
	}
	if err := errors.Join(unread, err, w.Close()); err != nil {
		return fmt.Errorf("storage: copy the readable part of %s: %w", path, err)
	}
	if written, err := w.Metadata(); err != nil || written.Properties.NumValuesInBlobFiles != references {
		return errors.Join(fmt.Errorf("storage: %s is not replaced, because its copy lacks large rows", path), err)
	}
	if err := fs.Rename(path+".tmp", path); err != nil {
		return err
	}
	return disk.SyncDir(fs, in.Dir)
}
