package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file decides what a restore to a time reads: which tables existed then, and from which backup their logs are
// replayed. past_schema.go decides on their definitions, and replay.go writes the changes.

// Period is the times from one to another, both included.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

func (p Period) String() string {
	return p.From.Format(time.RFC3339Nano) + " to " + p.To.Format(time.RFC3339Nano)
}

func (p Period) has(at int64) bool { return p.From.UnixMicro() <= at && at <= p.To.UnixMicro() }

// time is when the backup's snapshots were complete, or about when they were taken.
func (m *manifest) time() int64 {
	if m.Logs != nil {
		return m.Logs.Ended
	}
	if !m.Snapshot.IsZero() {
		return m.Snapshot.UnixMicro()
	}
	at, _ := time.Parse(idLayout, m.ID) // ids has checked it
	return at.UnixMicro()
}

// tableOfLog returns the backup's table on which a log can be replayed, or nil.
func (m *manifest) tableOfLog(log string) *schema.Table {
	if m.Logs == nil || !slices.Contains(m.Logs.Logs, log) {
		return nil
	}
	for _, t := range allTables(m.state.Catalog) {
		if logID(t) == log && slices.Contains(m.Tables, nameOf(t)) {
			return t
		}
	}
	return nil
}

func (m *manifest) hasTableIn(keyspace string) bool {
	return slices.ContainsFunc(m.Tables, func(name string) bool { return strings.HasPrefix(name, keyspace+".") })
}

// replayFrom returns the time after which a table's changes are replayed on the backup, which may be nil. A table that
// was created with its log needs nothing of a backup.
func (m *manifest) replayFrom(t *schema.Table) (from int64, usable bool) {
	switch {
	case m == nil || m.Moved || t.Log == nil:
		return 0, false
	case m.tableOfLog(logID(t)) != nil:
		return m.Logs.Begun, true
	}
	return 0, t.Log.Created
}

// period returns the times to which a table can be restored from a backup.
func (a *archive) period(m *manifest, t *schema.Table) (Period, bool) {
	from, usable := m.replayFrom(t)
	if !usable {
		return Period{}, false
	}
	first, last := max(m.time(), t.Log.Began), a.reach(logID(t), from)
	return Period{time.UnixMicro(first).UTC(), time.UnixMicro(last).UTC()}, first <= last
}

func (a *archive) timesOf(m *manifest) map[string]Period {
	times := map[string]Period{}
	for _, t := range allTables(m.state.Catalog) {
		if p, ok := a.period(m, t); ok && slices.Contains(m.Tables, nameOf(t)) {
			times[nameOf(t)] = p
		}
	}
	seen := m.state.Catalog
	for _, r := range slices.Backward(a.runs) { // tables that were created with their logs after the backup
		if r.catalog == seen || r.Time < m.time() {
			continue
		}
		seen = r.catalog
		for _, t := range allTables(r.catalog) {
			if _, listed := times[nameOf(t)]; !listed && createdWithLog(t) && m.tableOfLog(logID(t)) == nil {
				if p, ok := a.period(m, t); ok {
					times[nameOf(t)] = p
				}
			}
		}
	}
	return times
}

// schemaAt is the schema as a backup or a run saw it.
type schemaAt struct {
	time    int64
	catalog *schema.Catalog
	holds   func(*schema.Table) bool // the backup or run has data of the table
}

// timeline is all that a destination knows of the past.
type timeline struct {
	*archive
	backups []*manifest
	schemas []schemaAt // the oldest first
	stored  []schemaAt // the same, but rewind does not change them

	principals map[string]string           // by keyspace; see schema.Keyspace.Principal
	exact      map[string]*schema.Keyspace // the keyspaces whose definitions at the time are known; see rewind

	acceptsUnlogged bool // see RestoreOptions.Unlogged
}

