package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// logFileBytes is the size at which a file of the archive ends. Each is held in memory.
var logFileBytes = sizes.Vary("backup.logFileBytes", 4<<20, 128)

// clockPoll is the pause between two looks at a cluster's clock.
const clockPoll = 100 * time.Millisecond

// archiving adds a run to the archive.
type archiving struct {
	node    remote.Node
	store   destination.Store
	tables  []string // nil: all
	plain   bool     // also where nodes encrypt
	partial bool     // the command names tables
	meter   *meter

	earlier []string  // the runs that were there before the heads were fetched, so none of them is ahead of those
	begun   *liveLogs // of a backup: the logs before its snapshots

	run      run
	bytes    int64
	notes    []string
	failures []error // one for each log that is not in the run, or that starts again in it
}

// LogSummary describes what was added to the archive of the change logs.
type LogSummary struct {
	Time   time.Time `json:"time"` // the archive has all changes up to then
	Tables []string  `json:"tables"`
	Bytes  int64     `json:"bytes"`
	Notes  []string  `json:"notes,omitempty"`
}

func (s LogSummary) String() string {
	return fmt.Sprintf("Archived the change logs of %s up to %s: %s new.",
		english.Plural(len(s.Tables), "table", ""), s.Time.Format(time.RFC3339Nano), size(s.Bytes))
}

// ArchiveLogs copies what the change logs have gained since they were last archived. If some of that has expired or is
// damaged, it archives the rest and returns an error.
func (d Destination) ArchiveLogs(ctx context.Context, n remote.Node, o TakeOptions) (LogSummary, error) {
	a := &archiving{node: n, store: d.store, tables: o.Tables, partial: len(o.Tables) > 0, plain: o.Plain}
	a.meter = &meter{rate: o.Throttle}
	deleted, unarchived := a.addDeleted(ctx)
	live, err := a.fetch(ctx)
	if isFinal(err) && len(deleted) > 0 { // a table that is named may have been dropped
		live, err = a.fetchWithout(ctx, deleted, err)
	}
	if err != nil {
		return LogSummary{}, err
	}
	if len(live.logs)+len(live.stuck) == 0 && (unarchived != nil || slices.ContainsFunc(deleted, a.covers)) {
		return LogSummary{Time: time.UnixMicro(live.Time).UTC(), Tables: []string{}, Bytes: a.bytes, Notes: a.notes}, unarchived
	}
	if len(live.logs)+len(live.stuck) == 0 {
		return LogSummary{}, errors.New("no table has a change log. To begin one, run ALTER TABLE … WITH cdc = true, and take a backup")
	}
	if err := a.checkKey(live); err != nil {
		return LogSummary{}, err
	}
	bases, err := newestBases(ctx, d.store, live)
	if err == nil {
		err = a.add(ctx, live)
	}
	if err != nil {
		return LogSummary{}, err
	}
	summary := LogSummary{Time: time.UnixMicro(live.Time).UTC(), Bytes: a.bytes, Notes: a.notes}
	for _, l := range live.logs {
		s, base := a.run.segment(logID(l.table)), bases[logID(l.table)]
		if s == nil {
			continue
		}
		summary.Tables = append(summary.Tables, nameOf(l.table))
		switch from, usable := base.replayFrom(l.table); {
		case !usable:
			summary.Notes = append(summary.Notes, fmt.Sprintf("%s can be restored to a time only after its next backup.", l.table.FullName()))
		case s.Since > from:
			a.failures = append(a.failures, gapError(l.table, s.Since))
		}
	}
	return summary, errors.Join(append(a.failures, unarchived)...)
}

