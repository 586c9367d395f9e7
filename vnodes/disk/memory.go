package disk

import "github.com/cockroachdb/pebble/v2/vfs"

// Memory returns an empty file system that lives in the process's memory.
func Memory() FS { return vfs.NewMem() }
