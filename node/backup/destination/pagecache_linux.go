package destination

import (
	"os"

	"golang.org/x/sys/unix"
)

// writeOut waits until the disk has been given a file's new bytes. Left to one sync at the end, they would all stand in front of a node's log.
func writeOut(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if err == unix.EIO || err == unix.ENOSPC || err == unix.EDQUOT { // told once: the sync would not tell it again
		return err
	}
	return nil
}

// uncache takes a file's pages out of memory: a node needs it more, and what is read back then comes from the disk.
func uncache(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
