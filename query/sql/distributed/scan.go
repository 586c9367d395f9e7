package distributed

import (
	"context"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	sliceBits   = 5    // the ring is cut into 2^sliceBits slices, the same for all tables and queries
	smallTables = 1024 // that are remembered

	// maxSentText bounds a statement whose tasks travel. Planning a longer one for each task costs more than sending the rows.
	maxSentText = 128 << 10
)

var (
	// pageRows is the size of one task, and of a block of the columnar cache.
	pageRows = sizes.Vary("distributed.pageRows", 4*eval.MaxBatchRows, 2)
	// smallRows is the size below which a table is one slice, judged by its last scan.
	smallRows = sizes.Vary("distributed.smallRows", eval.MaxBatchRows, 4)
	// maxAhead is how many tasks of one scan are under way, or wait to be taken.
	maxAhead = sizes.Vary("distributed.maxAhead", 16, 1)
)

// task is one page of a scan: of a range of tokens, or of a partition.
//
// It leaves nothing behind where it runs, and any node can run it. Its answer counts whole or not at all, and says
// where the next task begins. So when a node dies, another is asked the same, and no row is lost or doubled.
type task struct {
	Scan   int
	Need   eval.Set
	Range  vnodes.Range
	After  []byte // CQL's page state
	Sieves []eval.Sieve
	Join   *joinTask // that the page goes through; or nil
	Into   *target   // the shuffle that keeps its rows, on a node that takes part; or nil

	key    [][]byte    // of a partition, in the place of Range; such tasks don't travel
	terms  *plan.Terms // of a sorted index; then key is empty
	few    int         // if not 0, the size of the first page
	first  int         // if not 0, the scan ends once so many rows have met its conditions
	nearby bool        // it is too little work to be sent elsewhere, if this node is an owner

	number  int  // among the first tasks of a scan in the order of storage
	resumed bool // it continues a paging state, so its pages are no blocks of the columnar cache; such tasks don't travel

	replaces []task     // see gathered
	moreKeys [][][]byte // that follow key: see keyTasks
}

// outcome of a task.
type outcome struct {
	batches []*eval.Batch
	next    []byte // After of the next task; nil: there is none
	read    int    // rows
	cached  bool
	unread  [][][]byte // of the task's moreKeys

	joined bool     // false: the task's join, if it has one, wasn't done, and nothing else counts
	beside [][]byte // After of the next task's Join.Beside

	kept int // rows that were added to the task's Into
}

// scan is a sql.Scan under way.
type scan struct {
	*query
	scans *exec.Executor // the query's, or that of locked rows
	node  *sql.Scan
	reads []sql.Selector
	cql   *plan.Plan
	keys  *keyfilter.Filter // of the series that can meet the scan's conditions; nil: all can
	join  *join             // that its tasks go through; or nil

	metIfEmpty []sql.Selector // see refuseEmptyKeys

	cutoff operators.Cutoff // of the tasks that run here
}

func (q *query) newScan(node *sql.Scan, need eval.Set, where sql.Restriction) *scan {
	s := &scan{query: q, scans: q.scans, node: node, reads: node.Reads(need), metIfEmpty: node.KeysMetIfEmpty()}
	if !where.ByToken && q.locked[node.Number] != nil { // Tasks by token may run while rows are being locked.
		s.scans = q.locked[node.Number].scans
	}
	if q.buffer != nil && q.buffer.Repeatable() && node.Past == nil {
		for _, c := range s.reads {
			eval.Check(q.buffer.CheckColumn(node.Table, c.ColumnName()))
		}
	}
	s.cql = s.planOf(s.selectors(), where)
	if node.Table.Series != nil {
		x := q.newRun(context.Background()) // it only evaluates constants
		defer x.Close()
		s.keys = node.KeyFilter(x)
	}
	return s
}

func (s *scan) selectors() []string {
	list := make([]string, 0, len(s.reads))
	for _, c := range s.reads {
		list = append(list, c.ID)
	}
	return list
}

// planKey identifies the plan of a scan. Roles with and without UNMASK share the plans of a statement.
type planKey struct {
	scan   int
	read   string // its restriction and selectors
	masked bool
}

