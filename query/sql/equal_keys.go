package sql

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The rows of one INSERT that overwrites have one timestamp, unless they are Ordered. Storage would merge two of them
// with one key column by column, into a row that the statement does not have. So the statement is refused.

// findEqualKeys sets Repeated to the keys that different rows of an INSERT share. given is how many of the statement's
// columns have no default value.
func (b *writeBinder) findEqualKeys(given int) {
	s := b.w.Blind
	if b.w.Unique || b.w.FreshKeys || b.w.GeneratesKey() || len(b.st.Values) == 1 || b.t.IsLog() && given < len(s.Columns) {
		return
	}
	var keys, others []*eval.Expr
	hasList := false
	for i, c := range s.Columns {
		switch {
		case c.Kind < schema.Static:
			keys = append(keys, asStored(c, s.Values[i]))
		case i < given:
			others = append(others, s.Values[i])
			hasList = hasList || isGrowingList(c)
		}
	}
	if others == nil || keys == nil {
		return
	}
	b.w.Repeated = b.differing(keys, others, hasList)
}

// findMixedStatics sets Mixed to the partitions to which the rows of an INSERT give different static values.
func (b *writeBinder) findMixedStatics(given int) {
	s := b.w.Blind
	var keys, stored, statics []*eval.Expr
	hasList := false
	for i, c := range s.Columns {
		switch {
		case c.Kind == schema.PartitionKey && (i < given || !plan.IsNumberedKey(b.t, c)):
			keys, stored = append(keys, s.Values[i]), append(stored, asStored(c, s.Values[i]))
		case c.Kind == schema.Static && i < given:
			statics, hasList = append(statics, s.Values[i]), hasList || isGrowingList(c)
		}
	}
	if statics != nil && len(keys) == len(b.t.PartitionKey) && len(b.st.Values) != 1 && !eval.AnyEffects(keys...) {
		b.w.Mixed = b.differing(stored, statics, hasList)
	}
}

func isGrowingList(c *schema.Column) bool { return c.Type.Kind == types.List && c.Type.IsMultiCell() }

// differing returns the keys for which the input has different values. With hasList, equal ones count too, because the
// elements of their lists would add up.
func (b *writeBinder) differing(keys, values []*eval.Expr, hasList bool) operators.Node {
	input, columns := operators.Node(b.w.Input), []*eval.Expr(nil)
	for _, key := range keys { // one value may fill several columns
		if !slices.Contains(columns, key) {
			input, key = b.computed(input, key)
			columns = append(columns, key)
		}
	}
	if hasList {
		count := &eval.Call{Name: "count", Args: []*eval.Expr{eval.Integer(1)}, As: b.column("count", bigint)}
		groups := distinct(input, columns...)
		groups.Calls = []*eval.Call{count}
		return filter(groups, eval.Compare(">", count.As, eval.Integer(1)))
	}
	hashed, hash := b.computed(input, eval.Custom("hash", bigint, eval.Record(nil, values...), hashOf))
	least := &eval.Call{Name: "min", Args: []*eval.Expr{hash}, As: b.column("min", bigint)}
	most := &eval.Call{Name: "max", Args: []*eval.Expr{hash}, As: b.column("max", bigint)}
	groups := distinct(hashed, columns...)
	groups.Calls = []*eval.Call{least, most}
	return filter(groups, eval.Compare("<>", least.As, most.As))
}

func hashOf(_ *eval.Run, value []byte) []byte {
	return types.AppendInt64(nil, int64(xxhash.Sum64(value)))
}

// GeneratesKey reports an INSERT in which a sequence numbers some rows: see plan.Write.GeneratesKey.
func (w *Write) GeneratesKey() bool {
	return w.Kind == "INSERT" && w.Blind.Plan.Writes()[0].GeneratesKey
}

// Upserts reports an INSERT without ON CONFLICT that replaces the rows with its keys.
func (w *Write) Upserts() bool {
	return w.Kind == "INSERT" && !w.Unique && (w.Key == nil || w.Change == w.Blind)
}

const cardinalityViolation = "21000"

// MixedError is the error of a statement for which Mixed has a row.
func (w *Write) MixedError() error {
	return sqlstate.Errorf(cardinalityViolation, "several rows of the statement write the static columns of one "+
		"partition (%.200s), and table %s can keep only one value of each: write the static columns with an INSERT of "+
		"their own, which has one row for each partition", QuoteColumns(w.Table.PartitionKey), w.Table.Name)
}

// RepeatedError is the error of a statement for which Repeated has a row.
func (w *Write) RepeatedError() error {
	if !w.Upserts() {
		return sqlstate.Errorf(cardinalityViolation,
			"ON CONFLICT DO UPDATE cannot affect a row a second time: the statement has two rows with one key")
	}
	return sqlstate.Errorf(cardinalityViolation, "the statement has several rows with the same primary key (%.200s), and "+
		"table %s can keep only one of them: choose a row with DISTINCT ON, or use a key with more columns",
		QuoteColumns(w.Table.Key()), w.Table.Name)
}

// asStored returns an expression that is equal for two values of a key's column only if storage takes them for one key.
// Storage tells 0 from -0, and in a partition key also 2.0 from 2.00.
func asStored(c *schema.Column, value *eval.Expr) *eval.Expr {
	floats := c.Type.Contains(types.Float, types.Double) && !c.Type.Contains(types.Decimal)
	if floats || c.Kind == schema.PartitionKey && hasSeveralForms(c) {
		return eval.Custom("bytes", types.BlobType, value, func(_ *eval.Run, v []byte) []byte { return v })
	}
	return value
}
