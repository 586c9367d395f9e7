package schema

import "strings"

// A column's collation follows its type in Declaration.SQLType, as in `text COLLATE "sv-x-icu"`. Only SQL applies it.
const collateClause = ` COLLATE "`

// WithCollation returns the Declaration.SQLType of a type with a collation.
func WithCollation(sqlType, collation string) string {
	return sqlType + collateClause + collation + `"`
}

// Uncollated returns SQLType without its collation.
func (d *Declaration) Uncollated() string {
	if d.IsEnum() { // its labels are any text
		return d.SQLType
	}
	sqlType, _, _ := strings.Cut(d.SQLType, collateClause)
	return sqlType
}

// Collation returns the name of the declared collation, or "".
func (d *Declaration) Collation() string {
	return strings.TrimSuffix(strings.TrimPrefix(d.SQLType[len(d.Uncollated()):], collateClause), `"`)
}

// IsCollatable reports whether the column's type can have a collation.
func (c *Column) IsCollatable() bool {
	name, _, _ := c.TypeName()
	return c.Type.IsText() && !c.IsEnum() && (name == "" || name == "text" || strings.HasPrefix(name, "character"))
}
