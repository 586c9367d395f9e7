package metalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

// Heard tells that a peer has an epoch; when it is newer, entries are pulled from it in the background. It doesn't
// block.
func (l *Log) Heard(from rpc.Peer, epoch uint64) {
	l.mu.Lock()
	ahead := epoch > l.mu.applied && !l.HasDiverged(from.ID)
	news := ahead && epoch > l.mu.newest
	if news {
		l.mu.newest, l.mu.ahead = epoch, from
	} else if ahead && from != l.mu.ahead && !slices.Contains(l.mu.alsoAhead, from) {
		l.mu.alsoAhead = append(l.mu.alsoAhead, from)
	}
	l.mu.Unlock()
	if news {
		l.wakePuller()
	}
}

func (l *Log) wakePuller() {
	background.Signal(l.behind)
}

// WaitFor returns when epoch is applied, pulling from peer if needed.
func (l *Log) WaitFor(ctx context.Context, from rpc.Peer, epoch uint64) error {
	for {
		applied, changed := l.applied()
		if applied >= epoch {
			return nil
		}
		if l.state.Load() == nil {
			return ErrNoCluster
		}
		l.Heard(from, epoch)
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("metadata log: timed out waiting for epoch %d (this node is at %d): %w", epoch, applied, ctx.Err())
		case <-l.ctx.Done():
			return ErrClosed
		}
	}
}

// pull is the puller's loop: as long as somebody is said to be ahead, ask there, or else in turn the others that have
// said so and the voters. A datacenter on standby has no voter, and may reach none.
func (l *Log) pull() {
	for {
		select {
		case <-l.behind:
		case <-l.ctx.Done():
			return
		}
		for attempt, turn, timeouts := 0, 1, 0; ; attempt++ {
			from, ok := l.ahead()
			if !ok {
				break
			}
			if other, ok := l.takeAlsoAhead(attempt); ok {
				from = other
			} else if attempt > 0 {
				from, turn = l.otherThan(from, turn), turn+1
			}
			err := l.pullFrom(l.ctx, from, pullTimeout(timeouts))
			if errors.Is(err, rpc.ErrTimeout) {
				timeouts++
			}
			if errors.Is(err, ErrDiverged) {
				err = l.compare(l.ctx, from) // which takes note of it
			}
			if err == nil {
				attempt, turn = -1, 1
				continue
			}
			if attempt%10 == 9 {
				l.logger.Warn("this node is behind the metadata log and can't catch up yet", "asked", from.Addr, "why", err)
			}
			if errors.Is(err, ErrClosed) || !l.sleep(l.ctx, min(maxBackoff, pullRetry<<min(attempt, 5))) {
				return
			}
		}
	}
}

// pullTimeout returns the timeout of a pull after so many have timed out since the node fell behind. A page may be the
// whole state, which a slow node would never get within callTimeout. The timeout doubles at every second failure, so
// that one peer that hangs does not raise it.
func pullTimeout(timeouts int) time.Duration { return callTimeout << min(timeouts/2, maxPullDoublings) }

// maxPullDoublings allows a minute, which is enough for the largest schema at 1 MiB/s.
const maxPullDoublings = 5

// Behind reports whether another node is known to have applied more entries than this one.
func (l *Log) Behind() bool {
	_, behind := l.ahead()
	return behind
}

// ahead gives who is said to know more than this node.
func (l *Log) ahead() (rpc.Peer, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	behind := l.mu.newest > l.mu.applied
	if !behind {
		l.mu.alsoAhead = nil
	}
	return l.mu.ahead, behind
}

// takeAlsoAhead returns, for every other attempt, the next reachable peer that has also said to be ahead.
func (l *Log) takeAlsoAhead(attempt int) (rpc.Peer, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for attempt%2 == 1 && len(l.mu.alsoAhead) > 0 {
		next := l.mu.alsoAhead[0]
		if l.mu.alsoAhead = l.mu.alsoAhead[1:]; !l.o.Transport.Broken(next.ID) {
			return next, true
		}
	}
	return rpc.Peer{}, false
}

// otherThan picks a voter to ask instead of one that didn't help, and that one again in its turn.
func (l *Log) otherThan(from rpc.Peer, turn int) rpc.Peer {
	st := l.state.Load()
	if st == nil || turn%(len(st.Voters)+1) == 0 {
		return from
	}
	m, ok := st.Member(st.Voters[turn%(len(st.Voters)+1)-1])
	if !ok || m.ID == l.o.Self {
		return from
	}
	return l.peer(&m.Node)
}

// errNothingNew says that a peer knows no more than this node.
var errNothingNew = errors.New("metadata log: the peer has no newer entries")

// pullFrom fetches one page from a peer and applies it.
func (l *Log) pullFrom(ctx context.Context, from rpc.Peer, timeout time.Duration) error {
	st := l.state.Load()
	if st == nil {
		return ErrNoCluster
	}
	p, request := &page{}, encode(&pull{Generation: st.Generation, From: st.Epoch + 1})
	if err := call(ctx, l.o.Transport, from, rpc.VerbMetaPull, timeout, request, p); err != nil {
		return err
	}
	if p.Newest <= st.Epoch {
		return errNothingNew
	}
	if err := l.own(func() error { return l.take(p) }); err != nil {
		return err
	}
	if l.state.Load().Epoch == st.Epoch {
		return errNothingNew
	}
	return nil
}
