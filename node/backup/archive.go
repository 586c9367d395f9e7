package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// archiveVersion is that of the runs that this release writes.
	archiveVersion = 1
	// runLayout makes a run's name of its time.
	runLayout = "20060102T150405.000000Z"
)

// runsAtOnce is how many runs are loaded at a time.
var runsAtOnce = sizes.Vary("backup.runsAtOnce", 16, 1)

// run is what one command added to the archive of the change logs. It is stored after its files, and never changes.
//
//	logs/TIME.json    the run, in the envelope of a manifest
//	logs/TIME-LOG-N   | stream u16, big-endian | length uvarint | batch, as the cluster stores it | …
//
// Invariants:
//
//  1. A segment has every change of its log with a time after From, and up to the run's Time.
//  2. A segment's batches continue the hash chains of an earlier segment, unless the batches between have expired, or a
//     backup has started the archive again (continueLog).
//     Runs that overlap repeat batches, so commands need no lock.
//  3. The catalog has all columns of those changes that were not dropped by then.
type run struct {
	Version   int       `json:"version"`
	Time      int64     `json:"time"` // the cluster's, in microseconds
	ClusterID string    `json:"cluster_id"`
	Catalog   []byte    `json:"catalog"`
	Segments  []segment `json:"segments"`

	Sequences []*api.SequencePosition `json:"sequences,omitempty"` // see past_sequences.go

	catalog *schema.Catalog
}

// segment is one log's part of a run.
type segment struct {
	Log   string    `json:"log"`   // see logID
	From  int64     `json:"from"`  // 0: the log's beginning
	Since int64     `json:"since"` // From of the earliest segment that leads here without a gap
	Heads []string  `json:"heads"`
	Files []logFile `json:"files,omitempty"`
	// Deleted is a time by which the log was deleted. It is set only in the log's last segment, if all nodes were read.
	Deleted int64 `json:"deleted,omitempty"`

	heads []changes.Link
}

