package schema

import "slices"

// inheritedMask is the mask of a generated column that has none of its own, and is computed from a masked column. It is
// neither stored nor described, so the tables and backups of all releases have it. Its address identifies it.
var inheritedMask = &Mask{Function: "mask_null"}

// InheritsMask reports whether the column is masked only because it is generated from a masked column.
func (r *Rules) InheritsMask() bool { return r.Mask == inheritedMask }

// Own returns the rules that were declared for the column itself.
func (r *Rules) Own() Rules {
	if r.InheritsMask() {
		return Rules{Checks: r.Checks}
	}
	return *r
}

// maskGenerated sets and removes inheritedMask. REQUIRES: no other table shares the columns.
func (t *Table) maskGenerated() {
	for _, c := range t.Columns {
		c.Rules = c.Own()
	}
	for _, g := range t.Constraints.Generated {
		masked := slices.ContainsFunc(t.ColumnsAt(g.Value.Columns), func(c *Column) bool { return c != nil && c.Mask != nil })
		if c := t.ColumnAt(g.Column); masked && c != nil && c.Mask == nil {
			c.Mask = inheritedMask
		}
	}
}
