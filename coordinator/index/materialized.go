package index

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// A materialized view's entries lie with the rows of its table. So a page of it is read from all over the ring:
//
//	parts    the ranges that have the same owners are one part, and one read at the request's level
//	settle   a row that a part's replicas don't show alike is read from the table, by its key: that merges and repairs. It counts if it has the same place then
//	merge    the parts' rows are put in order as far as all parts have come. The one that has come least far goes on, with more each time
var (
	// maxViewReads bounds the reads that one page has under way in each of these steps.
	maxViewReads = sizes.Vary("index.maxViewReads", 16, 2)
	// viewRows and viewBytes bound a page, and maxViewRefills how often its parts go on.
	viewRows       = sizes.Vary("index.viewRows", 5001, 3)
	viewBytes      = sizes.Vary("index.viewBytes", 4<<20, 256)
	maxViewRefills = sizes.Vary("index.maxViewRefills", 64, 1)
	// maxRereads bounds the rows of a page that are read again from the table. The page ends after the last of them.
	maxRereads = sizes.Vary("index.maxRereads", 128, 1)
)

const (
	// usualViewRows is how many rows a part has room for at first.
	usualViewRows = 32
	// usualRowOverhead is how many bytes a page mostly adds to the cells of a row.
	usualRowOverhead = 32
)

// viewRow is a row at its place in a view.
type viewRow struct {
	at    row.Position
	cells row.View
}

// viewPart is a run of a view's rows: all that there are up to stop. nil: to the end.
type viewPart struct {
	rows []viewRow
	stop *row.Position
}

// viewRead is one page of a view being read.
type viewRead struct {
	c     *Coordinator
	ctx   context.Context
	r     coordinator.ReadRequest
	until time.Time
}

// ReadView implements coordinator.Indexes.
func (c *Coordinator) ReadView(ctx context.Context, r *coordinator.ReadRequest, until time.Time, done func([]byte, error)) {
	v := &viewRead{c: c, ctx: ctx, r: *r, until: until}
	go func() {
		page, err := v.page()
		for errors.Is(err, coordinator.ErrRingChanged) { // once for each change of the ring, and not after the deadline
			page, err = v.page()
		}
		done(page, err)
	}()
}

func (v *viewRead) page() (_ []byte, failed error) {
	defer budget.Recover(&failed, "reading a materialized view")
	wanted := min(cmp.Or(v.r.Spec.RowLimit, viewRows), viewRows)
	requests, err := v.cut(wanted)
	if err != nil {
		return nil, err
	}
	if len(requests) == 1 && fault.OnePart.Take() {
		return v.c.readPage(v.ctx, v.until, requests[0])
	}
	parts := make([]viewPart, len(requests))
	for i := range parts {
		parts[i].rows = make([]viewRow, 0, min(requests[i].Spec.RowLimit, usualViewRows))
	}
	read := func(i int) error {
		page, err := v.c.readPage(v.ctx, v.until, requests[i])
		return cmp.Or(err, parts[i].add(page))
	}
	pages := v.c.core.ReadViewParts(v.ctx, requests, v.until)
	err = inParallel(len(parts), func(i int) error {
		if pages[i] == nil {
			return read(i)
		}
		return parts[i].add(pages[i])
	})
	for refills := 0; err == nil; refills++ {
		all, least := v.merge(parts)
		if all.stop == nil || len(all.rows) >= wanted || refills == maxViewRefills || all.size() >= viewBytes ||
			time.Until(v.until) < v.c.core.Timeouts().For(v.ctx).Range/2 {
			all.keep(wanted)
			return all.page(), nil
		}
		spec := &requests[least].Spec
		spec.After, spec.RowLimit, spec.ByteLimit = all.stop, min(4*spec.RowLimit, wanted-len(all.rows)), min(4*spec.ByteLimit, viewBytes)
		err = read(least)
	}
	return nil, err
}

// cut gives the first request of each part: for twice its share of a page.
func (v *viewRead) cut(wanted int) (requests []coordinator.ReadRequest, err error) {
	view, s := v.c.Cluster.View(), &v.r.Spec
	place, _, ok := view.PlacementOf(v.r.Table)
	if !ok {
		return nil, fmt.Errorf("keyspace %q: %w", v.r.Table.Keyspace, coordinator.ErrNoKeyspace)
	}
	var parts [][]vnodes.Range
	if token, one := v.r.Table.BaseToken(s.Key); one {
		parts = [][]vnodes.Range{{{Start: token - 1, End: token}}}
	} else {
		parts = byOwners(place)
	}
	for _, among := range parts {
		requests = append(requests, coordinator.ReadRequest{Level: v.r.Level, Table: v.r.Table, Trace: v.r.Trace, Ring: view.Ring.Epoch(), Spec: storeapi.ReadSpec{
			Storage: s.Storage, Token: s.Token, Key: s.Key, Range: s.Range, Slices: s.Slices, Reverse: s.Reverse, After: s.After, Now: s.Now, Among: among, Base: v.r.Table.Base.Storage,
			RowLimit: min(wanted, 2*wanted/len(parts)+2), ByteLimit: viewBytes/len(parts) + 1,
		}})
	}
	return requests, nil
}

// byOwners gives all ranges, those with the same owners together.
func byOwners(place *vnodes.Placement) (parts [][]vnodes.Range) {
	known := map[[2]string]int{}
	for from := vnodes.MinToken; from < vnodes.MaxToken; {
		owners, end := place.Run(from)
		key := view.NameOfReplicas(owners)
		i, ok := known[key]
		if !ok {
			i = len(parts)
			known[key], parts = i, append(parts, nil)
		}
		parts[i], from = append(parts[i], vnodes.Range{Start: from, End: end}), end
	}
	return parts
}