// planOf plans under the statement's schema. The plans have no Hash, so a page state of one holds for other columns too.
// A plan applies masks if the terms say so, whatever this node would decide for the role.
func (s *scan) planOf(selectors []string, where sql.Restriction) *plan.Plan {
	read := where.AppendKey(make([]byte, 0, 256))
	for _, id := range selectors {
		read = append(append(read, ';'), id...)
	}
	key := planKey{s.node.Number, string(read), slices.Contains(s.terms.Masked, s.node.Number)}
	if p, ok := s.Reads.Load(key); ok {
		return p.(*plan.Plan)
	}
	p := s.node.Plan(selectors, where, s.exec.SchemaOf(s.plan.Catalog), s.plan.Session)
	if key.masked {
		p.Body = p.Masked.Select
	}
	p.Masked = nil // SELECT_MASKED is not required: a scan's WHERE clause has its own token ranges, or unmasked columns
	s.Reads.Store(key, p)
	return p
}

// reading is how far a scan of all of a table is.
type reading struct {
	need  eval.Set
	rows  int
	share float64 // of all tokens

	given    int  // rows that have met its conditions
	uncached bool // a page did not come from the columnar cache
}

// advance counts a task that is done.
func (r *reading) advance(t *task, o *outcome) {
	from, to := t.Range.Start, t.Range.End
	if token, ok := exec.TokenOf(t.After); ok {
		from = token
	}
	if token, ok := exec.TokenOf(o.next); ok {
		to = token
	}
	r.rows, r.share = r.rows+o.read, r.share+float64(uint64(to-from))/(1<<64)
	r.uncached = r.uncached || !o.cached
	for _, b := range o.batches {
		r.given += b.N
	}
}

// left estimates the rows that are still to be read.
func (r *reading) left() float64 { return float64(r.rows) * (1 - r.share) / max(r.share, 1e-9) }

// Scan implements sql.Source.
func (q *query) Scan(x *eval.Run, node *sql.Scan, need eval.Set, yield func(*eval.Batch) bool) {
	if q.paging.isInStoredOrder() {
		q.paging.scan(x, node, need, yield)
		return
	}
	if q.locked[node.Number] == nil && !node.Table.Virtual {
		if keys := node.Keys(x); keys != nil && keys.Union != nil && fault.KeyLookup.Take() {
			operators.RowsOf(x, q.union(node, keys.Union), need)(yield)
			return
		}
	}
	todo, where := q.tasks(x, node)
	progress := &reading{need: need}
	if where.ByToken {
		put(&q.reading, node, progress)
		defer delete(q.reading, node)
		todo = q.gathered(node, todo)
	}
	describe := func(t *task) { t.Scan, t.Need, t.Sieves = node.Number, need, operators.SievesFor(x, node) }
	ended := q.newScan(node, need, where).each(x, todo, describe, func(t *task, o *outcome) bool {
		if progress.advance(t, o); t.first > 0 && progress.given >= t.first {
			o.next = nil
		}
		q.onePage.expect(x, progress.given)
		return o.give(yield)
	})
	if !ended {
		return
	}
	if node.Past != nil { // its size says nothing about the table's
		return
	}
	rows := progress.rows
	if node.Table.Series != nil {
		if where.ByToken {
			q.noteSeriesScan(x, node, rows)
		}
		return
	}
	if id := node.Table.Storage; where.ByToken && rows < len(todo) { // the table has shrunk
		q.large[id%smallTables].CompareAndSwap(uint32(id), 0)
	}
	if id := node.Table.Storage; where.ByToken && rows < smallRows {
		q.small[id%smallTables].Store(uint32(id))
	} else if rows >= smallRows {
		q.small[id%smallTables].CompareAndSwap(uint32(id), 0)
	}
}

func (o *outcome) give(yield func(*eval.Batch) bool) bool {
	return !slices.ContainsFunc(o.batches, func(b *eval.Batch) bool { return !yield(b) })
}

// begun is a task that is under way, or waits to be taken.
type begun struct {
	task
	outcome
	err    error
	done   chan struct{} // closed when outcome and err are set; nil: the task ran on the scan's goroutine
	memory budget.Meter
	bytes  int // of the outcome
}

func (s *scan) perform(ctx context.Context, b *begun) {
	b.err = s.guard(func() {
		b.outcome = s.anywhere(s.classified(ctx), &b.task)
		b.bytes = chargeOutcome(ctx, &b.memory, &b.outcome)
	})
}

