package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// With 'keep_rollup', the points of a series table are summarised in its rollup table before they expire. That is a
// series table with the same partition key and time column, and a row for each step. Its other columns are named after
// a column of the source and one of these suffixes. The time has Count, First and Last; a column of numbers has all.
const (
	RollupCount   = "_count"
	RollupSum     = "_sum"
	RollupMin     = "_min"
	RollupMax     = "_max"
	RollupFirst   = "_first"
	RollupLast    = "_last"
	RollupFirstAt = "_first_at"
	RollupLastAt  = "_last_at"

	// MaxRolledUp bounds the columns of numbers of a table with 'keep_rollup', so that its rollup table stays within MaxColumns.
	MaxRolledUp = 500
)

// RolledUp returns the columns of which the table's rollup table has summaries. Those of a masked column are masked too.
// Masked columns don't count towards MaxRolledUp, and are left out where they would exceed it.
func (t *Table) RolledUp() []*Column {
	fields := slices.DeleteFunc(slices.Clone(t.Regulars), func(c *Column) bool { return !c.isNumberField() })
	if len(fields) > MaxRolledUp {
		return slices.DeleteFunc(fields, func(c *Column) bool { return c.Mask != nil })
	}
	return fields
}

// rollupSuffixes returns what follows a column's name in the names of its columns in a rollup table.
func (c *Column) rollupSuffixes() []string {
	switch {
	case c.Kind == PartitionKey:
		return []string{""}
	case c.Kind == Clustering && c.Position == 0:
		return []string{"", RollupCount, RollupFirst, RollupLast}
	case c.isNumberField():
		return []string{RollupCount, RollupSum, RollupMin, RollupMax, RollupFirst, RollupLast, RollupFirstAt, RollupLastAt}
	}
	return nil
}

// SummaryType returns the type of one of a column's summaries in the table's rollup table.
func (t *Table) SummaryType(c *Column, suffix string) *types.Type {
	switch suffix {
	case RollupCount:
		return types.BigintType
	case RollupFirstAt, RollupLastAt:
		return t.Clustering[0].Type
	case RollupSum:
		switch c.Type.Kind {
		case types.Float, types.Double:
			return types.DoubleType
		case types.Tinyint, types.Smallint, types.Int:
			return types.BigintType
		}
		return types.DecimalType
	}
	return c.Type
}

func (c *Column) isNumberField() bool {
	return c.Kind == Regular && slices.Contains([]types.Kind{
		types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Varint, types.Decimal, types.Float, types.Double,
	}, c.Type.Kind)
}

// A RollupPair is a series table with 'keep_rollup', and the table that has the name of its rollup table.
type RollupPair struct{ Source, Rollups *Table }

// fits reports whether the rollup table has the source's key, and the summaries of its time.
func (p RollupPair) fits() bool {
	t, r := p.Source, p.Rollups
	same := func(a, b *Column) bool { return a.Name == b.Name && a.Type.Equal(b.Type) }
	lacks := func(suffix string) bool { return r.byName[t.Clustering[0].Name+suffix] == nil }
	return r.Series != nil && r.Series.Unit == t.Series.Unit && slices.EqualFunc(r.PartitionKey, t.PartitionKey, same) &&
		slices.EqualFunc(r.Clustering, t.Clustering[:1], same) && !slices.ContainsFunc(t.Clustering[0].rollupSuffixes(), lacks)
}

// checkKeepRollup refuses a table whose rollup table could not be made.
func (t tableBuilder) checkKeepRollup() error {
	if t.Series.KeepRollup == 0 {
		return nil
	}
	fields := len(t.RolledUp())
	switch {
	case t.Clustering[0].Type.Kind == types.Timeuuid:
		return about("WITH series", badOption("The series sub-option 'keep_rollup' requires a timestamp or a bigint as the time"))
	case fields > MaxRolledUp:
		return invalid("A table with 'keep_rollup' can have at most %d columns of numbers, and %s would have %d", MaxRolledUp, t.Name, fields)
	case slices.ContainsFunc(t.PartitionKey, func(c *Column) bool { return c.Mask != nil }) || t.Clustering[0].Mask != nil:
		return invalid("A table with 'keep_rollup' cannot mask its partition key or its time, because table %s shows them", t.CompanionName())
	}
	taken := map[string]bool{}
	for _, c := range slices.Concat(t.PartitionKey, t.Clustering[:1], t.Regulars) {
		for _, suffix := range c.rollupSuffixes() {
			if taken[c.Name+suffix] {
				return invalid("'keep_rollup' would give table %s two columns named %s: rename column %s",
					t.CompanionName(), c.Name+suffix, c.Name)
			}
			taken[c.Name+suffix] = true
		}
	}
	return (&Keyspace{SQL: t.SQL}).checkName("Table", t.CompanionName())
}
