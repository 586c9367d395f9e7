package backup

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
)

// store keeps objects under names with slashes.
type store interface {
	// put stores all of an object durably, or nothing of it.
	put(ctx context.Context, name string, from io.Reader, size int64) error
	get(ctx context.Context, name string) (io.ReadCloser, error)
	// list gives the sizes of all objects under a folder, by name.
	list(ctx context.Context, folder string) (map[string]int64, error)
	// remove deletes an object durably. One that is not there is no error.
	remove(ctx context.Context, name string) error
	// discardUnfinished frees, as far as it can, what cut-off puts of names with a prefix have left and list doesn't show.
	discardUnfinished(ctx context.Context, prefix string, abandoned func(name string) bool)
}

// readAll returns a whole object. The error is fs.ErrNotExist if there is none.
func readAll(ctx context.Context, s store, name string) ([]byte, error) {
	r, err := s.get(ctx, name)
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(r)
	return raw, errors.Join(err, r.Close())
}

func openStore(place string) (store, error) {
	switch scheme, rest, isURL := strings.Cut(place, "://"); {
	case !isURL && place != "":
		return folder(filepath.Clean(place)), nil
	case scheme == "s3":
		return openBucket(rest)
	}
	return nil, fmt.Errorf("the destination must be a directory or s3://BUCKET/PREFIX, got %q", place)
}

// copyBytes are written at a time.
const copyBytes = 256 << 10

// folder is a store on this machine. Only its owner may read it: it has all rows, and the hashes of passwords.
type folder string

func (f folder) path(name string) string { return filepath.Join(string(f), filepath.FromSlash(name)) }

func (f folder) put(_ context.Context, name string, from io.Reader, _ int64) error {
	dir := filepath.Dir(f.path(name))
	if err := makeDir(dir); err != nil {
		return err
	}
	file, err := os.CreateTemp(dir, "part-")
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(io.MultiWriter(file, tally(func(int) error { return writeOut(file) })), copyBytes)
	_, err = out.ReadFrom(from)
	err = errors.Join(cmp.Or(err, out.Flush()), file.Sync())
	uncache(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return errors.Join(os.Rename(file.Name(), f.path(name)), syncDir(dir))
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

func (f folder) get(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(f.path(name))
}

func (f folder) list(_ context.Context, under string) (map[string]int64, error) {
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

func (f folder) remove(_ context.Context, name string) error {
	if err := os.Remove(f.path(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	dir := filepath.Dir(f.path(name))
	if !strings.HasPrefix(name, "files/") {
		return syncDir(dir) // the directory stays: another command may be about to write into it
	}
	_ = os.Remove(dir) // once it is empty
	return syncDir(filepath.Dir(dir))
}

// discardUnfinished has nothing to do: list shows the temporary file of a put that was cut off, and prune deletes it.
func (folder) discardUnfinished(context.Context, string, func(string) bool) {}
