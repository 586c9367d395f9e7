package schema

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// AllVersions in Table.VersionsFrom stands for the beginning of the table's history.
const AllVersions = -1

// The ids of the columns that a table of versions adds, as offsets from VersionColumns.
const (
	VersionStart = iota
	VersionEnd
	VersionDeleted
	VersionChange
	versionColumns
)

// VersionColumns returns the id of the first column that a table of versions adds.
func (t *Table) VersionColumns() row.ColumnID { return t.NextColumn - versionColumns }

// Versions returns the table that FOR SYSTEM_TIME BETWEEN reads. It has a row for each version of a row of t, so one
// more clustering column, and static columns are regular ones. No catalog has such a table.
func (t *Table) Versions() (*Table, error) {
	if t.Compact && len(t.Clustering) > 1 || t.NextColumn > math.MaxUint16-versionColumns {
		return nil, invalid("The versions of %s cannot be listed: it has COMPACT STORAGE, or has had too many columns", t.FullName())
	}
	v := *t
	v.VersionsFrom, v.Indexes, v.Views, v.Statics, v.Regulars = AllVersions, nil, nil, nil, slices.Clone(t.Regulars)
	star := slices.Clone(t.Star())
	for _, static := range t.Statics {
		regular := *static
		regular.Kind = Regular
		v.Regulars, star[slices.Index(star, static)] = append(v.Regulars, &regular), &regular
	}
	order := &Column{Name: t.unusedName("row_version"), Kind: Clustering, Position: len(t.Clustering), Type: types.BigintType}
	v.Clustering = append(slices.Clip(t.Clustering), order)
	for _, c := range []Column{
		VersionStart: {Name: "row_start", Type: types.TimestampType}, VersionEnd: {Name: "row_end", Type: types.TimestampType},
		VersionDeleted: {Name: "row_deleted", Type: types.BooleanType}, VersionChange: {Name: "row_change", Type: types.VarcharType},
	} {
		c.Name, c.ID, c.Kind, c.Position = t.unusedName(c.Name), v.NextColumn, Regular, -1
		v.Regulars, star = append(v.Regulars, &c), append(star, &c)
		v.NextColumn++
	}
	v.Index().declared = star
	return &v, nil
}

// unusedName appends underscores to a name until no column has it.
func (t *Table) unusedName(name string) string {
	if _, taken := t.Column(name); taken {
		return t.unusedName(name + "_")
	}
	return name
}

// HistoryAdvice is the end of a message about a table that keeps no history.
func (t *Table) HistoryAdvice() string {
	if t.Supports(TraitHistory) != nil && t.Supports(FeatureRestoreToTime) == nil {
		return "Ordered tables cannot keep one; with cdc = true and backups, they can be restored to a time"
	}
	return TraitHistory.Advice(t, "To keep one from now on", "history = '7d'")
}
