package exec

import (
	"cmp"
	"context"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// skipSeries lets replicas skip the series whose tags fail the statement's filters, or those of the query it is part of.
func (w *walk) skipSeries(spec *storage.ReadSpec) (err error) {
	if w.sel.Table.Series == nil || spec.Match != nil || !fault.TagFilter.Allowed() {
		return nil
	}
	if spec.Keys = w.r.params.Keys; spec.Keys == nil {
		spec.Keys, err = w.sel.Where.KeyFilter(&w.r.env)
	}
	if spec.Keys != nil {
		fault.TagFilter.Take()
	}
	return err
}

// samplesVersion is the protocol version from which replicas know storage.ReadSpec.Samples.
const samplesVersion = 16

// ReadPages reads what spec asks for in the whole ring, for a query language that needs no CQL results. It checks no
// permission. Ranges with different replicas are read at the same time, and visit gets their pages in token order. It
// has to read a page to its end, and return the page's stop. A spec.Range that ends with the ring skips the tokens before it.
// With spec.Key, it reads that partition alone.
func (x *Executor) ReadPages(ctx context.Context, level consistency.Level, t *schema.Table, spec storage.ReadSpec,
	visit func(page []byte) (*row.Position, error)) error {
	if err := x.checkRingLevel(level); err != nil {
		return err
	}
	spec.Storage, spec.Now = t.Storage, x.cluster.Seconds()
	if !x.clusterHas(samplesVersion) {
		spec.Samples = 0
	}
	type pending struct {
		tokens vnodes.Range
		*waiter
	}
	begin := func(tokens vnodes.Range, after *row.Position) pending {
		request := coordinator.ReadRequest{Level: level, Table: t, Spec: spec}
		request.Spec.Range, request.Spec.After = tokens, after
		return pending{tokens, x.beginRead(ctx, &request)}
	}
	var queue []pending
	defer func() {
		for _, p := range queue {
			_, _ = p.wait() // read in vain
		}
	}()
	next, afterKey := vnodes.MinToken, ""
	if spec.Key != nil {
		next, queue = vnodes.MaxToken, []pending{begin(vnodes.Range{}, nil)}
	} else if spec.Range.End == vnodes.MaxToken {
		next, afterKey = spec.Range.Start, spec.Range.After
	}
	for {
		for len(queue) < maxAhead && next < vnodes.MaxToken {
			tokens := vnodes.Range{Start: next, End: x.cluster.SameOwners(t, next), After: afterKey}
			queue, next, afterKey = append(queue, begin(tokens, nil)), tokens.End, ""
		}
		if len(queue) == 0 {
			return nil
		}
		first := queue[0]
		queue = queue[1:]
		page, err := first.wait()
		if err != nil {
			return ClientError(err)
		}
		stop, err := visit(page)
		if err != nil {
			return err
		}
		if stop != nil {
			queue = append([]pending{begin(first.tokens, stop)}, queue...)
		}
	}
}

func (x *Executor) checkRingLevel(level consistency.Level) error {
	if level.IsSerial() {
		return invalid(oneAtATime)
	}
	r := request{x: x}
	return cmp.Or(checkReadLevel(level), r.guardLevel("read", level, nil, x.guards.Load().ReadLevelsDisallowed))
}
