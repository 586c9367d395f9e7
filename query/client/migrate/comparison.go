package migrate

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// DefaultWriteDelay is the command's default for Options.WriteDelay. It is the longest of Cassandra's write timeouts.
const DefaultWriteDelay = 5 * time.Second

// suspectBytes bounds the memory of the suspects. The scans wait while it is used up.
var suspectBytes = sizes.Vary[int64]("migrate.suspectBytes", 256<<20, 1<<20)

// Estimates of a suspect's memory beside its values.
const (
	bytesPerSuspect = 16 << 10
	bytesPerCell    = 512
)

// comparison compares tables with the source while both may be written to. Scans find the suspects, and a goroutine
// watches each of them (watch.go).
type comparison struct {
	m        *migration
	tables   []*source
	corrects bool
	delay    time.Duration
	ahead    time.Duration // how far this machine's clock is ahead of the source's
	guard    switchGuard
	ledger   ledger

	memory, requests *semaphore.Weighted
	watchers         sync.WaitGroup
	fail             context.CancelCauseFunc
}

// compareTables compares all rows of some tables, and corrects them if the options say so.
func (m *migration) compareTables(ctx context.Context, tables []*source) error {
	c := &comparison{
		m: m, tables: tables, corrects: m.o.corrects(), delay: m.o.WriteDelay,
		memory: semaphore.NewWeighted(suspectBytes), requests: semaphore.NewWeighted(int64(writers*m.o.Parallel/4 + 1)),
	}
	c.guard = switchGuard{c: c, scanning: newRequestLock(), newestOf: map[*source]int64{}}
	s := &m.summary
	s.Different, s.Examples, s.ByTable, s.Undecided, s.UndecidedRows = 0, nil, nil, 0, nil
	s.OtherTimes = 0
	if c.corrects { // It meets the rows again that the copy could not write.
		s.Rejected, s.Rejections = 0, nil
	}
	if m.o.Correct {
		if err := m.makeState(ctx); err != nil {
			return fmt.Errorf("creating the keyspace %s: %w", stateKeyspace, err)
		}
	}
	if err := c.readClock(ctx); err != nil {
		return err
	}
	todo, err := c.ledger.open(ctx, m, tables)
	if err != nil {
		return err
	}
	m.meter.begin(todo)
	m.meter.compare(!m.o.Verify)
	if err = c.run(ctx, todo); err == nil {
		return c.ledger.close(ctx)
	}
	if errors.Is(err, ErrSwitched) { // Without dual writes, the rows that were equal will not stay so.
		for _, t := range tables {
			err = errors.Join(err, m.state().forgetComparison(ctx, t))
		}
	}
	return err
}

func (c *comparison) readClock(ctx context.Context) error {
	if !c.corrects {
		return nil
	}
	asked := time.Now()
	rows, err := c.m.from.Rows(ctx, "SELECT toUnixTimestamp(now()) FROM system.local")
	if err != nil && session.Passing(err) {
		return fmt.Errorf("%w: %w", ErrSource, err)
	}
	if len(rows) > 0 {
		c.ahead = max(0, asked.Sub(time.UnixMilli(types.Int64(rows[0][0])+1)))
	}
	return nil
}

// tolerance is for rows of a table that were read after a moment.
func (c *comparison) tolerance(t *source, read time.Time) cells.Tolerance {
	o := c.dualTolerance(read)
	if c.m.o.Verify && !c.m.o.hasOwnTimestamps(t) {
		o.Exact, o.Expiry = true, t.writer.Slack
	}
	return o
}

func (c *comparison) dualTolerance(read time.Time) cells.Tolerance {
	return cells.Tolerance{
		Now: time.Now(), Expiry: c.expirySlack(),
		Skew: (c.delay / pausesPerDelay).Microseconds(), Settled: read.Add(-c.delay - c.ahead).UnixMicro(),
	}
}

