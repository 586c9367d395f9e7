package changes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A history has two hidden tables with the partitions of its table (schema.History). One has a row for each version,
// that is for what one change wrote to one row or header:
//
//	clustering key  | kindHeader | Position |                        the value is the header's fragment
//	                | kindRow, the row's clustering key | Position |  the value is the row's fragment
//
// A header's version may also list tombstones that the table had purged (purged.go).
//
// Versions that have left the retention are merged into the other table, the delayed copy, and then deleted. The
// timestamp of a stream's schema.LogIndexed says up to which time its changes have their versions.
const (
	kindHeader = 1
	kindRow    = 2
)

const (
	// agingMargin keeps versions for longer than reads may ask for them, by more than clocks differ and reads take.
	agingMargin = time.Minute
	// The versions are searched for old ones agingsPerRetention times in a retention, but at least every maxAgingPause.
	agingsPerRetention = 8
	maxAgingPause      = 6 * time.Hour
	// historyPause is the pause between two looks at the histories.
	historyPause = time.Second
)

// version is one row of a history's changes.
type version struct {
	Position
	header     bool
	clustering []byte
	fragment   []byte
	purged     []byte // see purged.go; nil in nearly all versions
}

func rowPrefix(clustering []byte) []byte {
	return appendBlob(nil, append([]byte{kindRow}, clustering...))
}

// decodeVersion reads a row. ok is false if it was deleted.
func decodeVersion(key []byte, cells row.View) (v version, ok bool, err error) {
	return decodeVersionInto(make([]byte, 0, len(key)), key, cells)
}

// decodeVersionInto is decodeVersion with memory for the key, in which the version's clustering may lie.
func decodeVersionInto(room, key []byte, cells row.View) (v version, ok bool, err error) {
	x := cells.Index()
	cell, ok := x.Find(schema.LogValue)
	purged, _ := x.Find(schema.LogPurged)
	if (!ok || cell.Kind != row.Live) && len(purged.Value) == 0 {
		return v, false, nil
	}
	part, at, err := splitKey(room, key)
	if err != nil {
		return v, false, err
	}
	v = version{Position: at, header: part[0] == kindHeader, clustering: part[1:], fragment: cell.Value}
	if len(purged.Value) > 0 {
		v.purged = purged.Value
	}
	return v, true, nil
}

func appendBlob(dst, value []byte) []byte {
	dst, _ = types.BlobType.AppendKey(dst, value, false) // all bytes are a blob
	return dst
}

// splitKey reads the two clustering columns of a hidden table. room is memory for them, or nil.
func splitKey(room, key []byte) (part []byte, at Position, err error) {
	var position []byte
	if part, room, key, err = types.BlobType.DecodeKeyInto(room, key, false); err == nil {
		position, _, _, err = types.BlobType.DecodeKeyInto(room, key, false)
	}
	if err != nil || len(part) == 0 || len(position) != positionBytes {
		return nil, at, fmt.Errorf("%w: the key of a row of a change log or history", row.ErrCorrupt)
	}
	return part, readPosition(position), nil
}

// versionsOf returns the mutation that adds a change's versions.
func versionsOf(m *row.Mutation, at Position, into row.StorageID) row.Mutation {
	out, position := row.Mutation{Storage: into, Token: m.Token, Key: m.Key}, appendBlob(nil, at.append(nil))
	if m.Header != nil {
		out.Rows = append(out.Rows, row.Entry{Clustering: rowKey(kindHeader, at), Fragment: blobCell(schema.LogValue, m.Header, at.Time)})
	}
	for _, e := range m.Rows {
		key := append(rowPrefix(e.Clustering), position...)
		out.Rows = append(out.Rows, row.Entry{Clustering: key, Fragment: blobCell(schema.LogValue, e.Fragment, at.Time)})
	}
	return out
}

// maxWrites bounds the partitions of one write to a hidden table.
var maxWrites = sizes.Vary("changes.maxWrites", 1024, 2)

// write writes mutations of hidden tables at QUORUM, in requests of a moderate size. It skips tables that are gone.
func (s *Service) write(ctx context.Context, mutations []row.Mutation) error {
	var parts []row.Mutation
	for i := range mutations {
		if message.WritesSomething(&mutations[i]) {
			parts = mutations[i].Split(parts)
		}
	}
	for len(parts) > 0 {
		r := &coordinator.WriteRequest{Level: consistency.Quorum, Kind: coordinator.WriteUnloggedBatch}
		for size := 0; len(parts) > 0 && len(r.Writes) < maxWrites; parts = parts[1:] {
			if size += parts[0].StoredSize(); size > limits.Part && len(r.Writes) > 0 {
				break
			}
			if t, ok := s.Cluster.View().Catalog.TableByStorage(parts[0].Storage); ok {
				r.Writes = append(r.Writes, coordinator.Write{Table: t, Mutation: parts[0]})
				r.Extra = transferTime(size)
			}
		}
		if err := coordinator.WriteAndWait(ctx, s.Write, r); err != nil {
			return err
		}
	}
	return nil
}

