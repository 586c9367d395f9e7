package changes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// pollPause is the pause between two reads of a stream that had nothing new.
	pollPause = 100 * time.Millisecond
	// heartbeat is how old a reader lets the watermark of an idle log get.
	heartbeat = 5 * time.Second
	// maxPageReads bounds the pages that all readers of a node read at a time.
	maxPageReads = 32
)

// maxReads bounds the streams that a reader reads at a time.
var maxReads = sizes.Vary("changes.maxReads", 16, 2)

// ExpiredError says that changes after a position have left the log's retention, or were lost with their replicas.
type ExpiredError struct {
	Trimmed time.Time
	Lost    bool
}

func (e *ExpiredError) Error() string {
	upTo := e.Trimmed.UTC().Format(time.RFC3339)
	if e.Lost {
		return fmt.Sprintf("the change log has a gap up to %s, when most or all replicas of a token range were removed, "+
			"or left or returned in a failover with --accept-data-loss", upTo)
	}
	return fmt.Sprintf("the position has expired: the changes up to %s have been deleted", upTo)
}

// ErrGap says that a batch is missing from a log. Its replicas have lost data.
var ErrGap = errors.New("the change log has a gap, because the replicas of a stream have lost data")

// streamReader reads one stream in order.
type streamReader struct {
	stream  outbox.Stream
	through Position      // all changes up to here were loaded
	changes []Change      // those that were not taken yet
	storage row.StorageID // the table's newest storage before the first change
	started bool          // storage is known
	epoch   uint64
	// A reader that merges many streams holds a large change only when all streams have come up to it.
	skipsLarge  bool // the next page ends before a large change
	beforeLarge bool // the last one did
	woken       time.Time
	wanted      int64
	watch       *watch // nil unless the reader is idle
	overdue     bool   // its publisher has not raised the watermark in time, so another node may have
	// extra is added to the timeout of reads. A page's size is not known before, so it grows with each timeout.
	extra time.Duration
}

// load reads the next page. A read at QUORUM may merge replicas of different moments, and so miss a batch. One at
// SERIAL cannot.
func (r *streamReader) load(ctx context.Context, s *Service) error {
	p, err := s.openPartition(r.stream)
	if err != nil {
		return err
	}
	p.extra = r.extra
	s.streamReads.Add(1)
	for _, level := range []consistency.Level{consistency.Quorum, consistency.Serial} {
		page, err := p.read(ctx, level, rowsBetween(kindBatch, r.through, endOfLog), nil)
		if _, slow := errors.AsType[*coordinator.Timeout](err); slow {
			r.extra = min(2*r.extra+s.Timeouts().Read, transferTime(limits.LoggedMutation))
		}
		if err != nil {
			return err
		}
		r.extra /= 2
		if page.head.Trimmed.after(r.through) {
			return &ExpiredError{Trimmed: time.UnixMicro(page.head.Trimmed.Time)}
		}
		if r.take(page) {
			return nil
		}
	}
	return ErrGap
}

// take adds a page's batches as far as they follow each other. It reports false if the next batch is missing.
func (r *streamReader) take(page *logPage) bool {
	from := r.through
	r.beforeLarge = false
	for _, b := range page.batches {
		if b.Previous.after(r.through) {
			return r.through != from
		}
		if !r.started {
			r.storage, r.started = b.Storage, true
		}
		if r.skipsLarge && len(b.Changes) == 1 && len(b.Changes[0].Mutation) > maxBatchBytes {
			for i := range r.changes {
				r.changes[i].Mutation = bytes.Clone(r.changes[i].Mutation) // so that the page is freed
			}
			r.through, r.beforeLarge = b.Changes[0].previous(), true
			return true
		}
		for _, c := range b.Changes {
			if c.after(from) {
				r.changes = append(r.changes, c)
			} else {
				r.storage = max(r.storage, c.storage())
			}
		}
		r.through, r.epoch = b.last(), max(r.epoch, b.Epoch)
	}
	if page.head.Last.after(r.through) {
		return r.through != from
	}
	if page.head.Watermark.after(r.through) {
		if r.through = page.head.Watermark; !r.started {
			r.storage, r.started = page.head.Storage, true
		}
	}
	return true
}

