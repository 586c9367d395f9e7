// Package outfile writes a command's output to a path that the user has named. The result is that of a shell's
// redirection, except that a regular file changes only once the output is complete. Start reading at Write.
package outfile

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// maxLinks bounds a chain of symbolic links.
const maxLinks = 255

// Write calls write for the content of a file. Pipes, devices and open descriptors get the content as it is written.
// A regular file keeps its links, owner and permissions, and also its old content if write fails.
func Write(ctx context.Context, name string, write func(io.Writer) error) error {
	old, err := os.Stat(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, standard := range []*tty.Writer{tty.Stdout, tty.Stderr} {
		if Is(name, standard) { // Opening it again would truncate a file that the shell appends to.
			return cmp.Or(write(standard), standard.Flush())
		}
	}
	if old != nil && !old.Mode().IsRegular() {
		return stream(ctx, name, write)
	}
	path, err := followLinks(name)
	switch {
	case err != nil:
		return fmt.Errorf("cannot write %s: %w", name, err)
	case isDescriptor(path):
		return stream(ctx, name, write)
	}
	return replace(path, old, write)
}

// HasHardLinks reports whether a path leads to a regular file that has other names too.
func HasHardLinks(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular() && hardLinks(info) > 1
}

// Is reports whether a path leads to an open file, as /dev/stdout does to tty.Stdout.
func Is(name string, file *tty.Writer) bool {
	named, err := os.Stat(name)
	if err != nil {
		return false
	}
	open, err := file.Stat()
	return err == nil && os.SameFile(named, open)
}

func isDescriptor(path string) bool {
	return strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/")
}

// followLinks returns the path that symbolic links lead to. The file itself need not exist.
func followLinks(path string) (string, error) {
	for range maxLinks {
		dir, base := filepath.Split(path)
		dir, err := filepath.EvalSymlinks(cmp.Or(dir, "."))
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, base)
		target, err := os.Readlink(path)
		if err != nil || isDescriptor(path) {
			return path, nil
		}
		if path = target; !filepath.IsAbs(target) {
			path = dir + string(filepath.Separator) + target // Join would remove "link/.." without following the link.
		}
	}
	return "", syscall.ELOOP
}

// stream writes directly. The end of ctx ends the wait for a named pipe's reader.
func stream(ctx context.Context, name string, write func(io.Writer) error) error {
	reader := make(chan *os.File)
	stop := context.AfterFunc(ctx, func() {
		r, _ := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // Only a reader makes the open below return.
		reader <- r
	})
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC, 0)
	if !stop() {
		_, _ = (<-reader).Close(), file.Close() // Nothing was written, and Close accepts nil.
		return context.Cause(ctx)
	}
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = file.SetWriteDeadline(time.Now()) })() // Only pipes have deadlines.
	out := tty.NewWriter(file)
	if err := errors.Join(write(out), out.Flush(), file.Close()); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// replace writes a temporary file and renames it. It copies the content instead if a rename fails, or would lose a
// property of the old file. old is nil if there is no such file.
func replace(path string, old fs.FileInfo, write func(io.Writer) error) error {
	part, err := createPart(path, old)
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, cmp.Or(errors.Unwrap(err), err))
	}
	if err = write(part); err == nil {
		err = flush(part)
	}
	renames := err == nil && (old == nil || inherit(part, path, old))
	if err := errors.Join(err, part.Close()); err != nil {
		return errors.Join(err, os.Remove(part.Name()))
	}
	if renames && os.Rename(part.Name(), path) == nil {
		return nil
	}
	if err := overwrite(path, part.Name()); err != nil {
		return fmt.Errorf("%w; the complete output is in %s", err, part.Name())
	}
	return os.Remove(part.Name())
}

// createPart creates the temporary file for a path, unless the user may not write to that path.
func createPart(path string, old fs.FileInfo) (*os.File, error) {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	dir, base := filepath.Split(path)
	name := fmt.Sprintf("%.50s.%.8s.part", base, rand.Text())
	if old == nil {
		return os.OpenFile(dir+name, flags, 0o666)
	}
	probe, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	_ = probe.Close() // Nothing was written.
	part, err := os.OpenFile(dir+name, flags, 0o600)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return os.OpenFile(filepath.Join(os.TempDir(), name), flags, 0o600)
	}
	return part, err
}

// overwrite copies a file's content into another file. It begins with the bytes beyond the target's end, so that a
// full disk is noticed while the old content is intact.
func overwrite(target, source string) (err error) {
	from, err := os.Open(source)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // It was only read.
	to, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	size, err := from.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	oldSize, err := to.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := io.Copy(to, io.NewSectionReader(from, oldSize, size)); err != nil {
		return errors.Join(err, to.Truncate(oldSize))
	}
	if _, err := io.Copy(io.NewOffsetWriter(to, 0), io.NewSectionReader(from, 0, oldSize)); err != nil {
		return err
	}
	return errors.Join(to.Truncate(size), flush(to))
}

// flush syncs a file, if its file system can. Some file systems report a full disk only then.
func flush(file *os.File) error {
	if err := file.Sync(); !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return nil
}
