package changes

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// trimsPerRetention is how often a stream is trimmed within its retention.
const trimsPerRetention = 16

// trimmer finds the batches of a stream that have left the retention. That counts from a batch's publication, which is
// the timestamp of its cell. After an outage, that is much later than the times of its changes.
type trimmer struct {
	searched int64         // the cut-off of the last search
	extra    time.Duration // is added to the timeout of reads; it grows with each timeout, as a reader's does
}

// trimmed returns the next head's Trimmed: the key of the last batch to delete. So a reader has missed a change exactly
// if it is before that. indexed is how far the history has come, and nothing later is deleted.
func (t *trimmer) trimmed(ctx context.Context, r *round, indexed int64) (Position, error) {
	return t.search(r.table.Log, r.head, r.s.Steady(), indexed, func(after, through Position) (*batch, error) {
		return t.lastBatch(ctx, *r.partition, after, through)
	})
}

// search is trimmed for a head at a time. It reads the stream only through lastBatch.
func (t *trimmer) search(
	log *schema.ChangeLog, h head, now, indexed int64, lastBatch func(after, through Position) (*batch, error),
) (Position, error) {
	kept := h.Trimmed
	retention := log.TTL * 1e6
	cutoff := min(now, h.Watermark.Complete()) - retention
	if !h.Last.after(kept) || cutoff-max(t.searched, kept.Time) < retention/trimsPerRetention {
		return kept, nil
	}
	t.searched = cutoff
	upTo := cutoff
	if log.Keep > 0 {
		upTo = min(upTo, max(indexed, log.Followed))
	}
	// Batches are published in their order. The steps back double, so that a backlog costs few reads.
	for step := time.Second.Microseconds(); EndOf(upTo).after(kept); step *= 2 {
		b, err := lastBatch(kept, EndOf(upTo))
		if err != nil || b == nil {
			return kept, err
		}
		if b.published <= cutoff {
			return b.last(), nil
		}
		upTo = min(b.last().Time-1, cutoff-step)
	}
	return kept, nil
}

// lastBatch returns the last batch that ends after one position and not after another, or nil.
func (t *trimmer) lastBatch(ctx context.Context, p partition, after, through Position) (*batch, error) {
	spec := p.spec()
	spec.Slices, spec.Reverse, spec.RowLimit = []storeapi.Slice{rowsBetween(kindBatch, after, through)}, true, 1
	request := coordinator.ReadRequest{Level: consistency.Quorum, Table: p.hidden, Spec: spec, Extra: t.extra}
	stored, err := readPage(ctx, p.c, request)
	if _, slow := errors.AsType[*coordinator.Timeout](err); slow {
		t.extra = min(2*t.extra+p.c.Timeouts().Read, transferTime(limits.LoggedMutation))
	}
	if err != nil {
		return nil, err
	}
	t.extra /= 2
	page, err := p.decode(stored)
	if err != nil || len(page.batches) == 0 {
		return nil, err
	}
	return page.batches[0], nil
}
