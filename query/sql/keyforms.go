package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Storage tells apart some keys that SQL calls equal:
//
//   - 1.0 and 1.00 are two partitions. A unique index over the primary key refuses the second: see schema.NeedsKeyIndex.
//   - 0 and -0 are two keys, and two values of a unique index, and NaNs with other bits are other partitions. SQL writes
//     one form of each there: see plan.OneFloat.

func floatOf(value []byte) float64 {
	if len(value) == 4 {
		return float64(types.Float32(value))
	}
	return types.Float64(value)
}

// floatBound returns the bound of a range of keys. A zero gets the sign with which the range has both zeros or neither.
func floatBound(bound *eval.Expr, op string) *eval.Expr {
	return eval.Custom("bound", bound.Type, bound, func(_ *eval.Run, value []byte) []byte {
		if len(value) == 0 || floatOf(value) != 0 {
			return value
		}
		zero := make([]byte, len(value))
		if op == "<" || op == ">=" {
			zero[0] = 0x80
		}
		return zero
	})
}

// keyIndexes returns the unique indexes that find a row whose primary key is equal to another, and has other bytes.
func keyIndexes(t *schema.Table, uniques []*schema.Index) []*schema.Index {
	if !schema.NeedsKeyIndex(t.PartitionKey) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(uniques), func(x *schema.Index) bool { return !x.IsOverKey(t) })
}

// isCharacter reports whether a column is declared as char(n). Its values are stored without trailing spaces.
func isCharacter(c *schema.Column) bool {
	name, _, array := c.TypeName()
	return name == "character" && !array
}

// unpadded removes the trailing spaces of a literal or bind parameter that is compared with a char(n) column.
func (b *binder) unpadded(e *eval.Expr) *eval.Expr {
	if !e.Type.IsText() || !b.isLiteral(e) && e.Op != eval.OpParam {
		return e
	}
	return b.convert(b.convert(b.convert(e, text), eval.Bpchar), text)
}
