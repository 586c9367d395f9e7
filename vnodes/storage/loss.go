package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A span that was cut out is a system entry until it is regained:
//
//	lost/STORAGE/FIRST/LAST | one of the values below, u8 |
//
// Releases before 0.7.0 write spanAccepted, and ignore the value. Release 0.7.0 drops the sound rows of a span with that
// value, and takes lossAccepted for lossUnaccepted. So a node that goes back to it keeps them.
const (
	lostPrefix = "lost/"
	lostName   = lostPrefix + "%d/%d/%d"

	spanAccepted   = 1 // it now means lossAccepted
	lossUnaccepted = 2
	lossAccepted   = 3 // the span is served again even if no replica can supply its rows
)

var errCutAgain = errors.New("storage: further damage was cut out during the rebuild")

func (s Span) name() string { return fmt.Sprintf(lostName, s.Storage, s.First, s.Last) }

// Loss is what a store lacks at one moment. Each Loss leads to the next, so a read or a pin that keeps the Loss of its
// beginning can tell at its end whether its rows were missing at any time since. That takes no lock.
type Loss struct {
	Spans []Span

	cut      []Span // the spans whose cut began this Loss
	salvaged bool   // all readable rows of Spans are back in the store, or withheld (salvage.go)
	next     atomic.Pointer[Loss]

	suspended map[row.StorageID]Suspension // see Suspend
}

// Integrity finds damaged files (scrub.go, suspects.go), cuts their spans out (cutout.go), salvages the readable rows
// (salvage.go), and records each span as lost until it is regained.
type Integrity struct {
	part
	store  healedStore
	series *seriesTables
	blobs  *blobs
	seals  *seals

	rechecks rechecks

	// mu is held during a cut, and while a span is regained. It is taken before all other locks.
	mu         sync.Mutex
	now        atomic.Pointer[Loss] // the end of the list of Loss values
	changed    chan struct{}        // signals a cut, capacity 1
	salvageDir string               // Options.SalvageDir
	offline    bool                 // the store was opened to be scrubbed

	releaseBytes int // tests lower it
}

// healedStore is what Integrity requires of the engine.
type healedStore interface {
	GetSystem(key string) ([]byte, error)
	PutSystem(pairs ...storeapi.Pair) error
	ScanSystem(prefix string, f func(key string, value []byte) bool) error
	ScanSystemRange(start, end string, f func(key string, value []byte) bool) error
	ApplySystem(pairs []storeapi.Pair, done func(error))
	Sync() error
	Flush(ctx context.Context) error
	checkpoint(dir string, parts []Span) error
	rebuildIndex(id row.StorageID) error
}

func (in *Integrity) init(core *engineCore, store healedStore, series *seriesTables, blobs *blobs, seals *seals, o *Options) {
	in.engineCore, in.store, in.series, in.blobs, in.seals = core, store, series, blobs, seals
	in.salvageDir, in.offline, in.changed = o.SalvageDir, o.scrubbing, make(chan struct{}, 1)
	in.releaseBytes = releaseBytes
	in.now.Store(&Loss{})
}

// publish requires mu.
func (in *Integrity) publish(next *Loss) {
	next.suspended = in.rechecks.suspended
	in.now.Load().next.Store(next)
	in.now.Store(next)
}

// cutSince returns the spans that were cut after this Loss began.
func (l *Loss) cutSince() (spans []Span) {
	for l = l.next.Load(); l != nil; l = l.next.Load() {
		spans = append(spans, l.cut...)
	}
	return spans
}

func (l *Loss) includes(part Span) bool {
	return slices.ContainsFunc(l.Spans, func(s Span) bool { return s.includes(part) })
}

// concerns reports whether a table has had lost spans at any time since this Loss began.
func (l *Loss) concerns(id row.StorageID) bool {
	return slices.ContainsFunc(slices.Concat(l.Spans, l.cutSince()), wholeTable(id).includes)
}

// checkWhole returns ErrLost if a read may have missed rows. since is the Loss from before the read. page is its result,
// or nil if there is none.
func (e *engineCore) checkWhole(since *Loss, spec *storeapi.ReadSpec, page []byte) error {
	if since.suspends(spec) {
		return storeapi.ErrLost
	}
	if len(since.Spans) == 0 && since.next.Load() == nil {
		return nil
	}
	missing := since.cutSince()
	if !spec.Remains || !since.salvaged {
		missing = append(missing, since.Spans...)
	}
	indexes := e.tables.Load().indexes
	for _, s := range missing {
		if x := indexes[s.Storage]; x != nil && x.mayServe(spec) || s.Meets(spec) && s.Meets(covered(spec, page)) {
			return storeapi.ErrLost
		}
	}
	return nil
}

// ifWhole returns the result of a read that passes checkWhole.
func (e *engineCore) ifWhole(since *Loss, spec *storeapi.ReadSpec, page []byte, err error) ([]byte, error) {
	if lost := e.checkWhole(since, spec, page); lost != nil {
		return nil, lost
	}
	return page, err
}

func (x *index) mayServe(spec *storeapi.ReadSpec) bool {
	return x.ID == spec.Storage || x.Table == spec.Storage && (spec.Match != nil || spec.Nearest != nil)
}

