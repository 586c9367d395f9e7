package schema

import "github.com/nodedb/nodedb/vnodes/row"

// The ids of the tombstones that a SQL transaction leaves in the rows that it has selected FOR UPDATE or FOR SHARE.
// No table has such columns.
const (
	UpdateLockColumn row.ColumnID = ItemChangeColumn + 1
	ShareLockColumn  row.ColumnID = ItemChangeColumn + 2
)
