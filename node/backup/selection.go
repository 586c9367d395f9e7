package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A destination may have backups of the whole cluster beside backups of some tables. This file decides, table by table,
// which backup replaces which. A restore reads the backup that none replaces, and a prune counts those that do.

// everything stands for all keyspaces where a keyspace or a table can be named.
const everything = "*"

func isNamed(t *schema.Table, name string) bool {
	return name == everything || name == t.Keyspace || name == nameOf(t)
}

// principalOf returns the name that selects a keyspace together with the other schemas of its database. Of a dropped
// keyspace, only the name is left to tell that.
func principalOf(c *schema.Catalog, keyspace string) string {
	if k := c.Keyspaces[keyspace]; k != nil {
		return k.Principal()
	}
	if database, _ := dbname.Split(keyspace); c.HasDatabase(database) {
		return dbname.Keyspace(database, dbname.Public)
	}
	return keyspace
}

func orEverything(names []string) []string {
	if len(names) == 0 {
		return []string{everything}
	}
	return names
}

// contents is what a backup has of its catalog's tables.
type contents struct {
	held map[[16]byte]bool // by the ID of each table of the catalog
	// scope has the keyspaces and tables that the backup was asked for. A table in it that the catalog lacks was dropped.
	scope []string

	incomplete   map[[16]byte]bool // by ID, the tables of the catalog that were being restored (incomplete.go)
	restoreMarks []string          // the comments of those tables
}

// index fills the contents of a decoded manifest.
func (m *manifest) index() {
	listed, partial := map[string]bool{}, map[string]bool{}
	for _, name := range m.Tables {
		listed[name] = true
	}
	m.held, m.scope = map[[16]byte]bool{}, m.Scope
	m.incomplete, m.restoreMarks = map[[16]byte]bool{}, nil
	for _, k := range m.state.Catalog.Keyspaces {
		for t := range k.Tables.All() {
			if m.held[t.ID] = listed[nameOf(t)]; !m.held[t.ID] && !schema.IsTransient(k.Name) {
				partial[k.Name] = true
			}
			if isIncomplete(t) {
				m.incomplete[t.ID], m.restoreMarks = true, append(m.restoreMarks, t.Options.Comment)
			}
		}
	}
	switch {
	case m.Moved:
		m.scope = m.Tables
	case m.Scope != nil:
		for _, k := range m.state.Catalog.Keyspaces {
			if k.Principal() != k.Name && slices.Contains(m.Scope, k.Principal()) {
				m.scope = append(slices.Clip(m.scope), k.Name)
			}
		}
	case len(partial) == 0:
		m.scope = []string{everything}
	default:
		for _, name := range m.Tables {
			if keyspace, _, _ := strings.Cut(name, "."); !partial[keyspace] {
				name = keyspace
			}
			m.scope = append(m.scope, name)
		}
		m.scope = slices.Compact(m.scope)
	}
}

// inScope reports whether the backup was asked for all of a keyspace or a table.
func (c *contents) inScope(name string) bool {
	keyspace, _, _ := strings.Cut(name, ".")
	return slices.ContainsFunc(c.scope, func(has string) bool { return has == everything || has == keyspace || has == name })
}

// rowsTime returns the time of the backup's rows in the form of an ID. It is never after the backup's own ID.
func (m *manifest) rowsTime() string {
	if m.Snapshot.IsZero() || m.Moved {
		return m.ID
	}
	return min(m.ID, m.Snapshot.UTC().Format(idLayout))
}

// byAge orders backups by the time of their rows, the oldest first.
func byAge(a, b *manifest) int {
	return cmp.Or(strings.Compare(a.rowsTime(), b.rowsTime()), strings.Compare(a.ID, b.ID))
}

// replaces reports whether the backup makes an older backup's copy of a table outdated: it has the table, under any name,
// or would have it if it had not been dropped. An incomplete copy replaces no complete one.
func (m *manifest) replaces(t *schema.Table, older *manifest) bool {
	isAsGood := func(id [16]byte) bool { return m.held[id] && (!m.incomplete[id] || isIncomplete(t)) }
	if _, exists := m.held[t.ID]; exists {
		return isAsGood(t.ID)
	}
	// Earlier releases did not record the time of an old snapshot, which knows nothing of the tables that came after it.
	if !m.inScope(nameOf(t)) || t.Storage > m.state.Catalog.Highest {
		return false
	}
	if successor, ok := m.state.Catalog.Table(t.Keyspace, t.Name); ok { // a restored table has a new ID
		return isAsGood(successor.ID)
	}
	return !m.sawRestoreOf(older) // that restore may have been about to create the table
}

