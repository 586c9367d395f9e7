package storefile

import (
	"io"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BlackHole is a file of a frozen file system, and what is known of it: Pebble panics when it can't stat a log that it uses again.
type BlackHole struct{}

func (BlackHole) Name() string           { return "" }
func (BlackHole) Size() int64            { return 0 }
func (BlackHole) Mode() os.FileMode      { return 0 }
func (BlackHole) ModTime() time.Time     { return time.Time{} }
func (BlackHole) IsDir() bool            { return false }
func (BlackHole) Sys() any               { return nil }
func (BlackHole) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }

func (BlackHole) Close() error                            { return nil }
func (BlackHole) Read([]byte) (int, error)                { return 0, io.EOF }
func (BlackHole) ReadAt([]byte, int64) (int, error)       { return 0, io.EOF }
func (BlackHole) Write(p []byte) (int, error)             { return len(p), nil }
func (BlackHole) WriteAt(p []byte, _ int64) (int, error)  { return len(p), nil }
func (BlackHole) Preallocate(int64, int64) error          { return nil }
func (BlackHole) Stat() (vfs.FileInfo, error)             { return BlackHole{}, nil }
func (BlackHole) Sync() error                             { return nil }
func (BlackHole) SyncTo(int64) (fullSync bool, err error) { return false, nil }
func (BlackHole) SyncData() error                         { return nil }
func (BlackHole) Prefetch(int64, int64) error             { return nil }
func (BlackHole) Fd() uintptr                             { return vfs.InvalidFd }
