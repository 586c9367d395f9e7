package exec

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

const cannotSortPages = "Cannot page queries with both ORDER BY and a IN restriction on the partition key; " +
	"you must either remove the ORDER BY or the IN and sort client side, or disable paging for this query"

func (r *request) selectRows(sel *plan.Select) (*Result, error) {
	if err := checkReadLevel(r.params.Level); err != nil {
		return nil, err
	}
	if sel.Table.View != nil && r.params.Level.IsSerial() {
		return nil, invalid("A materialized view cannot be read at consistency level %s: "+
			"query its base table instead", r.params.Level)
	}
	if err := r.guardSelect(sel); err != nil {
		return nil, err
	}
	sel, err := r.inThePast(sel)
	if err != nil {
		return nil, err
	}
	w := walks.Get().(*walk)
	w.lends, w.mayWait = true, true
	err = w.open(r, sel)
	switch {
	case err != nil:
	case sel.Table.Virtual:
		err = r.virtualRows(w)
	default:
		err = w.run()
	}
	w.ahead.drain()
	if err != nil {
		return nil, err
	}
	w.warnOfTombstones()
	if err := w.checkExpired(); err != nil {
		return nil, err
	}
	res := &Result{}
	w.result(res)
	res.home, res.lent = &r.x.results, w.lent
	w.leaveRoom()
	if w.reads == 1 { // the request for a later page points into the walk, and may outlive its answer
		*w, r.env.Row.KeyValues = walk{}, nil
		walks.Put(w)
	}
	return res, nil
}

var walks = sync.Pool{New: func() any { return new(walk) }}

func checkReadLevel(l consistency.Level) error {
	if l == consistency.Any {
		return wire.Errorf(wire.CodeInvalid, "ANY ConsistencyLevel is only supported for writes")
	}
	return nil
}

// open begins a walk: at the start, or where the client's page state says.
func (w *walk) open(r *request, sel *plan.Select) error {
	w.r, w.sel, w.o = r, sel, &w.output
	w.output.init(sel, &r.env)
	r.env.Row.KeyValues = w.keyValues[:0]
	if err := r.limits(w.o); err != nil {
		return err
	}
	if err := sel.Where.Check(&r.env); err != nil {
		return err
	}
	if len(r.params.PageState) > 0 {
		state, err := decodePageState(r.params.PageState)
		if err != nil {
			return err
		}
		if !r.goesOn(sel, state) {
			return badState("it belongs to another statement, or to other bound values")
		}
		if state.mark != 0 && sel.Mark != 0 && state.mark != sel.Mark && state.mark != w.mark() && r.owns(state.statement) {
			return ErrColumnsChanged
		}
		if state.columns != 0 && state.columns.shiftsTo(columnsMarkOf(r.plan.Columns)) && r.owns(state.statement) {
			return ErrColumnsChanged
		}
		w.resume(state)
	}
	return nil
}

// mark returns the mark of the walk's paging states. One with AS OF has no room for a columnsMark, so its mark has the names.
func (w *walk) mark() uint32 {
	if w.r.params.FixedColumns && w.sel.Table.AsOf != 0 {
		return w.sel.Mark ^ uint32(columnsMarkOf(w.r.plan.Columns))
	}
	return w.sel.Mark
}

// result gives what the walk has gathered.
func (w *walk) result(res *Result) {
	o, r := w.o, w.r
	if w.sel.Sort != nil {
		o.sort()
	}
	*res = Result{Kind: ResultRows, Columns: r.plan.Columns, Rows: o.rows, RowCount: o.count, Bindings: w.sel.Bindings}
	if w.next != nil && o.left != 0 {
		w.next.statement, w.next.left, w.next.table = statementHash(r.plan.Hash, &r.env), o.left, tableMark(w.sel.Table)
		w.next.past = plan.Period{From: w.sel.Table.VersionsFrom, To: w.sel.Table.AsOf}
		if r.x.Has(feature.PastColumnMarks) {
			w.next.mark = w.mark()
		} else {
			w.next.mark = w.sel.Mark
		}
		if r.params.FixedColumns {
			w.next.columns = columnsMarkOf(r.plan.Columns)
		}
		res.PageState = w.next.append(nil)
	}
}

