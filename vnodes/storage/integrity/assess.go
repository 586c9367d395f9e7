package integrity

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// This file finds what the damage of an SSTable has destroyed, and what has to be cut out with it.

// assess completes the Damage of an SSTable that fails its checksums.
func (in *Integrity) assess(ctx context.Context, d *Damage) error {
	var readable lostspan.Contents
	remains, err := in.eachReadable(ctx, d.table, func(e direct.Entry) { readable.Add(e.Key.UserKey) })
	if err != nil {
		return err
	}
	all := direct.Gap{First: d.table.Smallest.UserKey, Last: d.table.Largest.UserKey}
	written, listed := lostspan.DecodeContents(remains.Properties[lostspan.ContentsProperty])
	incomplete := slices.DeleteFunc(slices.Clone(written), func(t lostspan.TableContents) bool { return slices.Contains(readable, t) })
	d.gaps, d.filter = gapsWithin(remains.Gaps, all), remains.Filter
	for _, gap := range d.gaps {
		spans := in.SpansOf(gap.First, gap.Last)
		if listed {
			spans = in.restrict(spans, incomplete)
		}
		d.Missing = append(d.Missing, spans...)
	}
	if !remains.DeletionsKnown {
		d.entries, d.filter = new(d.hole()), nil
		in.loseKeys(d, all)
	} else if !remains.Indexed {
		in.planCut(d, all)
	} else if len(d.gaps) > 0 {
		around := direct.Gap{First: d.gaps[0].First, Last: d.gaps[len(d.gaps)-1].Last}
		if in.planCut(d, around); listed && len(d.Spans) > 1 && !d.table.Virtual && direct.Enabled() {
			d.spare(in.restrict(d.Spans, written), around.Last, remains.Deletions)
		}
	}
	if d.Missing = slices.Compact(d.Missing); d.inArea != nil && len(d.Missing) > 0 {
		d.Missing = d.Spans
	}
	return nil
}

// gapsWithin returns the gaps of a file that concern an SSTable. A virtual SSTable has only a part of its file.
func gapsWithin(gaps []direct.Gap, bounds direct.Gap) (within []direct.Gap) {
	for _, gap := range gaps {
		if bytes.Compare(gap.First, bounds.First) < 0 {
			gap.First = bounds.First
		}
		if gap.Last == nil || bytes.Compare(gap.Last, bounds.Last) > 0 {
			gap.Last = bounds.Last
		}
		if bytes.Compare(gap.First, gap.Last) <= 0 {
			within = append(within, gap)
		}
	}
	return within
}

// planCut has the tokens of some keys cut out.
func (in *Integrity) planCut(d *Damage, gap direct.Gap) {
	d.Spans, d.System = in.SpansOf(gap.First, gap.Last), keys.TableOf(gap.First) == 0
	in.narrowToSeries(d, gap.First, gap.Last)
}

// loseKeys is planCut for keys of which any may have lost an entry.
func (in *Integrity) loseKeys(d *Damage, keys direct.Gap) {
	in.planCut(d, keys)
	d.Missing, d.gaps = d.Spans, []direct.Gap{keys}
}

// restrict returns the parts of some spans in which an SSTable has entries.
func (in *Integrity) restrict(spans []lostspan.Span, to lostspan.Contents) (parts []lostspan.Span) {
	for _, s := range spans {
		i := slices.IndexFunc(to, func(t lostspan.TableContents) bool { return t.Storage == s.Storage })
		if i >= 0 && !in.Series.Has(s.Storage) {
			s.First, s.Last = max(s.First, to[i].First), min(s.Last, to[i].Last)
		}
		if i >= 0 && s.First <= s.Last {
			parts = append(parts, s)
		}
	}
	return parts
}

// sparingCut removes a damaged block that several tables share, and spares the tables between them.
//
// If Pebble 2.1.7 can't read the block at which an excise splits a file, it drops that side of the file. So the fence is
// excised first, which splits the file at a sound block behind the damage. All that the other excises can drop then lies
// within the spans.
type sparingCut struct {
	spans []lostspan.Span
	fence pebble.KeyRange
}

// spare plans a sparingCut, unless a range deletion would keep the damaged part of the file in use. last is the first
// sound key behind the damage.
func (d *Damage) spare(spans []lostspan.Span, last []byte, deletions []sstable.Span) {
	start, end := d.Spans[0].Keys().Start, d.Spans[len(d.Spans)-1].Keys().End
	if !slices.ContainsFunc(deletions, func(s sstable.Span) bool { return touch(pebble.KeyRange{Start: s.Start, End: s.End}, start, end) }) {
		d.sparing = &sparingCut{spans, pebble.KeyRange{Start: keys.ImmediateSuccessor(nil, last[:keys.Split(last)]), End: end}}
	}
}

// touch reports whether a range overlaps or adjoins the keys from start to end.
func touch(r pebble.KeyRange, start, end []byte) bool {
	return bytes.Compare(r.Start, end) <= 0 && bytes.Compare(start, r.End) <= 0
}

// withSparingCuts returns the damage with the spans that are really cut. Damage that touches other damage spares
// nothing, because its excises would split the other file at a damaged block.
func withSparingCuts(damage []Damage) []Damage {
	planned := slices.Clone(damage)
	for i, d := range damage {
		if d.sparing == nil {
			continue
		}
		own, others := cutsOf(damage[i : i+1])[0], cutsOf(slices.Concat(damage[:i], damage[i+1:]))
		if slices.ContainsFunc(others, func(r pebble.KeyRange) bool { return touch(r, own.Start, own.End) }) {
			planned[i].sparing = nil
		} else {
			planned[i].Spans = d.sparing.spans
		}
	}
	return planned
}

// possibleCuts returns the keys that may be excised for some damage, whether or not its cuts spare tables.
func possibleCuts(damage []Damage) []pebble.KeyRange {
	cuts := cutsOf(damage)
	for _, d := range damage {
		if d.sparing != nil {
			cuts = append(append(cuts, d.sparing.fence), cutsOf([]Damage{{Spans: d.sparing.spans}})...)
		}
	}
	return cuts
}