// Reader merges streams of a log in the order of positions. It holds about one page for each stream.
type Reader struct {
	s       *Service
	log     row.StorageID
	indexes []int // of the streams; nil: all
	streams []*streamReader
	at      Position
	until   Position
	storage row.StorageID
	active  time.Time     // when it began, or last had changes
	news    chan struct{} // a watch has ended
}

// Read returns a reader of the changes after from and up to the end of a time, or without end if that is 0. streams
// lists the streams to read; nil: all.
func (s *Service) Read(log *schema.ChangeLog, streams []int, from Position, until int64) *Reader {
	r := &Reader{s: s, log: log.Storage, indexes: streams, at: from, until: endOfLog, active: time.Now()}
	r.news = make(chan struct{}, 1)
	if until != 0 {
		r.until = EndOf(until)
	}
	for i := 0; streams == nil && i < log.Streams || i < len(streams); i++ {
		stream := outbox.Stream{Log: log.Storage, Index: i}
		if streams != nil {
			stream.Index = streams[i]
		}
		r.streams = append(r.streams, &streamReader{stream: stream, through: from})
	}
	return r
}

// Before returns the position from which a reader's first change is the one at c, if any of its events follow c.
func (c Cursor) Before() Position {
	if c.Part >= WholeTruncation {
		return c.Position
	}
	return c.previous()
}

// Event is a change as a consumer gets it.
type Event struct {
	Change
	// Truncates says that the table was truncated before the change. Its mutation may be empty.
	Truncates bool
	Former    row.StorageID // the table's storage before the change
}

// Page is what a reader returns at a time.
type Page struct {
	Events []Event
	// Resolved is where the reader is now. No change will ever appear at or before it.
	Resolved Position
	Table    *schema.Table // with all columns of the events that have not been dropped
	Done     bool          // the reader has reached its end
}

// Next returns the next changes. If there are none, it waits for a moment, and the page is empty. After an error it may
// be called again.
func (r *Reader) Next(ctx context.Context) (Page, error) {
	if err := r.load(ctx); err != nil {
		return Page{}, err
	}
	limit, epoch := r.until, uint64(0)
	for _, stream := range r.streams {
		limit, epoch = earlier(limit, stream.through), max(epoch, stream.epoch)
	}
	if err := r.s.await(ctx, rpc.Peer{}, epoch); err != nil {
		return Page{}, err
	}
	page := Page{Table: r.s.Cluster.View().TableOfLog(r.log)}
	if page.Table == nil {
		return Page{}, ErrLogGone
	}
	// A lost stream looks new. Its successors answer only under a view that has the loss, so this follows the reads.
	if lost := page.Table.Log.LostUpTo(r.indexes...); lost != 0 && EndOf(lost).after(r.at) {
		return Page{}, &ExpiredError{Trimmed: time.UnixMicro(lost), Lost: true}
	}
	advanced := limit.after(r.at)
	if advanced {
		page.Events, r.at = r.takeUpTo(limit), limit
	}
	page.Resolved, page.Done = r.at, !r.until.after(r.at)
	if len(page.Events) > 0 || page.Done {
		r.active = time.Now()
		return page, nil
	}
	if r.wakeLagging(); advanced {
		return page, nil
	}
	return page, r.pause(ctx)
}

const (
	// Patience is how long Persist repeats a read, retryReadAfter apart.
	Patience       = 30 * time.Second
	retryReadAfter = 200 * time.Millisecond
)

// Persist repeats a read while it fails for lack of replicas.
func Persist(ctx context.Context, read func() error) error {
	for begun := time.Now(); ; {
		err := read()
		passes := errors.As(err, new(*coordinator.Unavailable)) || errors.As(err, new(*coordinator.Timeout)) ||
			errors.As(err, new(*coordinator.Overloaded)) || errors.As(err, new(*coordinator.Failure))
		if !passes || time.Since(begun) > Patience || clock.Sleep(ctx, retryReadAfter) != nil {
			return err
		}
	}
}

