package storage

import (
	"errors"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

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
func (e *Store) loadLoss(o *Options) error {
	if o.Still {
		return nil
	}
	spans, err := e.Lost()
	e.loss.Store(&Loss{Spans: spans})
	return err
}

// Loss returns what the store lacks now.
func (e *engineCore) Loss() *Loss { return e.loss.Load() }

// Lost reads the spans that CutOutDamage has recorded, and that are not regained.
func (e *Store) Lost() (spans []Span, err error) {
	scan := e.ScanSystem(lostPrefix, func(name string, _ []byte) bool {
		var s Span
		_, err = fmt.Sscanf(name, lostName, &s.Storage, &s.First, &s.Last)
		spans = append(spans, s)
		return err == nil
	})
	return spans, errors.Join(scan, err)
}

// publishLoss makes a Loss the present one. Calls must not overlap.
func (e *engineCore) publishLoss(next *Loss) {
	e.loss.Load().next.Store(next)
	e.loss.Store(next)
}
