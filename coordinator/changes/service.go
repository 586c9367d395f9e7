// Package changes keeps the change logs of tables, and the histories that are derived from them. Replicas put each
// logged write into an outbox, and a publisher moves it from there into an ordered log. DESIGN.md has the guarantees.
// Start reading at round, and then at Reader.
package changes

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/metrics"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// roundPause is the pause between the rounds of a busy stream, and retryPause that after a round that failed.
	roundPause = 250 * time.Millisecond
	retryPause = 500 * time.Millisecond
	// maxFailures is the number of failed rounds after which a node waits to be asked again.
	maxFailures = 4
	// watchPause is the pause between two looks at the outbox, while it is not empty.
	watchPause = 100 * time.Millisecond
	// remindAfter is how long a replica waits for a publisher's visit before it wakes the publisher again.
	remindAfter = time.Second
	// takeOverAfter is how long it waits for progress before it runs a round itself.
	takeOverAfter = 3 * time.Second
	// maxTrimPause bounds the pause between two rounds of an idle stream. They delete what has left the retention.
	maxTrimPause = 10 * time.Minute
)

// Options of New.
type Options struct {
	*coordinator.Coordinator
	Rounds *txn.Coordinator
	Outbox *outbox.Outbox
	// Steady is the time by which data may be removed, in microseconds. It follows no large jump of the clock at once.
	Steady func() int64
	// Report records the progress of a table's history in the catalog.
	Report  func(context.Context, *schema.Table, schema.LogChange) error
	Logger  *slog.Logger
	Metrics *metrics.Registry
}

// Service is one node's part in all change logs.
type Service struct {
	Options
	viewChanged, historiesChanged chan struct{}
	answering                     atomic.Int64
	reading                       chan struct{} // has an element for each page that readers are loading

	published, late, writtenBack, failedRounds, streamReads, imageReads atomic.Int64

	mu      sync.Mutex
	life    context.Context // nil unless Run is running
	running sync.WaitGroup
	streams map[outbox.Stream]*streamState

	sample, oldSample int64 // of the clock, for lagging
	sampledAt         time.Time
}

// streamState is what a node remembers of a stream. Service.mu guards it.
type streamState struct {
	// As its publisher.
	publisher publisher // only the goroutine that has set active uses it
	active    bool
	again     bool  // it was woken since the current round began
	wanted    int64 // the time that its watermark should reach
	failing   bool
	appended  row.ChangeID    // the watermark that this node has written last
	watchers  []vnodes.HostID // the nodes to tell when that rises

	// As one of its replicas.
	told      time.Time // when a publisher was woken, or came and had reason to return; zero: none is expected
	progress  time.Time // when something last left the outbox, or began to wait in it; zero: nothing waits
	oldest    int64     // the time of the first entry in the outbox; 0: there is none
	watermark int64     // the highest that a publisher has named
	ending    bool      // stuck Paxos rounds are being ended

	// As a reader of the stream, or of its history.
	readers []*watch
	indexed int64
}

// New sets the verb's handler. Run starts the work.
func New(o Options) *Service {
	s := &Service{Options: o, streams: map[outbox.Stream]*streamState{}}
	s.viewChanged, s.historiesChanged = make(chan struct{}, 1), make(chan struct{}, 1)
	s.reading = make(chan struct{}, maxPageReads)
	counter := func(name, help string, n *atomic.Int64) {
		o.Metrics.CounterFunc(name, help, func() float64 { return float64(n.Load()) })
	}
	counter("nodedb_changes_published_total", "Writes that this node appended to change logs.", &s.published)
	counter("nodedb_changes_late_total", "Published writes that reached their replicas after the watermark had passed them.", &s.late)
	counter("nodedb_changes_written_back_total", "Writes that this node brought to a quorum before it published them.", &s.writtenBack)
	counter("nodedb_changes_failed_rounds_total", "Attempts to publish a stream of a change log that failed.", &s.failedRounds)
	counter("nodedb_changes_stream_reads_total", "Pages of change logs that this node has read, also empty ones.", &s.streamReads)
	counter("nodedb_changes_image_reads_total", "Pages of histories that this node has read for events with whole rows.", &s.imageReads)
	o.Metrics.GaugeFunc("nodedb_changes_outbox_bytes", "Size of the writes on this replica that are not in their change log yet.",
		func() float64 { return float64(o.Outbox.Bytes()) })
	o.Metrics.GaugeFunc("nodedb_changes_outbox_age_seconds", "Age of the oldest write on this replica that is not in its change log yet.",
		s.outboxAge)
	o.Transport.Handle(rpc.VerbChanges, s.handle)
	return s
}

func (s *Service) outboxAge() (seconds float64) {
	now := s.Clock.Stamp()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range s.streams {
		if st.oldest != 0 {
			seconds = max(seconds, float64(now-st.oldest)/1e6)
		}
	}
	return seconds
}

