package plan

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// addUnique adds a unique index to a CREATE TABLE or CREATE INDEX.
func (ch *Change) addUnique(u cql.UniqueConstraint, constraint bool) {
	def := schema.UniqueDef{Name: u.Name.Name, Constraint: constraint}
	ch.note("INDEX "+def.Name, u.Name.Pos)
	for _, id := range u.Columns {
		def.Columns = append(def.Columns, id.Name)
		ch.note(id.Name, id.Pos)
	}
	if ch.More.Txn == nil {
		ch.More.Txn = &schema.TxnChange{}
	}
	ch.More.Txn.Unique = append(ch.More.Txn.Unique, def)
}

func (c *compiler) createUniqueIndex(ch *Change, st *cql.CreateIndex) error {
	if st.UsingAt != (cql.Pos{}) {
		return at(st.UsingAt, "A unique index has no class: remove USING")
	}
	u, constraint := cql.UniqueConstraint{Name: st.Index}, false
	for _, target := range st.Targets {
		if target.Of != "" && target.Of != "full" {
			return at(target.Column, "A unique index is on whole columns, not on %s()", target.Of)
		}
		u.Columns = append(u.Columns, target.Column)
	}
	for _, o := range st.Options {
		if o.Name != "options" || len(o.Map) != 1 || o.Map[0] != (cql.Pair{Key: schema.OptionConstraint, Value: "true"}) {
			return at(o, "The only option of a unique index is OPTIONS = {'%s': 'true'}", schema.OptionConstraint)
		}
		constraint = true
	}
	ch.addUnique(u, constraint)
	return nil
}
