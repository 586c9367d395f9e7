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

	"github.com/nodedb/nodedb/query/server/s3/objectstore"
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
}

func loadTimeline(ctx context.Context, s store) (_ *timeline, err error) {
	l := &timeline{}
	if l.backups, err = loadAll(ctx, s); err != nil {
		return nil, err
	}
	if l.archive, err = loadArchive(ctx, s); err != nil {
		return nil, err
	}
	for _, m := range l.backups {
		holds := func(t *schema.Table) bool { return slices.Contains(m.Tables, nameOf(t)) }
		at := m.time()
		if m.Logs != nil {
			at = m.Logs.Begun // so the run that ends the backup follows it
		}
		l.schemas = append(l.schemas, schemaAt{at, m.state.Catalog, holds})
	}
	for _, r := range l.runs {
		l.schemas = append(l.schemas, schemaAt{r.Time, r.catalog, func(t *schema.Table) bool { return r.segment(logID(t)) != nil }})
	}
	slices.SortStableFunc(l.schemas, func(a, b schemaAt) int { return cmp.Compare(a.time, b.time) })
	return l, nil
}

func isNamed(t *schema.Table, name string) bool { return name == t.Keyspace || name == nameOf(t) }

// parseTime reads a time in RFC 3339, a duration before now such as -90m, or "latest": the last time at which all
// named tables were archived.
func (l *timeline) parseTime(text string, names []string) (int64, error) {
	if ago, err := time.ParseDuration(text); err == nil && ago <= 0 {
		return time.Now().Add(ago).UnixMicro(), nil
	}
	if at, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return at.UnixMicro(), nil
	}
	if text != "latest" {
		return 0, fmt.Errorf("--to: expected a time such as 2026-01-31T10:00:00Z, a duration such as -90m, or latest, got %.80q", text)
	}
	for _, r := range slices.Backward(l.runs) {
		archived := slices.DeleteFunc(allTables(r.catalog), func(t *schema.Table) bool { return r.segment(logID(t)) == nil })
		lacks := func(name string) bool {
			return !slices.ContainsFunc(archived, func(t *schema.Table) bool { return isNamed(t, name) })
		}
		if !slices.ContainsFunc(names, lacks) {
			return r.Time, nil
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
func (l *timeline) tablesAt(at int64, names []string, base *manifest) (tables []*schema.Table, left []string) {
	before, after := l.around(at)
	byID, wanted := map[[16]byte]*schema.Table{}, map[[16]byte]bool{}
	for _, t := range allTables(base.state.Catalog) {
		wanted[t.ID] = len(names) == 0 && slices.Contains(base.Tables, nameOf(t))
	}
	for _, s := range []schemaAt{l.schemas[before], l.schemas[after]} {
		for _, t := range allTables(s.catalog) {
			if t.Log != nil && t.Log.Created && t.Log.Began > at {
				continue
			}
			if earlier := byID[t.ID]; earlier == nil || earlier.Log == nil || logID(earlier) == logID(t) {
				byID[t.ID] = t
			}
			named := slices.ContainsFunc(names, func(name string) bool { return isNamed(t, name) })
			wanted[t.ID] = wanted[t.ID] || named || len(names) == 0 && s.holds(t)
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
			if chunks := byName[objectstore.ChunksTable(name)]; chunks != nil && objectstore.HoldsRecords(t) {
				wanted[chunks.ID] = true // its name sorts later
			}
		} else if len(names) == 0 {
			left = append(left, name)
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
	for i, s := range l.schemas {
		if i > 0 && s.catalog == l.schemas[i-1].catalog {
			continue
		}
		for _, t := range allTables(s.catalog) {
			if isNamed(t, name) && t.Log != nil {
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
func (l *timeline) whyNot(at int64, tables []*schema.Table, names []string, base *manifest) error {
	var reasons, unlogged []string
	before, after := l.around(at)
	if reason := renameInDoubt(tables, names, l.schemas[before], l.schemas[after]); reason != "" {
		return fmt.Errorf("cannot restore to %s. Nothing was written.\n%s", timeText(at), reason)
	}
	for _, name := range names {
		if !slices.ContainsFunc(tables, func(t *schema.Table) bool { return isNamed(t, name) }) {
			reasons = append(reasons, fmt.Sprintf("%s did not exist then; %s.", name, l.possible(name)))
		}
	}
	for _, t := range tables {
		if p, ok := l.period(base, t); t.Log == nil && strings.HasPrefix(l.possible(nameOf(t)), "no time") {
			unlogged = append(unlogged, nameOf(t))
		} else if !ok || !p.has(at) {
			reasons = append(reasons, fmt.Sprintf("%s: %s.", nameOf(t), l.possible(nameOf(t))))
		}
	}
	if len(reasons) > 0 && at > l.schemas[len(l.schemas)-1].time {
		reasons = append(reasons, "If the cluster still has the newer changes, archive them first with nodedb backup --log-only.")
	}
	if len(unlogged) > 0 {
		reasons = append(reasons, fmt.Sprintf("These tables had no change log: %.2000s. Name the other tables, and restore these without --to.",
			strings.Join(unlogged, ", ")))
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
	catalog  *schema.Catalog // has the keyspaces of the tables
	logs     map[*schema.Table]*pastLog
	notes    []string
	replayed int64
}

// pastLog is the changes that are replayed for one table.
type pastLog struct {
	from    int64
	storage row.StorageID // the table's at the time; changes of earlier ones were truncated
}

// openAt is open for a restore to a time. It reads the archive once, so that damage is found before anything is written.
func (r *restoring) openAt(ctx context.Context, s store, o ReadOptions, to string) error {
	r.store, r.scratch, r.meter = s, o.Scratch, &meter{rate: o.Throttle}
	l, err := loadTimeline(ctx, s)
	if err != nil {
		return err
	}
	bases := slices.DeleteFunc(slices.Clone(l.backups), func(m *manifest) bool { return o.ID != "" && m.ID != o.ID })
	if len(bases) == 0 {
		_, err := choose(ctx, s, o.ID)
		return cmp.Or(err, errors.New("a backup was added meanwhile: try again"))
	}
	l.backups = bases
	at, err := l.parseTime(to, o.Tables)
	if err != nil {
		return err
	}
	var refusal error
	for _, m := range slices.Backward(bases) {
		tables, left := l.tablesAt(at, o.Tables, m)
		if err := l.whyNot(at, tables, o.Tables, m); err != nil {
			if refusal == nil || m.time() <= at && bases[slices.Index(bases, m)+1].time() > at {
				refusal = err
			}
			continue
		}
		r.manifest, r.past = m, &pastState{archive: l.archive, at: at}
		if len(left) > 0 {
			r.past.note("These tables are not in the destination, and are not restored: %.2000s.", strings.Join(left, ", "))
		}
		if err := m.complete(ctx, s); err != nil {
			return err
		}
		return r.preparePast(ctx, l, tables)
	}
	return refusal
}

func (p *pastState) note(format string, args ...any) {
	p.notes = append(p.notes, fmt.Sprintf(format, args...))
}

func (r *restoring) preparePast(ctx context.Context, l *timeline, tables []*schema.Table) error {
	p := r.past
	before, after := l.around(p.at)
	p.logs, r.skipped = map[*schema.Table]*pastLog{}, map[*schema.Table]bool{}
	p.catalog = &schema.Catalog{Keyspaces: maps.Clone(l.schemas[before].catalog.Keyspaces)}
	maps.Copy(p.catalog.Keyspaces, l.schemas[after].catalog.Keyspaces)
	r.meter.begin("checking the archive", 0)
	for _, seen := range tables {
		t := p.withDroppedColumns(seen, l.schemas[:after+1])
		log, base := &pastLog{storage: t.Log.Base}, r.tableOfLog(logID(t))
		if base != nil {
			log.from, log.storage = r.Logs.Begun, base.Storage
		}
		if err := p.survey(ctx, t, log, r.meter); err != nil {
			return fmt.Errorf("%w. Nothing was written", err)
		}
		t.Storage, r.skipped[t] = log.storage, base == nil || base.Storage != log.storage
		r.tables, p.logs[t] = append(r.tables, t), log
		p.noteChanges(seen, l.schemas[before], l.schemas[after])
	}
	return nil
}
