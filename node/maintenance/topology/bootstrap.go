package topology

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/monitor/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// beginOwnChange begins the join, or the change of weight or rack, that this node's settings ask for.
func (tm *Manager) beginOwnChange(
	ctx context.Context, st *metalog.State, m *metalog.Member,
) (wait time.Duration, err error) {
	switch {
	case m.State == vnodes.StateWaiting && (tm.Config.Rebalance == "manual" || tm.joinCancelled) && !tm.mayJoin.Load():
		return idleInterval, errors.New("this node is waiting to join the ring: run nodedb ring apply")
	case m.State == vnodes.StateWaiting && time.Since(tm.seenAt) < joinDelay(st, m):
		return retryInterval, nil
	case m.State == vnodes.StateWaiting:
		return retryInterval, tm.join(ctx, st, m)
	case m.State != vnodes.StateNormal || tm.matchesSettings(m):
		return idleInterval, nil
	case tm.relocating:
		return idleInterval, tm.relocate(ctx, st, m) // reports that the change was cancelled
	}
	if tm.refused == nil || time.Since(tm.refusedAt) >= refusedRetryInterval {
		tm.refused = tm.relocate(ctx, st, m)
		tm.refusedAt = time.Now()
	}
	return refusedRetryInterval, tm.refused
}

// joinDelay returns how long after a change of the ring this node lets the members that have waited longer go first. A
// proposer that loses an epoch chooses its tokens again, so the work would grow with the square of their number.
func joinDelay(st *metalog.State, own *metalog.Member) time.Duration {
	ahead := 0
	for i := range st.Members {
		if m := &st.Members[i]; m.State == vnodes.StateWaiting && m.Joined < own.Joined {
			ahead++
		}
	}
	return time.Duration(ahead/2) * retryInterval
}

// join proposes the entry that begins this node's bootstrap.
func (tm *Manager) join(ctx context.Context, st *metalog.State, m *metalog.Member) error {
	if err := tm.OldStores.Pending(); err != nil {
		return fmt.Errorf("%w to join: %w", errWaiting, err)
	}
	steps, err := tm.replacementSteps(st)
	if err != nil {
		return err
	}
	if err := checkGivenUp(st, tm.Config, steps); err != nil {
		return err
	}
	ownStep := metalog.Step{Host: m.ID, From: m.State, To: vnodes.StateJoining}
	if len(steps) > 0 {
		if replaced, _ := st.Member(steps[0].Host); replaced.State == vnodes.StateNormal && replaced.Weight > 0 {
			position := replaced.Now()
			ownStep.Place = &position
		}
	} else if tokens := tm.wantedTokens(ctx, st); tokens != m.Weight {
		ownStep.Place = &vnodes.Place{Rack: m.Rack, Weight: tokens}
		if tokens == 0 {
			ownStep.To = vnodes.StateNormal
		}
	}
	steps = append(steps, ownStep)
	if err := tm.checkDiskSpace(ctx, st, steps...); err != nil {
		return err
	}
	_, _, err = tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: steps})
	return err
}

// replacementSteps returns the step that removes the member that this node replaces, if there is one.
func (tm *Manager) replacementSteps(st *metalog.State) ([]metalog.Step, error) {
	id, err := tm.replacedHost()
	if err != nil || id.IsZero() {
		return nil, err
	}
	old, ok := st.Member(id)
	switch {
	case !ok:
		return nil, nil // the member was removed meanwhile, and its ranges have moved
	case tm.Cluster.Alive(id):
		return nil, fmt.Errorf("cannot replace %s, because it is up: stop it, or start this node without --replace "+
			"in an empty data directory", old.Address)
	case old.State == vnodes.StateRemoving:
		return nil, nil
	}
	return []metalog.Step{{Host: id, From: old.State, To: vnodes.StateRemoving}}, nil
}

// keyReplaces is the key, in the system key space, of the host id of the member that this node replaces.
const keyReplaces = "node/replaces"

// SetReplaces records durably which member this node replaces.
func (tm *Manager) SetReplaces(id vnodes.HostID) error {
	return tm.Store.PutSystem(storeapi.Pair{Key: keyReplaces, Value: id[:]})
}

// replacedHost returns the member that this node replaces, or the zero id.
func (tm *Manager) replacedHost() (id vnodes.HostID, err error) {
	raw, err := tm.Store.GetSystem(keyReplaces)
	copy(id[:], raw)
	return id, err
}

// JoinNow lets this node join if it is waiting.
func (tm *Manager) JoinNow() {
	tm.mayJoin.Store(true)
	tm.wake()
}

// Apply tells all waiting nodes to join, and returns once no node is waiting. Each node proposes its own join, because
// only that node knows whether it replaces a member.
func (tm *Manager) Apply(ctx context.Context) error {
	for {
		if err := tm.Log.CatchUp(ctx); err != nil {
			return err
		}
		var waiting []string
		for _, m := range tm.Log.State().Members {
			if m.State != vnodes.StateWaiting {
				continue
			}
			waiting = append(waiting, m.Address)
			if m.ID == tm.Self {
				tm.JoinNow()
			} else {
				tm.Transport.Send(&rpc.Call{
					To: tm.Cluster.Peer(&m.Node), Verb: rpc.VerbJoin, Timeout: peers.Timeout,
					Done: func([]byte, error) {},
				})
			}
		}
		if len(waiting) == 0 {
			return nil
		}
		if clock.Sleep(ctx, retryInterval) != nil {
			return fmt.Errorf("still waiting for %s to start joining (see the log there for the reason): %w",
				api.ListNames(waiting), ctx.Err())
		}
	}
}
