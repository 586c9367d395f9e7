package schema

import "github.com/nodedb/nodedb/vnodes/row"

// The ids of the tombstones that a SQL transaction leaves in the rows that it has selected FOR UPDATE or FOR SHARE.
// No table has such columns.
const (
	UpdateLockColumn row.ColumnID = ItemChangeColumn + 1
	ShareLockColumn  row.ColumnID = ItemChangeColumn + 2
)

// MovedColumn is the id of the tombstone that a row leaves behind when it gets another primary key.
const MovedColumn row.ColumnID = ItemChangeColumn + 3
