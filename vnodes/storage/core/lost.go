package core

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// CheckWhole returns ErrLost if a read may have missed rows. since is the Loss from before the read. page is its result,
// or nil if there is none.
func (e *storeState) CheckWhole(since *lostspan.Loss, spec *storeapi.ReadSpec, page []byte) error {
	if since.Suspends(spec) {
		return storeapi.ErrLost
	}
	if len(since.Spans) == 0 && since.Next.Load() == nil {
		return nil
	}
	missing := since.CutSince()
	if !spec.Remains || !since.Salvaged {
		missing = append(missing, since.Spans...)
	}
	indexes := e.Tables.Load().Indexes
	for _, s := range missing {
		if x := indexes[s.Storage]; x != nil && x.mayServe(spec) || s.Meets(spec) && s.Meets(covered(spec, page)) {
			return storeapi.ErrLost
		}
	}
	return nil
}

// ifWhole returns the result of a read that passes CheckWhole.
func (e *storeState) ifWhole(since *lostspan.Loss, spec *storeapi.ReadSpec, page []byte, err error) ([]byte, error) {
	if lost := e.CheckWhole(since, spec, page); lost != nil {
		return nil, lost
	}
	return page, err
}

func (x *Index) mayServe(spec *storeapi.ReadSpec) bool {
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
func (e *Store) loadLoss(o *Options) error {
	if o.Still {
		return nil
	}
	spans, err := e.Lost()
	e.loss.Store(&lostspan.Loss{Spans: spans})
	return err
}

// Loss returns what the store lacks now.
func (e *storeState) Loss() *lostspan.Loss { return e.loss.Load() }

// Lost reads the spans that CutOutDamage has recorded, and that are not regained.
func (e *Store) Lost() (spans []lostspan.Span, err error) {
	scan := e.ScanSystem(lostspan.Prefix, func(name string, _ []byte) bool {
		var s lostspan.Span
		_, err = fmt.Sscanf(name, lostspan.NameFormat, &s.Storage, &s.First, &s.Last)
		spans = append(spans, s)
		return err == nil
	})
	return spans, errors.Join(scan, err)
}

// PublishLoss makes a Loss the present one. Calls must not overlap.
func (e *storeState) PublishLoss(next *lostspan.Loss) {
	e.loss.Load().Next.Store(next)
	e.loss.Store(next)
}
