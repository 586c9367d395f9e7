package api

import (
	"cmp"
	"errors"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// LogHeads are the heads of the change logs of some tables.
type LogHeads struct {
	Time      int64     `json:"time" doc:"µs since 1970; the logs have all changes up to then"`
	Cluster   string    `json:"cluster"`
	ClusterID string    `json:"cluster_id"`
	Encrypted bool      `json:"encrypted" doc:"the node uses encryption at rest"`
	Catalog   []byte    `json:"catalog" doc:"the stored schema and roles, with all columns of those changes"`
	Logs      []LogHead `json:"logs"`

	Sequences []*SequencePosition `json:"sequences,omitempty" doc:"with sequences=true: those in the databases of the logs, as of after time"`
}

// SequencePosition is how far a sequence has come.
type SequencePosition struct {
	TableID  []byte `json:"table_id"`
	ColumnID string `json:"column_id"`
	Next     *int64 `json:"next,omitempty" doc:"the first number that no node has reserved; absent if the sequence has not begun"`
	Error    string `json:"error,omitempty" doc:"why the position is unknown"`
}

// LogHead is the end of each stream's hash chain in one change log.
type LogHead struct {
	Storage uint32   `json:"storage" doc:"identifies the log in the cluster"`
	Heads   []string `json:"heads"`
	Error   string   `json:"error,omitempty" doc:"why the log has no heads"`

	Watermarks []int64 `json:"watermarks,omitempty" doc:"of a snapshot: µs since 1970; each head has all changes of its stream up to then"`
}

// LogBatches are batches of one stream of a change log, as they are stored.
type LogBatches struct {
	Batches []LogBatch `json:"batches"`
	Trimmed int64      `json:"trimmed" doc:"µs since 1970; batches up to then may have left the retention"`
}

// LogBatch is one of LogBatches.
type LogBatch struct {
	Key   string `json:"key" doc:"where it is stored; the last one is the parameter after of the next request"`
	Bytes []byte `json:"bytes"`
}

// ReplicaRows is a page of one node's own rows, with tombstones, in the stored form.
type ReplicaRows struct {
	Page []byte `json:"page"`
}

// OwnedRanges are the token ranges of a table of which a node has all rows.
type OwnedRanges struct {
	Ranges []KeyRange `json:"ranges"`
}

// KeyRange is a range of a table's partitions. Its ends are tokens, and in an ordered table they may be TOKEN:KEY.
type KeyRange struct {
	After   string `json:"after"`
	Through string `json:"through"`
}

// KeyRangeOf returns the text of a range that does not wrap.
func KeyRangeOf(r vnodes.Range) KeyRange { return KeyRange{r.Lower().String(), r.Upper().String()} }

// Parse returns the range, which must not be empty.
func (r KeyRange) Parse() (vnodes.Range, error) {
	lower, errLower := vnodes.ParseBoundary(r.After)
	upper, errUpper := vnodes.ParseBoundary(r.Through)
	if err := cmp.Or(errLower, errUpper); err != nil {
		return vnodes.Range{}, err
	}
	if !lower.Less(upper) {
		return vnodes.Range{}, errors.New("the range is empty")
	}
	return vnodes.RangeBetween(lower, upper), nil
}

// RowsRequest asks for a page of ReplicaRows.
type RowsRequest struct {
	Storage uint32   `json:"storage"`
	Range   KeyRange `json:"range"`
	After   []byte   `json:"after,omitempty"` // a row.Position
	OneRow  bool     `json:"one_row,omitempty"`
}

// Spec returns the read that the request asks for, at a time in Unix seconds.
func (r *RowsRequest) Spec(now int64) (storeapi.ReadSpec, error) {
	span, err := r.Range.Parse()
	spec := storeapi.ReadSpec{Storage: row.StorageID(r.Storage), Range: span, Now: now}
	if err != nil {
		return spec, err
	}
	if r.OneRow {
		spec.ByteLimit = 1
	}
	if r.After == nil {
		return spec, nil
	}
	after, _, err := row.DecodePosition(r.After)
	spec.After = &after
	return spec, err
}