// index adds the versions of a stream's changes up to its watermark. It follows the append, because only that decides
// on a change's time.
func (p *publisher) index(ctx context.Context, r *round) error {
	log, to := r.table.Log, p.head.Watermark.Complete()
	from := max(p.indexed, log.Followed, Beginning(log).Time)
	if log.Keep == 0 || to <= from {
		return nil
	}
	for reader := (streamReader{stream: p.stream, through: EndOf(from), extra: r.extra}); ; reader.changes = nil {
		done := !p.head.Last.after(reader.through)
		if !done {
			if err := p.loadUnindexed(ctx, &reader, log); err != nil {
				return err
			}
			if err := p.addVersions(ctx, &reader); err != nil {
				return err
			}
		}
		reached := min(to, reader.through.Complete())
		if done = !p.head.Last.after(reader.through); done {
			reached = to
		}
		header := row.Header{Deletion: row.NoDeletion, Static: blobCell(schema.LogIndexed, nil, reached)}
		progress := row.Mutation{Storage: log.Storage, Token: r.token, Key: r.key, Header: header.Append(nil)}
		if err := p.s.write(ctx, []row.Mutation{progress}); err != nil {
			return err
		}
		if p.indexed = reached; done {
			return nil
		}
	}
}

// loadUnindexed reads the next page of a stream that has more changes. It steps over a gap from before a recorded loss,
// which would stop the history for good.
func (p *publisher) loadUnindexed(ctx context.Context, reader *streamReader, log *schema.ChangeLog) error {
	before := reader.through
	err := reader.load(ctx, p.s)
	if err == nil && reader.through == before {
		err = ErrGap
	}
	lost := earlier(EndOf(log.LostUpTo(p.stream.Index)), p.head.Watermark)
	if errors.Is(err, ErrGap) && lost.after(before) {
		reader.through, err = lost, nil
	}
	return err
}

func (p *publisher) addVersions(ctx context.Context, reader *streamReader) error {
	if err := p.s.await(ctx, rpc.Peer{}, reader.epoch); err != nil {
		return err
	}
	t := p.s.Cluster.View().TableOfLog(p.stream.Log)
	if t == nil {
		return ErrLogGone
	}
	var writes []row.Mutation
	var backdated backfills
	for _, c := range reader.changes {
		m, _, err := row.DecodeMutation(c.Mutation)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(t.Log.History, func(h schema.History) bool { return h.Base == m.Storage }); i >= 0 {
			writes = append(writes, versionsOf(&m, c.Position, t.Log.History[i].Changes))
		}
		if m.Admitted != 0 && m.Storage == t.Storage {
			backdated.add(c.Position, m)
		}
	}
	if err := p.s.write(ctx, writes); err != nil {
		return err
	}
	return backdated.recordPurges(ctx, p.s, t)
}

// upkeep is how far this node has come with a history's background work.
type upkeep struct {
	filled *row.Position // where the filling of the copy goes on
	aged   time.Time     // when the last search for old versions ended
	failed string        // the last error that was logged
}

// keepHistories fills new copies, moves old versions into them, and drops the histories of truncated tables.
func (s *Service) keepHistories(ctx context.Context) {
	states := map[row.StorageID]*upkeep{}
	step := func(ctx context.Context, run *background.Run) (failed error) {
		live := map[row.StorageID]*upkeep{}
		for _, t := range s.Cluster.View().Logged() {
			for _, h := range t.Log.History {
				u := cmp.Or(states[h.Copy], &upkeep{aged: time.Now()})
				live[h.Copy] = u
				err := s.keepHistory(ctx, t, h, u)
				if err == nil || ctx.Err() != nil {
					continue
				}
				if failed = fmt.Errorf("%s: %w", t.FullName(), err); err.Error() != u.failed {
					u.failed = err.Error()
					s.Logger.Info("the upkeep of a table's history is waiting", "keyspace", t.Keyspace, "table", t.Name, "why", err)
				}
			}
		}
		if states = live; len(live) > 0 {
			run.After(historyPause)
		}
		return failed
	}
	background.Loop(ctx, background.Job{Name: "table_history", AtStart: true, Wake: s.historiesChanged, Step: step})
}

func (s *Service) keepHistory(ctx context.Context, t *schema.Table, h schema.History, u *upkeep) (err error) {
	defer budget.Recover(&err, "keeping a table's history")
	first, err := s.openPartition(outbox.Stream{Log: t.Log.Storage})
	if err != nil {
		return nil
	}
	driver := first.publisher()
	drives := driver != nil && driver.ID == s.Self
	keep := time.Duration(t.Log.Keep) * time.Second
	cutoff := min(s.Steady(), s.Clock.Stamp()) - (keep + agingMargin).Microseconds()
	switch {
	case h.Since == 0:
		if h.Filler == s.Self {
			return s.fill(ctx, t, h, u)
		}
		filler, member := first.view.Ring.Node(h.Filler)
		if drives && !t.Log.Starting && (!member || first.view.Ring.Leader([]*vnodes.Node{filler, driver}, s.Cluster.Alive) != filler) {
			return s.Report(ctx, t, schema.LogChange{Claimed: h.Copy, Filler: s.Self})
		}
	case h.Until != 0 && h.Until < cutoff:
		if drives {
			return s.Report(ctx, t, schema.LogChange{Expired: h.Copy})
		}
	case time.Since(u.aged) >= min(keep/agingsPerRetention, maxAgingPause):
		defer func() { u.aged = time.Now() }()
		return s.age(ctx, t, h, cutoff)
	}
	return nil
}