// ViewChanged says that the node has published a new view.
func (s *Service) ViewChanged() {
	for _, changed := range []chan struct{}{s.viewChanged, s.historiesChanged} {
		background.Signal(changed)
	}
}

// start runs f on a goroutine that Run waits for. It reports false if Run is not running.
func (s *Service) start(f func(life context.Context)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	life := s.life
	if life != nil {
		s.running.Go(func() { f(life) })
	}
	return life != nil
}

// with calls f with a stream's state, under mu.
func (s *Service) with(stream outbox.Stream, f func(*streamState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.streams[stream] == nil {
		s.streams[stream] = &streamState{publisher: publisher{s: s, stream: stream}}
	}
	f(s.streams[stream])
}

func (s *Service) noteVisit(stream outbox.Stream, watermark int64) {
	s.with(stream, func(st *streamState) {
		if st.told = time.Now(); watermark > st.watermark && !st.progress.IsZero() {
			st.progress = st.told
		}
		st.watermark = max(st.watermark, watermark)
	})
}

func (s *Service) noteIdle(stream outbox.Stream) {
	s.with(stream, func(st *streamState) { st.told = time.Time{} })
}

func (s *Service) noteProgress(stream outbox.Stream) {
	s.with(stream, func(st *streamState) { st.progress = time.Time{} })
}

// Run works until ctx ends. It looks at the outbox whenever something has come, and has that published.
func (s *Service) Run(ctx context.Context) {
	s.mu.Lock()
	s.life = ctx
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.life = nil
		s.mu.Unlock()
		s.running.Wait()
	}()
	// Also in a cluster of one node. Readers still have their streams published, and that ends the wait.
	for s.Clock.Unchecked() {
		if clock.Sleep(ctx, watchPause) != nil {
			return
		}
	}
	s.start(s.keepHistories)
	background.Loop(ctx, s.publishing())
}

// publishing returns the job that watches the outbox, and has idle streams trimmed.
func (s *Service) publishing() background.Job {
	var seen *view.View
	var warned time.Time
	visits := map[row.StorageID]visit{}
	step := func(ctx context.Context, run *background.Run) error {
		run.Skip()
		s.mu.Lock()
		s.life = ctx // so that rounds count as this job's runs
		s.mu.Unlock()
		view := s.Cluster.View()
		if seen == nil || seen.Catalog != view.Catalog {
			s.forgetDropped(view, visits)
		}
		seen = view
		waiting, pause := false, maxTrimPause
		for _, t := range view.Logged() {
			pause = min(pause, s.visitIdleStreams(t, visits))
			if s.Outbox.Full(t.Log.Storage) && time.Since(warned) > time.Minute {
				warned = time.Now()
				s.Logger.Warn("refusing writes, because 1 GiB of them are waiting for the table's change log; "+
					"restore a quorum of every range, or set cdc = false", "keyspace", t.Keyspace, "table", t.Name)
			}
			for i := range t.Log.Streams {
				waiting = s.watch(t, outbox.Stream{Log: t.Log.Storage, Index: i}) || waiting
			}
		}
		if waiting {
			pause = watchPause
		} else {
			run.WakeOn(s.Outbox.Signal())
		}
		if len(view.Logged()) > 0 {
			run.After(pause)
		}
		return nil
	}
	return background.Job{Name: "change_log", Control: true, AtStart: true, Wake: s.viewChanged, Step: step}
}

// visit is when this node last started the idle streams of a log, and the table's storage then.
type visit struct {
	at      time.Time
	storage row.StorageID
}

