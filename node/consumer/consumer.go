// Package consumer follows a table's change log over HTTP, and delivers it to a sink: a terminal, a webhook or Kafka. It
// is the work of `nodedb changes`, and runs outside the nodes, so they hold no secrets or backlog of a sink.
//
// Three goroutines form a pipeline: the source reads batches from any node, the sink takes them in order, and the
// position is saved behind it.
//
// Invariants:
//  1. A position is saved only after the sink has acknowledged every event up to it. So delivery is at least once.
//  2. The first position is saved before the first event is delivered. "now" therefore means the same after a crash.
//  3. A batch is repeated until the sink takes it, or refuses it permanently. No event is ever skipped.
//  4. A sink that waits stops the source after maxQueued batches. The backlog stays in the log.
//  5. The end of a snapshot of whole rows is saved before the next event is delivered. A sink would apply repeated rows,
//     and drop the later events as repeats.
//
// Start reading at Run.
package consumer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// The pause after a failure doubles from firstPause to longestPause.
	firstPause   = 100 * time.Millisecond
	longestPause = 30 * time.Second
	// sendTimeout bounds one attempt to deliver a batch, and slowAfter is when the user hears of the wait.
	sendTimeout = 30 * time.Second
	slowAfter   = 5 * time.Second

	saveEvery   = time.Second
	saveTimeout = 10 * time.Second
	// The progress is reported every reportEvery, during a snapshot and while the consumer lags by more than farBehind.
	reportEvery = 10 * time.Second
	farBehind   = time.Minute
)

var (
	// A batch ends at maxBatchEvents, or once it has maxBatchBytes.
	maxBatchEvents = sizes.Vary("consumer.maxBatchEvents", 1000, 1)
	maxBatchBytes  = sizes.Vary("consumer.maxBatchBytes", 512<<10, 256)
	// maxQueued bounds the batches between the source and the sink.
	maxQueued = sizes.Vary("consumer.maxQueued", 16, 1)
)

// Options of Run.
type Options struct {
	Nodes           *Nodes
	Keyspace, Table string
	// From, Until and Streams are the parameters from, to and stream of GET /v1/changes. A saved position overrides From.
	From, Until, Streams string
	// Encoding is the parameter encoding.
	Encoding string
	// Restart ignores the saved position.
	Restart bool

	Sink  Sink
	Store Store // nil: the position is not saved
	// Say reports a wait, a failure that is retried, or progress. Several goroutines call it.
	Say func(format string, args ...any)
}

// Event is one change.
type Event struct {
	JSON         []byte // in Debezium's envelope, as the node sent it
	Op           string
	Position     string // "" in a snapshot
	Key          []byte // a JSON object; nil for TRUNCATE
	PartitionKey []byte // the same, without the clustering columns
	Schema       []byte // the table's columns, as a JSON object
	WholeRow     bool
	Connect      changefeed.ConnectSchemas // empty unless the encoding has them
}

// withSchema returns a payload as Kafka Connect's JsonConverter reads it, or as it is if there is no schema.
func withSchema(schema, payload []byte) []byte {
	if schema == nil {
		return payload
	}
	return slices.Concat([]byte(`{"schema":`), schema, []byte(`,"payload":`), payload, []byte{'}'})
}

// following returns the event's JSON for a receiver that knows a schema. If that is another one, the event carries its
// own in the member table_schema. A record of its own would be no event in Debezium's envelope.
func (e *Event) following(known []byte) []byte {
	if e.Connect.Value != nil || bytes.Equal(known, e.Schema) {
		return withSchema(e.Connect.Value, e.JSON)
	}
	return slices.Concat(e.JSON[:len(e.JSON)-1], []byte(`,"table_schema":`), e.Schema, []byte{'}'})
}

// Sink receives events. Its String has no secrets.
type Sink interface {
	fmt.Stringer
	// Send returns nil once the sink has acknowledged all events. After an error it is called again with the same
	// events or the first of them, unless the error is permanent.
	Send(ctx context.Context, events []Event) error
	Close()
}

