package exec

import (
	"bytes"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// Replicas find the nearest rows without applying filters. A search with filters therefore takes the first of these that
// succeeds:
//
//  1. If a secondary index finds few rows, compare them all.
//  2. Ask for more of the nearest rows than LIMIT, and for more again, until enough of them pass the filters.
//  3. Compare all rows that pass the filters.

// mostNearest is the most rows that step 2 asks a token range for, unless LIMIT times maxWidening is more.
var mostNearest = sizes.Vary("exec.mostNearest", 4096, 1)

const (
	// fewMatches is the most rows that step 1 reads.
	fewMatches = 2000
	// firstWidening multiplies LIMIT for the first attempt of step 2, and maxWidening bounds the factor of each other.
	firstWidening = 4
	maxWidening   = 16
)

// errNextStep ends an attempt at a search with filters.
var errNextStep = errors.New("the vector search needs another method")

// nearAttempt watches the rows of one attempt, before they are filtered.
type nearAttempt struct {
	matches int      // step 1: the rows so far
	asked   int      // step 2: the rows that each run of ranges was asked for
	keys    [][]byte // of the rows of the current run
	horizon []byte   // every row whose key is at most this has been read; nil: all rows have

	// runEnd returns the last token of the run after a token. If it is nil, a page counts as one run, which is safe.
	runEnd func(after vnodes.Token) vnodes.Token
	end    vnodes.Token // of the current run
}

// see takes a row's sort key; nil: it has no vector.
func (a *nearAttempt) see(token vnodes.Token, key []byte) error {
	switch {
	case a == nil:
	case a.asked == 0:
		if a.matches++; a.matches > fewMatches {
			return errNextStep
		}
	case key != nil:
		if a.runEnd != nil && (len(a.keys) == 0 || token > a.end) {
			a.endRun()
			a.end = a.runEnd(token - 1)
		}
		a.keys = append(a.keys, key)
	}
	return nil
}

// endPage is told whether a page has ended inside its range, which means that the replicas are scanning.
func (a *nearAttempt) endPage(scanning bool) error {
	if a.asked == 0 {
		return nil
	}
	if scanning {
		return errNextStep
	}
	a.endRun()
	return nil
}

// endRun lowers the horizon if a run may have more rows than it has returned.
func (a *nearAttempt) endRun() {
	if len(a.keys) >= a.asked {
		slices.SortFunc(a.keys, bytes.Compare)
		if last := a.keys[a.asked-1]; a.horizon == nil || bytes.Compare(last, a.horizon) < 0 {
			a.horizon = last
		}
	}
	a.keys = a.keys[:0]
}

// nearest reads a range of tokens for ORDER BY … ANN OF.
func (w *walk) nearest(spec *storeapi.ReadSpec) error {
	nearest := w.sel.Near.Nearest(w.o.toward, w.o.left)
	if nearest == nil || w.sel.Table.Options.Memory || w.after != nil || !fault.VectorSketches.Allowed() {
		return w.readRange(spec)
	}
	nearest.Approximate = fault.VectorIndex.Allowed()
	if len(w.sel.Where.Filters) == 0 && spec.Match == nil {
		spec.Nearest = nearest
		return w.readRange(spec)
	}
	if spec.Match != nil {
		if err := w.attempt(*spec, &nearAttempt{}); !errors.Is(err, errNextStep) {
			return err
		}
	}
	if err := w.widen(*spec, *nearest); !errors.Is(err, errNextStep) {
		return err
	}
	return w.attempt(*spec, nil)
}

// widen is step 2.
func (w *walk) widen(spec storeapi.ReadSpec, nearest storeapi.Nearest) error {
	spec.Match, spec.Between, spec.Local.Also = nil, nil, nil
	limit := w.o.left
	most := max(mostNearest, maxWidening*limit)
	for nearest.Rows = firstWidening * limit; ; {
		spec.Nearest = new(nearest)
		a, err := w.attemptNearest(spec)
		if err != nil || a.horizon == nil {
			return err
		}
		sure := 0
		for _, k := range w.o.keys {
			if bytes.Compare(k.key, a.horizon) <= 0 {
				sure++
			}
		}
		switch {
		case sure >= limit:
			return nil
		case nearest.Rows == most:
			return errNextStep
		}
		nearest.Rows = min(most, nearest.Rows*min(maxWidening, 2*limit/max(sure, 1)+2))
	}
}

// attemptNearest is one attempt of step 2. A page may join many runs, each with its own nearest rows. The ring tells
// them apart, so the attempt is repeated if the ring changes.
func (w *walk) attemptNearest(spec storeapi.ReadSpec) (*nearAttempt, error) {
	cluster, t := w.r.x.cluster, w.sel.Table
	if w.r.x.direct && t.Ordered == nil { // a snapshot has its own ring, and a span may end inside a token
		a, ring := &nearAttempt{asked: spec.Nearest.Rows}, cluster.Topology().Ring
		a.runEnd = func(after vnodes.Token) vnodes.Token { return cluster.SameOwners(t, after) }
		if err := w.attempt(spec, a); err != nil || cluster.Topology().Ring == ring {
			return a, err
		}
	}
	a := &nearAttempt{asked: spec.Nearest.Rows}
	return a, w.attempt(spec, a)
}

// attempt forgets the rows so far, and reads the range from its beginning.
func (w *walk) attempt(spec storeapi.ReadSpec, a *nearAttempt) error {
	w.ahead.drain()
	w.ahead, w.after, w.inside, w.reads, w.tombstones, w.near = nil, nil, false, 0, 0, a
	w.o.rows, w.o.keys, w.o.count = w.o.rows[:0], w.o.keys[:0], 0
	return w.readRange(&spec)
}

// sortKey notes what the row at hand is sorted by.
func (w *walk) sortKey(clustering []byte) (err error) {
	if w.sel.Near != nil {
		if w.o.order, err = w.sel.Near.Key(&w.r.env, w.o.toward); err == nil {
			err = w.near.see(w.token, w.o.order)
		}
	} else if w.sel.Sort != nil {
		w.o.order, err = prefixOf(w.sel.Table, clustering, w.sel.Sort[len(w.sel.Sort)-1]+1)
	}
	return err
}
