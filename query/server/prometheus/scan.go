package prometheus

import (
	"cmp"
	"context"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// selection is the points of some series in a period.
type selection struct {
	matchers   []*labels.Matcher
	key        []byte // of the only series; nil: the matchers decide
	start, end int64  // milliseconds, inclusive
	// With a step, only the first width milliseconds of each count. The steps begin at origin, which is not after start.
	origin, step, width int64
	most                int            // points of each series are enough; 0: all are wanted
	floats              *schema.Column // if not nil, points that have only this column may come as samples
}

// point is a live row, or stands for some samples. It aliases a page.
type point struct {
	key   []byte
	first bool  // the point before it was of another series
	at    int64 // milliseconds
	cells row.Index
	// samples, if not nil, are in place of the cells, in the form of row.PageSamples. Then at is the time of the last one.
	samples []byte
}

func (p *point) count() int { return max(1, len(p.samples)/row.SampleBytes) }

// cut leaves at most so many samples.
func (p *point) cut(most int) {
	if p.samples != nil {
		p.samples = p.samples[:min(p.count(), most)*row.SampleBytes]
		p.at = int64(binary.LittleEndian.Uint64(p.samples[len(p.samples)-row.SampleBytes:]))
	}
}

// value returns a column's cell, if it has a value. A nil column has none.
func (p *point) value(c *schema.Column) (row.Cell, bool) {
	if c == nil {
		return row.Cell{}, false
	}
	cell, ok := p.cells.Find(c.ID)
	return cell, ok && cell.LiveAt(row.Ever) // series tables have no TTL
}

var operators = map[labels.MatchType]keyfilter.Op{
	labels.MatchEqual: keyfilter.Equal, labels.MatchNotEqual: keyfilter.NotEqual,
	labels.MatchRegexp: keyfilter.Matches, labels.MatchNotRegexp: keyfilter.NotMatches,
}

const (
	// checkpointSamples are visited between two checkpoints of the scheduler. A row or series of a page counts as eventSamples.
	checkpointSamples = 1024
	eventSamples      = 16
)

// visited counts samples, and now and then lets other requests run.
func (c *call) visited(samples float64) {
	if c.unchecked += samples; c.unchecked >= checkpointSamples {
		c.unchecked = 0
		c.task.Checkpoint()
	}
}

// scan visits the points of a selection, series by series, in the table's order. A table that is missing has none.
func (c *call) scan(ctx context.Context, s selection, visit func(*point) error) error {
	t := c.table.Table
	if t == nil || s.end < s.start {
		return nil
	}
	spec, err := specOf(t, s)
	if err != nil {
		return unprocessable(err)
	}
	if len(spec.Slices) == 0 {
		return nil
	}
	var page row.PageReader
	var p point
	var last []byte // the key of the last point
	passes, count, most := false, 0, cmp.Or(s.most, math.MaxInt)
	if c.task.Long() {
		ctx = sched.AsBulk(ctx)
	}
	c.task.Pause() // the reads have tasks of their own
	defer c.task.Resume()
	return c.table.Pages(ctx, spec, func(b []byte) (*row.Position, error) {
		c.task.Resume()
		defer c.task.Pause()
		for page.Reset(b); ctx.Err() == nil; {
			c.visited(float64(eventSamples + p.count()))
			event, err := page.Next()
			switch {
			case err != nil:
				return nil, err
			case event == row.PageEnd && s.key != nil && count >= most:
				return nil, nil
			case event == row.PageEnd:
				return page.Stop(), nil
			case event == row.PagePartition:
				p.key, p.first = page.Key, string(page.Key) != string(last)
				passes = spec.Keys.Passes(p.key) // replicas are allowed to skip series, but not obliged
			case passes && (event == row.PageSamples || page.Row.LiveAt(row.Ever)):
				if p.first {
					count = 0
				}
				if count >= most { // replicas that differ send more
					continue
				}
				if p.samples = nil; event == row.PageSamples {
					p.samples = page.Values
					p.cut(most - count)
				} else {
					tick, _ := t.PointTime(page.Clustering)
					p.at = millisecondsOf(t.Series, tick)
					p.cells.Reset(page.Row)
				}
				count += p.count()
				if err := visit(&p); err != nil {
					return nil, err
				}
				if p.first {
					last, p.first = append(last[:0], p.key...), false
				}
			}
		}
		return nil, ctx.Err()
	})
}

func millisecondsOf(s *schema.Series, tick int64) int64 {
	if s.Unit == time.Millisecond {
		return tick
	}
	return s.TimeOf(tick).UnixMilli()
}

func specOf(t *schema.Table, s selection) (spec storeapi.ReadSpec, err error) {
	if plan.TagsOf(t) == nil || t.Clustering[0].Type.Kind == types.Timeuuid {
		return spec, wire.Errorf(wire.CodeInvalid, "PromQL cannot read %s: it requires a series table whose partition key "+
			"is a frozen<map<text, text>>, and whose time is a timestamp or a bigint", t.FullName())
	}
	desc := t.Clustering[0].Desc
	if s.key != nil {
		spec = storeapi.ReadSpec{Key: s.key, Token: vnodes.PartitionToken(s.key), RowLimit: s.most, Reverse: desc}
	} else {
		spec.PartitionRows = s.most
		if spec.Keys, err = filterOf(s.matchers); err != nil {
			return spec, err
		}
	}
	if s.floats != nil && t.Series.Unit == time.Millisecond {
		spec.Samples = s.floats.ID
	}
	for first, last := range s.periods() {
		first = t.Series.TickOf(time.UnixMilli(first).Add(t.Series.Unit - 1)) // no tick that begins earlier
		if last = t.Series.TickOf(time.UnixMilli(last).Add(time.Millisecond - 1)); last < first {
			continue
		}
		if desc {
			first, last = last, first
		}
		var bounds [2][]byte
		for i, tick := range []int64{first, last} {
			if bounds[i], err = t.Clustering[0].Type.AppendKey(nil, types.AppendInt64(nil, tick), desc); err != nil {
				return spec, err
			}
		}
		spec.Slices = append(spec.Slices, storeapi.Slice{Start: bounds[0], End: behindPrefix(bounds[1])})
	}
	if desc {
		slices.Reverse(spec.Slices)
	}
	return spec, nil
}

// filterOf always has a term, because replicas then find the series in memory.
func filterOf(matchers []*labels.Matcher) (*keyfilter.Filter, error) {
	var terms []keyfilter.Term
	for _, m := range matchers {
		terms = append(terms, keyfilter.Term{Op: operators[m.Type], Name: m.Name, Value: m.Value})
	}
	if terms == nil {
		terms = []keyfilter.Term{{Op: keyfilter.NotEqual, Value: "\xff"}} // which is no text
	}
	return keyfilter.New(terms...)
}

// periods yields the first and the last millisecond of each period that counts.
func (s *selection) periods() iter.Seq2[int64, int64] {
	return func(yield func(first, last int64) bool) {
		if s.step == 0 {
			yield(s.start, s.end)
			return
		}
		for first := s.start - (s.start-s.origin)%s.step; first <= s.end; first += s.step {
			if last := min(first+s.width, s.end); last >= s.start && !yield(max(first, s.start), last) {
				return
			}
		}
	}
}

// behindPrefix returns the first key that follows all keys with a prefix, or nil if there is none. It changes prefix.
func behindPrefix(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i]++; prefix[i] != 0 {
			return prefix[:i+1]
		}
	}
	return nil
}

// column returns a regular column that has a type, or nil if the table lacks it.
func (c *call) column(name string, kind types.Kind) (*schema.Column, error) {
	t := c.table.Table
	if t == nil {
		return nil, nil
	}
	col, ok := t.Column(name)
	if !ok {
		return nil, nil
	}
	if col.Type.Kind != kind || col.Kind != schema.Regular {
		return nil, wire.Errorf(wire.CodeInvalid, "PromQL cannot read %s: its column %s must be a regular column of type %s",
			t.FullName(), name, &types.Type{Kind: kind})
	}
	return col, nil
}

// labelsOf returns the labels in a partition key. To PromQL, a label with an empty name or value doesn't exist.
func labelsOf(b *labels.ScratchBuilder, key []byte) labels.Labels {
	b.Reset()
	for name, value := range keyfilter.Tags(key) {
		if len(name) > 0 && len(value) > 0 {
			b.Add(string(name), string(value))
		}
	}
	return b.Labels() // the key is sorted by name
}
