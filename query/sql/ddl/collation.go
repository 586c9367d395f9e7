package ddl

import (
	"cmp"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/collation"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// collate gives a new column a collation. One that means the default order is recorded only where that is possible.
func (cd columnDefiner) collate(c *schema.Column, name string) error {
	var requires string
	switch {
	case name == "" || name == "default":
		return nil
	case !c.IsCollatable():
		requires = "a column of type text, varchar or char"
	case !dialect.Collations.In(cd.keyspace) || cd.script.With().Has("series"):
		requires = "an ordinary table of a database; elsewhere, put COLLATE into the query"
	default:
		c.SQLType = schema.WithCollation(cmp.Or(c.Uncollated(), "text"), name)
		return nil
	}
	if collation.IsByCodePoint(name) {
		return nil
	}
	return cd.script.errorf(sqlstate.FeatureNotSupported, "collation %q of column %s requires %s", name, c.Name, requires)
}

// ordersAlike reports whether two columns have the same rules for text. If not, a CHECK, a generated column or an
// indexed expression may have other results.
func ordersAlike(a, b *schema.Column) bool {
	return collation.Named(a.Collation()) == collation.Named(b.Collation())
}
