package api

import (
	"github.com/nodedb/nodedb/node/backup/snapshot"
)

// Snapshots are those of one node.
type Snapshots struct {
	Snapshots []snapshot.Snapshot `json:"snapshots"`
}

// StoredCatalog is the cluster's schema, as schema.DecodeCatalog reads it.
type StoredCatalog struct {
	Catalog []byte `json:"catalog"`
}

// HiddenRows is how many of some restored rows a table doesn't show as the backup had them.
type HiddenRows struct {
	Hidden int64 `json:"hidden"`
	// Empty answers a request without rows: no replica has a row or a tombstone of the table, so it can hide nothing.
	Empty bool `json:"empty,omitempty"`
}
