// Package integrity finds damage in a store, cuts it out, and salvages what is readable. Start reading at Integrity.
package integrity

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storage/seriesstore"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Integrity finds damaged files (scrub.go, core/suspects.go), cuts their spans out (cutout.go), salvages the readable rows
// (salvage.go), and records each span as lost until it is regained.
type Integrity struct {
	*core.Store

	rechecks rechecks

	// mu is held during a cut, and while a span is regained. It is taken before all other locks.
	mu sync.Mutex
	// bounds are the first keys and the ends of the SSTables that are being cut, ascending.
	bounds      atomic.Pointer[[][]byte]
	openRemains remainsOpener
	changed     chan struct{} // signals a cut, capacity 1
	salvageDir  string        // Options.SalvageDir
	Offline     bool          // the store was opened to be scrubbed

	releaseBytes int // tests lower it
}

// remainsOpener opens the checkpoint of a cut for reads. It passes the damage of rows to found, before it is forgotten.
type remainsOpener func(
	ctx context.Context, fs disk.FS, dir string, tables []row.StorageID, definitions map[row.StorageID]series.Definition,
	needed EntryFilter, found func([]Damage) error,
) (*core.Store, error)

func (in *Integrity) Init(s *core.Store, o *core.Options, open remainsOpener) {
	in.Store, in.openRemains, in.releaseBytes = s, open, releaseBytes
	in.salvageDir, in.Offline, in.changed = o.SalvageDir, o.Scrubbing, make(chan struct{}, 1)
}

// publish requires mu.
func (in *Integrity) publish(next *lostspan.Loss) {
	next.Suspended = in.rechecks.suspended
	in.PublishLoss(next)
}

var errCutAgain = errors.New("storage: further damage was cut out during the rebuild")

// LossChanged signals that spans were cut out. It has one receiver.
func (in *Integrity) LossChanged() <-chan struct{} { return in.changed }

// recordLoss makes reads refuse some spans, also after a restart. REQUIRES: Integrity.mu.
func (in *Integrity) recordLoss(spans []lostspan.Span) error {
	next := &lostspan.Loss{Spans: slices.Clone(in.Loss().Spans), Cut: spans}
	b := in.DB.NewBatch()
	for _, s := range spans {
		if !slices.Contains(next.Spans, s) {
			next.Spans = append(next.Spans, s)
		}
		_ = b.Set(keys.AppendSystem(nil, keys.SpaceSystem, s.Name()), []byte{lostspan.LossUnaccepted}, nil) // fails only if indexed
		_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, core.IndexName(s.Storage)), nil)
	}
	in.publish(next)
	return in.Rewrite(b)
}

// AcceptLoss records that the spans which are lost now may be served again even if no replica can supply their rows.
func (in *Integrity) AcceptLoss() error {
	var pairs []storeapi.Pair
	for _, s := range in.Loss().Spans {
		pairs = append(pairs, storeapi.Pair{Key: s.Name(), Value: []byte{lostspan.LossAccepted}})
	}
	if len(pairs) == 0 {
		return nil
	}
	return in.PutSystem(pairs...)
}

// LossAccepted reports whether AcceptLoss covers a span.
func (in *Integrity) LossAccepted(s lostspan.Span) bool {
	value, _ := in.GetSystem(s.Name()) // after an error, nothing is given up
	return slices.Equal(value, []byte{lostspan.LossAccepted}) || slices.Equal(value, []byte{lostspan.SpanAccepted})
}

// Regained syncs the rows of a span, which were all written after a Loss began, and serves them again. The span of an
// index needs no rows: the index is built again.
func (in *Integrity) Regained(since *lostspan.Loss, s lostspan.Span) error {
	if err := in.Enter(); err != nil {
		return err
	}
	defer in.Leave()
	in.mu.Lock()
	defer in.mu.Unlock()
	if slices.Contains(since.CutSince(), s) {
		return errCutAgain
	}
	if err := in.RebuildIndex(s.Storage); err != nil {
		return err
	}
	if err := in.PutSystem(storeapi.Pair{Key: s.Name()}); err != nil {
		return err
	}
	now := in.Loss()
	rest := slices.DeleteFunc(slices.Clone(now.Spans), func(o lostspan.Span) bool { return o == s })
	in.publish(&lostspan.Loss{Spans: rest, Salvaged: now.Salvaged})
	return nil
}

// Suspect has the next Examine verify the SSTable or blob file with the base name of a path. It does not block.
func (in *Integrity) Suspect(path string) { in.Suspects.Report(path, false) }

// Suspected signals that Examine has something new to verify. It has one receiver.
func (in *Integrity) Suspected() <-chan struct{} { return in.Suspects.Added }

// CopyEntries keeps a second copy of the system entries with some prefixes, from which Rescue restores them. Each change
// of them then costs a further sync, also in later processes. Only PutSystem may write them.
//
// REQUIRES: no release before 0.8.0 will write to the store again. It would not maintain the copy.
func (in *Integrity) CopyEntries(prefixes ...string) error {
	if err := in.Enter(); err != nil {
		return err
	}
	defer in.Leave()
	ranges := []pebble.KeyRange{keys.EntriesWith(keys.SpaceEngine, seriesstore.DefinitionPrefix)}
	for _, prefix := range append([]string{cutPrefix, lostspan.Prefix, recheckPrefix}, prefixes...) {
		ranges = append(ranges, keys.EntriesWith(keys.SpaceSystem, prefix))
	}
	return in.Copied.Keep(ranges)
}

// Flushed is a flush that precedes a checkpoint.
type Flushed struct {
	in   *Integrity
	loss *lostspan.Loss
}

// FlushForCheckpoint is Flush, and notes which spans are being healed.
func (in *Integrity) FlushForCheckpoint(ctx context.Context) (Flushed, error) {
	f := Flushed{in, in.Loss()}
	return f, in.Flush(ctx)
}

// Lost returns the spans of some tables that a checkpoint may lack, if it was made between the flush and this call.
// That includes spans that were regained meanwhile, because their rows may be only in a memtable.
func (f Flushed) Lost(tables []row.StorageID) []lostspan.Span {
	f.in.mu.Lock() // a cut may record further spans at its end
	defer f.in.mu.Unlock()
	lost := slices.Concat(f.loss.Spans, f.loss.CutSince())
	return slices.DeleteFunc(lost, func(s lostspan.Span) bool { return !slices.Contains(tables, s.Storage) })
}