// tablesNamed returns the backup's tables that a name stands for, with their companions. all reports whether those are
// all that the cluster had.
func (m *manifest) tablesNamed(name string) (tables []*schema.Table, all bool) {
	var names []string
	if name != everything {
		names = []string{name}
	}
	tables, _ = m.state.Catalog.TablesNamed(names) // none, if the catalog lacks the name
	tables = m.state.Catalog.WithCompanions(tables)
	count := len(tables)
	tables = slices.DeleteFunc(tables, func(t *schema.Table) bool { return !m.held[t.ID] })
	return tables, len(tables) == count && m.inScope(name)
}

// keyspacesNamed returns the keyspaces that a name stands for, and that were backed up as a whole.
func (m *manifest) keyspacesNamed(name string) (keyspaces []string) {
	for _, keyspace := range slices.Sorted(maps.Keys(m.state.Catalog.Keyspaces)) {
		named := name == keyspace || name == m.state.Catalog.Keyspaces[keyspace].Principal()
		if (named || name == everything && !schema.IsTransient(keyspace)) && m.inScope(keyspace) {
			keyspaces = append(keyspaces, keyspace)
		}
	}
	return keyspaces
}

// selection is what a restore reads from the backups of a destination.
type selection struct {
	origins  map[*schema.Table]*manifest // the backup of each table
	byName   map[string]*schema.Table    // the same tables
	definers map[string]*manifest        // for each keyspace, the newest backup of which something is read
	whole    map[string]bool             // the keyspaces that are wanted with all that they had

	passedOver map[*schema.Table]tableCopy // for a selected table, the newest copy, if that is incomplete
	notes      []string
}

// selectBackups finds the newest complete copy of each named table. With an ID, it looks only at that backup.
func selectBackups(ctx context.Context, s destination.Store, id string, names []string) (*selection, error) {
	list, err := idsIncluding(ctx, s, id)
	if err != nil {
		return nil, err
	}
	if id != "" {
		list = []string{id}
	}
	loaded := map[string]*manifest{} // only those that are needed, so a damaged older one does no harm
	c := &selection{
		origins: map[*schema.Table]*manifest{}, byName: map[string]*schema.Table{}, definers: map[string]*manifest{},
		whole: map[string]bool{}, passedOver: map[*schema.Table]tableCopy{},
	}
	for _, name := range orEverything(names) {
		switch found, err := c.add(name, loadNewestFirst(ctx, s, list, loaded)); {
		case err != nil:
			return nil, err
		case !found && name == everything:
			return nil, errors.New("the backup contains no user tables")
		case !found:
			newest := loaded[list[len(list)-1]]
			nor := ""
			if len(list) > 1 {
				nor = ", nor does an older one"
			}
			has := newest.summary()
			return nil, fmt.Errorf("backup %s does not contain %s%s; it contains %.500s%s", newest.ID,
				newest.state.Catalog.FullName(name), nor, has.FullNames.Join(has.Tables, ", "), formerName(name, newest, loaded))
		}
	}
	for _, m := range c.backups() {
		if err := m.checkPresent(ctx, s); err != nil {
			return nil, err
		}
	}
	c.noteOldSnapshot(loaded[list[len(list)-1]])
	return c, nil
}

// loadNewestFirst yields the backups with some IDs in the order of newestFirst. It loads each only when it may be next.
func loadNewestFirst(
	ctx context.Context, s destination.Store, ids []string, loaded map[string]*manifest,
) iter.Seq2[*manifest, error] {
	return func(yield func(*manifest, error) bool) {
		var waiting []*manifest
		for i, id := range slices.Backward(ids) {
			if loaded[id] == nil {
				m, err := load(ctx, s, id)
				if err != nil {
					yield(nil, err)
					return
				}
				loaded[id] = m
			}
			waiting = newestFirst(append(waiting, loaded[id]))
			for ; len(waiting) > 0 && (i == 0 || waiting[0].rowsTime() >= ids[i-1]); waiting = waiting[1:] {
				if !yield(waiting[0], nil) {
					return
				}
			}
		}
	}
}

// noteOldSnapshot says so if tables of the backup that was written last are read from backups with newer rows.
func (c *selection) noteOldSnapshot(last *manifest) {
	for t, m := range c.origins {
		if byAge(last, m) < 0 && slices.Contains(last.Tables, nameOf(t)) {
			c.notes = append(c.notes, fmt.Sprintf("Backup %s was written last, but from an older snapshot. "+
				"To use its rows instead, pass --id %[1]s.", last.ID))
			return
		}
	}
}

