package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Span is the tokens First to Last, both included, of a table or an index.
type Span struct {
	Storage     row.StorageID
	First, Last vnodes.Token
}

// spansOf gives the whole tokens from one key to another, without the system key space. Of a series table it gives all
// tokens: its keys are ordered by window first, and its log not by token at all.
func (e *Engine) spansOf(first, last []byte) (spans []Span) {
	token := func(key []byte) vnodes.Token {
		var padded [fixedBytes]byte
		copy(padded[:], key)
		return vnodes.Token(binary.BigEndian.Uint64(padded[storageBytes:]) ^ signBit)
	}
	for id := max(1, tableOf(first)); id <= tableOf(last); id++ {
		s := Span{id, vnodes.MinToken, vnodes.MaxToken}
		if id == tableOf(first) && !e.IsSeries(id) {
			s.First = token(first)
		}
		if id == tableOf(last) && !e.IsSeries(id) {
			s.Last = token(last)
		}
		spans = append(spans, s)
	}
	return spans
}

func (s Span) keys() (r pebble.KeyRange) {
	r.Start, r.End = tableSpan(s.Storage)
	if s.First != vnodes.MinToken {
		r.Start = appendToken(nil, s.Storage, s.First)
	}
	if s.Last != vnodes.MaxToken {
		r.End = appendToken(nil, s.Storage, s.Last+1)
	}
	return r
}

// Within gives the ranges, none of which wraps, that a span has in common with one.
func (s Span) Within(r vnodes.Range) (common []vnodes.Range) {
	for _, part := range unwrap(r) {
		if first, last := max(s.First, part.Start+1), min(s.Last, part.End); first <= last {
			part, _ = part.Overlap(vnodes.Range{Start: first - 1, End: last})
			common = append(common, part)
		}
	}
	return common
}

// Meets reports whether a read asks for anything of a span.
func (s Span) Meets(spec *ReadSpec) bool {
	if spec.Among != nil {
		return spec.Base == s.Storage && slices.ContainsFunc(spec.Among, func(r vnodes.Range) bool { return len(s.Within(r)) > 0 })
	}
	if spec.Key != nil {
		return spec.Storage == s.Storage && s.First <= spec.Token && spec.Token <= s.Last
	}
	return spec.Storage == s.Storage && len(s.Within(spec.Range)) > 0
}

// A span that was cut out is a system entry until it is back; its value is the version, 1:
//
//	lost/STORAGE/FIRST/LAST
const (
	lostPrefix = "lost/"
	lostName   = lostPrefix + "%d/%d/%d"
)

func (s Span) name() string { return fmt.Sprintf(lostName, s.Storage, s.First, s.Last) }

// Lost gives the spans that CutOutDamage cut out, and that are not Regained. Nobody may be shown what is here of them.
func (e *Engine) Lost() (spans []Span, err error) {
	scan := e.ScanSystem(lostPrefix, func(name string, _ []byte) bool {
		var s Span
		_, err = fmt.Sscanf(name, lostName, &s.Storage, &s.First, &s.Last)
		spans = append(spans, s)
		return err == nil
	})
	return spans, errors.Join(scan, err)
}

// Regained notes that a span's rows are back, and syncs them.
func (e *Engine) Regained(s Span) error { return e.PutSystem(Pair{Key: s.name()}) }

// CutOutDamage cuts out what can't be read, and writes the rest of the damaged files anew. It cuts through all files: what an unreadable deletion covers goes with it. Indexes that lose
// entries are built again. If it is interrupted, the next scrub finds the same. REQUIRES: OpenToScrub.
func (e *Engine) CutOutDamage(ctx context.Context, damage []Damage) error {
	var spans []Span
	var cuts []pebble.KeyRange
	for _, d := range damage {
		if d.System {
			return fmt.Errorf("%w: %s held this node's identity or votes, which no other node can restore", ErrCorrupt, d.File)
		}
		spans, cuts = append(spans, d.Spans...), append(cuts, d.cuts()...)
	}
	b := e.db.NewBatch()
	for _, s := range spans {
		_ = b.Set(appendSystemKey(nil, spaceSystem, s.name()), []byte{1}, nil) // batches that are not indexed take anything
		_ = b.Delete(appendSystemKey(nil, spaceEngine, indexName(s.Storage)), nil)
	}
	if err := e.rewrite(b); err != nil {
		return err
	}
	e.cuts.Add(1)
	for _, cut := range joined(cuts) {
		if err := e.db.Excise(ctx, cut); err != nil {
			return fmt.Errorf("storage: remove damaged data: %w", err)
		}
	}
	if err := e.series.cutOtherAreas(damage); err != nil {
		return e.verdict(err)
	}
	files, err := e.files()
	for i := 0; err == nil && i < len(files); i++ {
		if slices.ContainsFunc(damage, func(d Damage) bool { return e.fs.PathBase(d.File) == e.fs.PathBase(e.pathOf(&files[i])) }) {
			err = e.renew(ctx, &files[i])
		}
	}
	if err == nil {
		err = e.blobs.abandon(ctx, damage)
	}
	return e.verdict(err)
}

// cuts returns the keys that have to go before anything else can be read.
func (d *Damage) cuts() (cuts []pebble.KeyRange) {
	if d.inArea != nil {
		return []pebble.KeyRange{*d.inArea}
	}
	for _, s := range d.Spans {
		cuts = append(cuts, s.keys())
	}
	return cuts
}

// joined makes one of cuts that touch: a cut reads the blocks at its ends, which may be another's damage.
func joined(all []pebble.KeyRange) (cuts []pebble.KeyRange) {
	slices.SortFunc(all, func(a, b pebble.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
	for _, r := range all {
		switch n := len(cuts) - 1; {
		case n < 0 || bytes.Compare(cuts[n].End, r.Start) < 0:
			cuts = append(cuts, r)
		case bytes.Compare(cuts[n].End, r.End) < 0:
			cuts[n].End = r.End
		}
	}
	return cuts
}

// renew has a file written anew. Pebble compacts none that nothing lies above, so its first key is written again as it is.
func (e *engineCore) renew(ctx context.Context, f *pebble.SSTableInfo) error {
	key := f.Smallest.UserKey
	it, err := e.db.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: append(bytes.Clone(key), 0)})
	if err != nil {
		return err
	}
	b := e.db.NewBatch()
	if it.First() {
		_ = b.Set(key, it.Value(), nil)
	} else {
		_ = b.Delete(key, nil)
	}
	if err := it.Close(); err != nil {
		return errors.Join(err, b.Close())
	}
	if err := e.rewrite(b); err != nil {
		return err
	}
	return e.db.Compact(ctx, key, append(bytes.Clone(f.Largest.UserKey), 0), false)
}
