package changefeed

import (
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Dropping, renaming or masking a column changes all whole rows without a write. So a position also has the layout of
// the rows that the consumer has, and a feed sends all rows again when the table's differs. Its text follows that of the
// cursor, in hexadecimal digits:
//
//	| keys u32 | next u32 | columns u32 | resent u4 |
type layout struct {
	keys uint32 // a checksum of the names and types in an event's key
	// columns is a checksum of the columns whose ids are below next, so adding a column changes it only if the column
	// has a missing value. It is 0 if the rows have to be sent again.
	next, columns uint32
	resent        bool // that is under way
}

const layoutDigits = 3*8 + 1

// appendType includes the fields of user types.
func appendType(dst []byte, t *types.Type) []byte {
	dst = fmt.Appendf(dst, "%d %q(", t.Kind, t.Fields)
	for _, element := range t.Elems {
		dst = appendType(dst, element)
	}
	return append(dst, ')')
}

func sumOfColumns(t *schema.Table, masks map[string]*plan.Expr, next row.ColumnID) uint32 {
	var text []byte
	for _, c := range t.Columns {
		if c.ID >= next && c.Missing == nil {
			continue
		}
		if text = appendType(fmt.Appendf(text, ",%d %q", c.ID, c.Name), c.Type); c.HiddenUpTo != nil {
			text = strconv.AppendInt(text, *c.HiddenUpTo, 10)
		}
		if masks[c.Name] != nil && c.Mask != nil {
			text = fmt.Append(text, *c.Mask)
		}
	}
	return crc32.ChecksumIEEE(text) | 1
}

// layoutOf returns the layout of a table's rows, as a role sees them.
func layoutOf(t *schema.Table, masks map[string]*plan.Expr) layout {
	var keys []byte
	for i, name := range t.Log.KeyNames {
		keys = appendType(strconv.AppendQuote(keys, name), t.Columns[i].Type)
	}
	return layout{keys: crc32.ChecksumIEEE(keys), next: uint32(t.NextColumn), columns: sumOfColumns(t, masks, t.NextColumn)}
}

func (l *layout) isStale() bool { return l.columns == 0 }

// follow notes that the consumer gets the events of a version of the table.
func (l *layout) follow(t *schema.Table, masks map[string]*plan.Expr) error {
	now := layoutOf(t, masks)
	switch {
	case now.keys != l.keys:
		return errOtherKeys
	case l.columns == sumOfColumns(t, masks, row.ColumnID(l.next)):
		l.next, l.columns = now.next, now.columns
	default:
		l.columns = 0
	}
	return nil
}

func (l *layout) String() string {
	resent := 0
	if l.resent {
		resent = 1
	}
	return fmt.Sprintf("%08x%08x%08x%d", l.keys, l.next, l.columns, resent)
}

// cutLayout splits the text of a position in the log.
func cutLayout(position string) (cursor string, l layout, found bool) {
	if len(position) != changes.CursorLength+layoutDigits {
		return position, l, false
	}
	var resent int
	text := position[changes.CursorLength:]
	_, err := fmt.Sscanf(text, "%8x%8x%8x%1d", &l.keys, &l.next, &l.columns, &resent)
	if l.resent = resent == 1; err != nil || l.String() != text {
		return position, l, false
	}
	return position[:changes.CursorLength], l, true
}