// inParallel calls f for 0 to n-1, maxViewReads at a time, until one fails.
func inParallel(n int, f func(i int) error) error {
	errs := make([]error, min(n, maxViewReads))
	run := func(lane int) {
		defer budget.Recover(&errs[lane], "reading a materialized view")
		for i := lane; i < n && errs[lane] == nil; i += len(errs) {
			errs[lane] = f(i)
		}
	}
	var all sync.WaitGroup
	for lane := range errs {
		if lane == len(errs)-1 { // the caller's goroutine would only wait
			run(lane)
		} else {
			all.Go(func() { run(lane) })
		}
	}
	all.Wait()
	return cmp.Or(errs...)
}

// compare orders two rows' places as they are read.
func (v *viewRead) compare(a, b *row.Position) int {
	if v.r.Spec.Reverse { // of one partition
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key), bytes.Compare(a.Clustering, b.Clustering))
}

// merge puts the rows of parts in order, as far as the one goes that stopped first.
func (v *viewRead) merge(parts []viewPart) (all viewPart, least int) {
	for i, p := range parts {
		if p.stop != nil && (all.stop == nil || v.compare(p.stop, all.stop) < 0) {
			all.stop, least = p.stop, i
		}
		all.rows = append(all.rows, p.rows...)
	}
	all.rows = slices.DeleteFunc(all.rows, func(r viewRow) bool { return all.stop != nil && v.compare(&r.at, all.stop) > 0 })
	slices.SortFunc(all.rows, func(a, b viewRow) int { return v.compare(&a.at, &b.at) })
	return all, least
}

// SettleView implements coordinator.Indexes.
func (c *Coordinator) SettleView(ctx context.Context, r *coordinator.ReadRequest, until time.Time, pages [][]byte) ([]byte, error) {
	return (&viewRead{c: c, ctx: ctx, r: *r, until: until}).settle(pages)
}

func (v *viewRead) settle(pages [][]byte) (_ []byte, failed error) {
	defer budget.Recover(&failed, "merging the pages of a materialized view")
	parts := make([]viewPart, len(pages))
	for i, page := range pages {
		if err := cmp.Or(row.CheckPage(page), parts[i].add(page)); err != nil {
			return nil, err
		}
	}
	all, _ := v.merge(parts)
	settled, open := viewPart{stop: all.stop}, []int(nil)
	for rest := all.rows; len(rest) > 0 && len(open) < maxRereads; {
		first, alike := rest[0], 0
		for ; len(rest) > 0 && v.compare(&rest[0].at, &first.at) == 0; rest = rest[1:] {
			if bytes.Equal(rest[0].cells, first.cells) {
				alike++
			}
		}
		if alike < len(pages) {
			open = append(open, len(settled.rows))
		}
		if settled.rows = append(settled.rows, first); len(open) == maxRereads {
			settled.stop = &first.at
		}
	}
	if err := inParallel(len(open), func(i int) error { return v.reread(&settled.rows[open[i]]) }); err != nil {
		return nil, err
	}
	return settled.page(), nil
}

// reread gives a row the cells that its table has for it, or none if these have another place.
func (v *viewRead) reread(r *viewRow) error {
	cell, _ := r.cells.Find(storeapi.OriginColumn)
	origin, _, err := row.DecodePosition(cell.Value)
	if err != nil {
		return err
	}
	t, now := v.r.Table, v.r.Spec.Now
	page, err := v.c.readPage(v.ctx, v.until, coordinator.ReadRequest{Level: v.r.Level, Table: t.Base, Trace: v.r.Trace, Spec: storeapi.ReadSpec{
		Storage: t.Base.Storage, Token: origin.Token, Key: origin.Key, Slices: coordinator.RowSlices([][]byte{origin.Clustering}), Now: now}})
	if err != nil {
		return err
	}
	r.cells, err = row.FirstRow(page)
	if at, ok := t.Place(origin.Key, origin.Clustering, r.cells, now); !ok || v.compare(&at, &r.at) != 0 {
		r.cells = nil
	}
	return err
}

// add takes the next page.
func (p *viewPart) add(page []byte) error {
	var r row.PageReader
	for r.Reset(page); ; {
		switch event, err := r.Next(); event {
		case row.PageRow:
			p.rows = append(p.rows, viewRow{row.Position{Token: r.Token, Key: r.Key, Clustering: r.Clustering}, r.Row})
		case row.PageEnd:
			p.stop = r.Stop()
			return err
		}
	}
}

func (p *viewPart) size() (bytes int) {
	for i := range p.rows {
		bytes += len(p.rows[i].cells)
	}
	return bytes
}

// keep ends it behind so many rows.
func (p *viewPart) keep(rows int) {
	if len(p.rows) > rows {
		p.rows, p.stop = p.rows[:rows], &p.rows[rows-1].at
	}
}

func (p *viewPart) page() []byte {
	var w row.PageWriter
	w.Reset(make([]byte, 0, p.size()+usualRowOverhead*(len(p.rows)+1)))
	for i, r := range p.rows {
		if i == 0 || !bytes.Equal(r.at.Key, p.rows[i-1].at.Key) {
			w.Partition(r.at.Token, r.at.Key, nil)
		}
		w.Row(r.at.Clustering, r.cells)
	}
	return w.Finish(p.stop)
}
