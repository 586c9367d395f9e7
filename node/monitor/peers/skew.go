package peers

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

const (
	// skewEvery is how often the clock is held against the others'.
	skewEvery = time.Minute
	// skewSoon is how often the wall clock is looked at while nothing else does, and the others are asked while the clock is in doubt or not trusted.
	skewSoon = time.Second
	// skewWarn is the difference that is worth a line in the log.
	skewWarn = time.Second
	// skewTimeout bounds a question. Half of its round trip is how wrong an answer may be; and the start waits for it.
	skewTimeout = time.Second
)

// ClockWatcher compares this node's clock with the other members' clocks, and tells the clock whether to trust itself.
type ClockWatcher struct {
	clock     *clock.HLC
	client    *Client
	logger    *slog.Logger
	suspected chan struct{} // wakes Run
	judging   sync.Mutex    // one judgement at a time
	verdict   clock.Verdict // the last one; under judging
	clockSaid time.Time     // when the log told of the clock; under judging
	turn      int           // of the rotating sample; it belongs to Run

	requested struct {
		sync.Mutex
		clockRequest
	}
}

// NewClockWatcher returns a watcher that records suspicions. The clock reports to it, so it exists before the clock.
func NewClockWatcher(logger *slog.Logger) *ClockWatcher {
	return &ClockWatcher{logger: logger, suspected: make(chan struct{}, 1)}
}

// Attach completes the watcher. It must be called before Check, CompareWith and Run.
func (w *ClockWatcher) Attach(c *clock.HLC, client *Client) { w.clock, w.client = c, client }

// Suspect requests an immediate check of the clock. It never blocks, and requests that are pending together are merged.
func (w *ClockWatcher) Suspect() {
	w.requested.Lock()
	defer w.requested.Unlock()
	w.requested.all = true
	background.Signal(w.suspected)
}

