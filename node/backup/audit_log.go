package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// auditedStream is what an audit knows of one stream of the log.
type auditedStream struct {
	chain // of the cluster's log
	// since is 0 if the replay has all writes to the stream's rows. Otherwise it has only those after this time.
	since    int64
	archived changes.Position // the replay has the archive's batches up to here
	expired  changes.Position // the cluster's log has lost its batches up to here to the retention
	damaged  bool             // a break of its chain has been reported
	anchors  []anchor
}

// anchor is a link that the chain has to pass through.
type anchor struct {
	changes.Link
	source string
	met    bool
}

// meet compares a link of a chain with the anchors at its position.
func (a *auditing) meet(s *auditedStream, link changes.Link, where string) error {
	for i := range s.anchors {
		at := &s.anchors[i]
		if at.Last != link.Last {
			continue
		}
		if at.met = true; at.Hash == link.Hash || s.damaged {
			continue
		}
		s.damaged = true
		return a.found(Finding{Kind: logChanged, Detail: fmt.Sprintf("the hash of stream %d at %s differs between %s and %s, "+
			"so entries up to then were changed, removed or reordered", s.stream, timeText(link.Last.Time), where, at.source)})
	}
	return nil
}

// replayLog fills the expected rows with all that is known up to now, and checks the log against the digest.
func (a *auditing) replayLog(ctx context.Context) error {
	a.streams = make([]auditedStream, a.table.Log.Streams)
	for i := range a.streams {
		s := &a.streams[i]
		s.stream, s.anchors = i, []anchor{{Link: a.digest.heads[i], source: "the digest"}}
		if !a.table.Log.Created && a.table.Storage == a.table.Log.Base {
			s.since = a.table.Log.Began
		}
	}
	if err := a.replayArchive(ctx); err != nil {
		return err
	}
	a.meter.begin(a.table.FullName()+", change log", 0)
	if err := a.catchUp(ctx, nil); err != nil {
		return err
	}
	return a.checkAnchors()
}

// checkAnchors reports the anchors that the chains have not passed through, and entries that are gone too early.
func (a *auditing) checkAnchors() error {
	var expired []int64
	var newestExpired int64
	for i := range a.streams {
		s := &a.streams[i]
		if a.table.Log.Starting { // writes from before the log may still arrive
			s.since = a.now
		}
		newestExpired = max(newestExpired, s.expired.Time)
		for n, at := range s.anchors {
			switch {
			case at.met || at.Last.Time == 0 || s.damaged:
			case at.Last.Compare(s.expired) > 0:
				s.damaged = true
				detail := fmt.Sprintf("stream %d lacks the entry of %s that %s has", i, timeText(at.Last.Time), at.source)
				if err := a.found(Finding{Kind: logRemoved, Detail: detail}); err != nil {
					return err
				}
			case n == 0:
				expired = append(expired, s.expired.Time)
			}
		}
	}
	if ttl := time.Duration(a.table.Log.TTL) * time.Second; newestExpired > a.now-(ttl-schema.ClockMargin).Microseconds() {
		a.unchecked("entries up to %s are gone, although the ttl of cdc is %v. Unless that was raised since, they were removed",
			timeText(newestExpired), ttl)
	}
	if len(expired) > 0 {
		a.unchecked("in %d of %d streams, the digest's entry has left the log's retention, as have all up to %s. "+
			"The rest of the log is consistent, but nothing proves that it is authentic. Use a newer digest, or --archive",
			len(expired), len(a.streams), timeText(slices.Max(expired)))
	}
	return nil
}

// replayArchive begins the expected rows with the archived log. Unless the archive has all writes of the table, the
// oldest backup comes first from which the archive reaches furthest.
func (a *auditing) replayArchive(ctx context.Context) error {
	if a.past == nil {
		return nil
	}
	log, from, to := logID(a.table), int64(0), int64(0)
	if a.table.Log.Created {
		to = a.past.reach(log, 0)
	}
	var base *manifest
	for _, m := range a.past.backups {
		if m.tableOfLog(log) != nil && a.past.reach(log, m.Logs.Begun) > to {
			base, from, to = m, m.Logs.Begun, a.past.reach(log, m.Logs.Begun)
		}
	}
	if to == 0 {
		a.report.Notes = append(a.report.Notes, fmt.Sprintf("The archive has no backup of %s with its change log.", a.table.FullName()))
		return nil
	}
	if base != nil {
		if err := a.loadBackup(ctx, base); err != nil {
			return err
		}
	}
	a.meter.begin(a.table.FullName()+", archived log", 0)
	chains, err := a.past.read(ctx, a.table, from, to, a.meter, func(stream int, b *changes.Block) error {
		s := &a.streams[stream]
		return errors.Join(a.meet(s, b.Follows, "the archive"), a.meet(s, b.End, "the archive"), a.replayBlock(b, from, nil))
	})
	for i := 0; i < len(chains) && err == nil; i++ {
		s, end := &a.streams[i], chains[i].end
		err = a.meet(s, end, "the archive")
		s.since, s.archived, s.anchors = 0, end.Last, append(s.anchors, anchor{Link: end, source: "the archive"})
	}
	return err
}