// each runs tasks and those that follow them, and reports whether all were taken. Outcomes are taken in the order of
// their tasks, and a task begins only when one was taken: that is the back-pressure.
func (s *scan) each(x *eval.Run, todo []task, complete func(*task), take func(*task, *outcome) bool) bool {
	var queue []*begun
	var all sync.WaitGroup
	defer func() {
		all.Wait()
		for _, b := range queue {
			b.memory.Reset()
		}
	}()
	flow, end := s.watch()
	defer end()
	ctx, window := x.Ctx, taskWindow{most: s.mostAhead(todo)}
	if window.most > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
	}
	s.known.Add(int64(len(todo)))
	defer func() { s.known.Add(-int64(len(todo) + len(queue))) }()
	for ahead := 1; len(todo)+len(queue) > 0; ahead *= 2 { // a LIMIT may need no more than the first
		window.widen(todo)
		for ahead = min(ahead, window.most); len(todo) > 0 && len(queue) < ahead; todo = todo[1:] {
			b := &begun{task: todo[0]}
			complete(&b.task)
			flow.direct(&b.task)
			x.Pace.Rest()
			queue = append(queue, b)
			if len(queue) == 1 && (ahead == 1 || len(todo) == 1) { // nothing would run beside it
				x.Pace.Wait(func() { s.perform(ctx, b) })
			} else {
				b.done = make(chan struct{})
				all.Go(func() {
					eval.GrowStack()
					s.perform(ctx, b)
					close(b.done)
				})
			}
		}
		b := queue[0]
		queue = slices.Delete(queue, 0, 1)
		if b.done != nil {
			x.Pace.Wait(func() { <-b.done })
		}
		if s.givesWay(&b.task, &b.outcome, b.err) {
			b.memory.Reset()
			todo = b.replaces
			s.known.Add(int64(len(todo) - 1))
			continue
		}
		eval.Check(b.err)
		s.count(b.outcome)
		window.Count(b.bytes)
		if s.quiet.isRequired() && s.rows.Load() >= int64(quietRows) {
			s.requireSnapshot()
		}
		more := flow.note(&b.task, &b.outcome) && take(&b.task, &b.outcome)
		if b.memory.Reset(); !more {
			return false
		}
		if len(b.unread) > 0 {
			b.key, b.moreKeys = b.unread[0], b.unread[1:]
		}
		if b.next != nil || len(b.unread) > 0 {
			b.After, b.Join = b.next, b.Join.from(b.beside)
			s.known.Add(1)
			todo = append(todo, b.task)
		}
	}
	return true
}

// classified returns the context of a task, which is bulk work once the query has read many rows.
func (q *query) classified(ctx context.Context) context.Context {
	if q.rows.Load() >= shortQueryRows {
		return sched.AsBulk(ctx)
	}
	return ctx
}

// mostAhead returns how many tasks may be under way.
func (s *scan) mostAhead(todo []task) int {
	nodes := len(s.Cluster.View().Ring.Nodes())
	few := len(todo) == 1 && todo[0].key != nil || nodes == 1 && len(todo) > 0 && len(todo) <= fewKeys && len(todo[0].key) > 0
	if few && fault.FewKeys.Allowed() {
		return 1
	}
	return min(maxAhead, 2*s.workers.cores*nodes)
}

func (q *query) count(o outcome) {
	q.pages.Add(1)
	q.tally.Read(o.read)
	if q.rows.Add(int64(o.read)); o.cached {
		q.cached.Add(1)
	}
}

// tasks gives the first task of each part of a scan, and what restricts their rows.
func (q *query) tasks(x *eval.Run, node *sql.Scan) (list []task, where sql.Restriction) {
	if node.Table.Virtual {
		return []task{{key: [][]byte{}}}, sql.Restriction{}
	}
	if locked := q.locked[node.Number]; locked != nil {
		return locked.tasks(node.Table)
	}
	q.warnings.add(node.CheckExpired(x))
	if keys := node.Keys(x); keys != nil && fault.KeyLookup.Take() {
		if !keys.ListsRows {
			q.noteListedKeys(x, node)
		}
		return q.lookupTasks(x, node, keys)
	}
	return ringScan{q, node}.tasks(x), sql.ByToken
}