// fetchWithout is fetch for the names that are not those of dropped tables or keyspaces. It returns refusal if another
// name is unknown.
func (a *archiving) fetchWithout(ctx context.Context, dropped []*schema.Table, refusal error) (*liveLogs, error) {
	live, err := askLogs(ctx, a.node, url.Values{"sequences": {"true"}})
	if err != nil {
		return nil, err
	}
	for _, name := range a.tables {
		_, unknown := live.catalog.TablesNamed([]string{name})
		if unknown != nil && !slices.ContainsFunc(dropped, func(t *schema.Table) bool { return isNamed(t, name) }) {
			return nil, refusal
		}
	}
	live.logs = slices.DeleteFunc(live.logs, func(l liveLog) bool { return !a.coversIn(live.catalog, l.table) })
	return live, nil
}

func (a *archiving) checkKey(logs *liveLogs) error {
	if logs.Encrypted && !destination.IsSealed(a.store) && !a.plain {
		return errNeedsKey
	}
	return nil
}

func gapError(t *schema.Table, since int64) error {
	if since == t.Log.LostUpTo() {
		return fmt.Errorf("the archive of %s has a gap: changes up to %s were lost with their replicas. Take a backup now",
			t.FullName(), timeText(since))
	}
	return fmt.Errorf("the archive of %s has a gap: changes up to %s left the log's retention of %v before they were archived. "+
		"Take a backup now, and archive more often or raise the ttl of cdc", t.FullName(), timeText(since), time.Duration(t.Log.TTL)*time.Second)
}

// newestBases returns for each log the newest backup that has its table, or else the newest of all, or nil.
func newestBases(ctx context.Context, s destination.Store, live *liveLogs) (map[string]*manifest, error) {
	list, err := ids(ctx, s)
	if err != nil {
		return nil, err
	}
	bases, missing := map[string]*manifest{}, slices.Clone(live.logs)
	for i := len(list) - 1; i >= 0 && len(missing) > 0; i-- {
		m, err := load(ctx, s, list[i])
		if errors.Is(err, fs.ErrNotExist) {
			continue // pruned since it was listed
		}
		if err != nil {
			return nil, err
		}
		if err := checkCluster(fmt.Sprintf("%x", m.state.ClusterID), live); err != nil {
			return nil, err
		}
		missing = slices.DeleteFunc(missing, func(l liveLog) bool {
			has := m.tableOfLog(logID(l.table)) != nil
			if has || bases[logID(l.table)] == nil {
				bases[logID(l.table)] = m
			}
			return has || m.time() < l.table.Log.Began
		})
	}
	return bases, nil
}

func checkCluster(id string, live *liveLogs) error {
	if id != live.ClusterID {
		return fmt.Errorf("this destination has backups of another cluster (id %s): use a separate destination for each cluster", id)
	}
	return nil
}

// fetch lists the archive, and then returns the cluster's logs.
func (a *archiving) fetch(ctx context.Context) (*liveLogs, error) {
	names, err := a.store.List(ctx, "logs")
	if err != nil {
		return nil, err
	}
	a.earlier = runIDs(names)
	return askLogs(ctx, a.node, url.Values{"table": a.tables, "sequences": {"true"}})
}

// fetchAfterArchive is fetch, but waits if the cluster's clock is a little behind the archive, as after a node was
// started from an older disk.
func (a *archiving) fetchAfterArchive(ctx context.Context) (*liveLogs, error) {
	live, err := a.fetch(ctx)
	if err != nil {
		return nil, err
	}
	previous, _ := a.previous(ctx, live) // add reports the error
	var latest int64
	for _, r := range previous {
		latest = max(latest, r.latest())
	}
	if latest-live.Time > schema.ClockMargin.Microseconds() {
		return live, nil
	}
	for end := time.Now().Add(2 * schema.ClockMargin); err == nil && live.Time < latest && time.Now().Before(end); {
		if err = clock.Sleep(ctx, clockPoll); err == nil {
			live, err = a.fetch(ctx)
		}
	}
	return live, err
}