// walk reads what a SELECT asks for, page by page, and feeds its output.
type walk struct {
	r   *request
	sel *plan.Select
	o   *output

	// Room of o and of the partition key's values.
	output    output
	rows      []byte  // of output.rows, or nil
	lends     bool    // the result can be released: its rows may lie in what another left
	lent      *[]byte // where they lie
	keyValues [2][]byte

	mayWait bool // its goroutine serves no other request, so it may wait for the scheduler

	after *row.Position // where the next read goes on
	last  place         // behind the last row that is in the output
	next  *pageState    // where the client's next page goes on; nil: there is none

	emptyReads int // that have stopped at a limit without a row for the output

	// The partition being walked. It may span several reads. key aliases a page.
	inside  bool
	token   vnodes.Token
	key     []byte
	sawRow  bool // it has live rows
	statics bool // it has live statics

	reader row.PageReader
	near   *nearAttempt // of a vector search with filters; else nil
	ahead  *ahead       // nil: pages are read one after the other
	shards *shardMerge  // of an ordered table with shards that is read in key order; else nil
	room   *room        // where the page lies; nil: in memory of its own
	arena  []byte
	reads  int
	begun  time.Time // of the client's page; a read by key calls the clock only if it needs more reads

	first     firstPage // of the next partition
	pageBytes int       // read of the current partition
	pageRows  int       // read of the current page

	tombstones int  // met so far, of an aggregate in this page of the replicas
	dropped    bool // the table has had columns that are gone: their cells don't make a row live
	wantKey    bool
	wantRows   bool // clustering values are looked at

	reduction []byte          // what other nodes may leave out of pages; nil: nothing
	elements  []row.Elements  // what is needed of some collections; nil: all
	equal     *storeapi.Equal // a filter that all replicas may apply; nil: none

	rank map[string]int // of a system table: the order of the partitions that IN names; nil without
}

// place is a position, and what a page that begins there has to know of its partition.
type place struct {
	row.Position
	sawRow  bool
	emitted int
}

// resume goes on from a client's page state.
func (w *walk) resume(s *pageState) {
	w.after, w.o.left = &s.position, s.left
	w.last = place{s.position, s.sawRow, s.emitted}
	if s.position.Done || s.position.Clustering == nil {
		return
	}
	w.inside, w.token, w.key = true, s.position.Token, s.position.Key
	w.sawRow, w.o.emitted = s.sawRow, s.emitted
}

const oneAtATime = "SERIAL/LOCAL_SERIAL consistency may only be requested for one partition at a time"

// shortPartitions is how many partitions of an IN are read before the rest is bulk work.
var shortPartitions = sizes.Vary("exec.shortPartitions", 100, 2)

func (w *walk) run() error {
	if w.sel.Where.Keys == nil {
		if w.r.params.Level.IsSerial() {
			return invalid(oneAtATime)
		}
		return w.tokens()
	}
	partitions, err := w.partitions() // before the rows' restrictions: what names no partition is an answer, whatever is null behind it
	if err != nil || len(partitions) == 0 {
		return w.end(err)
	}
	if len(partitions) > 1 && w.r.params.Level.IsSerial() {
		return invalid(oneAtATime)
	}
	var spec storeapi.ReadSpec
	empty, err := w.specify(&spec)
	if err != nil || empty {
		return w.end(err)
	}
	if w.o.unsortable {
		return wire.Errorf(wire.CodeInvalid, cannotSortPages)
	}
	const partitionCost = 5 * time.Microsecond // of a read that is too short for a task of its own
	var work sched.Estimate
	var firsts firstPages
	for i, p := range partitions {
		if !firsts.hasNext() {
			if paused, err := w.pausesBefore(partitions, i); paused || err != nil {
				return err
			}
		}
		if i == shortPartitions {
			w.r.ctx = sched.AsBulk(w.r.ctx)
		}
		if w.mayWait {
			work.Add(w.r.ctx, partitionCost)
		}
		spec.Token, spec.Key = p.Token, p.Key
		if len(partitions) > 1 {
			w.first = w.firstPageOf(&firsts, &spec, partitions, i)
		}
		stopped, err := w.read(&spec)
		if err != nil || stopped {
			return err
		}
	}
	return w.end(nil)
}

