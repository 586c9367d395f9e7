package backup

import (
	"fmt"
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Merged rows could violate constraints, so a merge into a table that has some is refused. A table that was truncated,
// and is still empty, is filled like a new one instead: it loses its foreign keys and unique indexes, and gets them back
// after the rows, which builds their entries and checks the rows.

// reopenTruncated plans that such tables become incomplete. It precedes chooseTarget, which then takes them for the
// tables of a restore that was cut off. The mark comes first, so that a repeated command finds what is left to drop.
func (p *planner) reopenTruncated() error {
	if p.as != "" || p.earlier != nil {
		return nil
	}
	var marks, foreignKeys, indexes []string
	for _, from := range p.tables {
		live, ok := p.live.Table(from.Keyspace, from.Name)
		if !ok || live.ID != from.ID || live.Storage == from.Storage {
			continue
		}
		to := &target{keyspace: live.Keyspace, name: live.Name}
		if mark := p.incompleteComment(from); live.Options.Comment != mark {
			if !p.merge || checkMerge(p.live, live) == nil || !slices.Equal(rulesOf(p.live, live), rulesOf(p.catalogOf(from), from)) {
				continue
			}
			p.reopened[from] = true
			marks = append(marks, to.setComment(mark)+fmt.Sprintf(" AND gc_grace_seconds = %d", math.MaxInt32))
		}
		for _, l := range p.live.LinksOf(live) {
			if from.Constraints.ForeignKey(l.Name) != nil {
				foreignKeys = append(foreignKeys, "ALTER TABLE "+to.quoted()+" DROP CONSTRAINT "+schema.QuoteSQL(l.Name))
			}
		}
		for _, x := range live.Indexes.Unique() {
			if hasIndex(from, x.Name) {
				indexes = append(indexes, "DROP INDEX "+types.QuoteName(live.Keyspace)+"."+types.QuoteName(x.Name))
			}
		}
	}
	for _, statement := range slices.Concat(marks, foreignKeys, indexes) {
		if err := p.add(&p.before, statement); err != nil {
			return fmt.Errorf("%w. Nothing was written. Restore the tables that were truncated together, or use --as", err)
		}
	}
	return nil
}

// rulesOf returns the statements that define a table with its constraints.
func rulesOf(c *schema.Catalog, t *schema.Table) []string {
	rules := append(t.AddConstraints(), t.Create(false))
	for _, x := range t.Indexes.Unique() {
		rules = append(rules, x.Create(t))
	}
	for _, l := range c.LinksOf(t) {
		rules = append(rules, l.Add())
	}
	slices.Sort(rules)
	return rules
}

// checkMerge refuses a table whose constraints merged rows could violate.
func checkMerge(c *schema.Catalog, t *schema.Table) error {
	if t.Constraints.Enforced() || c.IsLinked(t) {
		return fmt.Errorf("%s has foreign keys, CHECK constraints or generated columns, which merged rows could violate: "+
			"restore it under another name with --as, and copy rows with INSERT … SELECT", t.FullName())
	}
	if others := slices.DeleteFunc(slices.Clone(t.Indexes.Unique()), t.IsKeyIndex); len(others) > 0 {
		return fmt.Errorf("%s has the unique index %s, which merged rows could violate: drop the index, restore, and create it again",
			t.FullName(), others[0].Name)
	}
	return nil
}
