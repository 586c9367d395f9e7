package storage

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// What Estimate looks at of a range: its first partitions, and of each of them the first bytes.
const (
	sampledPartitions = 64
	sampledBytes      = 32 << 10
)

// Estimate tells about how many partitions a table has in a token range here, and their mean size in bytes. Tokens are hashes, so the first partitions say
// how dense the others lie; a range that has no more is counted. It reads at most 2 MiB.
//
// The first tokens of an ordered table say nothing about the others. Its bytes on disk are divided by the size of its
// first partitions, so compression makes the estimate too low.
func (e *Engine) Estimate(id row.StorageID, r vnodes.Range, ordered bool) (partitions, mean int64, err error) {
	if err := e.Enter(); err != nil {
		return 0, 0, err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(id)
	if err != nil {
		return 0, 0, fmt.Errorf("storage: estimate: %w", err)
	}
	for _, part := range keys.Unwrap(r) {
		n, size, err := e.estimate(t, part, ordered)
		if err != nil {
			return 0, 0, e.ReadError("estimate the partitions of a range", err)
		}
		partitions, mean = partitions+n, mean+size
	}
	return partitions, mean / max(1, partitions), nil
}

// estimate is Estimate of a range that doesn't wrap, with the bytes of all its partitions.
func (e *Engine) estimate(t *core.Table, r vnodes.Range, ordered bool) (partitions, size int64, err error) {
	lower, upper := keys.AppendRangeBounds(nil, nil, t.ID, r)
	cur, err := e.OpenRowCursor(t, lower, upper)
	if err != nil {
		return 0, 0, err
	}
	s := sample{cur: cur}
	err = s.take(lower)
	if closed := cur.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return 0, 0, err
	}
	if ordered && s.more {
		disk, err := e.DiskUsage(t, r)
		size = max(s.bytes, int64(disk))
		return size / max(1, s.bytes/s.partitions), size, err
	}
	if partitions, size = s.partitions, s.bytes; s.more {
		// The last partition of the sample is where it ends: it says nothing of how dense the others lie.
		partitions = int64(float64(s.partitions-1) * float64(uint64(r.End-r.Start)) / float64(uint64(s.last-r.Start)))
		size = s.bytes / s.partitions * partitions
	}
	if t.Memory != nil || !s.more && !s.cut {
		return partitions, size, nil
	}
	disk, err := e.DiskUsage(t, r) // of what the sample has cut off or not met: a few huge partitions
	return partitions, max(size, int64(disk)), err
}

// sample is the first partitions of a range.
type sample struct {
	cur               core.Cursor
	partitions, bytes int64
	last              vnodes.Token // of the last one
	more              bool         // others follow
	cut               bool         // not all bytes of a partition were looked at
}

func (s *sample) take(lower []byte) error {
	for ok := s.cur.SeekGE(lower); ok; {
		if s.partitions == sampledPartitions {
			s.more = true
			return nil
		}
		s.partitions++
		s.last, _, _ = keys.Parse(nil, s.cur.Key())
		var err error
		if ok, err = s.partition(); err != nil {
			return err
		}
	}
	return nil
}

// partition adds the bytes of the partition at the cursor, which it leaves at the next one.
func (s *sample) partition() (ok bool, err error) {
	prefix := append([]byte(nil), s.cur.Key()[:keys.Split(s.cur.Key())]...)
	for seen := 0; seen < sampledBytes; {
		value, err := s.cur.Value()
		if err != nil {
			return false, err
		}
		seen += len(s.cur.Key()) - len(prefix) + len(value)
		s.bytes += int64(len(s.cur.Key()) - len(prefix) + len(value))
		if !s.cur.Next() {
			return false, nil
		}
		if key := s.cur.Key(); len(key) < len(prefix) || string(key[:len(prefix)]) != string(prefix) {
			return true, nil
		}
	}
	s.cut = true
	return s.cur.NextPrefix(), nil
}
