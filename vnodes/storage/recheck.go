package storage

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A table that may have lost writes permanently is a system entry, until its indexes and constraints are checked again:
//
//	recheck/STORAGE | 1 u8 |
const (
	recheckPrefix = "recheck/"
	recheckName   = recheckPrefix + "%d"
)

// RequireRecheck records durably that some tables may have lost writes that no replica has.
func (in *Integrity) RequireRecheck(tables ...row.StorageID) error {
	var pairs []Pair
	for _, id := range tables {
		pairs = append(pairs, Pair{Key: fmt.Sprintf(recheckName, id), Value: []byte{1}})
	}
	if len(pairs) == 0 {
		return nil
	}
	return in.store.PutSystem(pairs...)
}

// Rechecks returns the tables of RequireRecheck that have not been passed to Rechecked.
func (in *Integrity) Rechecks() (tables []row.StorageID, err error) {
	scan := in.store.ScanSystem(recheckPrefix, func(name string, _ []byte) bool {
		var id row.StorageID
		_, err = fmt.Sscanf(name, recheckName, &id)
		tables = append(tables, id)
		return err == nil
	})
	return tables, errors.Join(scan, err)
}

// Rechecked ends RequireRecheck for a table.
func (in *Integrity) Rechecked(table row.StorageID) error {
	return in.store.PutSystem(Pair{Key: fmt.Sprintf(recheckName, table)})
}