// ringScan is a scan for which no key or index finds the rows. EXPLAIN shows it without "by", or "by tags".
type ringScan struct {
	q    *query
	node *sql.Scan
}

// report is the one place at which a query is found to scan a whole table.
func (r ringScan) report() {
	r.q.tally.Scans()
	if level := r.q.terms.ScansForbiddenBy; level != "" && !dbname.IsTemporary(r.node.Table.Keyspace) {
		eval.Fail(exec.ScanRefusal(r.q.terms.Identity, level, r.node.Table.FullName()))
	}
	if !r.q.exec.Guardrails().AllowFiltering {
		eval.Failf("guardrail allow_filtering violated: the query would read all of %s (allow_filtering_enabled); "+
			"restrict the partition key", r.node.Table.FullName())
	}
	r.q.warnings.add(r.q.ScanWarning(r.node))
}

// findsNothing reports whether a condition without columns is false, such as the 1 = 0 by which tools learn a table's columns.
func (r ringScan) findsNothing(x *eval.Run) bool {
	return slices.ContainsFunc(r.node.Where, func(e *eval.Expr) bool { return e.Fixed() && !x.MayHold([]*eval.Expr{e}, eval.NoColumns) })
}

// tasks returns the first task of each range, in the order of the ring.
func (r ringScan) tasks(x *eval.Run) (list []task) {
	if fault.KeyLookup.Allowed() && r.findsNothing(x) {
		return nil
	}
	q, node := r.q, r.node
	if node.KeyFilter(x) == nil { // CQL needs no ALLOW FILTERING for tags either.
		r.report()
	}
	q.preferPublished(node.Table)
	q.pinNextToo()
	q.noteListedKeys(x, node)
	if node.Table.View != nil { // each of its pages asks the whole ring
		return []task{{Range: wholeRing}}
	}
	place, _ := placement(q.Cluster.View(), node)
	bits := q.sliceBitsOf(x, node)
	for at := vnodes.MinToken; at < vnodes.MaxToken; {
		_, end := place.Run(at)
		if bits > 0 {
			end = min(end, (at+1)|vnodes.Token(uint64(1)<<(64-bits)-1))
		}
		nearby := bits == 0 && node.Table.Series != nil
		list, at = append(list, task{Range: vnodes.Range{Start: at, End: end}, nearby: nearby}), end
	}
	return list
}

// lookupTasks is tasks for reads by key or index.
func (q *query) lookupTasks(x *eval.Run, node *sql.Scan, keys *sql.Keys) ([]task, sql.Restriction) {
	if claims := newClaimLookup(q, node, keys); claims != nil {
		if q.whole.snapshot == nil {
			return claims.tasks(x, keys.Claims)
		}
	} else if q.quiet.covers(keys) {
		q.Pins.Store(true) // for a run that has no watch
	} else if keys.Index != "" || keys.Range {
		q.pinNextToo()
	} else if len(keys.Values) > maxUnpinnedReads {
		q.requireSnapshotOf(node.Table, keys.Values)
	}
	if keys.Terms != nil {
		return q.termTasks(keys), sql.Restriction{}
	}
	if !node.Sought() && !keys.Derived {
		warnings, err := q.exec.GuardPartitions(node.Table.Name, len(keys.Values))
		eval.Check(err)
		q.warnings.add(warnings)
	}
	return q.keyTasks(x, node, keys), keys.Restriction
}

// anywhere runs a task on an owner of its range, or the next; at last here, by the coordinator, whose error is the query's.
func (s *scan) anywhere(ctx context.Context, t *task) outcome {
	for _, n := range s.owners(t) {
		if s.Cluster.Unhealthy(n.ID) {
			continue
		}
		if n.ID == s.Self {
			break
		}
		if _, failed := s.failed.Load(n.ID); failed || !s.reachable(n) {
			continue
		}
		o, err := s.there(ctx, n, t)
		if eval.Check(context.Cause(ctx)); err == nil {
			s.remote.Add(1)
			return o
		}
		s.Logger.Debug("a query fragment failed on a node; running it on another node", "node", n.Address, "why", err)
		s.failed.Store(n.ID, true)
		s.repeated.Add(1)
	}
	return s.here(ctx, t)
}

