package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
)

// A partial backup is one of some tables. It may be given to whoever may read those, so it has no row or key of another
// table, and no password hash.

// trimming replaces the shared files of one part. The scratch folder holds one such file and its replacement at a time.
type trimming struct {
	*partCopy
	fs   disk.FS
	dir  string
	read func(*object, io.Writer) error

	stored []object
	failed error // of the scratch folder or the destination
}

// errNotTrimmed says that a part is damaged. It is then copied whole, salvaged and trimmed again.
var errNotTrimmed = errors.New("the rows of other tables cannot be removed")

// trim stores new files in place of those that have something of other tables. read copies a file of the part.
func (c *partCopy) trim(ctx context.Context, read func(*object, io.Writer) error) (err error) {
	t := &trimming{partCopy: c, read: read}
	if t.dir, err = os.MkdirTemp(c.scratch, "nodedb-trim-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.dir)) }()
	if t.fs, err = c.scratchFS(ctx, t.dir); err != nil {
		return err
	}
	unchanged, err := t.run(ctx)
	if failed := errors.Join(t.failed, context.Cause(ctx)); failed != nil {
		return failed
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNotTrimmed, err)
	}
	kept := slices.DeleteFunc(c.part.Files, func(o object) bool { return !slices.Contains(unchanged, o.Name) })
	c.part.Files, c.trimmed = append(kept, t.stored...), true
	return nil
}

// readFromNode is the source of trim before the part is copied.
func (c *partCopy) readFromNode(ctx context.Context, o *object, to io.Writer) error {
	from, err := c.openFile(ctx, c.part, o)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // it was only read
	paced := destination.Tally(func(n int) error { return c.meter.pass(ctx, n) })
	_, err = io.Copy(io.MultiWriter(to, paced), &exactReader{from: from, left: o.Bytes})
	return err
}

func (t *trimming) run(ctx context.Context) (unchanged []string, err error) {
	trim := checkpoints.Trim{Metadata: map[string][]byte{}, Open: t.open}
	trim.Replace = func(name string, write func(vfs.File) error) error { return t.replace(ctx, name, write) }
	for _, table := range t.backup.listedTables() {
		trim.Tables = append(trim.Tables, table.Storage)
	}
	err = t.part.checkMetadata(func(o *object) ([]byte, error) {
		var content bytes.Buffer
		err := t.read(o, &content)
		trim.Metadata[o.Name] = content.Bytes()
		return content.Bytes(), err
	})
	if err != nil {
		return nil, err
	}
	for _, o := range t.part.Files {
		if checkpoints.HasBlocks(o.Name) {
			trim.Metadata[o.Name] = nil
		}
	}
	unchanged, name, manifest, err := trim.Run(ctx)
	if err != nil {
		return nil, err
	}
	return unchanged, t.keep(ctx, name, io.NewSectionReader(bytes.NewReader(manifest), 0, int64(len(manifest))))
}

// own returns an error that is not the part's, and notes it.
func (t *trimming) own(err error) error {
	t.failed = errors.Join(t.failed, err)
	return err
}

func (t *trimming) open(name string) (vfs.File, error) {
	i := slices.IndexFunc(t.part.Files, func(o object) bool { return o.Name == name })
	if i < 0 {
		return nil, fmt.Errorf("%s is missing", name)
	}
	path := filepath.Join(t.dir, "shared")
	f, err := t.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, t.own(err)
	}
	if err := errors.Join(t.read(&t.part.Files[i], f), t.own(f.Close())); err != nil {
		return nil, t.ownIfFull(err)
	}
	f, err = t.fs.Open(path)
	return f, t.own(err)
}

func (t *trimming) ownIfFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return t.own(fmt.Errorf("%w: pass a --temp-dir with more room", err))
	}
	return err
}

func (t *trimming) replace(ctx context.Context, name string, write func(vfs.File) error) error {
	path := filepath.Join(t.dir, "trimmed")
	f, err := t.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return t.own(err)
	}
	if err := write(f); err != nil {
		return t.ownIfFull(err)
	}
	info, err := t.fs.Stat(path)
	if err == nil {
		f, err = t.fs.Open(path)
	}
	if err != nil {
		return t.own(err)
	}
	defer func() { _ = f.Close() }() // it was only read
	return t.keep(ctx, name, io.NewSectionReader(f, 0, info.Size()))
}

// keep stores a new file of the part, unless an earlier backup has a sound copy of it.
func (t *trimming) keep(ctx context.Context, name string, content *io.SectionReader) error {
	if earlier := t.part.trimmedBefore[name]; earlier != nil && earlier.SHA256 != "" {
		sum := sha256.New()
		_, err := io.Copy(sum, io.NewSectionReader(content, 0, content.Size()))
		if err == nil && fmt.Sprintf("%x", sum.Sum(nil)) == earlier.SHA256 && t.verifyReused(ctx, earlier) == nil {
			t.stored = append(t.stored, *earlier)
			return nil
		}
	}
	file := snapshot.File{Name: name, Bytes: content.Size(), Written: time.Now().UnixNano()}
	o := object{File: file, Backup: t.backup.ID, Trimmed: true}
	err := t.put(ctx, &o, io.NopCloser(content))
	t.stored = append(t.stored, o)
	return t.own(err)
}
