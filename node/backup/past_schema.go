package backup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// The archive has the schema only as each run saw it. This file works out a table's definition at a time between two
// runs, and tells the user what those two leave in doubt.

func tableWithID(c *schema.Catalog, id [16]byte) *schema.Table {
	for _, k := range c.Keyspaces {
		for t := range k.Tables.All() {
			if t.ID == id {
				return t
			}
		}
	}
	return nil
}

// withDroppedColumns returns a copy of a table with the columns and missing values that it has lost since the time.
func (p *pastState) withDroppedColumns(seen *schema.Table, schemas []schemaAt) *schema.Table {
	t := *seen
	t.Statics, t.Regulars, t.Dropped = slices.Clone(t.Statics), slices.Clone(t.Regulars), slices.Clone(t.Dropped)
	for _, then := range seen.Missing().At(p.at).Columns {
		t.Regulars[slices.IndexFunc(t.Regulars, func(c *schema.Column) bool { return c.ID == then.ID })] = then
	}
	for i := len(schemas) - 1; i > 0; i-- {
		if schemas[i].catalog == schemas[i-1].catalog {
			continue
		}
		was, next := tableWithID(schemas[i-1].catalog, t.ID), tableWithID(schemas[i].catalog, t.ID)
		if was == nil || next == nil {
			continue
		}
		for _, c := range slices.Concat(was.Statics, was.Regulars) {
			if droppedAfter(c, next, schemas[i].time, p.at) {
				p.addColumn(&t, p.besideSuccessor(&t, c, next), schemas[i-1].catalog.Keyspaces[t.Keyspace])
			}
		}
	}
	return t.Index()
}

// droppedAfter reports whether the next version of a table, seen at some time, has lost a column after another time.
// The record of a DROP has its time, unless the statement gave a timestamp.
func droppedAfter(c *schema.Column, next *schema.Table, seen, at int64) bool {
	if now, kept := next.ColumnByID(c.ID); kept { // it may have been dropped USING TIMESTAMP and added again
		return seen > at && now.HiddenUpTo != nil && (c.HiddenUpTo == nil || *c.HiddenUpTo != *now.HiddenUpTo)
	}
	for _, d := range next.Dropped {
		if d.Name == c.Name && d.ID == 0 {
			return d.Timestamp > at
		}
	}
	return seen > at
}

// besideSuccessor returns a dropped column under a free name if another column was renamed to its name. The rename has
// deleted the record of the DROP, so it is not known which of the two had the name at the time.
func (p *pastState) besideSuccessor(t *schema.Table, c *schema.Column, next *schema.Table) *schema.Column {
	has := func(name string) bool {
		return slices.ContainsFunc(slices.Concat(t.PartitionKey, t.Clustering, t.Statics, t.Regulars),
			func(other *schema.Column) bool { return other.Name == name })
	}
	if !has(c.Name) || slices.ContainsFunc(next.Dropped, func(d schema.DroppedColumn) bool { return d.Name == c.Name }) {
		return c
	}
	renamed := *c
	for has(renamed.Name) {
		renamed.Name += "_dropped"
	}
	p.note("Column %s of %s was dropped, and another column was renamed to it, before or after the time. "+
		"The dropped column is restored as %s.", c.Name, t.FullName(), renamed.Name)
	return &renamed
}

// addColumn puts a dropped column back, in the place of a later one of its name, and with its user types.
func (p *pastState) addColumn(t *schema.Table, c *schema.Column, then *schema.Keyspace) {
	sameName := func(other *schema.Column) bool { return other.Name == c.Name }
	t.Statics, t.Regulars = slices.DeleteFunc(t.Statics, sameName), slices.DeleteFunc(t.Regulars, sameName)
	t.Dropped = slices.DeleteFunc(t.Dropped, func(d schema.DroppedColumn) bool { return d.Name == c.Name })
	if c.Kind == schema.Static {
		t.Statics = append(t.Statics, c)
	} else {
		t.Regulars = append(t.Regulars, c)
	}
	keyspace := *p.catalog.Keyspaces[t.Keyspace]
	keyspace.Types = maps.Collect(maps.All(keyspace.Types))
	for _, u := range userTypes(c.Type) {
		keyspace.Types[u.Name] = cmp.Or(keyspace.Types[u.Name], then.Types[u.Name])
	}
	p.catalog.Keyspaces[t.Keyspace] = &keyspace
}

