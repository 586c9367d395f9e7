package backup

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// yield gives this process the lowest priority: it may share its machine with a node. New threads inherit that.
func yield() {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, 19) // else it runs as others do
		}
	}
}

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