// Summary is what a run has delivered.
type Summary struct {
	Events   int64  `json:"changes"`
	Position string `json:"position"`
	Ended    bool   `json:"ended"` // the stream has reached Until
}

// GapError says that the changes after the consumer's position are no longer available.
type GapError struct{ Detail string }

func (e *GapError) Error() string { return "the stream cannot continue without a gap: " + e.Detail }

// permanent marks an error that repeating the request would not cure.
type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// tooLargeError says that a sink may take fewer events.
type tooLargeError struct{ error }

var errNoAcknowledgement = fmt.Errorf("no acknowledgement within %v", sendTimeout)

// isPermanent also reports true if a node has refused a request as wrong or forbidden.
func isPermanent(err error) bool {
	if refusal, ok := errors.AsType[*remote.Refusal](err); ok {
		return !passes(refusal.Status)
	}
	return errors.As(err, new(permanent))
}

// pause returns how long to wait after a number of failures in a row.
func pause(failures int) time.Duration {
	d := min(firstPause<<min(failures-1, 16), longestPause)
	return (d - rand.N(d/4)).Round(10 * time.Millisecond)
}

// mark is how far the stream has come.
type mark struct {
	position string
	complete time.Time // of the last event or resolved line; zero in a snapshot
	scanned  float64   // the delivered part of the snapshot
}

// batch is some events, and where the stream is after them.
type batch struct {
	mark
	events []Event
	bytes  int
	// checkpoint has the position saved before the next batch is delivered.
	checkpoint bool
}

func (b *batch) full() bool { return len(b.events) >= maxBatchEvents || b.bytes >= maxBatchBytes }

type run struct {
	Options
	delivered atomic.Int64
	acked     atomic.Pointer[mark]
	// limit is how many events the sink gets at a time. It shrinks if the sink cannot take them, and grows back slowly.
	limit int

	saving sync.Mutex
	saved  string
}

// Run delivers the stream until it ends, fails permanently, or ctx ends. The end of ctx is no error.
func Run(ctx context.Context, o Options) (Summary, error) {
	r := &run{Options: o, limit: maxBatchEvents}
	r.acked.Store(&mark{})
	defer o.Sink.Close()
	from, err := r.start(ctx)
	if err != nil {
		return Summary{}, err
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	all, working := errgroup.WithContext(working)
	batches, s := make(chan batch, maxQueued), newSource(&o, from)
	var failed error // of the source; what it has read before is still delivered
	all.Go(func() error {
		defer close(batches)
		failed = s.follow(working, batches)
		return nil
	})
	all.Go(func() error { return o.Nodes.discover(working) })
	all.Go(func() error { return r.watch(working) })
	all.Go(func() error {
		err := r.deliver(working, batches)
		if err == nil {
			stop()
		}
		return err
	})
	if err = all.Wait(); err == nil {
		err = failed
	}
	summary := Summary{r.delivered.Load(), r.acked.Load().position, err == nil}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		err = nil
	}
	if last := r.save(context.WithoutCancel(ctx)); err == nil && last != nil {
		err = fmt.Errorf("%w; the next run will repeat some changes", last)
	}
	return summary, err
}

// start returns where the stream begins.
func (r *run) start(ctx context.Context) (from string, err error) {
	if r.Store == nil {
		return r.From, nil
	}
	if r.saved, err = r.Store.Load(ctx); err != nil {
		return "", fmt.Errorf("cannot read the position from %s: %w", r.Store, err)
	}
	if r.saved == "" || r.Restart {
		r.Say("starting from %s; the position is saved in %s", r.From, r.Store)
		return r.From, nil
	}
	r.Say("resuming from the position in %s", r.Store)
	return r.saved, nil
}

