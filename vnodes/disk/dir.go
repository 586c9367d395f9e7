package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MakeDir makes a directory, durably: a crash must not take a new one away with what was synced inside it.
func MakeDir(fs FS, dir string) error {
	if _, err := fs.Stat(dir); err == nil {
		return nil
	}
	if err := fs.MkdirAll(dir, privateDir); err != nil {
		return fmt.Errorf("make %s: %w", dir, err)
	}
	for parent := fs.PathDir(dir); ; parent = fs.PathDir(parent) {
		if err := SyncDir(fs, parent); err != nil && !errors.Is(err, os.ErrPermission) {
			return fmt.Errorf("sync %s: %w", parent, err)
		}
		if parent == fs.PathDir(parent) {
			return nil
		}
	}
}

// SyncDir makes a directory's names durable.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// WriteJSON replaces a file of a directory, atomically and durably.
func WriteJSON(fs FS, dir, name string, value any) error {
	path := fs.PathJoin(dir, name)
	f, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(f).Encode(value), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := fs.Rename(path+".tmp", path); err != nil {
		return err
	}
	return SyncDir(fs, dir)
}
