package core

import (
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
)

// versionBits of a token say with which others it shares a counter: 1,024 counters, 8 KiB a table.
const versionBits = 10

// version counts the changes of what reads of a table show. Each is counted once it is visible, and before it is acknowledged.
type version struct {
	all   atomic.Uint64
	parts [1 << versionBits]atomic.Uint64
}

func partOf(token vnodes.Token) uint64 { return (uint64(token) ^ keys.SignBit) >> (64 - versionBits) }

func (v *version) raise(token vnodes.Token) { v.parts[partOf(token)].Add(1) }

func (v *version) RaiseAll() { v.all.Add(1) }

func (v *version) Total() uint64 {
	sum := v.all.Load()
	for i := range v.parts {
		sum += v.parts[i].Load()
	}
	return sum
}

// Version gives a number that goes up with each change to a range of a table: writes, ingested files, deleted ranges, sweeps, and what Hide hides. Changes close to the range
// raise it, too. So what was read after one call is what would be read before another that gives the same, but for writes that are not acknowledged yet.
// Numbers of two engines say nothing of each other.
func (e *Store) Version(id row.StorageID, r vnodes.Range) (uint64, error) {
	if err := e.Enter(); err != nil {
		return 0, err
	}
	defer e.Leave()
	t, err := e.Tables.Load().Find(id)
	if err != nil {
		return 0, err
	}
	sum := t.Version.all.Load()
	for _, span := range keys.Unwrap(r) {
		last := partOf(span.End)
		for i := partOf(span.Start + 1); i <= last; i++ {
			sum += t.Version.parts[i].Load()
		}
	}
	return sum, nil
}