func loadTimeline(ctx context.Context, s destination.Store) (_ *timeline, err error) {
	l := &timeline{principals: map[string]string{}, exact: map[string]*schema.Keyspace{}}
	if l.backups, err = loadAll(ctx, s); err != nil {
		return nil, err
	}
	if l.archive, err = loadArchive(ctx, s); err != nil {
		return nil, err
	}
	slices.SortFunc(l.backups, byAge)
	for _, m := range l.backups {
		holds := func(t *schema.Table) bool { return slices.Contains(m.Tables, nameOf(t)) }
		at := m.time()
		if m.Logs != nil {
			at = m.Logs.Begun // so the run that ends the backup follows it
		}
		l.schemas = append(l.schemas, schemaAt{at, m.state.Catalog, holds})
	}
	for _, r := range l.runs {
		holds := func(t *schema.Table) bool { // the run of a deleted log has the schema of other tables too
			return r.segment(logID(t)) != nil || createdWithLog(t) && l.reach(logID(t), 0) >= r.Time
		}
		l.schemas = append(l.schemas, schemaAt{r.Time, r.catalog, holds})
	}
	slices.SortStableFunc(l.schemas, func(a, b schemaAt) int { return cmp.Compare(a.time, b.time) })
	l.stored = slices.Clone(l.schemas)
	for _, s := range l.schemas {
		l.learnPrincipals(s.catalog.Keyspaces)
	}
	return l, nil
}

// parseTime reads what plan.ParseTime does, or "latest": the last time at which all named tables were archived.
func (l *timeline) parseTime(text string, names []string) (int64, error) {
	now := time.Now().UnixMicro()
	if at, ok := plan.ParseTime(text, now); ok {
		return at, nil
	}
	if ago, err := time.ParseDuration(text); err == nil && ago <= 0 { // such as 0s, which has no sign
		return now + ago.Microseconds(), nil
	}
	if text != "latest" {
		return 0, fmt.Errorf("--to: expected a time such as 2026-01-31T10:00:00Z, a duration such as -90m, or latest, got %.80q", text)
	}
	for _, r := range slices.Backward(l.runs) {
		archived := slices.DeleteFunc(allTables(r.catalog), func(t *schema.Table) bool { return r.segment(logID(t)) == nil })
		lacks := func(name string) bool {
			return !slices.ContainsFunc(archived, func(t *schema.Table) bool { return l.isNamed(t, name) })
		}
		if !slices.ContainsFunc(names, lacks) {
			return l.settled(r.Time, names), nil
		}
	}
	return l.schemas[len(l.schemas)-1].time, nil // the refusal will say why
}

// around returns the last schema up to a time and the first from then on. At either end of the timeline they are one.
func (l *timeline) around(at int64) (before, after int) {
	after, exact := slices.BinarySearchFunc(l.schemas, at, func(s schemaAt, at int64) int { return cmp.Compare(s.time, at) })
	if before = max(after-1, 0); exact {
		before = after
	}
	return before, min(after, len(l.schemas)-1)
}

