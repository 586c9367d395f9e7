package changes

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A reader that has had no changes for a while stops polling. It asks each stream's publisher for one notice when the
// watermark rises, and reads the stream only then. A notice is only a hint: a reader polls where it can't ask for one,
// and reads after watchTime if it gets none.

const (
	// idleAfter is how long a reader polls after its last change, and idleTick how long Next waits from then on.
	idleAfter = time.Second
	idleTick  = time.Second
	watchTime = 30 * time.Second
	// After quietAfter without changes, a reader lets the watermark get quietHeartbeat old.
	quietAfter     = 10 * time.Second
	quietHeartbeat = 25 * time.Second
)

// addWatcher has a node told when this one raises a stream's watermark above an id, or reports that it has already.
func (s *Service) addWatcher(stream outbox.Stream, node vnodes.HostID, known row.ChangeID) (risen bool) {
	s.with(stream, func(st *streamState) {
		if risen = st.appended.Compare(known) > 0; !risen && !slices.Contains(st.watchers, node) {
			st.watchers = append(st.watchers, node)
		}
	})
	return risen
}

// tellWatchers sends the notices of a new watermark. The first goes to all nodes, because they may have asked another
// publisher, or this one before its restart.
func (s *Service) tellWatchers(p *partition, watermark Position) {
	var watchers []vnodes.HostID
	var first bool
	s.with(p.stream, func(st *streamState) {
		watchers, first = st.watchers, st.appended.IsZero()
		st.watchers, st.appended = nil, watermark.lastID()
	})
	if !first && len(watchers) == 0 {
		return
	}
	nodes := slices.DeleteFunc(slices.Clone(p.view.Ring.Nodes()), func(n *vnodes.Node) bool {
		return !s.Cluster.Alive(n.ID) || !first && !slices.Contains(watchers, n.ID)
	})
	s.start(func(life context.Context) { _, _ = s.askAll(life, nodes, p.request(stepRisen), askTimeout) })
}

// wakeReaders passes a notice on to this node's readers.
func (s *Service) wakeReaders(stream outbox.Stream) {
	s.with(stream, func(st *streamState) {
		for _, w := range st.readers {
			w.end()
		}
		st.readers = nil
	})
}

// watch is a reader's wait for a notice.
type watch struct {
	publisher vnodes.HostID
	begun     time.Time
	ended     atomic.Bool
	news      chan<- struct{}
}

func (w *watch) end() {
	w.ended.Store(true)
	background.Signal(w.news)
}

func (w *watch) isOver() bool { return w.ended.Load() || time.Since(w.begun) > watchTime }

// pause waits until a stream may have something new.
func (r *Reader) pause(ctx context.Context) error {
	watched := time.Since(r.active) >= idleAfter
	for _, stream := range r.streams {
		watched = watched && (len(stream.changes) > 0 || stream.beforeLarge || r.watch(stream))
	}
	if !watched {
		return clock.Sleep(ctx, pollPause)
	}
	tick := time.NewTimer(idleTick)
	defer tick.Stop()
	select {
	case <-r.news:
	case <-tick.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// watch makes sure that a stream's present publisher has been asked for a notice, or reports false.
func (r *Reader) watch(stream *streamReader) bool {
	s := r.s
	p, err := s.openPartition(stream.stream)
	if err != nil {
		return false
	}
	to := p.publisher()
	if stream.watch != nil && to != nil && stream.watch.publisher == to.ID {
		return true
	}
	if stream.watch = nil; to == nil {
		return false
	}
	w, ask := &watch{publisher: to.ID, begun: time.Now(), news: r.news}, p.request(stepWatch)
	ask.Watermark, ask.Watcher = stream.through.lastID(), &s.Self
	s.with(stream.stream, func(st *streamState) { st.readers = append(slices.DeleteFunc(st.readers, (*watch).isOver), w) })
	started := s.start(func(life context.Context) {
		answer, err := s.ask(life, to, ask, askTimeout)
		if err != nil {
			_ = clock.Sleep(life, pollPause) // it is cut short only if the node stops
		}
		if err != nil || answer.Risen {
			w.end()
		}
	})
	if started {
		stream.watch = w
	}
	return started
}