// run returns when every row has its verdict. Meanwhile it reports and saves the progress.
func (c *comparison) run(ctx context.Context, todo []*part) error {
	ctx, c.fail = context.WithCancelCause(ctx)
	defer c.fail(nil)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		var scans errgroup.Group
		scans.SetLimit(c.m.o.Parallel)
		for _, p := range todo {
			if !p.ended && ctx.Err() == nil {
				scans.Go(func() error { return c.check(p.table, c.scan(ctx, p)) })
			}
		}
		_ = scans.Wait() // The first error is the context's cause.
		c.watchers.Wait()
	}()
	ticker := time.NewTicker(reportEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ended:
			return context.Cause(ctx)
		case <-ticker.C:
			if err := c.ledger.save(ctx); err != nil {
				c.fail(err)
			}
			c.m.meter.watching(c.ledger.pendingRows())
		}
	}
}

// check ends the comparison if there is an error, and returns the error.
func (c *comparison) check(t *source, err error) error {
	if errors.Is(err, ErrSwitched) || errors.Is(err, ErrFinished) {
		c.fail(err)
	} else if err != nil {
		c.fail(fmt.Errorf("%s: %w", t, err))
	}
	return err
}

// eachPair joins a range of tokens.
func eachPair(ctx context.Context, t *source, after, to int64, visit func(pair) error) error {
	j := join{t: t.Table, left: t.want.Range(after, to), right: t.have.Range(after, to)}
	for {
		both, err := j.next(ctx)
		if err != nil || both.row() == nil {
			return err
		}
		if err := visit(both); err != nil {
			return err
		}
	}
}

func (c *comparison) scan(ctx context.Context, p *part) error {
	t, began := p.table, time.Now()
	rereads := t.Counter && c.delay > 0 && c.ledger.mayHaveDualWrites(t)
	var counters []*cells.Row
	err := eachPair(ctx, t, p.after, p.to, func(both pair) (err error) {
		row := both.row()
		if both.want != nil {
			c.m.meter.row(p, row.Token)
			c.guard.saw(t, both.want)
		}
		if err := c.checkExpiry(ctx, t, both); err != nil {
			return err
		}
		equal := c.looksEqual(t, both, began)
		c.ledger.scanned(p, row.Token, !equal || rereads)
		switch {
		case !equal && c.onlyCounts(t):
			c.ledger.decided(p, row.Token, false)
			c.m.differs(Difference{Table: t.String()})
		case !equal:
			key := row.KeyCopy()
			return c.spawn(ctx, t, weightOf(both), func() error { return c.watch(ctx, p, key) })
		case rereads:
			if counters = append(counters, row); len(counters) == chunkRows {
				counters, err = nil, c.rereadCounters(ctx, p, counters)
			}
		}
		return err
	})
	if err == nil && len(counters) > 0 {
		err = c.rereadCounters(ctx, p, counters)
	}
	if err == nil {
		c.ledger.scannedAll(p)
		c.m.meter.end(p)
	}
	return err
}

// checkExpiry finds a row without values whose TTL only the source has renewed.
func (c *comparison) checkExpiry(ctx context.Context, t *source, both pair) error {
	err := t.want.ExposeEarlyExpiry(ctx, both.want, both.have, c.expirySlack())
	if refusedWith(err, wire.CodeInvalid) {
		c.m.note("%s: the TTLs of rows that have only a primary key were not compared: %v", t, err)
		return nil
	}
	return err
}

// expirySlack is by how many seconds the expiry times of a dual write may differ.
func (c *comparison) expirySlack() int64 { return max(slack, int64(c.delay/time.Second)) + 1 }

// maxConfirmed is how many differences of a table are confirmed by further reads. It exceeds mostExamples.
const maxConfirmed = 1000

// onlyCounts reports whether a table's result is beyond doubt. Reading all its other rows again would take a hundred
// times as long as the scan.
func (c *comparison) onlyCounts(t *source) bool {
	c.m.mu.Lock()
	confirmed := c.m.summary.ByTable[t.String()]
	c.m.mu.Unlock()
	if c.corrects || confirmed < maxConfirmed {
		return false
	}
	c.m.note("%s: over %d rows differ. Further rows were read only once, so the count may include writes in flight",
		t, maxConfirmed)
	return true
}