// owners gives those in this data centre. Each slice has its favourite, whoever asks: the work is spread, and column blocks are kept once.
func (s *scan) owners(t *task) []*vnodes.Node {
	if t.key != nil || t.replaces != nil || t.resumed || s.private || s.node.Table.Options.Everywhere() ||
		len(s.plan.Text) > maxSentText {
		return nil
	}
	place, _ := placement(s.Cluster.View(), s.node)
	list := slices.DeleteFunc(slices.Clone(place.Replicas(t.Range.End, nil).Old), func(n *vnodes.Node) bool { return n.DC != s.DC })
	slices.SortFunc(list, func(a, b *vnodes.Node) int { return slices.Compare(a.ID[:], b.ID[:]) })
	if t.nearby && slices.ContainsFunc(list, func(n *vnodes.Node) bool { return n.ID == s.Self }) {
		return nil
	}
	first := int(uint64(t.Range.End)>>(64-sliceBits)) % max(1, len(list))
	return slices.Concat(list[first:], list[:first])
}

// here runs a task on this node.
func (s *scan) here(ctx context.Context, t *task) (o outcome) {
	if t.key == nil {
		var core *workerSlot
		ctx, core = s.workers.enter(ctx)
		defer core.end()
	} else if workerSlotOf(ctx) != nil {
		ctx = context.WithValue(ctx, workerSlotKey{}, nil)
	}
	x := s.newRun(ctx)
	defer x.Close()
	defer x.Pace.End()
	if t.Join != nil {
		o = s.join.whole(x, t)
	} else {
		var p page
		if t.key == nil {
			p = s.page(ctx, t)
		} else {
			x.Pace.Wait(func() { p = s.page(ctx, t) })
		}
		if x.Pace.Rest(); t.replaces != nil && p.next != nil {
			return p.outcome
		}
		o = p.outcome
		o.batches = s.reduce(x, t, &p)
		if p.release != nil {
			p.release()
		}
	}
	s.keep(x, t, &o)
	return o
}

// fewRows are not worth a sort of their own page.
var fewRows = sizes.Vary("distributed.fewRows", 64, 1)

// reduce applies the scan's conditions and its Reduction to a page. A few rows that stay on this node are only filtered.
func (s *scan) reduce(x *eval.Run, t *task, p *page) []*eval.Batch {
	if t.key == nil || p.batch == nil || p.read > fewRows || s.node.Group != nil || eval.AnyEffects(s.node.Where...) ||
		!fault.FewRows.Take() {
		return operators.Collect(x, s.cutoff.Apply(s.node.Reduce(p.rows(t.Sieves))), t.Need)
	}
	if b := x.Where(s.node.Where, p.batch.Sifted(t.Sieves), t.Need); b.N > 0 {
		return []*eval.Batch{b}
	}
	return nil
}

// page is what a task has read.
type page struct {
	outcome
	rows  func([]eval.Sieve) operators.Node // gives those that meet the scan's conditions
	batch *eval.Batch                       // all of them, if the page is from pageOf

	release func() // if not nil, it may be called when rows is no longer used
}

// fewPoints of a LIMIT are read as rows in less time than a page of chunks.
const fewPoints = 256

// page reads a task's rows at the query's consistency level.
func (s *scan) page(ctx context.Context, t *task) page {
	var p page
	cached := false
	if s.node.Table.Series != nil {
		if limited := t.few > 0 && t.first == 0 && t.After == nil && t.few < fewPoints; !limited {
			p, cached = s.seriesPage(ctx, t)
		}
	} else if t.key == nil && !t.resumed {
		var why rowOrigin
		if p, why = s.cachedPage(ctx, t); why != fromCache {
			defer func() { s.origins[why].Add(int64(p.read)) }()
		}
		cached = why == fromCache
	}
	if !cached && len(t.moreKeys) > 0 {
		p = s.pageOfKeys(ctx, t)
	} else if !cached {
		params := &exec.Params{Values: t.values(), PageSize: pageRows, PageState: t.After, Keys: s.keys, Terms: t.terms, Waits: t.key != nil}
		if t.few > 0 && (t.After == nil || t.resumed) {
			params.PageSize = min(t.few, pageRows)
		}
		if s.quiet.isRequired() {
			params.PageSize = min(params.PageSize, quietRows)
		}
		p = s.pageOf(s.readPage(ctx, s.scans, s.cql, params))
	}
	if !(&plan.Plan{Tables: s.cql.Tables}).Valid(s.exec.Schema()) && !s.readsLikeBefore() || s.missesRollups() {
		const changed = "%s was altered, truncated or dropped while it was read; run the query again"
		if s.node.Table.Transactional() {
			eval.FailAs("40001", changed, s.node.Table.FullName())
		}
		eval.Failf(changed, s.node.Table.FullName())
	}
	return p
}