// covered narrows a scan to the tokens that one of its pages covers. Replicas that are damaged in different places can
// then each serve the rest of the scan.
func covered(spec *storeapi.ReadSpec, page []byte) *storeapi.ReadSpec {
	inTokenOrder := spec.Key == nil && spec.Among == nil && spec.Nearest == nil && !spec.Descending()
	if !inTokenOrder || page == nil || spec.Range.Start >= spec.Range.End {
		return spec
	}
	var r row.PageReader
	r.Reset(page)
	for event := row.PagePartition; event != row.PageEnd; {
		var err error
		if event, err = r.Next(); err != nil {
			return spec
		}
	}
	part := &storeapi.ReadSpec{Storage: spec.Storage, Range: spec.Range}
	if after := spec.After; after != nil && after.Token > vnodes.MinToken {
		part.Range.Start = max(part.Range.Start, after.Token-1)
	}
	if stop := r.Stop(); stop != nil {
		part.Range.End = min(part.Range.End, stop.Token)
	}
	return part
}

// loadLoss makes reads refuse the stored spans. A store that is only inspected shows whatever it has.
func (in *Integrity) loadLoss(o *Options) error {
	if o.Still {
		return nil
	}
	spans, err := in.Lost()
	in.now.Store(&Loss{Spans: spans})
	return err
}

// Loss returns what the store lacks now.
func (in *Integrity) Loss() *Loss { return in.now.Load() }

// LossChanged signals that spans were cut out. It has one receiver.
func (in *Integrity) LossChanged() <-chan struct{} { return in.changed }

// Lost reads the spans that CutOutDamage has recorded, and that are not regained.
func (in *Integrity) Lost() (spans []Span, err error) {
	scan := in.store.ScanSystem(lostPrefix, func(name string, _ []byte) bool {
		var s Span
		_, err = fmt.Sscanf(name, lostName, &s.Storage, &s.First, &s.Last)
		spans = append(spans, s)
		return err == nil
	})
	return spans, errors.Join(scan, err)
}

// recordLoss makes reads refuse some spans, also after a restart. REQUIRES: Integrity.mu.
func (in *Integrity) recordLoss(spans []Span) error {
	next := &Loss{Spans: slices.Clone(in.Loss().Spans), cut: spans}
	b := in.db.NewBatch()
	for _, s := range spans {
		if !slices.Contains(next.Spans, s) {
			next.Spans = append(next.Spans, s)
		}
		_ = b.Set(keys.AppendSystem(nil, keys.SpaceSystem, s.name()), []byte{lossUnaccepted}, nil) // fails only if indexed
		_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, indexName(s.Storage)), nil)
	}
	in.publish(next)
	return in.rewrite(b)
}

// AcceptLoss records that the spans which are lost now may be served again even if no replica can supply their rows.
func (in *Integrity) AcceptLoss() error {
	var pairs []storeapi.Pair
	for _, s := range in.Loss().Spans {
		pairs = append(pairs, storeapi.Pair{Key: s.name(), Value: []byte{lossAccepted}})
	}
	if len(pairs) == 0 {
		return nil
	}
	return in.store.PutSystem(pairs...)
}

// LossAccepted reports whether AcceptLoss covers a span.
func (in *Integrity) LossAccepted(s Span) bool {
	value, _ := in.store.GetSystem(s.name()) // after an error, nothing is given up
	return slices.Equal(value, []byte{lossAccepted}) || slices.Equal(value, []byte{spanAccepted})
}

// Regained syncs the rows of a span, which were all written after a Loss began, and serves them again. The span of an
// index needs no rows: the index is built again.
func (in *Integrity) Regained(since *Loss, s Span) error {
	if err := in.enter(); err != nil {
		return err
	}
	defer in.leave()
	in.mu.Lock()
	defer in.mu.Unlock()
	if slices.Contains(since.cutSince(), s) {
		return errCutAgain
	}
	if err := in.store.rebuildIndex(s.Storage); err != nil {
		return err
	}
	if err := in.store.PutSystem(storeapi.Pair{Key: s.name()}); err != nil {
		return err
	}
	now := in.Loss()
	rest := slices.DeleteFunc(slices.Clone(now.Spans), func(o Span) bool { return o == s })
	in.publish(&Loss{Spans: rest, salvaged: now.salvaged})
	return nil
}

// rebuildIndex starts the build of an index from the beginning. It ignores the ids of tables.
func (e *Engine) rebuildIndex(id row.StorageID) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.tables.Load()
	x := old.indexes[id]
	if x == nil {
		return nil
	}
	x.gone.Store(true) // a build that is under way stores no further progress
	b := e.db.NewBatch()
	_ = b.Delete(keys.AppendSystem(nil, keys.SpaceEngine, indexName(id)), nil) // fails only for indexed batches
	if err := e.rewrite(b); err != nil {
		return err
	}
	next, change := *old, &TableChange{Tables: map[row.StorageID]TableKind{x.Table: OnDisk}}
	former := old.indexesOf(change)
	for _, each := range former {
		change.Indexes = append(change.Indexes, each.Index)
	}
	if err := e.Indexes.setTables(old, &next, change, former); err != nil {
		return err
	}
	e.tables.Store(&next)
	background.Signal(e.Indexes.look)
	e.Vectors.Wake()
	return nil
}