// previous returns the newest run of each log that has one.
func (a *archiving) previous(ctx context.Context, live *liveLogs) (map[string]*run, error) {
	found, missing := map[string]*run{}, slices.Clone(live.logs)
	for i := len(a.earlier) - 1; i >= 0 && len(missing) > 0; i-- {
		r, err := loadRun(ctx, a.store, a.earlier[i])
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue
		}
		if err := checkCluster(r.ClusterID, live); err != nil {
			return nil, err
		}
		missing = slices.DeleteFunc(missing, func(l liveLog) bool {
			if r.segment(logID(l.table)) != nil {
				found[logID(l.table)] = r
			}
			return found[logID(l.table)] != nil || r.Time < changes.Beginning(l.table.Log).Time
		})
	}
	return found, nil
}

// add stores a run. A log that cannot be read does not keep the others from being archived.
func (a *archiving) add(ctx context.Context, live *liveLogs) error {
	previous, err := a.previous(ctx, live)
	if err != nil {
		return err
	}
	catalog, err := a.catalogToStore(live.Catalog)
	if err != nil {
		return err
	}
	a.meter.begin("archiving change logs", 0)
	a.failures = append(a.failures, live.stuck...)
	a.run = run{Version: archiveVersion, Time: live.Time, ClusterID: live.ClusterID, Catalog: catalog, Sequences: live.Sequences}
	for _, p := range live.Sequences {
		if p.Error != "" {
			a.notes = append(a.notes, "Warning: "+p.Error+".")
		}
	}
	for _, l := range live.logs {
		s, err := a.continueLog(ctx, l, previous[logID(l.table)])
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			a.failures = append(a.failures, fmt.Errorf("the change log of %s was not archived: %w", l.table.FullName(), err))
			continue
		}
		a.run.Segments = append(a.run.Segments, s)
	}
	return putChecked(ctx, a.store, runName(runID(live.Time)), &a.run)
}

// continueLog is copyLog, but a backup starts over if the cluster's log no longer continues the archive, as after a node
// was started from an older disk. The archive then has a gap up to that backup.
func (a *archiving) continueLog(ctx context.Context, l liveLog, previous *run) (segment, error) {
	s, err := a.copyLog(ctx, l, previous)
	broken, isBroken := errors.AsType[*chainBreak](err)
	if !isBroken || previous == nil {
		return s, err
	}
	if a.begun == nil || previous.latest() > a.begun.Time { // a restore from this backup would read that run
		return s, fmt.Errorf("%w. If a node was started from an older disk, take a backup to start the archive again", err)
	}
	if s, err = a.copyLog(ctx, l, nil); err != nil {
		return s, err
	}
	s.From = max(s.From, a.begun.Time)
	s.Since = s.From
	a.failures = append(a.failures, fmt.Errorf("the change log of %s does not continue its archive: %w. The archive starts again, "+
		"so the times between %s and this backup cannot be restored", l.table.FullName(), broken, timeText(previous.Time)))
	return s, nil
}

// copyLog stores the batches between the heads of a previous run, which may be nil, and those of now.
func (a *archiving) copyLog(ctx context.Context, l liveLog, previous *run) (segment, error) {
	s, starts := segment{Log: logID(l.table), Heads: headTexts(l.heads), Deleted: l.deleted}, make([]changes.Link, len(l.heads))
	if previous != nil {
		last := previous.segment(s.Log)
		s.From, s.Since = previous.Time, last.Since
		copy(starts, last.heads)
	}
	if lost := l.table.Log.LostUpTo(); lost > s.From { // a lost stream may look like one without changes
		s.From, s.Since = lost, lost
	}
	var file []byte
	for i, head := range l.heads {
		c := chain{stream: i, end: starts[i], before: starts[i].Last}
		err := c.follow(ctx, l.batches, head, chainVisitor{
			batch: func(stored []byte, _ *changes.Block) (err error) {
				if file = appendBatch(file, i, stored); len(file) >= logFileBytes {
					file, err = file[:0], a.putFile(ctx, &s, file)
				}
				return err
			},
			broken: func(b *chainBreak) error {
				if b.kind != logExpired {
					return fmt.Errorf("%w. Check the table with nodedb verify", b)
				}
				s.From = max(s.From, b.through.Time)
				s.Since = s.From
				return nil
			},
		})
		if err != nil {
			return s, err
		}
	}
	if len(file) == 0 {
		return s, nil
	}
	err := a.putFile(ctx, &s, file)
	return s, err
}