// tokens walks a range of tokens.
func (w *walk) tokens() error {
	var spec storeapi.ReadSpec
	empty, err := w.specify(&spec)
	if err != nil || empty {
		return w.end(err)
	}
	if w.sel.InKeyOrder() {
		return w.keyRanges(&spec)
	}
	if spec.Range, empty, err = w.sel.Where.Range(&w.r.env); err != nil || empty {
		return w.end(err)
	}
	if spec.Within, err = w.sel.Where.TokenBounds(&w.r.env); err != nil {
		return err
	}
	if w.sel.Near != nil {
		return w.nearest(&spec)
	}
	if err := w.skipSeries(&spec); err != nil {
		return err
	}
	return w.readRange(&spec)
}

// readRange reads spec's range of tokens to its end, or to that of the client's page.
func (w *walk) readRange(spec *storeapi.ReadSpec) error {
	w.readAhead(spec)
	stopped, err := w.read(spec)
	if err != nil || stopped {
		return err
	}
	return w.end(nil)
}

// specify says what is read of each partition. empty: nothing of any.
func (w *walk) specify(spec *storeapi.ReadSpec) (empty bool, err error) {
	t := w.sel.Table
	w.dropped = hasDropped(t)
	w.wantKey, w.wantRows = w.sel.UsesKey, w.sel.UsesClustering
	w.o.straight = w.everyRow() && !w.sel.Distinct && w.o.perLimit < 0
	w.r.env.Row.Table, w.r.env.Row.Now = t, w.r.env.Now
	if err := w.goOnInside(); err != nil {
		return false, err
	}
	*spec = storeapi.ReadSpec{Storage: t.Storage, Reverse: w.sel.Reverse, Now: w.r.env.Now,
		Count: w.sel.Counts && !w.dropped && fault.CountInPlace.Allowed()}
	// A replica takes a row for live that has only cells of dropped columns, and would skip the rows after it.
	spec.NoRows = w.sel.Distinct && !w.dropped && fault.FirstRowOnly.Take()
	if w.o.straight && fault.ColumnPicking.Allowed() {
		spec.Local.Columns = w.sel.Regulars
	}
	if err = w.lead(spec); err != nil {
		return false, err
	}
	if w.sel.Where.Keys == nil || t.View != nil {
		w.begun = time.Now()
	}
	w.allowReduction(spec)
	if spec.Slices, empty, err = w.sel.Where.Slices(&w.r.env); err == nil && w.sel.Where.Keys != nil && len(t.Clustering) == 0 {
		spec.Slices = txn.OnlyRow
	}
	return empty, err
}

// goOnInside gives env the partition that the client's page goes on in: its row may still be owed, by a DISTINCT, when nothing more is read of it.
func (w *walk) goOnInside() (err error) {
	if !w.inside {
		return nil
	}
	r := &w.r.env.Row
	if r.Token, r.Key = w.token, w.key; w.wantKey {
		r.KeyValues, err = w.sel.Table.SplitPartitionKey(r.KeyValues, w.key)
	}
	return err
}

// partitions are those that are named and that earlier pages have not read.
func (w *walk) partitions() ([]plan.Partition, error) {
	partitions, err := w.sel.Where.Partitions(&w.r.env)
	if err != nil {
		return nil, err
	}
	if w.sel.Descending {
		slices.Reverse(partitions)
	}
	return w.remaining(partitions)
}

