// Package disk is the file system behind storage and hints: the real one, or one in memory that can lose what was not
// synced. It may import Pebble's vfs and nothing of nodedb. Start reading at FS.
package disk

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FS is the file system interface. Nothing in nodedb touches data files but through it.
type FS = vfs.FS

// Real is the operating system's file system. Only the process's user can read what it creates.
func Real() FS { return privateFS{vfs.Default} }

// Memory returns an empty file system that lives in the process's memory.
func Memory() FS { return vfs.NewMem() }

// ErrSync is in the error of a failed sync. A write can return it too: an encrypted file syncs its header first.
var ErrSync = errors.New("sync failed")

// FailedSync wraps the error of a sync in ErrSync. It returns nil for nil.
func FailedSync(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrSync, err)
}
