// Package destination stores the objects of backups in a folder or an S3 bucket, with retries and optional encryption.
// It knows nothing about their contents. Start reading at Store.
package destination

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// Store keeps objects under names with slashes.
type Store interface {
	// Put stores all of an object durably, or nothing of it.
	Put(ctx context.Context, name string, from io.Reader, size int64) error
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List gives the sizes of all objects under a folder, by name.
	List(ctx context.Context, folder string) (map[string]int64, error)
	// Remove deletes an object durably. One that is not there is no error.
	Remove(ctx context.Context, name string) error
	// DiscardUnfinished frees, as far as it can, what cut-off puts of names with a prefix have left and list doesn't show.
	DiscardUnfinished(ctx context.Context, prefix string, abandoned func(name string) bool)
}

// ReadAll returns a whole object. The error is fs.ErrNotExist if there is none.
func ReadAll(ctx context.Context, s Store, name string) ([]byte, error) {
	r, err := s.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(r)
	return raw, errors.Join(err, r.Close())
}

// Open opens a folder, or s3://BUCKET/PREFIX.
func Open(location string) (Store, error) {
	switch scheme, rest, isURL := strings.Cut(location, "://"); {
	case !isURL && location != "":
		return Folder(filepath.Clean(location)), nil
	case scheme == "s3":
		return openBucket(rest)
	}
	return nil, fmt.Errorf("the destination must be a directory or s3://BUCKET/PREFIX, got %q", location)
}

// copyBytes are written at a time.
var copyBytes = sizes.Vary("destination.copyBytes", 256<<10, 1<<10)

// Folder is a store on this machine. Only its owner may read it: it has all rows, and the hashes of passwords.
type Folder string

// Path returns the file that holds an object.
func (f Folder) Path(name string) string { return filepath.Join(string(f), filepath.FromSlash(name)) }

// Put implements Store.
func (f Folder) Put(_ context.Context, name string, from io.Reader, _ int64) error {
	dir := filepath.Dir(f.Path(name))
	if err := makeDir(dir); err != nil {
		return err
	}
	file, err := os.CreateTemp(dir, "part-")
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(io.MultiWriter(file, Tally(func(int) error { return writeOut(file) })), copyBytes)
	_, err = out.ReadFrom(from)
	err = errors.Join(cmp.Or(err, out.Flush()), file.Sync())
	uncache(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return errors.Join(os.Rename(file.Name(), f.Path(name)), syncDir(dir))
}

// makeDir makes a directory and those above it, durably.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncDir(filepath.Dir(dir))
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Get implements Store.
func (f Folder) Get(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(f.Path(name))
}

// List implements Store.
func (f Folder) List(_ context.Context, under string) (map[string]int64, error) {
	sizes := map[string]int64{}
	return sizes, fs.WalkDir(os.DirFS(string(f)), under, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				sizes[name] = info.Size()
			}
		}
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("%s: %w", f, err)
	})
}

// Remove implements Store.
func (f Folder) Remove(_ context.Context, name string) error {
	if err := os.Remove(f.Path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	dir := filepath.Dir(f.Path(name))
	if !strings.HasPrefix(name, "files/") {
		return syncDir(dir) // the directory stays: another command may be about to write into it
	}
	_ = os.Remove(dir) // once it is empty
	return syncDir(filepath.Dir(dir))
}

// DiscardUnfinished has nothing to do: list shows the temporary file of a put that was cut off, and prune deletes it.
func (Folder) DiscardUnfinished(context.Context, string, func(string) bool) {}

// Tally is a writer that reports only the number of bytes in each write.
type Tally func(bytes int) error

func (t Tally) Write(p []byte) (int, error) { return len(p), t(len(p)) }
