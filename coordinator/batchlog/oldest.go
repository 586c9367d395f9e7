package batchlog

import (
	"errors"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Awaited reports whether a kept batch has a mutation that the seal of a table's horizon awaits: written again in part, a batch would not be whole.
func (l *Log) Awaited(id row.StorageID, h row.Horizon) (awaited bool, err error) {
	var bad error
	err = l.Store.ScanSystem(keyPrefix, func(_ string, entry []byte) bool {
		var mutations [][]byte
		mutations, bad = coordinator.DecodeBatchEntry(entry)
		for _, raw := range mutations {
			if m, _, err := row.DecodeMutation(raw); err == nil && m.Storage == id { // what can't be read is never written
				awaited = awaited || h.Awaits(m.MinTimestamp(), m.Admitted)
			}
		}
		return bad == nil && !awaited
	})
	return awaited, errors.Join(err, bad)
}