// onePartition is the only partition, and what is read of it. False: there is none or there are several, or the statement is refused.
func (w *walk) onePartition(spec *storeapi.ReadSpec) (p plan.Partition, ok bool) {
	if empty, err := w.specify(spec); empty || err != nil {
		return p, false
	}
	if w.after == nil && len(w.sel.Where.Tokens) == 0 {
		p, ok, err := w.sel.Where.Single(&w.r.env)
		return p, ok && err == nil
	}
	partitions, err := w.partitions()
	if err != nil || len(partitions) != 1 {
		return p, false
	}
	return partitions[0], true
}

// end finishes the output when everything was read.
func (w *walk) end(err error) error {
	if err != nil {
		return err
	}
	return w.o.finish()
}

// remaining leaves out the partitions that earlier pages read.
func (w *walk) remaining(list []plan.Partition) ([]plan.Partition, error) {
	if w.after == nil {
		return list, nil
	}
	i := slices.IndexFunc(list, func(p plan.Partition) bool { return bytes.Equal(p.Key, w.after.Key) })
	if i < 0 {
		return nil, badState("it refers to a partition that the statement does not select")
	}
	if w.after.Done {
		w.after = nil
		i++
	}
	return list[i:], nil
}

// read walks one partition, or a range of tokens, to its end. stopped says that the client's page ends before it.
func (w *walk) read(spec *storeapi.ReadSpec) (stopped bool, err error) {
	for ended := false; !ended; {
		w.shape(spec)
		page, err := w.fetch(spec)
		if err != nil {
			return false, err
		}
		if ended, stopped, err = w.take(page); err != nil {
			return true, err
		}
	}
	return stopped, nil
}

// take takes one page of a partition or range. ended: no more is needed of it, stopped: because the client's page ends before it.
func (w *walk) take(page []byte) (ended, stopped bool, err error) {
	if largest := w.sel.LargestPage; largest != nil && int64(len(page)) > largest.Load() {
		largest.Store(int64(len(page))) // a lost race is made up for by the next such page
	}
	w.pageBytes += len(page)
	before := w.o.count
	w.pageRows = 0
	stop, full, err := w.page(page)
	w.r.params.Tally.Read(w.pageRows)
	if err == nil && w.near != nil {
		err = w.near.endPage(stop != nil && len(stop.Key) > 0 && !w.endsSpan(stop))
	}
	if err != nil || full {
		return true, true, err
	}
	if w.after = stop; stop == nil {
		stopped, err = w.leave()
		return true, stopped, err
	}
	if w.o.count == before && len(stop.Key) > 0 && !w.endsSpan(stop) {
		w.emptyReads++
	}
	if stopped, err = w.exhausted(); err != nil {
		return true, true, err
	}
	if stopped {
		w.pause(w.placeAt(stop))
	}
	return stopped, stopped, nil
}

// placeAt returns the place where a read has stopped. That may be in a partition which the walk has not entered,
// because replicas have left out all its rows so far.
func (w *walk) placeAt(stop *row.Position) place {
	if !w.inside {
		return place{Position: *stop}
	}
	return place{*stop, w.sawRow, w.o.emitted}
}

// shape gives a read its limits: replicas stop early only where each live row of theirs is a row of the result.
func (w *walk) shape(spec *storeapi.ReadSpec) {
	spec.After, spec.RowLimit, spec.PartitionRows = w.after, 0, 0
	if !fault.ReplicaLimits.Take() {
		spec.Local.Columns = nil // picked rows can't be cut at the end of the client's page
		return
	}
	if !w.everyRow() {
		spec.RowLimit = w.found(spec)
		return
	}
	if w.o.wanted >= 0 {
		spec.RowLimit = w.o.wanted - w.o.count + 1 // one more tells whether there is another page
	}
	if w.o.left >= 0 && (spec.RowLimit == 0 || w.o.left < spec.RowLimit) {
		spec.RowLimit = w.o.left
	}
	w.raiseRowLimit(spec)
	if w.o.perLimit > 0 && spec.Match == nil {
		spec.PartitionRows = w.o.perLimit
	}
}

