package transactional

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// fenceTimeout bounds how long a statement waits for the writes that began before it.
	fenceTimeout = 2 * askTimeout
	// downPoll is the pause between two looks at whether a member that has not answered yet is down.
	downPoll = 100 * time.Millisecond
)

// Fence returns once no write that was planned for an older version of a table can still be acknowledged without being
// checked under the present one. A scan that begins afterwards sees the others. This node's clock has then passed the
// members' clocks, so its next writes replace what they have written.
//
// It is a barrier that goes on without the members that are down: the replicas seal the table against them. That
// requires a quorum of each range's replicas, or all of them if a plain table is read-only because it is being replaced.
func (k *Keeper) Fence(ctx context.Context, id row.StorageID) error {
	limited, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		t, ok := k.Node.View().Catalog.TableByStorage(id)
		if !ok {
			return nil
		}
		f := fence{Keeper: k, table: t, absent: map[vnodes.HostID]bool{}}
		if err := f.checkReplicas(); err != nil {
			return err
		}
		err := f.run(limited)
		switch {
		case err == nil:
			return nil
		case clock.Sleep(limited, pause) == nil:
		case ctx.Err() != nil:
			return context.Cause(ctx)
		default:
			return &coordinator.Overloaded{What: fmt.Sprintf("earlier writes to %s have not ended after %s (%v): "+
				"run the statement again", t.FullName(), fenceTimeout, err)}
		}
	}
}

// fence is one attempt of Fence.
type fence struct {
	*Keeper
	table  *schema.Table
	absent map[vnodes.HostID]bool // the members that have missed a step
}

func (f *fence) run(ctx context.Context) error {
	// The drain comes first, so that the seals refuse no write of a member that takes part.
	for _, step := range []barrierStep{stepDrain, stepSeal, stepRounds} {
		q := &question{Version: 1, Step: step, Epoch: f.table.Epoch, Table: f.table.Storage}
		if step == stepRounds {
			q.Ring = wantsClock
		}
		if err := f.ask(ctx, q); err != nil {
			return err
		}
		if err := f.checkReplicas(); err != nil {
			return err
		}
	}
	return nil
}

// ask has the members do a step. One that is down or cannot be reached becomes absent.
func (f *fence) ask(ctx context.Context, q *question) error {
	awaited := map[vnodes.HostID]bool{}
	members := f.attending(f.Node.View(), f.table, awaitedMembers)
	absent := absentAmong(members, f.present)
	members = absent.removeFrom(members)
	for i := range members {
		awaited[members[i].ID] = true
	}
	answers := f.send(q, absent, members)
	poll := time.NewTicker(downPoll)
	defer poll.Stop()
	for len(awaited) > 0 {
		select {
		case a := <-answers:
			if errors.As(a.err, new(notDone)) || a.err != nil && a.from == f.Self {
				return a.err
			}
			f.absent[a.from] = f.absent[a.from] || a.err != nil
			delete(awaited, a.from)
		case <-poll.C:
			for id := range awaited {
				if !f.present(id) {
					delete(awaited, id)
				}
			}
		case <-ctx.Done():
			return errors.New("a node has not answered")
		}
	}
	if q.Step == stepRounds && absent == nil && absentAmong(members, f.present) != nil {
		return f.ask(ctx, q) // the others have to end the rounds that only the absent member has accepted
	}
	return nil
}

// present reports whether a member still takes part. One that was seen down stays absent.
func (f *fence) present(id vnodes.HostID) bool {
	f.absent[id] = f.absent[id] || !f.alive(id)
	return !f.absent[id]
}

// checkReplicas fails if the absent replicas of a range could acknowledge a write that the scan must not miss.
func (f *fence) checkReplicas() error {
	view := f.Node.View()
	place, replication, ok := view.PlacementOf(f.table)
	if !ok {
		return nil
	}
	if err := view.Ring.RequireAwaited(replication); err != nil && f.table.ReadOnly && f.table.MayGetPlainWrites() {
		return &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf("Table %s is not transactional, so its rows "+
			"cannot be copied now: %v", f.table.FullName(), err)}
	}
	for _, r := range place.Ranges() {
		replicas, present := awaitedOf(view.Ring, r.Replicas.Old), 0
		for _, n := range replicas {
			if f.present(n.ID) {
				present++
			}
		}
		level, required := consistency.Quorum, min(len(replicas), len(replicas)/2+1)
		if f.table.ReadOnly && f.table.MayGetPlainWrites() {
			level, required = consistency.All, len(replicas)
		}
		if present < required {
			return &coordinator.Unavailable{Level: level, Required: required, Alive: present}
		}
	}
	return nil
}

// seal is a member's stepSeal.
func (k *Keeper) seal(ctx context.Context, t *schema.Table, a *asked) error {
	k.Node.Seal(t.Storage, a.Epoch)
	if err := k.Node.DrainSchema(ctx, a.from, a.Epoch); err != nil || !t.ReadOnly {
		return err
	}
	// The table will be dropped, and with it a write at ANY that is only a hint. All replicas that count are up.
	return k.Node.Undelivered(ctx, t, func(id vnodes.HostID) bool { return k.alive(id) && k.awaited(id) })
}
