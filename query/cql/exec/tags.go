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
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// skipSeries lets replicas skip the series whose tags fail the statement's filters, or those of the query it is part of.
func (w *walk) skipSeries(spec *storeapi.ReadSpec) (err error) {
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

// ReadPages reads what spec asks for in the whole ring, for a query language that needs no CQL results. It checks no
// permission. After the first page, several ranges are read at the same time. visit gets the pages in token order. It
// has to read a page to its end, and return the page's stop. A spec.Range that ends with the ring skips the tokens before it.
// With spec.Key, it reads that partition alone.
func (x *Executor) ReadPages(ctx context.Context, level consistency.Level, t *schema.Table, spec storeapi.ReadSpec,
	visit func(page []byte) (*row.Position, error)) error {
	if err := x.checkRingLevel(level); err != nil {
		return err
	}
	spec.Storage, spec.Now = t.Storage, x.cluster.Seconds()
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
	all := vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken}
	if spec.Key != nil {
		all = vnodes.Range{}
	} else if spec.Range.End == vnodes.MaxToken {
		all.Start, all.After = spec.Range.Start, spec.Range.After
	}
	if all.Start < vnodes.MaxToken {
		queue = append(queue, begin(all, nil))
	}
	next, span := vnodes.MaxToken, uint64(0) // where the next part begins, and the tokens of the first page
	partEnd := func(from vnodes.Token) vnodes.Token {
		if uint64(vnodes.MaxToken-from) <= span {
			return vnodes.MaxToken
		}
		return x.cluster.SameOwners(t, from+vnodes.Token(span)-1)
	}
	for {
		for len(queue) < maxAhead && next < vnodes.MaxToken {
			tokens := vnodes.Range{Start: next, End: partEnd(next)}
			queue, next = append(queue, begin(tokens, nil)), tokens.End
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
		if stop != nil && span == 0 && spec.Key == nil {
			span = max(1, uint64(stop.Token-all.Start))
			next = partEnd(stop.Token)
			first.tokens.End = next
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