// loadBackup adds the rows of all replicas in a backup, unless the table was truncated since.
func (a *auditing) loadBackup(ctx context.Context, m *manifest) error {
	t := m.tableOfLog(logID(a.table))
	if t.Storage != a.table.Storage {
		return nil
	}
	a.result.Backup = m.ID
	r := reading{manifest: m, store: a.past.store, scratch: a.scratch, meter: a.meter, tables: []*schema.Table{t}}
	r.each = func(_ source, page []byte) error {
		partitions, _, err := row.PageMutations(t.Storage, slices.Clone(page))
		for i := 0; i < len(partitions) && err == nil; i++ {
			err = a.expected.add(&partitions[i])
		}
		return err
	}
	err := errors.Join(m.checkPresent(ctx, r.store), r.run(ctx))
	for _, name := range r.damaged {
		a.unchecked("%s in the backup is damaged, so its rows were read from other replicas", name)
	}
	for _, what := range r.atRisk {
		a.unchecked("the backup lacks %s", what)
	}
	return err
}

// catchUp replays the cluster's log up to now, and shows each change to watch, which may be nil.
func (a *auditing) catchUp(ctx context.Context, watch func(*row.Mutation) error) error {
	live, err := fetchLogs(ctx, a.node, []string{nameOf(a.table)})
	if err == nil {
		err = errors.Join(live.stuck...)
	}
	if err != nil {
		return err
	}
	l := live.find(a.digest.Log)
	if l == nil || l.table.Storage != a.table.Storage {
		return errors.New("the table was truncated or lost its change log meanwhile; run the command again")
	}
	a.table, a.now = l.table, live.Time
	for i, head := range l.heads {
		s := &a.streams[i]
		if head == s.end {
			continue
		}
		err := s.follow(ctx, l.batches, head, chainVisitor{
			broken: func(b *chainBreak) error { return a.noteBreak(s, b) },
			batch: func(stored []byte, b *changes.Block) error {
				if len(b.Changes) == 0 {
					return nil
				}
				if s.since != 0 && b.Storage < a.table.Storage {
					s.since = 0 // the replay begins before the last TRUNCATE
				}
				err := errors.Join(a.meet(s, b.Follows, "the cluster"), a.meet(s, b.End, "the cluster"), a.meter.pass(ctx, len(stored)))
				if err != nil || b.End.Last.Compare(s.archived) <= 0 {
					return err
				}
				return a.replayBlock(b, 0, watch)
			},
		})
		if err = errors.Join(err, a.meet(s, head, "the cluster")); err != nil {
			return err
		}
	}
	return a.expected.flush()
}

func (a *auditing) noteBreak(s *auditedStream, b *chainBreak) error {
	if b.kind != logExpired {
		s.damaged = true
		return a.found(Finding{Kind: b.kind, Detail: b.Error()})
	}
	if s.expired = b.through; b.through.Compare(s.archived) > 0 {
		s.since = b.through.Time
	}
	return nil
}

// replayBlock adds a batch's changes after a time to the expected rows.
func (a *auditing) replayBlock(b *changes.Block, after int64, watch func(*row.Mutation) error) error {
	for i := range b.Changes {
		c := &b.Changes[i]
		if c.Time <= after {
			continue
		}
		a.result.Changes++
		m, _, err := row.DecodeMutation(c.Mutation)
		switch {
		case err != nil:
			err = a.found(Finding{Kind: logChanged, Detail: fmt.Sprintf("the entry of %s cannot be read", timeText(c.Time))})
		case m.Storage != a.table.Storage:
		case watch != nil:
			err = errors.Join(watch(&m), a.expected.add(&m))
		default:
			err = a.expected.add(&m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