// lead says what replicas may look for by an index.
func (w *walk) lead(spec *storeapi.ReadSpec) error {
	if terms := w.r.params.Terms; terms != nil && fault.Index.Allowed() {
		lead := terms.Lead()
		spec.Match, spec.Between = lead.Match, lead.Between
		return nil
	}
	if len(w.sel.Where.Filters) == 0 && w.sel.Where.Keys != nil || w.sel.Distinct || !fault.Index.Allowed() {
		return nil
	}
	if w.sel.InKeyOrder() || w.sel.Where.ComparesKeys() { // indexes know no bounds on keys
		return nil
	}
	leads, err := w.leads()
	if len(leads) == 0 {
		return err
	}
	best := w.narrowest(leads)
	spec.Match, spec.Between = best.Match, best.Between
	if leads = slices.DeleteFunc(leads, func(l storeapi.Lead) bool { return l == best || l.Between != nil }); len(leads) > 0 && best.Between == nil {
		spec.Local.Also = w.narrowest(leads).Match
	}
	return nil
}

func (w *walk) narrowest(leads []storeapi.Lead) storeapi.Lead {
	if len(leads) > 1 {
		return leads[w.r.x.cluster.Narrowest(leads)]
	}
	return leads[0]
}

// found limits how many rows replicas look for by an index: as many as are missing, and more each time that filters, or entries that lead nowhere, left too few.
func (w *walk) found(spec *storeapi.ReadSpec) (most int) {
	if spec.Match == nil || w.sel.Grouped || w.sel.Sort != nil {
		return 0
	}
	if w.o.wanted >= 0 {
		most = w.o.wanted - w.o.count + 1
	}
	if w.o.left >= 0 && (most == 0 || w.o.left < most) {
		most = w.o.left
	}
	return most << min(2*w.reads, 16)
}

// everyRow reports whether each live row that is read is a row of the result, in this order.
func (w *walk) everyRow() bool {
	return !w.sel.Grouped && !w.filters() && !w.dropped && w.sel.Sort == nil
}

// filters reports whether rows that are read may fail a condition.
func (w *walk) filters() bool { return len(w.sel.Where.Filters) > 0 || w.r.params.Terms != nil }

// eventsPerCheck is how often a walk looks whether its client is gone: a long statement may take milliseconds a row.
const eventsPerCheck = 64

// page walks one page. stop is where it ended early; full says that the client's page ends here.
func (w *walk) page(page []byte) (stop *row.Position, full bool, err error) {
	w.reader.Reset(page)
	w.buried(row.OmittedOf(page).Examined)
	if w.o.rows == nil && !w.sel.Grouped {
		w.o.rows = w.roomForRows(w.o.sizeOf(page))
	}
	var task sched.Task
	if w.mayWait && len(page) > maxKeptRows {
		if w.sel.Where.Keys == nil || w.reads > 1 {
			w.r.ctx = sched.AsBulk(w.r.ctx)
		}
		task = sched.Begin(w.r.ctx)
		defer task.End()
	}
	for events := 1; !full && err == nil; events++ {
		if events%eventsPerCheck == 0 {
			if task.Checkpoint(); w.r.ctx.Err() != nil {
				return nil, false, w.r.ctx.Err()
			}
		}
		var event row.Event
		if event, err = w.reader.Next(); err != nil {
			break
		}
		switch event {
		case row.PagePartition:
			full, err = w.enter()
		case row.PageRow:
			w.pageRows++
			full, err = w.row()
		case row.PageCount:
			w.pageRows += w.reader.Count
			full, err = w.counted(w.reader.Count)
		case row.PagePicked:
			w.pageRows += w.reader.Count
			full, err = w.picked()
		case row.PageFolded:
			err = w.o.merge(w.reader.Values)
		case row.PageEnd:
			if stop = w.reader.Stop(); stop == nil && w.ahead != nil {
				stop = w.ahead.partEnd()
			}
			if stop != nil && w.inside && (stop.Done || stop.Token != w.token || !bytes.Equal(stop.Key, w.key)) {
				full, err = w.leave()
			}
			return stop, full, err
		}
	}
	return nil, full, err
}

