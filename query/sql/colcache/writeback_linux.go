package colcache

import "golang.org/x/sys/unix"

// startWriteback hands a file to the disk without waiting. Left to itself, the kernel writes a gigabyte at a time, which
// stalls the commit log's syncs.
func startWriteback(fd uintptr) {
	_ = unix.SyncFileRange(int(fd), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint; a file in memory has no valid descriptor
}
