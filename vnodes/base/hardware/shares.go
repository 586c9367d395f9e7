package hardware

import "github.com/nodedb/nodedb/vnodes/base/limits"

const mib = 1 << 20

// UsualMemTable is the size of a memtable on all but small and large machines.
const UsualMemTable = 2 * limits.Apply

// memoryPerCore is the memory that a core's reads, compactions and connections need. Further cores add none of them.
const memoryPerCore = 256 * mib

// Shares are the default sizes of a node's parts. Caches fill only as they are used, so an idle node stays small.
type Shares struct {
	// Process is the memory that the garbage collector aims to stay within. The rest is for the binary and the kernel.
	Process int64

	BlockCache, RowCache, HeaderCache, ColumnarCache, PreparedCache int64

	VectorCache int64 // for sketches, and as much again for the lists of vector indexes
	MemTable    int64 // each of up to four
	SeriesHeads int64 // unpacked rows of series tables
	Requests    int64 // all running requests
	SQL         int64 // the part of Requests above which SQL's operators spill
	ClientQueue int64 // requests that wait at the CQL port
	WriteQueue  int64 // writes that wait for the disk
	PeerQueue   int64 // messages that wait to be sent on one connection to another node

	// BrakeRate is the rate of writes, in bytes per second, at which the store begins to slow them down.
	BrakeRate int64

	Statements      int // running at once on the CQL port; each may hold a few pages of 1 MiB
	Readers         int // reads that a replica runs at once
	Compactions     int // running at once while the store keeps up
	MostCompactions int // running at once while it is behind
	PeerConnections int // for reads and writes, divided among the peers; each peer gets at least one
	Repairs         int // ranges that scheduled repair compares at once
}

// Shares divides the machine.
func (m Machine) Shares() Shares {
	memory := m.Memory
	cores := clamp(int(memory/memoryPerCore), 1, m.Cores)
	queue := min(memory/32, 256*mib)
	// Only many cores fill a memtable so fast that a larger one is worth a longer replay after a crash.
	largestMemTable := clamp(min(memory/128, int64(cores)*8*mib), UsualMemTable, 4*UsualMemTable)
	return Shares{
		Process:       memory - max(memory/10, min(memory/4, 128*mib)),
		BlockCache:    max(memory/8, 8*mib),
		RowCache:      memory / 64,
		HeaderCache:   min(memory/8, 4*limits.Row),
		ColumnarCache: memory / 16,
		PreparedCache: clamp(memory/4, 128*mib, 256*mib),
		VectorCache:   memory / 8,
		MemTable:      clamp(memory/32, 4*mib, largestMemTable),
		SeriesHeads:   min(memory/16, 256*mib),
		Requests:      max(memory/4, limits.AllRequests),
		SQL:           memory / 8,
		ClientQueue:   queue,
		WriteQueue:    2 * queue,
		PeerQueue:     clamp(memory/16, limits.Frame, 2*limits.Frame),
		BrakeRate:     clamp(int64(cores)*16*mib, 64*mib, 512*mib),

		Statements:      clamp(int(memory/(8*mib)), 32, max(1024, 32*cores)),
		Readers:         16 * cores,
		Compactions:     clamp(cores/16, 1, 4),
		MostCompactions: cores/2 + 1,
		PeerConnections: max(cores/4, 1),
		Repairs:         clamp(cores/8, 1, 4),
	}
}

// Store returns the most memory of the block cache and four memtables together. Up to half of the cache's size goes to
// the first two memtables.
func (s Shares) Store() int64 {
	return s.BlockCache + 4*s.MemTable - min(s.BlockCache/2, 2*s.MemTable)
}

func clamp[T int | int64](value, least, most T) T { return max(least, min(value, most)) }