// renameInDoubt returns a reason to refuse if a name that was asked for may have meant another table at the time, or "".
func renameInDoubt(tables []*schema.Table, names []string, before, after schemaAt) string {
	for _, t := range tables {
		was := tableWithID(before.catalog, t.ID)
		if was == nil || was.Name == t.Name {
			continue
		}
		renamed := fmt.Sprintf("%s was renamed to %s between %s and %s", was.FullName(), t.FullName(), timeText(before.time), timeText(after.time))
		if _, taken := before.catalog.Table(t.Keyspace, t.Name); taken {
			return renamed + ", and another table had that name before. Choose one of these two times."
		}
		if slices.Contains(names, nameOf(was)) {
			return renamed + ". Name it " + t.FullName() + ", or choose the first of these times."
		}
	}
	return ""
}

// noteChanges says how a table, as it was seen after the time, may differ from what it was at the time.
func (p *pastState) noteChanges(seen *schema.Table, before, after schemaAt) {
	between := fmt.Sprintf("between %s and %s", timeText(before.time), timeText(after.time))
	if other, ok := before.catalog.Table(seen.Keyspace, seen.Name); ok && other.ID != seen.ID {
		p.note("Another table had the name %s until a time %s. To get that table, restore to the first of these times.", seen.FullName(), between)
	}
	first := tableWithID(before.catalog, seen.ID)
	if hasUnseenColumn(first, seen) {
		p.note("A column of %s was added and dropped %s, so its values are not restored. "+
			"If it had the name of an earlier column, the table may have the values of that one instead.", seen.FullName(), between)
	}
	if first == nil {
		return
	}
	if first.CreateInOrder() != seen.CreateInOrder() {
		p.note("The definition of %s changed %s. It is restored as it was at the later time, "+
			"with the columns that were dropped after %s.", seen.FullName(), between, timeText(p.at))
	}
	for _, x := range first.Indexes {
		if !hasIndex(seen, x.Name) {
			p.note("Index %s was dropped %s, and is not restored: %s", x.Name, between, x.Create(first))
		}
	}
	for _, v := range first.NamedViews() {
		if !hasView(seen, v.Name) {
			p.note("Materialized view %s was dropped %s, and is not restored: %s", v.Name, between, v.Of(first).Create(false))
		}
	}
}

func hasIndex(t *schema.Table, name string) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Name == name })
}

func hasView(t *schema.Table, name string) bool {
	return slices.ContainsFunc(t.Views, func(v *schema.View) bool { return v.Name == name })
}

// hasUnseenColumn reports whether a column came and went between two versions of a table. The first may be nil.
func hasUnseenColumn(first, next *schema.Table) bool {
	id := row.Marker + 1
	if first != nil {
		id = first.NextColumn
	}
	for ; id < next.NextColumn; id++ {
		if _, exists := next.ColumnByID(id); !exists {
			return true
		}
	}
	return false
}

// isDuplicate reports whether CREATE UNIQUE INDEX has failed because two rows have one value.
func isDuplicate(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && strings.Contains(refusal.Detail, "could not create unique index") && strings.Contains(refusal.Detail, "is duplicated")
}

// isViolation recognizes the refusal of a constraint that existing rows violate.
func isViolation(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && (strings.Contains(refusal.Detail, "violates foreign key constraint") ||
		strings.Contains(refusal.Detail, "is violated by some row"))
}
