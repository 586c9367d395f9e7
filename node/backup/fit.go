package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Rows store key columns and the fields of user types by position, and other columns by ID. This file decides whether the
// bytes of a backup mean the same in the cluster's schema as they did in the backup's.
//
// A name at a position can differ for two reasons: it was renamed, and the bytes fit; or the table or type was dropped and
// created differently, and they don't. A table's ID tells the two apart. A type has no ID, but it cannot be dropped while a
// column uses it, so a column that has lasted since the backup proves that its types have. Without proof, names must match.

// userTypes returns the user types in a type, at any depth.
func userTypes(t *types.Type) (list []*types.Type) {
	if t.Kind == types.UDT {
		list = append(list, t)
	}
	for _, inner := range t.Elems {
		list = append(list, userTypes(inner)...)
	}
	return list
}

// isSameTable reports whether to is a later version of from, so that a column's ID means the same in both. CREATE TABLE
// … WITH ID reuses a table's ID, but numbers the columns anew.
func isSameTable(from, to *schema.Table) bool {
	if from.ID != to.ID || to.NextColumn < from.NextColumn {
		return false
	}
	for _, c := range slices.Concat(to.Statics, to.Regulars) {
		was, existed := from.ColumnByID(c.ID)
		readded := slices.ContainsFunc(from.Dropped, func(d schema.DroppedColumn) bool { return d.ID == c.ID })
		if existed && (was.Kind != c.Kind || was.Type.String() != c.Type.String()) || !existed && !readded && c.ID < from.NextColumn {
			return false
		}
	}
	return true
}

// counterpart returns the column of table to that takes the values of column c of table from, or nil. That is the same
// column under any name, or else the one that has its name, unless that is another column of from.
func counterpart(c *schema.Column, from, to *schema.Table) *schema.Column {
	if now, kept := to.ColumnByID(c.ID); kept && now.Name == c.Name && now.Kind == c.Kind {
		return now
	}
	same := c.Kind >= schema.Static && isSameTable(from, to)
	if now, kept := to.ColumnByID(c.ID); kept && same {
		return now
	}
	for _, other := range to.Columns {
		if other.Kind == c.Kind && other.Position == c.Position && (c.Kind < schema.Static || other.Name == c.Name) {
			if _, taken := from.ColumnByID(other.ID); taken && same {
				return nil
			}
			return other
		}
	}
	return nil
}

// exchangedColumn returns a column that has another's name, if the backup's names were only exchanged among its columns.
// Renames cannot then be told from a table that was created again WITH ID, with its columns in another order,
// unless the table still has the backup's storage.
func exchangedColumn(from, to *schema.Table) (exchanged *schema.Column) {
	for _, c := range slices.Concat(from.Statics, from.Regulars) {
		named, ok := to.Column(c.Name)
		if !ok || named.Kind != c.Kind || named.ID >= from.NextColumn {
			return nil
		}
		if named.ID != c.ID {
			exchanged = c
		}
	}
	return exchanged
}

// lastingTypes returns the names of the user types that provably are the same in a backup's keyspace and in the cluster's.
func lastingTypes(backup, live *schema.Keyspace) map[string]bool {
	byID := map[[16]byte]*schema.Table{}
	for t := range live.Tables.All() {
		byID[t.ID] = t
	}
	lasting := map[string]bool{}
	for from := range backup.Tables.All() {
		to := byID[from.ID]
		if to == nil {
			continue
		}
		for _, c := range from.Columns {
			if now := counterpart(c, from, to); now != nil && now.ID == c.ID && now.Type.String() == c.Type.String() {
				for _, t := range userTypes(c.Type) {
					lasting[t.Name] = true
				}
			}
		}
	}
	return lasting
}

// fitType says why values of a backup's user type are not values of the cluster's, or returns nil. The cluster's may have
// more fields, which read as null. The types nested in them are compared by name only.
func fitType(backup, live *types.Type, lasting bool) error {
	fits := len(live.Fields) >= len(backup.Fields)
	for i := 0; fits && i < len(backup.Fields); i++ {
		fits = live.Elems[i].String() == backup.Elems[i].String() && (lasting || live.Fields[i] == backup.Fields[i])
	}
	if fits || fieldsOf(live) == fieldsOf(backup) {
		return nil
	}
	return fmt.Errorf("type %s.%s is (%s) in the cluster and (%s) in the backup", live.Keyspace, live.Name, fieldsOf(live), fieldsOf(backup))
}

// holdsValuesOf reports whether all values of a backup's column are valid for the cluster's.
func holdsValuesOf(live, backup *types.Type) bool {
	if live.String() != backup.String() {
		return false
	}
	if live.Kind == types.List {
		return holdsValuesOf(live.Elems[0], backup.Elems[0])
	}
	return (live.IsInterval() || !backup.IsInterval()) && (backup.IsJSONText() || !live.IsJSONText())
}

func fieldsOf(t *types.Type) string {
	var list []string
	for i, name := range t.Fields {
		list = append(list, types.QuoteName(name)+" "+t.Elems[i].String())
	}
	return strings.Join(list, ", ")
}

// fitColumns returns the columns of table to that take the rows of the backup's table, with the IDs that they have in the
// backup; or why the rows don't fit. The user types are known to fit (fitType).
func fitColumns(from, to *schema.Table) (columns []*schema.Column, err error) {
	if !sameKey(from, to) {
		return nil, fmt.Errorf("the primary key of %s is %s, but in the backup it is %s",
			to.FullName(), keyOf(to), keyOf(from))
	}
	if err := checkOrdering(from, to); err != nil {
		return nil, err
	}
	if c := exchangedColumn(from, to); c != nil && isSameTable(from, to) && from.Storage != to.Storage {
		return nil, fmt.Errorf("column %s of %s has exchanged its name with another column since the backup", c.Name, to.FullName())
	}
	for _, c := range from.Columns {
		other := counterpart(c, from, to)
		if other == nil || !holdsValuesOf(other.Type, c.Type) {
			return nil, fmt.Errorf("%s lacks the backup's column %s", to.FullName(), definition(c))
		}
		// The bytes of a partition key decide its token, and they have an entry for each field, even a null one.
		if c.Kind == schema.PartitionKey {
			was := userTypes(c.Type)
			for i, now := range userTypes(other.Type) {
				if len(now.Fields) != len(was[i].Fields) {
					return nil, fmt.Errorf("type %s.%s has more fields than in the backup, and is in the partition key", to.Keyspace, now.Name)
				}
			}
		}
		renumbered := *other
		renumbered.ID, renumbered.HiddenUpTo, renumbered.Missing = c.ID, c.HiddenUpTo, c.Missing
		columns = append(columns, &renumbered)
	}
	return columns, nil
}

func sameKey(from, to *schema.Table) bool {
	same := func(a, b *schema.Column) bool {
		return a.Type.String() == b.Type.String() && a.Desc == b.Desc && (a.Name == b.Name || from.ID == to.ID)
	}
	return slices.EqualFunc(from.PartitionKey, to.PartitionKey, same) && slices.EqualFunc(from.Clustering, to.Clustering, same)
}

func keyOf(t *schema.Table) string {
	var list []string
	for _, c := range slices.Concat(t.PartitionKey, t.Clustering) {
		list = append(list, definition(c))
	}
	return strings.Join(list, ", ")
}

func definition(c *schema.Column) string {
	text := fmt.Sprintf("%s %s (%s)", types.QuoteName(c.Name), c.Type, c.Kind)
	if c.Type.HasExact() {
		text += " SQL TYPE " + types.QuoteString(c.SQLType)
	}
	if c.Desc {
		text += " DESC"
	}
	return text
}
