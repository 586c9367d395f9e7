package api

// Snapshots lists the snapshots of one node.
type Snapshots struct {
	Snapshots []Snapshot `json:"snapshots"`
}

// StoredCatalog is the cluster's schema, as schema.DecodeCatalog reads it.
type StoredCatalog struct {
	Catalog []byte `json:"catalog"`
	// Roles has the names of the roles, which Catalog leaves out.
	Roles []string `json:"roles,omitempty"`
	// Grants has what each role was granted, in words, if the request asks for that.
	Grants map[string][]string `json:"grants,omitempty"`
	// Purged has, by KEYSPACE.TABLE, the write timestamp up to which tombstones may have been purged.
	Purged map[string]int64 `json:"purged,omitempty"`
	// Sequences has the positions of the sequences of the tables, if the request asks for them.
	Sequences []*SequencePosition `json:"sequences,omitempty"`
}

// HiddenRows counts the restored rows that a table does not show as they were in the backup.
type HiddenRows struct {
	Hidden int64 `json:"hidden"`
	// Empty answers a request without rows: no replica has a row or a tombstone of the table, so it can hide nothing.
	Empty bool `json:"empty,omitempty"`
}

// TableState is what a restored table has beside its rows and its definition.
type TableState struct {
	// OldestWindow raises the retention cut-off of a series table (schema.Series.Oldest).
	OldestWindow *int64 `json:"oldest_window,omitempty"`
	// ClosedWindow makes the windows before it due (schema.Series.Closed).
	ClosedWindow *int64 `json:"closed_window,omitempty"`
	// AdvanceSequences has the serial and identity columns go on above their largest values.
	AdvanceSequences bool `json:"advance_sequences,omitempty"`
	// Sequences has, with AdvanceSequences, those columns also go on where their originals were.
	Sequences []OriginalSequence `json:"sequences,omitempty"`
	// Floors has, with AdvanceSequences, sequences also skip all numbers before these.
	Floors []SequenceFloor `json:"floors,omitempty"`
}

// SequenceFloor is the first number that a restored sequence may give.
type SequenceFloor struct {
	Column string `json:"column,omitempty"` // "": the table is a sequence
	Next   int64  `json:"next"`
}

// OriginalSequence locates the position that a column's sequence has in the restored table nodedb_sequences.
type OriginalSequence struct {
	Column   string `json:"column"`
	TableID  []byte `json:"table_id"`
	Storage  uint64 `json:"storage"`
	ColumnID string `json:"column_id"`
}
