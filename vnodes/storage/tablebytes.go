package storage

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
)

// measuredBytes is the estimate up to which TableBytes reads a table's keys.
const measuredBytes = 256 << 10

// TableBytes is the Size of a whole table, for people. Pebble estimates by blocks, which small tables share, so Size gives
// each of them the bytes of its neighbours too. TableBytes counts no more than the table's own keys and values.
func (e *Engine) TableBytes(id row.StorageID) (uint64, error) {
	estimate, err := e.Size(id, core.AllTokens)
	if err != nil || estimate == 0 || estimate > measuredBytes {
		return estimate, err
	}
	if err := e.Enter(); err != nil {
		return 0, err
	}
	defer e.Leave()
	if t, err := e.Tables.Load().Find(id); err != nil || t.Memory != nil {
		return estimate, err
	}
	lower, upper := keys.TableSpan(id)
	it, err := lend.Iter(e.DB.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper, OnlyReadGuaranteedDurable: true}))
	if err != nil {
		return 0, err
	}
	var own uint64
	for ok := it.First(); ok && own < estimate; ok = it.Next() {
		value := it.LazyValue()
		own += uint64(len(it.Key()) + value.Len())
	}
	if errors.Join(it.Error(), it.Close()) != nil { // A damaged table still takes space, and reads report the damage.
		return estimate, nil
	}
	return min(own, estimate), nil
}