// Run compares the clock with the other members' clocks periodically. It also does so at once when the wall clock
// jumps, a replica refuses one of this node's timestamps, or a member comes up. It queries all members only if this
// clock is suspected, or if a sample doesn't confirm it.
func (w *ClockWatcher) Run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { w.saveAdmitted(ctx) }) // a disk that stalls must not hold up judgements
	tick := time.NewTicker(skewSoon)
	defer tick.Stop()
	var judged time.Time
	wrong := w.clock.Trusted() != nil
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.suspected:
		case <-tick.C:
			w.clock.Check()
			if time.Since(judged) < skewEvery && w.clock.Doubt() == nil && !wrong && !w.clock.AwaitsComparison() {
				continue
			}
		}
		request, due := w.takeRequest(), time.Since(judged) >= skewEvery
		if request.all || wrong || !w.sampleAgrees(ctx, request.members, due) {
			v := w.judgeClock(ctx)
			judged, wrong = time.Now(), v.Doubt != nil || v.Trust != nil
		} else if due {
			judged = time.Now()
		}
		if w.clock.Unchecked() {
			continue // writes will wait for the comparison with the next node that comes up
		}
		select { // suspicions come no faster than this
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// saveAdmitted keeps the clock's ceiling up with the writes that this node stores, until ctx ends and once more.
func (w *ClockWatcher) saveAdmitted(ctx context.Context) {
	for running := true; running; {
		running = clock.Sleep(ctx, skewSoon) == nil
		_ = w.clock.SaveAdmitted() // storage reports its own failures, and the next turn tries again
	}
}

// judgeClock asks the members for their clocks, settles doubt and trust by them, and says so. Members that are down
// and on standby don't count, or the others would never be a majority.
func (w *ClockWatcher) judgeClock(ctx context.Context) clock.Verdict {
	w.judging.Lock()
	defer w.judging.Unlock()
	others, answers := w.readClocks(ctx, w.client.expected(w.client.Cluster.View().Ring))
	v := w.clock.Judge(others, answers)
	wrong := v.Doubt != nil || v.Trust != nil
	changed := (v.Doubt == nil) != (w.verdict.Doubt == nil) || (v.Trust == nil) != (w.verdict.Trust == nil) || v.Adopted != 0 || v.Lifted != 0
	w.verdict = v
	if changed || wrong && time.Since(w.clockSaid) >= skewEvery {
		w.clockSaid = time.Now()
		w.sayClock(&v, "nodes", others+1, "answered", len(answers))
	} else if !wrong {
		w.warnOfSkew(answers)
	}
	return v
}

func (w *ClockWatcher) warnOfSkew(answers []clock.Reading) {
	if skew, peer := w.clock.WallSkew(answers); skew.Abs() > skewWarn {
		w.logger.Warn("clock skew between nodes; synchronize the clocks with NTP",
			"ahead_of", peer, "by", skew, "refused_beyond", clock.DefaultMaxSkew)
	}
}

func (w *ClockWatcher) sayClock(v *clock.Verdict, asked ...any) {
	log := w.logger.With(asked...)
	if v.Adopted != 0 {
		log.Warn("this machine's wall clock jumped; using the new time, because the other nodes agree with it", "jump", v.Adopted)
	}
	if v.Lifted != 0 {
		log.Warn("the other nodes' clocks were set back and their timestamps are ahead; advancing this "+
			"node's timestamps to match", "ahead", v.Lifted)
	}
	if v.Doubt != nil {
		log.Error("this machine's wall clock jumped, and no majority of the other nodes confirms the new time; "+
			"timestamps ignore the jump. Synchronize the clock with NTP (chronyc makestep), and find out what "+
			"changed it", "why", v.Doubt)
	}
	if v.Trust != nil {
		log.Error("refusing to coordinate writes: this node's clock differs too much from the other nodes' clocks. "+
			"Synchronize the clocks with NTP", "why", v.Trust)
	}
	if v.Doubt == nil && v.Trust == nil {
		log.Info("this node's clock agrees with the other nodes, and is used for write timestamps")
	}
}

// readClocks asks some members, whatever gossip says of them, and gives what came in time.
func (w *ClockWatcher) readClocks(ctx context.Context, members []*vnodes.Node) (others int, answers []clock.Reading) {
	datacenters := datacentersOf(members, w.client.Self)
	read := make(chan *clock.Reading, len(members)) // as many as may be asked: nobody waits to answer
	for _, m := range members {
		if m.ID == w.client.Self {
			continue
		}
		others++
		sent := time.Now()
		w.client.Fetch(m, skewTimeout, func(r Report, err error) {
			if err != nil {
				read <- nil
				return
			}
			reading := w.clock.Read(m.Address, r.Wall, r.Stamp, time.Since(sent)/2)
			reading.Datacenter, reading.Unproven, reading.Distrusted = datacenters[m.DC], r.UnprovenClock, r.DistrustedClock
			read <- &reading
		})
	}
	for range others {
		select {
		case r := <-read:
			if r != nil {
				answers = append(answers, *r)
			}
		case <-ctx.Done():
			return others, answers
		}
	}
	return others, answers
}

func datacentersOf(members []*vnodes.Node, self vnodes.HostID) map[string]clock.Datacenter {
	all := map[string]clock.Datacenter{}
	for _, m := range members {
		dc := all[m.DC]
		all[m.DC] = clock.Datacenter{Name: m.DC, Members: dc.Members + 1, Local: dc.Local || m.ID == self}
	}
	return all
}

// Check compares the clock before the first request. If the clock is far off, a node that is entering the ring gets an
// error. A node that is already in the ring starts, but refuses writes.
func (w *ClockWatcher) Check(ctx context.Context, entering bool) error {
	if v := w.judgeClock(ctx); v.Trust != nil && entering {
		return fmt.Errorf("%w; synchronize this machine's clock with NTP and start again", v.Trust)
	}
	return nil
}
