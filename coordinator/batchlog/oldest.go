package batchlog

import (
	"errors"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Awaited reports whether a kept batch has a mutation that the seal of a table's horizon awaits: written again in part, a batch would not be whole.
func (l *Log) Awaited(id row.StorageID, h row.Horizon) (awaited bool, err error) {
	keys, err := l.AwaitedKeys(id, h)
	return len(keys) > 0, err
}

// AwaitedKeys names the batches that Awaited looks for.
func (l *Log) AwaitedKeys(id row.StorageID, h row.Horizon) (keys map[string]bool, err error) {
	var bad error
	keys = map[string]bool{}
	err = l.Store.ScanSystem(keyPrefix, func(key string, entry []byte) bool {
		awaited := false
		var mutations [][]byte
		mutations, bad = message.DecodeBatchEntry(entry)
		for _, raw := range mutations {
			if m, _, err := row.DecodeMutation(raw); err == nil && m.Storage == id { // what can't be read is never written
				awaited = awaited || h.Awaits(m.MinTimestamp(), m.Admitted)
			}
		}
		if awaited {
			keys[key] = true
		}
		return bad == nil
	})
	return keys, errors.Join(err, bad)
}

// Tables lists the tables that kept batches write to.
func (l *Log) Tables() ([]row.StorageID, error) {
	if l.isEmpty() {
		return nil, nil
	}
	tables := map[row.StorageID]bool{}
	err := l.Store.ScanSystem(keyPrefix, func(_ string, entry []byte) bool {
		mutations, _ := message.DecodeBatchEntry(entry) // what can't be read is never written
		for _, raw := range mutations {
			if id, _, err := row.MutationPlace(raw); err == nil {
				tables[id] = true
			}
		}
		return true
	})
	return slices.Sorted(maps.Keys(tables)), err
}
