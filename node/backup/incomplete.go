package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// A backup's copy of a table is incomplete if a restore was writing to the table, or had been interrupted. Such a copy
// may lack any row, but may also have writes that no other backup has. A restore therefore prefers an older, complete
// copy, and reports what it may lack either way.

// errRestoreEnded refuses snapshots whose newest catalog would pass an incomplete copy off as complete.
var errRestoreEnded = errors.New("a restore finished between the snapshots of two nodes, so they may lack rows: " +
	"take the backup from new snapshots")

// tableCopy is a table as one backup has it.
type tableCopy struct {
	table  *schema.Table
	backup *manifest
}

func isIncomplete(t *schema.Table) bool { return t.Options.Restoring() }

// incompleteTables returns the names of the backup's incomplete copies.
func (m *manifest) incompleteTables() (names []string) {
	for _, t := range m.listedTables() {
		if isIncomplete(t) {
			names = append(names, nameOf(t))
		}
	}
	return names
}

// sawRestoreOf reports whether a restore of another backup was unfinished when this backup was taken.
func (m *manifest) sawRestoreOf(source *manifest) bool {
	return slices.ContainsFunc(m.restoreMarks, func(mark string) bool { return strings.Contains(mark, source.ID) })
}

// restoreEnded reports whether a restore of one of the named tables has ended between two catalogs, in either order.
func restoreEnded(a, b *schema.Catalog, names []string) bool {
	if a.Epoch > b.Epoch {
		a, b = b, a
	}
	tables, _ := a.TablesNamed(names) // the snapshots took the names from their catalogs
	return slices.ContainsFunc(tables, func(t *schema.Table) bool {
		later, ok := b.Table(t.Keyspace, t.Name)
		return ok && isIncomplete(t) && !isIncomplete(later)
	})
}

// addIncomplete selects an incomplete copy, unless another copy of its table, or an older table of its name, is selected.
func (c *selection) addIncomplete(newer tableCopy) {
	var other *schema.Table
	for t, m := range c.origins {
		if t.ID == newer.table.ID || other == nil && nameOf(t) == nameOf(newer.table) && byAge(m, newer.backup) < 0 {
			other = t
		}
	}
	if other == nil {
		c.take(newer.table, newer.backup)
	} else if c.passedOver[other].table == nil && byAge(c.origins[other], newer.backup) < 0 {
		c.passedOver[other] = newer
	}
}

// unrestoredViews describes the SQL views that a keyspace's newest backup lacks, because a restore creates views last.
func (c *selection) unrestoredViews() (absent []string) {
	for _, m := range c.backups() {
		for _, name := range slices.Sorted(maps.Keys(c.whole)) {
			older, definer := m.state.Catalog.Keyspaces[name], c.definers[name]
			if older == nil || !definer.sawRestoreOf(m) {
				continue
			}
			for _, view := range slices.Sorted(maps.Keys(older.SQLViews)) {
				if definer.state.Catalog.Keyspaces[name].SQLViews[view] == "" {
					absent = append(absent, fmt.Sprintf("view %s.%s, which requires --id %s", name, view, m.ID))
				}
			}
		}
	}
	return absent
}

// lacking describes what the chosen backups cannot supply.
func (p *restorePlan) lacking() []string {
	missing := slices.Clone(p.asked.absent)
	for _, from := range p.asked.tables {
		to := p.targets[from]
		if mark := p.asked.restoreMark(from); mark != "" {
			missing = append(missing, fmt.Sprintf("any rows of %s that an unfinished restore had not written yet; "+
				"in backup %s, the table is %s", to, p.asked.idOf(from), mark))
		}
		newer, ok := p.asked.passedOver[from]
		if !ok {
			continue
		}
		// A repeated restore writes to the very table that the newer backup has copied.
		live, exists := p.asked.live.Table(to.keyspace, to.name)
		if !exists || live.ID != newer.table.ID || live.Storage != newer.table.Storage {
			missing = append(missing, fmt.Sprintf("any writes to %s since backup %s, its last complete copy. Backup %s "+
				"was taken during an unfinished restore. To add its rows before --keep prunes it, run this, which also "+
				"exits with 3: nodedb restore DESTINATION %s --id %[3]s --merge --as %[5]s",
				to, p.asked.idOf(from), newer.backup.ID,
				schema.ShellArgument(newer.table.FullName()), schema.ShellArgument(to.String())))
		}
	}
	return missing
}

// restoreMark returns the mark of the restore that may have been unfinished at the time as of which a table is read, or "".
func (r *request) restoreMark(t *schema.Table) string {
	if !isIncomplete(t) && r.earlier != nil {
		t = tableWithID(r.earlier, t.ID)
	}
	if t == nil || !isIncomplete(t) {
		return ""
	}
	mark, _, _ := strings.Cut(t.Options.Comment, schema.MergingComment)
	return mark
}