// load reads the streams that have no changes waiting.
func (r *Reader) load(ctx context.Context) error {
	var reads errgroup.Group
	reads.SetLimit(maxReads)
	for _, stream := range r.streams {
		due := stream.beforeLarge && !stream.through.after(r.at)
		if len(stream.changes) > 0 || !r.until.after(stream.through) || stream.beforeLarge && !due {
			continue
		}
		if stream.watch != nil && stream.watch.isOver() {
			stream.watch = nil
		}
		if stream.watch != nil && !stream.overdue {
			continue
		}
		stream.skipsLarge, stream.overdue = !due, false
		reads.Go(func() error {
			select {
			case r.s.reading <- struct{}{}:
				defer func() { <-r.s.reading }()
				return stream.load(ctx, r.s)
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}
	return reads.Wait()
}

// takeUpTo merges the streams' changes up to a position. It leaves out writes that a TRUNCATE before them has removed:
// they were concurrent with the statement, or late.
func (r *Reader) takeUpTo(limit Position) (events []Event) {
	var changes []Change
	for _, stream := range r.streams {
		n := 0
		for n < len(stream.changes) && !stream.changes[n].after(limit) {
			n++
		}
		changes = append(changes, stream.changes[:n]...)
		if stream.changes = stream.changes[n:]; len(stream.changes) == 0 {
			stream.changes = nil // frees the page
		}
		r.storage = max(r.storage, stream.storage)
	}
	sortChanges(changes)
	events = make([]Event, 0, len(changes))
	for i := range changes {
		if storage := changes[i].storage(); storage >= r.storage {
			events = append(events, Event{changes[i], storage > r.storage, r.storage})
			r.storage = max(r.storage, storage)
		}
	}
	return events
}

// wakeLagging has the watermarks of idle streams raised: past the changes that wait in other streams, to the reader's
// end, or for a heartbeat.
func (r *Reader) wakeLagging() {
	now := r.s.Clock.Tentative()
	stale := now - heartbeat.Microseconds()
	if time.Since(r.active) > quietAfter {
		stale = now - quietHeartbeat.Microseconds()
	}
	var needed int64
	if r.until.Time <= now {
		needed, stale = r.until.Time, 0
	}
	for _, stream := range r.streams {
		if n := len(stream.changes); n > 0 {
			needed = max(needed, stream.changes[n-1].Time)
		}
		if stream.beforeLarge {
			needed = max(needed, stream.through.Time)
		}
	}
	for _, stream := range r.streams {
		wanted, served := needed, stream.through.Complete() >= stream.wanted
		if stream.through.Complete() < stale {
			wanted = max(wanted, now-lag.Microseconds())
		}
		if !stream.beforeLarge && stream.through.Complete() < wanted && (served || time.Since(stream.woken) > remindAfter) {
			stream.woken, stream.wanted, stream.overdue = time.Now(), wanted, !served
			r.s.wake(stream.stream, wanted)
		}
	}
}

// Oldest returns the earliest position from which some streams of a log can be read; nil: all.
func (s *Service) Oldest(ctx context.Context, log *schema.ChangeLog, streams []int) (Position, error) {
	oldest := EndOf(max(Beginning(log).Time, log.LostUpTo(streams...)))
	for i := range log.Streams {
		if streams != nil && !slices.Contains(streams, i) {
			continue
		}
		p, err := s.openPartition(outbox.Stream{Log: log.Storage, Index: i})
		if err != nil {
			return oldest, err
		}
		page, err := p.read(ctx, consistency.Quorum, noRows, nil)
		if err != nil {
			return oldest, err
		}
		if page.head.Trimmed.after(oldest) {
			oldest = page.head.Trimmed
		}
	}
	return oldest, nil
}

// Settle returns once all watermarks of a log have reached a time. A read at QUORUM then sees every change up to it.
func (s *Service) Settle(ctx context.Context, log *schema.ChangeLog, time int64) error {
	for r := s.Read(log, nil, EndOf(time-1), time); ; {
		if page, err := r.Next(ctx); err != nil || page.Done {
			return err
		}
	}
}