// pause ends the client's page at a place.
func (w *walk) pause(p place) {
	w.next = &pageState{sawRow: p.sawRow, emitted: p.emitted, position: p.Position}
}

// enter begins a partition, or goes on with the one that the last page ended in.
func (w *walk) enter() (full bool, err error) {
	if !w.inside || w.reader.Token != w.token || !bytes.Equal(w.reader.Key, w.key) {
		if full, err = w.leave(); err != nil || full {
			return full, err
		}
		w.inside, w.sawRow, w.token = true, false, w.reader.Token
		w.o.emitted = 0
	}
	w.key = w.reader.Key
	r := &w.r.env.Row
	r.Token, r.Key, r.Clustering = w.token, w.key, nil
	static := w.sel.Table.Hidden().Visible(w.reader.Header.Static)
	r.Static = static.Index()
	w.statics = w.live(&r.Static, static)
	if w.wantKey {
		r.KeyValues, err = w.sel.Table.SplitPartitionKey(r.KeyValues, w.key)
	}
	return false, err
}

// leave ends a partition. One without live rows is a row all the same when it has statics and the statement asks for
// whole partitions.
func (w *walk) leave() (full bool, err error) {
	if !w.inside {
		return false, nil
	}
	w.inside = false
	done := place{Position: row.Position{Token: w.token, Key: w.key, Done: true}}
	if w.sel.Distinct && (w.sawRow || w.statics) || !w.sawRow && w.statics && !w.sel.Where.OnRows {
		if w.o.full() && !w.o.open {
			w.pause(w.last)
			return true, nil
		}
		r := &w.r.env.Row
		r.Clustering, r.Cells, w.o.view, w.o.order = nil, row.View(nil).Index(), nil, nil
		if _, err := w.o.add(nil); err != nil {
			return false, err
		}
		w.last = done
		if w.endsFull() {
			w.pause(w.last)
			return true, nil
		}
	}
	closed, err := w.o.endPartition()
	if closed {
		w.last = done
	}
	return w.o.left == 0, err
}

// row takes one row of the current partition.
func (w *walk) row() (full bool, err error) {
	if w.o.straight {
		if l := w.o.layouts.of(w.reader.Row); l != nil {
			return w.laid(l)
		}
	}
	r := &w.r.env.Row
	if w.dropped {
		w.reader.Row = w.sel.Table.Hidden().Visible(w.reader.Row)
	}
	w.o.view = w.reader.Row
	r.Cells.Reset(w.reader.Row)
	if !w.live(&r.Cells, w.reader.Row) {
		w.buried(1)
		return false, nil
	}
	w.sawRow = true
	if terms := w.r.params.Terms; terms != nil && !terms.Has(w.key, w.reader.Clustering, w.reader.Row, w.r.env.Now) {
		return false, nil
	}
	if w.sel.Distinct || w.o.skipsPartition() || w.sel.Samples != nil && w.atStaleMark() {
		return false, nil
	}
	if w.o.full() && !w.o.open {
		w.endBeforeRow()
		return true, nil
	}
	if err = w.splitClustering(); err != nil {
		return false, err
	}
	if err = w.sortKey(w.reader.Clustering); err != nil || w.sel.Near != nil && w.o.order == nil {
		return false, err
	}
	prefix, err := w.groupPrefix()
	if err != nil {
		return false, err
	}
	count := w.o.count
	before, err := w.o.add(prefix)
	if err != nil {
		return false, err
	}
	if before {
		w.pause(place{row.Position{Token: w.token, Key: w.key, Clustering: w.reader.Clustering, Inclusive: true}, true, w.o.emitted})
		return true, nil
	}
	if w.o.count > count {
		w.noteLast()
		if w.endsFull() {
			w.pause(w.last)
			return true, nil
		}
	}
	return w.o.left == 0, nil
}

