package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// unpacked is one part of a backup as a store in a scratch folder.
type unpacked struct {
	part  *part
	store destination.Store
	fs    disk.FS
	dir   string

	damage []fileDamage
}

// fileDamage says what is wrong with a file of a part.
type fileDamage struct {
	file object
	why  error
}

// storeDir has the part's files, and salvagedDir the store that salvage makes of them.
func (u *unpacked) storeDir() string    { return filepath.Join(u.dir, "store") }
func (u *unpacked) salvagedDir() string { return filepath.Join(u.dir, "salvaged") }

func (u *unpacked) path(o *object) string { return filepath.Join(u.storeDir(), o.Name) }

// fetchAll copies or links all files, and verifies them. A damaged file is no error, and is added to u.damage.
func (u *unpacked) fetchAll(ctx context.Context, m *meter) error {
	if err := u.fs.MkdirAll(u.storeDir(), 0o700); err != nil {
		return err
	}
	paced := destination.Tally(func(n int) error { return m.pass(ctx, n) })
	for _, o := range u.part.Files {
		why := u.fetch(ctx, &o, paced)
		if why != nil && !isDamage(why) {
			return why
		}
		if checkpoints.HasBlocks(o.Name) && (why != nil || !o.Verified) {
			blocks := u.checkBlocks(ctx, &o)
			if why == nil {
				why = blocks
			} else if !errors.Is(blocks, errBadBlock) { // no block shows what has changed, so none can be trusted
				if err := u.empty(&o); err != nil {
					return err
				}
			}
		}
		if why != nil {
			u.damage = append(u.damage, fileDamage{o, why})
		}
	}
	return context.Cause(ctx)
}

func (u *unpacked) fetch(ctx context.Context, o *object, paced io.Writer) error {
	if u.link(o) {
		return u.part.fetch(ctx, u.store, o, paced)
	}
	f, err := u.fs.Create(u.path(o), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(u.part.fetch(ctx, u.store, o, io.MultiWriter(f, paced)), f.Close())
}

// link has an SSTable or a blob file read in the destination, if that is a plain folder.
func (u *unpacked) link(o *object) bool {
	f, ok := u.store.(destination.Folder)
	if !ok || !checkpoints.HasBlocks(o.Name) {
		return false
	}
	path, err := filepath.Abs(f.Path(u.part.nameOf(o)))
	return err == nil && os.Symlink(path, u.path(o)) == nil
}

func (u *unpacked) checkBlocks(ctx context.Context, o *object) error {
	f, err := u.fs.Open(u.path(o))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	if info, err := f.Stat(); err != nil || info.Size() != o.Bytes {
		return errors.Join(errChanged, err)
	}
	return checkBlocks(ctx, o, f)
}

// empty replaces a file, or the link to it, by an empty file. A scrub then finds all its rows lost.
func (u *unpacked) empty(o *object) error {
	if err := u.fs.Remove(u.path(o)); err != nil {
		return err
	}
	f, err := u.fs.Create(u.path(o), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return f.Close()
}

// salvage makes a store of the sound rows in salvagedDir, and returns the spans that it lacks.
func (u *unpacked) salvage(ctx context.Context, m *manifest) ([]lostspan.Span, error) {
	for _, d := range u.damage {
		if !checkpoints.HasBlocks(d.file.Name) {
			return nil, fmt.Errorf("%s is damaged", d.file.Name)
		}
	}
	var ids []row.StorageID
	for _, t := range m.listedTables() {
		ids = append(ids, t.Storage)
	}
	return storage.SalvageCopy(ctx, u.fs, u.storeDir(), u.salvagedDir(), ids)
}
