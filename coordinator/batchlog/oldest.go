package batchlog

import (
	"errors"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Oldest is the oldest timestamp that a kept batch has for a table; row.Never: none has any. Purging waits for these: written again in part, a batch would not be whole.
func (l *Log) Oldest(id row.StorageID) (int64, error) {
	oldest := row.Never
	var bad error
	err := l.Store.ScanSystem(keyPrefix, func(_ string, entry []byte) bool {
		var mutations [][]byte
		mutations, bad = coordinator.DecodeBatchEntry(entry)
		for _, raw := range mutations {
			if m, _, err := row.DecodeMutation(raw); err == nil && m.Storage == id { // what can't be read is never written
				oldest = min(oldest, m.MinTimestamp())
			}
		}
		return bad == nil
	})
	return oldest, errors.Join(err, bad)
}