// endsFull reports whether the client's page ends with the row just given, whatever follows. Where rows are filtered, the next one that passes may lie at the end
// of the table: nobody waits for it only to learn that there is one.
func (w *walk) endsFull() bool {
	return w.filters() && !w.sel.Grouped && w.o.left != 0 && w.o.full()
}

// endBeforeRow ends the client's page in front of the row at hand, which is beyond it.
func (w *walk) endBeforeRow() {
	w.pause(w.last)
}

// splitClustering gives env the clustering values of the row at hand, where they are looked at.
func (w *walk) splitClustering() (err error) {
	if w.wantRows {
		r := &w.r.env.Row
		r.Clustering, w.arena, err = w.sel.Table.SplitClusteringInto(r.Clustering, w.arena[:0], w.reader.Clustering)
		if err == nil && w.sel.Table.HasSpellings() {
			w.sel.Table.Respell(r.Clustering, w.reader.Row)
		}
	}
	return err
}

// counted takes live rows of the current partition that a replica counted: the first as any row, the others by their number.
func (w *walk) counted(rows int) (full bool, err error) {
	w.sawRow = true
	if w.o.full() && !w.o.open { // there is a group beyond the page
		w.pause(w.last)
		return true, nil
	}
	if _, err := w.o.fold(nil); err != nil { // groups end with their partitions: no other one is open
		return false, err
	}
	for i := range w.o.accumulators {
		w.o.accumulators[i].AddCounted(rows - 1)
	}
	return false, nil
}

// noteLast remembers the place behind the row just given. It writes few pointers: each costs a write barrier while the
// collector runs.
func (w *walk) noteLast() {
	if !w.last.sawRow || w.last.Done || w.last.Token != w.token || !sameBytes(w.last.Key, w.key) {
		w.last = place{row.Position{Token: w.token, Key: w.key}, true, 0}
	}
	w.last.Clustering, w.last.Inclusive, w.last.emitted = w.reader.Clustering, false, w.o.emitted
}

// sameBytes reports whether two slices are the same memory.
func sameBytes(a, b []byte) bool { return len(a) == len(b) && len(a) > 0 && &a[0] == &b[0] }

// groupPrefix is the part of the clustering key that GROUP BY looks at.
func (w *walk) groupPrefix() ([]byte, error) {
	n := w.sel.GroupBy - len(w.sel.Table.PartitionKey)
	if n <= 0 {
		return nil, nil
	}
	return prefixOf(w.sel.Table, w.reader.Clustering, n)
}

// prefixOf gives the encoding of the first n clustering columns.
func prefixOf(t *schema.Table, key []byte, n int) ([]byte, error) {
	rest := key
	for _, c := range t.Clustering[:n] {
		if len(rest) == 0 { // a row of a dense table, written with a prefix of its key
			break
		}
		var err error
		if _, rest, err = c.Type.DecodeKey(rest, c.Desc); err != nil {
			return nil, err
		}
	}
	return key[:len(key)-len(rest)], nil
}

// sort puts the rows of several partitions in order, and applies LIMIT.
func (o *output) sort() {
	slices.SortStableFunc(o.keys, func(a, b sortKey) int {
		if o.sel.Reverse {
			return bytes.Compare(b.key, a.key)
		}
		return bytes.Compare(a.key, b.key)
	})
	if o.left >= 0 && len(o.keys) > o.left {
		o.keys = o.keys[:o.left]
	}
	sorted := make([]byte, 0, len(o.rows))
	for i := range o.keys {
		k, from := &o.keys[i], len(sorted)
		sorted = append(sorted, o.rows[k.from:k.to]...)
		k.from, k.to = from, len(sorted)
	}
	o.rows, o.count = sorted, len(o.keys)
}