// tablesAt returns the named tables that existed at a time or may have, each as it was seen next.
func (l *timeline) tablesAt(at int64, names []string, base *manifest) (tables, left []*schema.Table) {
	before, after := l.around(at)
	byID, wanted := map[[16]byte]*schema.Table{}, map[[16]byte]bool{}
	for _, t := range allTables(base.state.Catalog) {
		wanted[t.ID] = len(names) == 0 && slices.Contains(base.Tables, nameOf(t))
	}
	for _, s := range []schemaAt{l.schemas[before], l.schemas[after]} {
		for _, t := range allTables(s.catalog) {
			if t.Log != nil && t.Log.Created && t.Log.Began > at || l.deletedBy(t, at) {
				continue
			}
			if earlier := byID[t.ID]; earlier == nil || earlier.Log == nil || logID(earlier) == logID(t) {
				byID[t.ID] = t
			}
			named := slices.ContainsFunc(names, func(name string) bool { return l.isNamed(t, name) })
			wanted[t.ID] = wanted[t.ID] || named || len(names) == 0 && (s.holds(t) || l.hasSequence(t) && base.hasTableIn(t.Keyspace))
		}
	}
	byName := map[string]*schema.Table{}
	for _, t := range byID {
		// Of two with one name, the first was dropped. That was before the time if the second is known to be older.
		if other := byName[nameOf(t)]; other == nil || (t.Storage > other.Storage) == createdWithLog(later(t, other)) {
			byName[nameOf(t)] = t
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if t := byName[name]; wanted[t.ID] {
			tables = append(tables, t)
			if c := byName[t.Keyspace+"."+t.CompanionName()]; c != nil && t.Owns(c) {
				wanted[c.ID] = true // its name sorts later
			}
		} else if len(names) == 0 {
			left = append(left, t)
		}
	}
	return tables, left
}

func later(a, b *schema.Table) *schema.Table {
	if a.Storage > b.Storage {
		return a
	}
	return b
}

func createdWithLog(t *schema.Table) bool { return t.Log != nil && t.Log.Created }

// possible says to which times the tables with a name can be restored.
func (l *timeline) possible(name string) string {
	logs := map[string]*schema.Table{}
	for i, s := range l.stored {
		if i > 0 && s.catalog == l.stored[i-1].catalog {
			continue
		}
		for _, t := range allTables(s.catalog) {
			if l.isNamed(t, name) && t.Log != nil {
				logs[logID(t)] = t
			}
		}
	}
	var periods, joined []Period
	for _, t := range logs {
		for _, m := range l.backups {
			if p, ok := l.period(m, t); ok {
				periods = append(periods, p)
			}
		}
	}
	slices.SortFunc(periods, func(a, b Period) int { return a.From.Compare(b.From) })
	for _, p := range periods {
		if last := len(joined) - 1; last < 0 || p.From.After(joined[last].To) {
			joined = append(joined, p)
		} else if p.To.After(joined[last].To) {
			joined[last].To = p.To
		}
	}
	var texts []string
	for _, p := range joined {
		texts = append(texts, p.String())
	}
	if texts == nil {
		return "no time is possible, which requires a backup of the table with a change log"
	}
	return "the possible times are " + strings.Join(texts, ", and ")
}

// whyNot says why some tables cannot be restored to a time from a backup, or returns nil.
func (l *timeline) whyNot(at int64, tables []*schema.Table, fromBase map[*schema.Table]bool, names []string, base *manifest) error {
	var reasons, unlogged []string
	before, after := l.around(at)
	if reason := renameInDoubt(tables, names, l.schemas[before], l.schemas[after]); reason != "" {
		return fmt.Errorf("cannot restore to %s. Nothing was written.\n%s", timeText(at), reason)
	}
	for _, name := range names {
		if !slices.ContainsFunc(tables, func(t *schema.Table) bool { return l.isNamed(t, name) }) {
			reasons = append(reasons, fmt.Sprintf("%s did not exist then; %s.", name, l.possible(name)))
		}
	}
	for _, t := range tables {
		if fromBase[t] {
			continue
		}
		if p, ok := l.period(base, t); t.Log == nil && strings.HasPrefix(l.possible(nameOf(t)), "no time") {
			unlogged = append(unlogged, nameOf(t))
		} else if t.Log == nil {
			reasons = append(reasons, fmt.Sprintf("%s had no change log then; for that name, %s.", t.FullName(), l.possible(nameOf(t))))
		} else if !ok || !p.has(at) {
			reasons = append(reasons, fmt.Sprintf("%s: %s.", t.FullName(), l.possible(nameOf(t))))
		}
	}
	if len(reasons) > 0 && at > l.schemas[len(l.schemas)-1].time {
		reasons = append(reasons, "If the cluster still has the newer changes, archive them first with nodedb backup --log-only.")
	}
	if len(unlogged) > 0 {
		reasons = append(reasons, fmt.Sprintf("These tables had no change log: %.2000s. %s", strings.Join(unlogged, ", "), l.unloggedAdvice()))
		reasons = append(reasons, whyNotBuckets(tables, unlogged)...)
	}
	if len(tables) == 0 && len(reasons) == 0 {
		reasons = append(reasons, "No table existed then.")
	}
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("cannot restore to %s. Nothing was written.\n%s", timeText(at), strings.Join(reasons, "\n"))
}

// pastState is what a restore to a time adds to a backup.
type pastState struct {
	*archive
	at       int64
	catalog  *schema.Catalog             // has the keyspaces of the tables
	exact    map[string]*schema.Keyspace // see timeline
	logs     map[*schema.Table]*pastLog
	roles    []*schema.Catalog // see timeline.rolesAround
	notes    []string
	replayed int64
}

// pastLog is the changes that are replayed for one table.
type pastLog struct {
	from    int64
	storage row.StorageID // the table's at the time; changes of earlier ones were truncated

	backdated *backdatedCheck
}

// openAt is open for a restore to a time. It reads the archive once, so that damage is found before anything is written.
func (r *restoring) openAt(ctx context.Context, s destination.Store, o RestoreOptions) (request, error) {
	r.store, r.scratch, r.meter = s, o.Scratch, &meter{rate: o.Throttle}
	l, err := loadTimeline(ctx, s)
	if err != nil {
		return request{}, err
	}
	bases := slices.DeleteFunc(slices.Clone(l.backups), func(m *manifest) bool { return o.ID != "" && m.ID != o.ID })
	if len(bases) == 0 {
		_, err := idsIncluding(ctx, s, o.ID)
		return request{}, cmp.Or(err, errors.New("a backup was added meanwhile: try again"))
	}
	l.backups, l.acceptsUnlogged = bases, o.Unlogged
	at, err := l.parseTime(o.To, o.Tables)
	if err != nil {
		return request{}, err
	}
	if err := l.rewind(at, o.Tables); err != nil {
		return request{}, fmt.Errorf("cannot restore to %s: %w. Nothing was written", timeText(at), err)
	}
	from, err := l.chooseBase(at, o.Tables)
	if err != nil {
		return request{}, err
	}
	r.manifest, r.past = from.manifest, &pastState{archive: l.archive, at: at, exact: l.exact}
	if err := r.checkPresent(ctx, s); err != nil {
		return request{}, err
	}
	if err := r.preparePast(ctx, l, from.tables, from.unlogged); err != nil {
		return request{}, err
	}
	return r.pastRequest(l, o.Tables, from.left), nil
}

// baseBackup is a backup from which a restore to a time can start.
type baseBackup struct {
	*manifest
	tables, left []*schema.Table // those of that time that are restored, and those that are not
	unlogged     map[*schema.Table]bool
}

// chooseBase returns the newest backup from which all tables can be restored, or else the newest from which some can.
// It does not get around the refusal of a table by choosing an older backup that lacks the table.
func (l *timeline) chooseBase(at int64, names []string) (partial *baseBackup, refusal error) {
	var refused []*manifest
	for i, m := range slices.Backward(l.backups) {
		b := &baseBackup{manifest: m}
		b.tables, b.left = l.tablesAt(at, names, m)
		b.tables, b.unlogged = l.withUnlogged(at, b.tables, m)
		switch err := l.whyNot(at, b.tables, b.unlogged, names, m); {
		case err != nil:
			if refusal == nil || m.time() <= at && l.backups[i+1].time() > at {
				refusal = err
			}
			if m.time() <= at {
				refused = append(refused, m)
			}
		case !slices.ContainsFunc(b.left, inAnyOf(l.backups)):
			return b, nil
		case partial == nil && !slices.ContainsFunc(b.left, inAnyOf(refused)):
			partial = b
		}
	}
	if partial != nil {
		return partial, nil
	}
	return nil, refusal
}

// pastRequest says what a restore to a time restores. left are the tables of that time that it doesn't.
func (r *restoring) pastRequest(l *timeline, names []string, left []*schema.Table) request {
	before, after := l.around(r.past.at)
	asked := request{
		id: r.ID + " as of " + timeText(r.past.at), backup: r.past.catalog, tables: r.tables, earlier: l.schemas[before].catalog,
		from06: map[string]bool{},
	}
	for keyspace := range r.past.catalog.Keyspaces {
		asked.from06[keyspace] = isFrom06(r.past.catalog, r.state.Version, keyspace)
	}
	for _, name := range orEverything(names) {
		asked.whole = append(asked.whole, r.keyspacesNamed(name)...)
	}
	for _, name := range slices.Sorted(maps.Keys(l.exact)) { // also the schemas that are younger than the backup
		named := len(names) == 0 || slices.Contains(names, name) || slices.Contains(names, l.principals[name])
		if named && !slices.Contains(asked.whole, name) {
			asked.whole = append(asked.whole, name)
		}
	}
	asked.whole = slices.DeleteFunc(asked.whole, func(name string) bool {
		return asked.earlier.Keyspaces[name] == nil || l.schemas[after].catalog.Keyspaces[name] == nil
	})
	var nowhere []string
	for _, t := range left {
		if inAnyOf(l.backups)(t) {
			asked.absent = append(asked.absent, fmt.Sprintf("table %s, which is not in backup %s: name it in another restore", t.FullName(), r.ID))
		} else {
			nowhere = append(nowhere, nameOf(t))
		}
	}
	if len(nowhere) > 0 {
		r.past.note("These tables are not in the destination, and are not restored: %.2000s.", strings.Join(nowhere, ", "))
	}
	return asked
}

// close deletes temporary files. p may be nil.
func (p *pastState) close() {
	if p == nil {
		return
	}
	for _, log := range p.logs {
		log.backdated.close()
	}
}

func (p *pastState) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (r *restoring) preparePast(ctx context.Context, l *timeline, tables []*schema.Table, fromBase map[*schema.Table]bool) error {
	p := r.past
	before, after := l.around(p.at)
	p.logs, r.skipped = map[*schema.Table]*pastLog{}, map[*schema.Table]bool{}
	p.catalog = &schema.Catalog{Keyspaces: maps.Clone(l.schemas[before].catalog.Keyspaces)}
	maps.Copy(p.catalog.Keyspaces, l.schemas[after].catalog.Keyspaces)
	p.roles = l.rolesAround(p.at, r.state.Catalog)
	r.meter.begin("checking the archive", 0)
	for _, seen := range tables {
		if p.noteSequences(seen); fromBase[seen] {
			r.tables, r.skipped[seen] = append(r.tables, seen), !r.held[seen.ID]
			if !seen.Options.IsSequence() {
				p.note("%s had no change log, and is restored as backup %s has it.", seen.FullName(), r.ID)
			}
			continue
		}
		t, isExact := new(*seen), p.exact[seen.Keyspace] != nil
		if !isExact {
			t = p.withDroppedColumns(seen, l.schemas[:after+1])
		}
		log, base := &pastLog{storage: t.Log.Base}, r.tableOfLog(logID(t))
		if base != nil {
			log.from, log.storage = r.Logs.Begun, base.Storage
		}
		if err := p.survey(ctx, t, log, r.meter); err != nil {
			return fmt.Errorf("%w. Nothing was written", err)
		}
		if isExact {
			log.storage = seen.Storage
		}
		t.Storage, r.skipped[t] = log.storage, base == nil || base.Storage != log.storage
		r.tables, p.logs[t] = append(r.tables, t), log
		p.noteChanges(seen, l.schemas[before], l.schemas[after])
	}
	return nil
}