// readsLikeBefore reports whether the table has changed only in ways that no query notices, such as by a lock or a new column.
func (s *scan) readsLikeBefore() bool {
	t := s.node.Table
	now, ok := s.exec.Catalog().Table(t.Keyspace, t.Name)
	return ok && now.ReadsLike(t)
}

// missesRollups reports whether the store has expired points for which the plan reads no rollups.
func (s *scan) missesRollups() bool {
	t := s.node.Table
	now := s.rolledUpNow(t)
	return now != nil && now.Oldest > t.Series.Oldest
}

// rolledUpNow returns the store's settings of a table that has or had 'keep_rollup', and nil for any other.
func (r *Runner) rolledUpNow(t *schema.Table) *schema.Series {
	if t.Series != nil && r.Stored != nil {
		if now, ok := r.Stored().TableByStorage(t.Storage); ok && (t.Has(schema.TraitRollups) || now.Has(schema.TraitRollups)) {
			return now.Series
		}
	}
	return nil
}

// pageOf makes a page of rows whose columns are in the order of s.reads.
func (s *scan) pageOf(read *eval.Batch, next []byte) page {
	numbered := s.numbered(read)
	return page{outcome: outcome{next: next, read: read.N}, batch: numbered, rows: func(sieves []eval.Sieve) operators.Node {
		return &operators.Filter{Input: &operators.Constants{Batch: numbered.Sifted(sieves)}, Where: s.node.Where}
	}}
}

// numbered gives the columns that are in the order of s.reads their numbers.
func (s *scan) numbered(read *eval.Batch) *eval.Batch {
	numbered := eval.NewBatch(read.N, 0)
	for i, c := range s.reads {
		numbered.Put(c.Index, read.Cols[i])
	}
	return numbered
}

func bounds(r vnodes.Range) [][]byte {
	return [][]byte{types.AppendInt64(nil, int64(r.Start)), types.AppendInt64(nil, int64(r.End))}
}

// read gives a page of a SELECT of CQL.
func (s *scan) read(ctx context.Context, x *exec.Executor, p *plan.Plan, values [][]byte, after []byte) (page *eval.Batch, next []byte) {
	return s.readPage(ctx, x, p, &exec.Params{Values: values, PageSize: pageRows, PageState: after, Keys: s.keys})
}

// readPage is read for a page of any size. It completes params.
func (s *scan) readPage(ctx context.Context, x *exec.Executor, p *plan.Plan, params *exec.Params) (page *eval.Batch, next []byte) {
	res := s.execute(ctx, x, p, params)
	defer res.Release()
	return &eval.Batch{N: res.RowCount, Cols: eval.Decode(res.Rows, res.RowCount, s.typesOf(p))}, res.PageState
}

// execute returns a page of CQL rows. It completes params.
func (s *scan) execute(ctx context.Context, x *exec.Executor, p *plan.Plan, params *exec.Params) *exec.Result {
	params.Level, params.Identity = s.terms.Level, s.terms.Identity
	params.HasNow, params.NowSeconds, params.Period = true, s.terms.Seconds, s.period()
	if t := workerSlotOf(ctx); t != nil { // the read has tasks of its own
		t.pace.Checkpoint()
		t.pace.Pause()
		defer t.pace.Resume()
	}
	res := eval.Must(x.Run(ctx, p, params)) // CQL's warnings about pages don't apply to SQL
	s.refuseEmptyKeys(p, res)
	return res
}

func (s *scan) typesOf(p *plan.Plan) []*types.Type {
	list := make([]*types.Type, 0, len(p.Columns))
	for _, c := range p.Columns {
		list = append(list, s.node.TypeOf(c))
	}
	return list
}