// deliver sends batches until the channel is closed. It joins those that have queued up.
func (r *run) deliver(ctx context.Context, batches <-chan batch) error {
	for b := range batches {
		for !b.checkpoint && len(batches) > 0 && !b.full() {
			next := <-batches
			b = batch{next.mark, append(b.events, next.events...), b.bytes + next.bytes, next.checkpoint}
		}
		if err := r.sendAll(ctx, b.events); err != nil {
			return err
		}
		r.acked.Store(&b.mark)
		if b.checkpoint {
			if err := r.retry(ctx, func() error { return r.save(ctx) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// sendAll delivers events, in pieces if the sink requires that. It does not repeat a piece that was acknowledged.
func (r *run) sendAll(ctx context.Context, events []Event) error {
	for len(events) > 0 {
		var sent int
		err := r.retry(ctx, func() (err error) {
			sent, err = r.sendPiece(ctx, events)
			return err
		})
		if err != nil {
			return err
		}
		r.delivered.Add(int64(sent))
		events = events[sent:]
	}
	return nil
}

// sendPiece tries to deliver the first events, and returns their number.
func (r *run) sendPiece(ctx context.Context, events []Event) (int, error) {
	for {
		n, begun := min(len(events), r.limit), time.Now()
		err := r.send(ctx, events[:n])
		tooLarge := errors.As(err, new(tooLargeError))
		switch {
		case err == nil && time.Since(begun) < slowAfter:
			r.limit = min(r.limit+r.limit/8+1, maxBatchEvents)
		case tooLarge || errors.Is(err, errNoAcknowledgement):
			r.limit = max(n/2, 1)
		}
		if !tooLarge || n == 1 {
			return n, err
		}
	}
}

// send makes one attempt.
func (r *run) send(ctx context.Context, events []Event) error {
	attempt := ctx
	if _, local := r.Sink.(*Printer); !local { // a pager may wait for as long as its user likes
		slow := time.AfterFunc(slowAfter, func() {
			r.Say("%s is slow: it has not acknowledged %d changes after %v", r.Sink, len(events), slowAfter)
		})
		defer slow.Stop()
		var cancel context.CancelFunc
		attempt, cancel = context.WithTimeout(ctx, sendTimeout)
		defer cancel()
	}
	err := r.Sink.Send(attempt, events)
	if err != nil && attempt.Err() != nil && !isPermanent(err) {
		err = errNoAcknowledgement
	}
	if err != nil {
		return fmt.Errorf("cannot deliver to %s: %w", r.Sink, err)
	}
	return nil
}

// retry calls attempt until it succeeds or fails permanently, with growing pauses.
func (r *run) retry(ctx context.Context, attempt func() error) error {
	for failures, begun := 1, time.Now(); ; failures++ {
		err := attempt()
		if err == nil && failures > 1 {
			r.Say("delivery continues after %v", time.Since(begun).Round(100*time.Millisecond))
		}
		if err == nil || isPermanent(err) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		wait := pause(failures)
		if busy, ok := errors.AsType[*busyError](err); ok {
			wait = max(wait, busy.wait)
		}
		r.Say("%v; trying again in %v", err, wait)
		if err := clock.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}

// save stores the acknowledged position, if it is new.
func (r *run) save(ctx context.Context) error {
	r.saving.Lock()
	defer r.saving.Unlock()
	position := r.acked.Load().position
	if r.Store == nil || position == "" || position == r.saved {
		return nil
	}
	if err := r.Store.Save(ctx, position); err != nil {
		return fmt.Errorf("cannot save the position in %s: %w", r.Store, err)
	}
	r.saved = position
	return nil
}

// watch saves the position and reports progress until ctx ends. Delivery does not wait for either.
func (r *run) watch(ctx context.Context) error {
	for reported, failing := time.Now(), false; clock.Sleep(ctx, saveEvery) == nil; {
		err := r.save(ctx)
		if isPermanent(err) {
			return err
		}
		if err != nil && !failing && ctx.Err() == nil {
			r.Say("%v; trying again", err)
		}
		if failing = err != nil; time.Since(reported) >= reportEvery {
			reported = time.Now()
			r.report()
		}
	}
	return nil
}

func (r *run) report() {
	switch at := r.acked.Load(); {
	case at.position == "":
	case at.complete.IsZero():
		r.Say("%d changes delivered; the snapshot is at %.0f%%", r.delivered.Load(), 100*at.scanned)
	case time.Since(at.complete) > farBehind:
		r.Say("%d changes delivered; the stream is %v behind", r.delivered.Load(), time.Since(at.complete).Round(time.Second))
	}
}