// add selects what a name stands for, beginning with the newest backup that has anything complete of it.
func (c *selection) add(name string, backups iter.Seq2[*manifest, error]) (found bool, _ error) {
	var later []*manifest
	var incomplete []tableCopy
	for m, err := range backups {
		if err != nil {
			return false, err
		}
		tables, all := m.tablesNamed(name)
		all = all && len(m.restoreMarks) == 0 // the restore may not have created all its tables yet
		begins := len(tables) == 0 && len(m.keyspacesNamed(name)) > 0
		for _, t := range tables {
			switch {
			case slices.ContainsFunc(later, func(l *manifest) bool { return l.replaces(t, m) }):
				all = all && !isIncomplete(t)
			case isIncomplete(t) && !m.Moved:
				incomplete, all = append(incomplete, tableCopy{t, m}), false
			default:
				c.take(t, m)
				begins = true
			}
		}
		if later == nil && !begins {
			continue
		}
		c.takeKeyspaces(name, m, later)
		if later = append(later, m); all || m.Moved { // each backup of moved ranges has other rows
			break
		}
	}
	for _, newer := range incomplete {
		c.addIncomplete(newer)
	}
	if later == nil && incomplete != nil {
		c.takeKeyspaces(name, incomplete[0].backup, nil)
	}
	return later != nil || incomplete != nil, nil
}

// take selects a table of a backup, unless its name is taken.
func (c *selection) take(t *schema.Table, m *manifest) {
	if t = c.underFreeName(t, m); c.byName[nameOf(t)] == nil {
		c.origins[t], c.byName[nameOf(t)] = m, t
		c.define(t.Keyspace, m)
	}
}

// takeKeyspaces selects the whole keyspaces of a backup that a name stands for, unless later backups replace them.
func (c *selection) takeKeyspaces(name string, m *manifest, later []*manifest) {
	for _, keyspace := range m.keyspacesNamed(name) {
		if !slices.ContainsFunc(later, func(l *manifest) bool { return l.inScope(keyspace) }) {
			c.whole[keyspace] = true
			c.define(keyspace, m)
		}
	}
}

// underFreeName returns a table of a backup. If a table of a newer backup has taken its name or its owner's, it gets the
// name that it had been given by then.
func (c *selection) underFreeName(t *schema.Table, m *manifest) *schema.Table {
	for _, named := range []*schema.Table{m.state.Catalog.Keyspaces[t.Keyspace].Owner(t), t} {
		if named == nil {
			continue
		}
		other := c.byName[nameOf(named)]
		if other == nil || other.ID == named.ID {
			continue
		}
		if now := tableWithID(c.origins[other].state.Catalog, t.ID); now != nil {
			renamed := *t
			renamed.Name = now.Name
			return &renamed
		}
	}
	return t
}

// formerName returns advice if a table of the newest backup's catalog is in an older backup under another name.
func formerName(name string, newest *manifest, loaded map[string]*manifest) string {
	tables, _ := newest.state.Catalog.TablesNamed([]string{name}) // none, if the catalog lacks the name
	for _, m := range newestFirst(slices.Collect(maps.Values(loaded))) {
		if len(tables) == 1 && m.held[tables[0].ID] {
			return fmt.Sprintf(". Backup %s has it under its former name: restore %s --id %[1]s --as %[3]s",
				m.ID, tableWithID(m.state.Catalog, tables[0].ID).FullName(), tables[0].FullName())
		}
	}
	return ""
}

func (c *selection) define(keyspace string, m *manifest) {
	if other := c.definers[keyspace]; other == nil || byAge(other, m) < 0 {
		c.definers[keyspace] = m
	}
}

func newestFirst(backups []*manifest) []*manifest {
	slices.SortFunc(backups, func(a, b *manifest) int { return byAge(b, a) })
	return slices.Compact(backups)
}

// backups returns those of which something is read, the newest first.
func (c *selection) backups() []*manifest {
	return newestFirst(slices.AppendSeq(slices.Collect(maps.Values(c.origins)), maps.Values(c.definers)))
}

// request returns the part of a restore's request that says what is restored.
func (c *selection) request() request {
	newest := c.backups()[0]
	r := request{
		id: newest.ID, origins: c.origins, whole: slices.Sorted(maps.Keys(c.whole)),
		passedOver: c.passedOver, absent: c.unrestoredViews(),
		backup: &schema.Catalog{Keyspaces: maps.Clone(newest.state.Catalog.Keyspaces)}, from06: map[string]bool{},
	}
	for keyspace, m := range c.definers {
		r.backup.Keyspaces[keyspace] = m.state.Catalog.Keyspaces[keyspace]
		r.from06[keyspace] = isFrom06(m.state.Catalog, m.state.Version, keyspace)
	}
	r.tables = slices.SortedFunc(maps.Keys(c.origins), func(a, b *schema.Table) int {
		return cmp.Or(strings.Compare(a.Keyspace, b.Keyspace), strings.Compare(a.Name, b.Name))
	})
	selected := map[[16]byte]bool{}
	for _, t := range r.tables {
		selected[t.ID] = true
	}
	for _, newer := range c.passedOver {
		selected[newer.table.ID] = true
	}
	for _, t := range allTables(r.backup) {
		if c.whole[t.Keyspace] && !selected[t.ID] {
			r.absent = append(r.absent, fmt.Sprintf("table %s, whose rows are not in backup %s", t.FullName(), c.definers[t.Keyspace].ID))
		}
	}
	return r
}