func (c *comparison) looksEqual(t *source, both pair, read time.Time) bool {
	if t.writer.Same(both.want, both.have) {
		return true
	}
	tolerance := c.tolerance(t, read)
	if tolerance.Exact || len(t.Unequal(both.want, both.have, &tolerance)) > 0 {
		return false
	}
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	c.m.summary.OtherTimes++
	return true
}

func weightOf(both pair) int64 {
	weight := bytesPerSuspect
	for _, r := range []*cells.Row{both.want, both.have} {
		if r != nil {
			weight += 2*r.Size() + bytesPerCell*len(r.Cells)
		}
	}
	return int64(weight)
}

// spawn starts a task as soon as its memory is available.
func (c *comparison) spawn(ctx context.Context, t *source, weight int64, task func() error) error {
	weight = min(weight, suspectBytes)
	if err := c.memory.Acquire(ctx, weight); err != nil {
		return err
	}
	c.watchers.Go(func() {
		defer c.memory.Release(weight)
		_ = c.check(t, task())
	})
	return nil
}

// rereadCounters reads equal counters again after the write delay, and watches those that have changed: an increment
// between the reads of the two clusters may have hidden a difference.
func (c *comparison) rereadCounters(ctx context.Context, p *part, rows []*cells.Row) error {
	return c.spawn(ctx, p.table, int64(len(rows))*bytesPerSuspect, func() error {
		if clock.Sleep(ctx, c.delay) != nil {
			return context.Cause(ctx)
		}
		still, err := c.stillEqual(ctx, p.table, rows)
		if err != nil {
			return err
		}
		var tasks []func(context.Context) error
		for i, row := range rows {
			if still[i] {
				c.ledger.decided(p, row.Token, true)
				continue
			}
			tasks = append(tasks, func(ctx context.Context) error { return c.watch(ctx, p, row) })
		}
		return inParallel(ctx, len(rows), tasks)
	})
}

// stillEqual reports for each of some consecutive rows whether both clusters still have it unchanged.
func (c *comparison) stillEqual(ctx context.Context, t *source, rows []*cells.Row) ([]bool, error) {
	if err := c.requests.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer c.requests.Release(1)
	still, next := make([]bool, len(rows)), 0
	visit := func(now pair) error {
		for ; now.want != nil && next < len(rows) && t.Compare(rows[next], now.want) <= 0; next++ {
			old := rows[next]
			still[next] = t.Compare(old, now.want) == 0 && t.writer.Same(old, now.want) && t.writer.Same(old, now.have)
		}
		return nil
	}
	if first, last := rows[0].Token, rows[len(rows)-1].Token; first != last {
		return still, eachPair(ctx, t, first-1, last, visit)
	}
	for _, row := range rows { // A scan would read a wide partition once for each of its chunks.
		now, err := again(ctx, t, row)
		if err == nil {
			err = visit(now)
		}
		if err != nil {
			return nil, err
		}
	}
	return still, nil
}

// watch decides a suspect, and counts the verdict.
func (c *comparison) watch(ctx context.Context, p *part, key *cells.Row) error {
	w := watcher{suspect: newSuspect(p.table.Table, c.delay), c: c, t: p.table, key: key}
	result, err := w.run(ctx)
	if err == nil {
		c.ledger.decided(p, key.Token, result == isEqual)
	}
	if err == nil && result == isDifferent {
		c.m.differs(w.difference())
		dual := c.dualTolerance(w.last.began)
		if w.last.tolerance.Exact && len(w.t.Unequal(w.last.want, w.last.have, &dual)) == 0 {
			c.m.note("%s: some rows differ only in their times. If the application writes to both clusters, add "+
				"--dual-writes, which accepts that", w.t)
		}
	}
	c.m.mu.Lock()
	defer c.m.mu.Unlock()
	s := &c.m.summary
	if w.written {
		s.Corrected++
	}
	if err == nil && result == isUndecided {
		if s.Undecided++; len(s.UndecidedRows) < mostExamples {
			s.UndecidedRows = append(s.UndecidedRows, w.difference())
		}
	}
	return err
}