func (s *Service) forgetDropped(view *view.View, visits map[row.StorageID]visit) {
	if err := s.Outbox.DropStale(view); err != nil {
		s.Logger.Warn("cannot delete the unpublished writes of a dropped change log", "why", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for stream := range s.streams {
		if stream.Log <= view.Catalog.Highest && view.TableOfLog(stream.Log) == nil {
			delete(s.streams, stream)
			delete(visits, stream.Log)
		}
	}
}

// visitIdleStreams runs a round on this node's streams of a table if it is time to trim them, or if the table was
// truncated. It returns the time between two such visits.
func (s *Service) visitIdleStreams(t *schema.Table, visits map[row.StorageID]visit) time.Duration {
	pause := min(maxTrimPause, time.Duration(t.Log.TTL)*time.Second/4)
	if last := visits[t.Log.Storage]; last.storage == t.Storage && time.Since(last.at) < pause {
		return pause
	}
	visits[t.Log.Storage] = visit{time.Now(), t.Storage}
	for i := range t.Log.Streams {
		p, err := s.openPartition(outbox.Stream{Log: t.Log.Storage, Index: i})
		if err != nil {
			break
		}
		if n := p.publisher(); n != nil && n.ID == s.Self {
			s.publish(p.stream, s.Clock.Stamp()-pause.Microseconds()/2)
		}
	}
	return pause
}

// watch sees to it that what a stream has on this replica gets published. It reports whether there is anything.
func (s *Service) watch(t *schema.Table, stream outbox.Stream) bool {
	oldest, some, err := s.Outbox.Oldest(stream)
	if err != nil {
		return false // the store has stopped
	}
	stuck, rounds := s.Outbox.StreamRounds(t, stream, 2*s.Timeouts().Write)
	if !some {
		oldest.Time = 0
	}
	patience := takeOverAfter + roundTime(s.Outbox.Largest(stream))
	var wake, takeOver, end bool
	s.with(stream, func(st *streamState) {
		if st.oldest = oldest.Time; !some && !rounds {
			st.progress = time.Time{}
			return
		}
		if takeOver = !st.progress.IsZero() && time.Since(st.progress) > patience; takeOver || st.progress.IsZero() {
			st.progress = time.Now()
		}
		if wake = time.Since(st.told) > remindAfter; wake {
			st.told = time.Now()
		}
		if end = len(stuck) > 0 && !st.ending; end {
			st.ending = true
		}
	})
	switch {
	case takeOver:
		s.publish(stream, oldest.Time)
	case wake:
		s.wake(stream, oldest.Time)
	}
	if end {
		s.start(func(ctx context.Context) { s.endRounds(ctx, t, stream, stuck) })
	}
	return some || rounds
}

// endRounds ends Paxos rounds whose coordinators have given up, because they hold back the watermark.
func (s *Service) endRounds(ctx context.Context, t *schema.Table, stream outbox.Stream, stuck []outbox.StuckRound) {
	defer s.with(stream, func(st *streamState) { st.ending = false })
	var ending sync.WaitGroup
	defer ending.Wait()
	for _, r := range stuck {
		ending.Go(func() { _ = s.Rounds.EndRounds(ctx, t, r.Token, r.Key) }) // after a failure it is stuck again
	}
}

// wake asks a stream's publisher to raise the watermark to a time. It does not wait.
func (s *Service) wake(stream outbox.Stream, wanted int64) {
	p, err := s.openPartition(stream)
	if err != nil {
		return
	}
	to := p.publisher()
	if to == nil {
		return
	}
	r := p.request(stepWake)
	r.Bound = wanted
	s.start(func(ctx context.Context) {
		if _, err := s.ask(ctx, to, r, askTimeout); err != nil {
			s.publish(stream, wanted)
		}
	})
}

// publish runs rounds on this node until the stream is idle and its watermark has reached a time. It does not wait.
func (s *Service) publish(stream outbox.Stream, wanted int64) {
	var idle *streamState
	s.with(stream, func(st *streamState) {
		if st.wanted, st.again = max(st.wanted, wanted), true; !st.active {
			st.active, idle = true, st
		}
	})
	if idle != nil && !s.start(func(ctx context.Context) { s.runRounds(ctx, idle) }) {
		s.with(stream, func(st *streamState) { st.active = false })
	}
}

func (s *Service) runRounds(ctx context.Context, st *streamState) {
	p := &st.publisher
	p.head = nil
	for failures := 0; ; {
		now := s.Clock.Stamp()
		s.mu.Lock()
		if st.wanted > now+time.Minute.Microseconds() { // it was asked for before a fast clock was corrected
			st.wanted = now
		}
		wanted := st.wanted
		st.again = false
		s.mu.Unlock()
		early := time.Duration(wanted-now)*time.Microsecond + lag
		if early > 0 && p.head == nil && clock.Sleep(ctx, min(early, lag)) != nil {
			return
		}
		r, err := s.runRound(ctx, st, wanted)
		pause, more := retryPause, false
		if err != nil {
			failures++
			more = failures < maxFailures && !errors.Is(err, ErrLogGone)
		} else {
			failures, pause = 0, roundPause
			// A node that stands in for the publisher must not compete with it for longer than it has to.
			first := r.publisher()
			if more = r.busy && first != nil && first.ID == s.Self; r.backlog && *p.head != r.head {
				pause, more = 0, true
			}
		}
		s.mu.Lock()
		st.active = ctx.Err() == nil && (more || st.again)
		active := st.active
		s.mu.Unlock()
		if !active || clock.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// runRound runs a round, and logs the first failure of a series.
func (s *Service) runRound(ctx context.Context, st *streamState, wanted int64) (r *round, err error) {
	defer func() {
		if err != nil {
			st.publisher.head = nil
		}
		if errors.Is(err, errOvertaken) || errors.Is(err, ErrLogGone) || ctx.Err() != nil {
			return
		}
		if background.Count(ctx, err); err != nil {
			s.failedRounds.Add(1)
		}
		t := s.Cluster.View().TableOfLog(st.publisher.stream.Log)
		if err != nil && !st.failing && t != nil {
			s.Logger.Info("a stream of a change log is waiting", "keyspace", t.Keyspace, "table", t.Name,
				"stream", st.publisher.stream.Index, "why", err)
		}
		st.failing = err != nil
	}()
	defer budget.Recover(&err, "publishing a change log")
	return st.publisher.run(ctx, wanted)
}