type logFile struct {
	Name   string `json:"name"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// logSpan places a backup in the change logs. The backup has all changes up to Begun, and none after Ended.
type logSpan struct {
	Begun int64    `json:"begun"`
	Ended int64    `json:"ended"`
	Logs  []string `json:"logs"` // those of which that holds; see logID
}

func runID(us int64) string { return time.UnixMicro(us).UTC().Format(runLayout) }

func (r *run) segment(log string) *segment {
	if i := slices.IndexFunc(r.Segments, func(s segment) bool { return s.Log == log }); i >= 0 {
		return &r.Segments[i]
	}
	return nil
}

// latest is the time up to which the run may have changes. A head can be ahead of the run's time.
func (r *run) latest() int64 {
	latest := r.Time
	for _, s := range r.Segments {
		for _, h := range s.heads {
			latest = max(latest, h.Last.Time)
		}
	}
	return latest
}

// runIDs lists the runs among the names in the folder logs, the oldest first.
func runIDs(names map[string]int64) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(names)) {
		id, isRun := strings.CutSuffix(strings.TrimPrefix(name, "logs/"), ".json")
		if _, err := time.Parse(runLayout, id); isRun && err == nil {
			list = append(list, id)
		}
	}
	return list
}

func runName(id string) string { return "logs/" + id + ".json" }

// loadRun returns nil if the run was pruned since it was listed. It does not decode the catalog.
func loadRun(ctx context.Context, s destination.Store, id string) (*run, error) {
	raw, err := destination.ReadAll(ctx, s, runName(id))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := &run{}
	if err := r.decode(raw); err != nil {
		return nil, fmt.Errorf("%s: %w", runName(id), err)
	}
	return r, nil
}

func (r *run) decode(raw []byte) (err error) {
	var e envelope
	if json.Unmarshal(raw, &e) != nil || fmt.Sprintf("%x", sha256.Sum256(e.Backup)) != e.SHA256 {
		return errors.New("the file is encrypted or damaged: pass --key-file, or move a damaged file away, which leaves a gap in the archive")
	}
	if err := json.Unmarshal(e.Backup, r); r.Version != archiveVersion || err != nil {
		return errors.Join(fmt.Errorf("the archive has format version %d, but this release reads version %d: use a newer nodedb",
			r.Version, archiveVersion), err)
	}
	for i := range r.Segments {
		s := &r.Segments[i]
		if s.heads, err = parseHeads(s.Heads, len(s.Heads)); err != nil {
			return err
		}
		for _, f := range s.Files {
			if !snapshot.IsName(f.Name) {
				return fmt.Errorf("%q is not a valid file name", f.Name)
			}
		}
	}
	return nil
}

// archive is all runs of a destination, the oldest first.
type archive struct {
	store destination.Store
	runs  []*run
}

func loadArchive(ctx context.Context, s destination.Store) (*archive, error) {
	names, err := s.List(ctx, "logs")
	if err != nil {
		return nil, err
	}
	list := runIDs(names)
	a := &archive{s, make([]*run, len(list))}
	var decoding sync.Mutex
	catalogs := map[[sha256.Size]byte]*schema.Catalog{} // most runs have the same
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(runsAtOnce)
	for i, id := range list {
		all.Go(func() error {
			r, err := loadRun(ctx, s, id)
			if r == nil {
				return err
			}
			sum := sha256.Sum256(r.Catalog)
			decoding.Lock()
			defer decoding.Unlock()
			if catalogs[sum] == nil {
				catalogs[sum], err = decodeCatalog(r.Catalog)
			}
			r.Catalog, r.catalog, a.runs[i] = nil, catalogs[sum], r
			return err
		})
	}
	err = all.Wait()
	a.runs = slices.DeleteFunc(a.runs, func(r *run) bool { return r == nil })
	return a, err
}

// reach returns the time up to which the archive has all changes of a log after another time, or that time.
func (a *archive) reach(log string, from int64) int64 {
	for _, r := range a.runs {
		if s := r.segment(log); s != nil && s.From <= from {
			from = max(from, r.Time)
		}
	}
	return from
}

// read calls visit with batches of a table's log, which include all changes after from and up to to. It checks their
// hash chains, and returns where those end. REQUIRES: to <= a.reach(logID(t), from).
func (a *archive) read(ctx context.Context, t *schema.Table, from, to int64, m *meter, visit func(stream int, b *changes.Block) error) ([]chain, error) {
	chains := make([]chain, t.Log.Streams)
	for i := range chains {
		chains[i].stream = i
	}
	// What a chain skips at its start counts as expired if it is not after from.
	check := func(broken *chainBreak) error {
		if broken == nil || broken.kind == logExpired {
			return nil
		}
		return fmt.Errorf("the archived change log of %s is damaged: %w", t.FullName(), broken)
	}
	add := func(stream int, stored []byte) error {
		b, err := changes.DecodeBlock(stored)
		if err != nil || stream >= len(chains) {
			return fmt.Errorf("the archived change log of %s has a batch that cannot be read", t.FullName())
		}
		if c := &chains[stream]; b.End.Last.Compare(c.end.Last) > 0 { // or an overlapping run had it
			_, broken := c.add(b.End.Last, stored, from)
			return errors.Join(check(broken), visit(stream, &b))
		}
		return nil
	}
	reached := from
	for _, r := range a.runs {
		s := r.segment(logID(t))
		if s == nil || s.From > reached || r.latest() <= from {
			continue
		}
		for _, f := range s.Files {
			if err := errors.Join(f.each(ctx, a.store, add), m.pass(ctx, int(f.Bytes))); err != nil {
				return nil, err
			}
		}
		for i, head := range s.heads[:min(len(s.heads), len(chains))] {
			if head.Last.Compare(chains[i].end.Last) >= 0 {
				if err := check(chains[i].reach(head, from)); err != nil {
					return nil, err
				}
			}
		}
		if reached = max(reached, r.Time); reached >= to {
			break
		}
	}
	return chains, nil
}

func appendBatch(file []byte, stream int, stored []byte) []byte {
	file = binary.AppendUvarint(binary.BigEndian.AppendUint16(file, uint16(stream)), uint64(len(stored)))
	return append(file, stored...)
}

// each reads the file, compares its checksum, and calls visit with its batches.
func (f *logFile) each(ctx context.Context, s destination.Store, visit func(stream int, stored []byte) error) error {
	name := "logs/" + f.Name
	raw, err := destination.ReadAll(ctx, s, name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the archive of the change logs is incomplete: %s is missing", name)
	}
	if err != nil {
		return err
	}
	if fmt.Sprintf("%x", sha256.Sum256(raw)) != f.SHA256 {
		return fmt.Errorf("%s is damaged: checksum mismatch", name)
	}
	for len(raw) > 0 {
		size, n := binary.Uvarint(raw[min(2, len(raw)):])
		if n <= 0 || size > uint64(len(raw)-2-n) {
			return fmt.Errorf("%s is damaged: a batch is truncated", name)
		}
		end := 2 + n + int(size)
		if err := visit(int(binary.BigEndian.Uint16(raw)), raw[2+n:end]); err != nil {
			return err
		}
		raw = raw[end:]
	}
	return nil
}

// earliestNeeded is a time after which are all changes that a restore may replay on a backup with this ID.
func earliestNeeded(id string) int64 {
	at, _ := time.Parse(idLayout, id) // the zero time keeps everything
	return at.Add(-clockSlack).UnixMicro()
}

// pruneArchive deletes the runs from before all backups that are kept or being taken. The newest run stays, because
// the next one continues it.
func pruneArchive(ctx context.Context, s destination.Store, kept []*manifest, running []claim) error {
	names, err := s.List(ctx, "logs")
	list := runIDs(names)
	if err != nil || len(list) == 0 || len(kept) == 0 {
		return err
	}
	var needs []int64
	for _, m := range kept {
		if m.Logs != nil {
			needs = append(needs, m.Logs.Begun)
		} else {
			needs = append(needs, earliestNeeded(m.ID))
		}
	}
	for _, c := range running {
		if c.Backup != "" {
			needs = append(needs, earliestNeeded(c.Backup))
		}
	}
	for len(list) > 1 {
		r, err := loadRun(ctx, s, list[0])
		if err != nil {
			return err
		}
		if r != nil && r.latest() >= slices.Min(needs) {
			break
		}
		if err := s.Remove(ctx, runName(list[0])); err != nil {
			return err
		}
		list = list[1:]
	}
	first := "logs/" + min(list[0], runID(slices.Min(needs)))
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if name < first && !strings.HasSuffix(name, ".json") { // also what killed commands have left
			if err := s.Remove(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}
