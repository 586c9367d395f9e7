package api

import (
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RowCounts is the response of GET /v1/rows.
type RowCounts struct {
	Tables []RowCount `json:"tables" nullable:"false" doc:"in the order of the request"`

	FullNames schema.FullNames `json:"full_names,omitempty" doc:"the tables' names for people, where they differ from KEYSPACE.TABLE"`
}

// RowCount is the number of a table's rows. Each row counts once, however many replicas it has.
type RowCount struct {
	Table  string `json:"table" doc:"KEYSPACE.TABLE"`
	Rows   int64  `json:"rows" doc:"0 if the status is denied or failed"`
	Status string `json:"status" enum:"counted,estimated,at_least,denied,failed" doc:"denied: the role lacks SELECT"`
	Error  string `json:"error,omitempty" doc:"why the count failed"`
}

// The values of RowCount.Status.
const (
	RowsCounted   = "counted"
	RowsEstimated = "estimated"
	RowsAtLeast   = "at_least"
	RowsDenied    = "denied"
	RowsFailed    = "failed"
)
