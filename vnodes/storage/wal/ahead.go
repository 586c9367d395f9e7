package wal

import "github.com/cockroachdb/pebble/v2/vfs"

// A sync of a file that has grown since the last one, or of blocks that were never written, has to change the file
// system's metadata too (on ext4 sizes, extents and, if there is one, its journal), for each sync of the log. Pebble's
// logs grow until they are used again, which the first few of a store, and of each start, are not. So a log is written
// ahead with zeros, a piece at a time; what follows overwrites them, and its syncs write data alone. Zeros are no
// record (RecordsEnd): they end a log as the end of the file does, and as what an older log left behind does in one
// that is used again.
const (
	// AheadBytes is how much of a log is written ahead at once. The sync that meets the piece writes it, too, so it must
	// be small; a hundred and more syncs follow.
	AheadBytes = 256 << 10
	// MemoryAhead is that of file systems in memory. They gain nothing by it; but so simulations and power losses meet such logs.
	MemoryAhead = 4 << 10
)

var aheadZeros [AheadBytes]byte

// Ahead knows how far a log's file has been written, its zeros included. Not safe for concurrent use: Pebble writes a
// log from one goroutine.
type Ahead struct {
	piece int   // bytes; 0: nothing is written ahead
	end   int64 // bytes
}

// Begin looks at a file that has just been made, or is used again.
func (a *Ahead) Begin(f vfs.File) {
	info, err := f.Stat()
	if err != nil {
		return
	}
	a.piece, a.end = AheadBytes, info.Size()
	if f.Fd() == vfs.InvalidFd {
		a.piece = MemoryAhead
	}
}

// Reach is called before bytes up to an offset are written. Without space, or where it fails otherwise, the log goes
// on without zeros: what is wrong its own writes and syncs will meet.
func (a *Ahead) Reach(f vfs.File, end int64) {
	if end <= a.end || a.piece == 0 {
		return
	}
	n, err := f.WriteAt(aheadZeros[:a.piece], end)
	if a.end = end + int64(n); err != nil {
		a.piece = 0
	}
}
