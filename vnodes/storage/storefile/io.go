package storefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ReadWhole reads a file, a log of at most a few memtables.
func ReadWhole(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b := make([]byte, info.Size())
	n, err := io.ReadFull(f, b)
	if err == io.ErrUnexpectedEOF || err == io.EOF {
		err = nil
	}
	return b[:n], err
}

const sectorBytes = 4 << 10

// ReadSectors is ReadWhole with zeros for unreadable sectors. A file that is missing or can't be decrypted is empty.
func ReadSectors(fs vfs.FS, path string) ([]byte, error) {
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, storeapi.ErrCorrupt) || errors.Is(err, syscall.EIO) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b := make([]byte, info.Size())
	for at := 0; at < len(b); at += sectorBytes {
		_, err := f.ReadAt(b[at:min(at+sectorBytes, len(b))], int64(at))
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.EIO) {
			return nil, err
		}
	}
	return b, nil
}

// WriteWhole writes a file atomically and durably. Other hard links keep the old content.
func WriteWhole(fs vfs.FS, path string, content []byte) error {
	f, err := fs.Create(path+".tmp", vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(bytes.Clone(content))
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err == nil {
		err = fs.Rename(path+".tmp", path)
	}
	if err != nil {
		return fmt.Errorf("storage: write %s: %w", path, err)
	}
	return disk.SyncDir(fs, fs.PathDir(path))
}

// IsNoSpace reports whether a disk is full, or a quota is used up.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IsNoFile reports whether the process, or the machine, has too many files open.
func IsNoFile(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// IOLock is a mutex that is held during I/O. Unlike a sync.Mutex, it lets the clock of a simulation advance.
type IOLock chan struct{}

// Lock waits for the lock. An IOLock must have capacity 1.
func (l IOLock) Lock() { l <- struct{}{} }

// Unlock frees the lock.
func (l IOLock) Unlock() { <-l }
