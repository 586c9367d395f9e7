package integrity

import (
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A table that may have lost writes permanently is a system entry, until the node has planned its recheck:
//
//	recheck/STORAGE | 1 u8 |
const (
	recheckPrefix = "recheck/"
	recheckName   = recheckPrefix + "%d"
)

// rechecks hands the tables of RequireRecheck to the node.
type rechecks struct {
	mu   sync.Mutex // taken before Integrity.mu
	plan func([]row.StorageID) error

	suspended map[row.StorageID]lostspan.Suspension // immutable; the field requires Integrity.mu
}

// RequireRecheck records durably that some tables may have lost writes that no replica has.
// REQUIRES: Integrity.mu is not held.
func (in *Integrity) RequireRecheck(tables ...row.StorageID) error {
	var pairs []storeapi.Pair
	for _, id := range tables {
		pairs = append(pairs, storeapi.Pair{Key: fmt.Sprintf(recheckName, id), Value: []byte{1}})
	}
	if len(pairs) == 0 {
		return nil
	}
	in.rechecks.mu.Lock()
	defer in.rechecks.mu.Unlock()
	if err := in.PutSystem(pairs...); err != nil {
		return err
	}
	return in.planRechecks()
}

// Rechecks returns the tables of RequireRecheck that have not been passed to the function of OnRecheck.
func (in *Integrity) Rechecks() (tables []row.StorageID, err error) {
	scan := in.ScanSystem(recheckPrefix, func(name string, _ []byte) bool {
		var id row.StorageID
		_, err = fmt.Sscanf(name, recheckName, &id)
		tables = append(tables, id)
		return err == nil
	})
	return tables, errors.Join(scan, err)
}

// OnRecheck calls plan with the recorded tables, now and within each later RequireRecheck. The store builds their
// local indexes and views again, and forgets the tables once plan has succeeded. REQUIRES: the tables are set.
func (in *Integrity) OnRecheck(plan func([]row.StorageID) error) error {
	in.rechecks.mu.Lock()
	defer in.rechecks.mu.Unlock()
	in.rechecks.plan = plan
	return in.planRechecks()
}

// planRechecks requires rechecks.mu.
func (in *Integrity) planRechecks() error {
	if err := in.Enter(); err != nil {
		return err
	}
	defer in.Leave()
	tables, err := in.Rechecks()
	if err != nil || len(tables) == 0 || in.rechecks.plan == nil {
		return err
	}
	var planned []storeapi.Pair
	lost := map[row.StorageID]bool{}
	for _, id := range tables {
		lost[id] = true
		planned = append(planned, storeapi.Pair{Key: fmt.Sprintf(recheckName, id)})
	}
	for id, x := range in.Tables.Load().Indexes {
		if !lost[id] && !lost[x.Table] {
			continue
		}
		if err := in.RebuildIndex(id); err != nil { // an older value may be back, whose entry was swept
			return err
		}
	}
	if err := in.rechecks.plan(tables); err != nil {
		return err
	}
	return in.PutSystem(planned...)
}

// Suspend replaces the set of suspended tables, which is not stored. Writes go on. A read or a pin that began while
// a table was suspended never gets its rows. The caller must not change the map afterwards.
func (in *Integrity) Suspend(tables map[row.StorageID]lostspan.Suspension) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !maps.Equal(in.rechecks.suspended, tables) {
		in.rechecks.suspended = tables
		now := in.Loss()
		in.publish(&lostspan.Loss{Spans: now.Spans, Salvaged: now.Salvaged})
	}
}