// scan calls visit with the pages of a range at QUORUM. *after is where it goes on, also in a later call after an error.
func (s *Service) scan(ctx context.Context, t *schema.Table, span vnodes.Range, after **row.Position,
	visit func([]row.Mutation) error) error {
	for {
		spec := storeapi.ReadSpec{Storage: t.Storage, Range: span, After: *after, Now: s.Clock.Seconds(), ByteLimit: pageBytes}
		page, err := readPage(ctx, s.Coordinator, coordinator.ReadRequest{Level: consistency.Quorum, Table: t, Spec: spec})
		if err != nil {
			return err
		}
		partitions, stop, err := row.PageMutations(t.Storage, page)
		if err == nil {
			err = visit(partitions)
		}
		if err != nil {
			return err
		}
		if *after = stop.Clone(); stop == nil {
			return nil
		}
	}
}

var wholeRing = vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}

// fill copies a table. The scan sees all changes that have no versions, because those are published before it begins.
// It may see later ones too, so the history begins when it ends.
func (s *Service) fill(ctx context.Context, t *schema.Table, h schema.History, u *upkeep) error {
	settling, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	if err := s.Settle(settling, t.Log, s.Clock.Now()); err != nil {
		return err
	}
	err := s.scan(ctx, t, wholeRing, &u.filled, func(partitions []row.Mutation) error {
		if _, exists := s.Cluster.View().Catalog.TableByStorage(h.Copy); !exists {
			return errors.New("the history was turned off, or another node is filling it")
		}
		for i := range partitions {
			partitions[i].Storage = h.Copy
		}
		return s.write(ctx, partitions)
	})
	if err != nil {
		return err
	}
	return s.Report(ctx, t, schema.LogChange{Filled: h.Copy, Time: s.Clock.Now()})
}

// age moves the versions up to a time into the copy, in the ranges whose first live replica this node is.
func (s *Service) age(ctx context.Context, t *schema.Table, h schema.History, cutoff int64) error {
	view := s.Cluster.View()
	versions, ok := view.Catalog.TableByStorage(h.Changes)
	if !ok {
		return nil
	}
	place, _, _ := view.PlacementOf(versions)
	for _, r := range place.Ranges() {
		if leader := view.Ring.Leader(r.Replicas.Old, s.Cluster.Alive); leader == nil || leader.ID != s.Self {
			continue
		}
		var after *row.Position
		limit := agingLimit{s: s, table: t, history: h, cutoff: cutoff}
		err := s.scan(ctx, versions, r.Range, &after, func(partitions []row.Mutation) error {
			return s.ageVersions(ctx, h, partitions, &limit)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) ageVersions(ctx context.Context, h schema.History, partitions []row.Mutation, limit *agingLimit) error {
	var tombstone row.Builder
	tombstone.Delete(s.Clock.Now())
	deleted := tombstone.Append(nil)
	var copies, deletions []row.Mutation
	const versionCost = 10 * time.Microsecond // with its two writes
	var work sched.Estimate
	for _, p := range partitions {
		merged := row.Mutation{Storage: h.Copy, Token: p.Token, Key: p.Key}
		deletion := row.Mutation{Storage: h.Changes, Token: p.Token, Key: p.Key}
		for _, e := range p.Rows {
			v, ok, err := decodeVersion(e.Clustering, e.Fragment)
			if err == nil && ok {
				ok, err = limit.admits(ctx, &p, &v)
			}
			if err == nil && ok {
				err = v.mergeInto(&merged)
				deletion.Rows = append(deletion.Rows, row.Entry{Clustering: e.Clustering, Fragment: deleted})
			}
			if work.Add(ctx, versionCost); err != nil {
				return err
			}
		}
		copies, deletions = append(copies, merged), append(deletions, deletion)
	}
	if err := s.write(ctx, copies); err != nil {
		return err
	}
	return s.write(ctx, deletions)
}

// mergeInto adds the version to a mutation. REQUIRES: the versions of one row come one after the other.
func (v *version) mergeInto(m *row.Mutation) (err error) {
	switch last := len(m.Rows) - 1; {
	case v.header:
		m.Header, err = row.MergeHeaders(nil, m.Header, v.fragment)
	case last >= 0 && slices.Equal(m.Rows[last].Clustering, v.clustering):
		m.Rows[last].Fragment, err = row.Merge(nil, m.Rows[last].Fragment, v.fragment)
	default:
		m.Rows = append(m.Rows, row.Entry{Clustering: v.clustering, Fragment: v.fragment})
	}
	return err
}
