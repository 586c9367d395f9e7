package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The modes of all that a node writes. A store has rows, password hashes and the cluster's secret.
const (
	privateDir  = 0o700
	privateFile = 0o600
	// shared are the permissions of the group and of other users.
	shared = 0o077
)

// privateFS creates files and directories that only their owner can use, whatever the umask.
type privateFS struct{ vfs.FS }

// Unwrap implements vfs.FS.
func (p privateFS) Unwrap() vfs.FS { return p.FS }

// MkdirAll implements vfs.FS.
func (p privateFS) MkdirAll(dir string, _ os.FileMode) error { return p.FS.MkdirAll(dir, privateDir) }

// Create implements vfs.FS.
func (p privateFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, c)
	if err == nil {
		_ = os.Chmod(name, privateFile) // Some file systems have no modes. MakePrivate reports those.
	}
	return f, err
}

// MakePrivate takes the permissions of the group and of other users from some entries of a directory of the real file
// system, and from all below them. It takes them from the directory too, unless that has other entries: it may be /tmp.
// Entries may be missing, or be symbolic links to other disks.
func MakePrivate(dir string, own ...string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	exclusive := err == nil
	for _, e := range entries {
		if slices.Contains(own, e.Name()) {
			err = errors.Join(err, makeTreePrivate(filepath.Join(dir, e.Name())))
		} else if e.Name() != "lost+found" {
			exclusive = false
		}
	}
	if info, failed := os.Stat(dir); failed == nil && exclusive && info.Mode()&os.ModeSticky == 0 {
		_ = os.Chmod(dir, info.Mode()&^shared) // A volume's root may belong to another user. Its content is private anyway.
	}
	return err
}

// makeTreePrivate changes a directory after its content, and so can skip a directory that is private already.
func makeTreePrivate(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil || info.Mode()&shared == 0 {
		return err
	}
	if info.IsDir() {
		entries, _ := os.ReadDir(path) // The directory's own mode protects what is not listed, or not changed.
		for _, e := range entries {
			if e.Type()&os.ModeSymlink == 0 {
				_ = makeTreePrivate(filepath.Join(path, e.Name()))
			}
		}
	}
	return os.Chmod(path, info.Mode()&^shared)
}
