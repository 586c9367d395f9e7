package topology

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
)

// Clients are the applications that use this node as their coordinator.
type Clients interface {
	// Dismiss returns nil once all clients have left. None is served until Resume.
	Dismiss(ctx context.Context) error
	// Resume reverses Dismiss, even one that has failed.
	Resume()
}

// departure sends a leaving node's clients away before the node reports the ring as streamed, and so before the entry
// that removes it. Barriers and locks count only members, so a former member must not coordinate requests.
type departure struct {
	tm     *Manager
	cancel atomic.Pointer[context.CancelFunc] // ends prepare
	begun  bool                               // Dismiss was called; it belongs to the goroutine of Run
}

// prepare waits until the change lacks only the reports of leaving members, and then dismisses the clients.
func (d *departure) prepare(ctx context.Context, st *metalog.State) error {
	tm := d.tm
	if tm.Clients == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d.cancel.Store(&cancel)
	if !d.awaitStreaming(ctx, st.RingEpoch) {
		return errNotApplied
	}
	d.begun = true
	tm.moveWait.record(ctx, tm.Logger, errors.New("waiting for clients to move to other nodes"))
	if tm.Clients.Dismiss(ctx) != nil {
		d.reverse()
		return errNotApplied
	}
	tm.answers.askedAt = time.Time{} // this node is the last to finish, so it ends the change without waiting for its turn
	return errors.Join(tm.handOver(st), tm.PublishAnnouncements(ctx))
}

// awaitStreaming reports whether the members that stay have streamed a ring. It gives up when the ring changes.
func (d *departure) awaitStreaming(ctx context.Context, ring uint64) bool {
	leaves := func(n *vnodes.Node) bool { return n.State == vnodes.StateLeaving }
	for pause := retryInterval / 16; ; pause = min(2*pause, retryInterval) {
		st := d.tm.Log.State()
		if st.RingEpoch != ring {
			return false
		}
		_, err := newDebts(st)
		if err == nil {
			err = d.tm.checkFinished(ctx, st, slices.DeleteFunc(slices.Clone(st.Ring.Nodes()), leaves))
		}
		if d.tm.moveWait.record(ctx, d.tm.Logger, err); err == nil {
			return true
		}
		if clock.Sleep(ctx, pause) != nil {
			return false
		}
	}
}

// interrupt ends prepare, because the ring has changed. Any goroutine may call it.
func (d *departure) interrupt() {
	if cancel := d.cancel.Load(); cancel != nil {
		(*cancel)()
	}
}

// reverse serves clients again: the decommission was cancelled, or has to wait for another change.
func (d *departure) reverse() {
	if d.begun {
		d.begun = false
		d.tm.Clients.Resume()
	}
}
