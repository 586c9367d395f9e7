package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// comparison holds a catalog against the backup's. It walks the backup and ignores the planned statements, so it also
// finds what the plan has forgotten. It has no I/O.
//
// What the cluster had before the restore keeps its own definition. If that lacks something, there is only a note.
type comparison struct {
	*restorePlan
	catalog        *schema.Catalog
	missing, notes []string
}

// compare returns what a catalog lacks after the restore, and notes on the tables that were merged into.
func (p *restorePlan) compare(catalog *schema.Catalog) (missing, notes []string) {
	c := comparison{restorePlan: p, catalog: catalog, missing: p.lacking()}
	for _, name := range p.asked.whole {
		c.keyspace(p.asked.backup.Keyspaces[name])
	}
	for _, from := range p.asked.tables {
		c.table(from)
	}
	return c.missing, c.notes
}

func (c *comparison) lacks(format string, args ...any) {
	c.missing = append(c.missing, fmt.Sprintf(format, args...))
}

func (c *comparison) keyspace(from *schema.Keyspace) {
	name := c.asked.keyspaceName(from.Name)
	live := c.catalog.Keyspaces[name]
	if live == nil {
		c.lacks("keyspace %s", name)
		return
	}
	earlier := from
	if c.asked.earlier != nil {
		earlier = c.asked.earlier.Keyspaces[from.Name]
	}
	for _, udt := range from.TypesInOrder() {
		if live.Types[udt] == nil && earlier.Types[udt] != nil {
			c.lacks("type %s.%s", name, udt)
		}
	}
	for _, enum := range slices.Sorted(maps.Keys(from.Enums)) {
		if live.Enums[enum] == nil && earlier.Enums[enum] != nil {
			c.lacks("type %s.%s", name, enum)
		}
	}
	for _, f := range from.Functions {
		if live.Function(f.Name, f.Args) == nil && earlier.Function(f.Name, f.Args) != nil {
			c.lacks("%s %s.%s", strings.ToLower(f.Kind()), name, f.Signature())
		}
	}
	for _, view := range slices.Sorted(maps.Keys(from.SQLViews)) {
		if live.SQLViews[view] != "" || earlier.SQLViews[view] != from.SQLViews[view] {
			continue
		}
		// No statement can create a view that had stopped working before the backup. The plan has a note on it.
		if _, worked := sql.ViewColumns(&plan.Schema{Catalog: c.asked.backup, System: systables.Keyspaces(), CompileFormula: sql.CompileFormula},
			from.Name, view); worked {
			c.lacks("view %s.%s", name, view)
		}
	}
}

func (c *comparison) table(from *schema.Table) {
	to := c.targets[from]
	live, ok := c.catalog.Table(to.keyspace, to.name)
	if !ok {
		c.lacks("table %s", to)
		return
	}
	lacks := c.lacks
	if to.incomplete {
		has := definitionLines(live)
		for _, line := range definitionLines(to.definition) {
			if !slices.Contains(has, line) {
				c.lacks("in table %s: %s", to, line)
			}
		}
	} else {
		lacks = func(format string, args ...any) {
			c.notes = append(c.notes, fmt.Sprintf("%s existed already, and lacks the backup's %s.", to, fmt.Sprintf(format, args...)))
		}
	}
	for _, x := range from.Indexes {
		name := derivedName(x.Name, from, live)
		// An index that the rows of a restore to a time violate was created after that time.
		if !hasIndex(live, name) && !c.violated[c.asked.createIndex(x, from, live)] {
			lacks("index %s.%s", to.keyspace, name)
		}
	}
	for _, what := range c.lackingConstraints(from, live) {
		lacks("%s of %s", what, to)
	}
	for _, v := range from.NamedViews() {
		if name := derivedName(v.Name, from, live); !hasView(live, name) {
			lacks("materialized view %s.%s", to.keyspace, name)
		}
	}
	if !hasRollups(from) || live.Series == nil {
		return
	}
	if c.asked.keyspaceOf(from).Companion(from) != nil && c.catalog.Keyspaces[to.keyspace].Companion(live) == nil {
		lacks("table of rollups for %s", to)
	} else if live.Series.Cutoff() < from.Series.Cutoff() {
		lacks("retention cut-off, without which queries of %s ignore rollups before %s",
			to, timeText(from.Series.TimeOf(from.Series.Cutoff()).UnixMicro()))
	}
}

// definitionLines returns the columns, the key and the options of a table, as CREATE TABLE has them.
func definitionLines(t *schema.Table) (lines []string) {
	for line := range strings.Lines(t.Create(false)) {
		lines = append(lines, strings.TrimPrefix(strings.Trim(line, " ,;\n"), "AND "))
	}
	return lines
}