// putFile stores a file of a segment, and reads it back.
func (a *archiving) putFile(ctx context.Context, s *segment, content []byte) error {
	f := logFile{
		Name:  fmt.Sprintf("%s-%s-%d", runID(a.run.Time), s.Log, len(s.Files)),
		Bytes: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256(content)),
	}
	if err := a.store.Put(ctx, "logs/"+f.Name, bytes.NewReader(content), f.Bytes); err != nil {
		return err
	}
	s.Files, a.bytes = append(s.Files, f), a.bytes+f.Bytes
	return errors.Join(f.each(ctx, a.store, func(int, []byte) error { return nil }), a.meter.pass(ctx, len(content)))
}

// A backup's rows don't depend on the change logs, so a failure of those is a note and not an error.
const noTimesNote = "The tables cannot be restored to a time from this backup: %v."

// beginLogs waits until the snapshots will have all logged changes up to now. It returns nil if there is no log.
func (t *taking) beginLogs(ctx context.Context) *archiving {
	a := &archiving{node: t.node, store: t.store, tables: t.tables, partial: len(t.tables) > 0, plain: t.plain, meter: t.meter}
	if _, err := a.addDeleted(ctx); err != nil {
		a.notes = append(a.notes, fmt.Sprintf("Warning: %v.", err))
	}
	t.notes = append(t.notes, a.notes...)
	begun, err := a.fetchAfterArchive(ctx)
	if err != nil {
		t.notes = append(t.notes, fmt.Sprintf(noTimesNote, err))
		return nil
	}
	for _, err := range begun.stuck {
		t.notes = append(t.notes, fmt.Sprintf("A table cannot be restored to a time from this backup: %v.", err))
	}
	if len(begun.logs) == 0 {
		return nil
	}
	a.begun = begun
	return a
}

// finishLogs archives the logs up to a time after all snapshots, and returns the backup's place in them, or nil.
func (t *taking) finishLogs(ctx context.Context, a *archiving, snapshots []snapshot.Snapshot) *logSpan {
	span := &logSpan{Begun: a.begun.Time}
	for _, s := range snapshots {
		span.Ended = max(span.Ended, s.Taken.UnixMicro())
	}
	live, err := a.fetch(ctx)
	for err == nil && live.Time < span.Ended && span.Ended-live.Time < schema.ClockMargin.Microseconds() {
		live, err = a.fetch(ctx) // another node's clock is ahead; each call takes as long as the watermarks lag
	}
	if err == nil {
		err = a.add(ctx, live)
	}
	if err != nil {
		t.notes = append(t.notes, fmt.Sprintf(noTimesNote, err))
		return nil
	}
	span.Ended = max(span.Ended, live.Time)
	for _, err := range a.failures {
		t.notes = append(t.notes, fmt.Sprintf("Warning: %v.", err))
	}
	for _, l := range a.begun.logs {
		if l.table.Log.Starting {
			t.notes = append(t.notes, fmt.Sprintf("%s cannot be restored to a time from this backup, "+
				"because its change log is still starting.", l.table.FullName()))
			continue
		}
		span.Logs = append(span.Logs, logID(l.table))
		if s := a.run.segment(logID(l.table)); s != nil && s.From > 0 && s.From == s.Since && s.From != span.Begun {
			t.notes = append(t.notes, fmt.Sprintf("Changes of %s up to %s left the log's retention before they were archived. "+
				"To be able to restore to any time, run nodedb backup --log-only more often.", l.table.FullName(), timeText(s.From)))
		}
	}
	return span
}
