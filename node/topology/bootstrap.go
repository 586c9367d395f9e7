package topology

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/peers"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// beginOwnChange begins the join, or the change of weight or rack, that this node's settings ask for.
func (tm *Manager) beginOwnChange(ctx context.Context, st *metalog.State, m *metalog.Member) (wait time.Duration, err error) {
	switch {
	case m.State == vnodes.StateWaiting && (tm.Config.Rebalance == "manual" || tm.held) && !tm.mayJoin.Load():
		return lookAgain, errors.New("this node is a member and waits for nodedb ring apply")
	case m.State == vnodes.StateWaiting:
		return retryMove, tm.join(ctx, st, m)
	case m.State != vnodes.StateNormal || tm.placed(m):
		return lookAgain, nil
	case tm.resettling:
		return lookAgain, tm.resettle(ctx, st, m) // says that it was cancelled
	}
	if tm.refused == nil || time.Since(tm.refusedAt) >= retryRefused {
		tm.refused = tm.resettle(ctx, st, m)
		tm.refusedAt = time.Now()
	}
	return retryRefused, tm.refused
}

// join begins this node's own move into the ring.
func (tm *Manager) join(ctx context.Context, st *metalog.State, m *metalog.Member) error {
	steps, err := tm.replacing(st, m)
	if err != nil {
		return err
	}
	mine := metalog.Step{Host: m.ID, From: m.State, To: vnodes.StateJoining}
	if len(steps) > 0 {
		if replaced, _ := st.Member(steps[0].Host); replaced.State == vnodes.StateNormal && replaced.Weight > 0 {
			place := replaced.Now()
			mine.Place = &place
		}
	} else if tokens := tm.wantedTokens(ctx, st); tokens != m.Weight {
		if mine.Place = (&vnodes.Place{Rack: m.Rack, Weight: tokens}); tokens == 0 {
			mine.To = vnodes.StateNormal
		}
	}
	steps = append(steps, mine)
	if err := tm.checkDiskSpace(st, steps...); err != nil {
		return err
	}
	_, _, err = tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: steps})
	return err
}

// replacing gives the step of the member whose place this one takes, if it was started to do so.
func (tm *Manager) replacing(st *metalog.State, m *metalog.Member) ([]metalog.Step, error) {
	id, err := tm.replaces()
	if err != nil || id.IsZero() {
		return nil, err
	}
	old, ok := st.Member(id)
	switch {
	case !ok:
		return nil, nil // removed meanwhile: its ranges are others' already
	case tm.Cluster.Alive(id):
		return nil, fmt.Errorf("%s, which this node is to replace, is up: stop it, or start this node without --replace in an empty data directory", old.Address)
	case old.State == vnodes.StateRemoving:
		return nil, nil
	}
	return []metalog.Step{{Host: id, From: old.State, To: vnodes.StateRemoving}}, nil
}

// keyReplaces is the key, in the system key space, of the host id of the member that this node replaces.
const keyReplaces = "node/replaces"

// SetReplaces records durably which member this node replaces.
func (tm *Manager) SetReplaces(id vnodes.HostID) error {
	return tm.Store.PutSystem(storage.Pair{Key: keyReplaces, Value: id[:]})
}

// replaces gives the member whose place this node is to take; zero: nobody's.
func (tm *Manager) replaces() (id vnodes.HostID, err error) {
	raw, err := tm.Store.GetSystem(keyReplaces)
	copy(id[:], raw)
	return id, err
}

// JoinNow has this node join that waits.
func (tm *Manager) JoinNow() {
	tm.mayJoin.Store(true)
	tm.wake()
}

// Apply has all nodes that wait join: each begins by itself, for it alone knows whether it is to take another's place. It returns once none waits.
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
				tm.Transport.Send(&rpc.Call{To: tm.Cluster.Peer(&m.Node), Verb: rpc.VerbJoin, Timeout: peers.Timeout, Done: func([]byte, error) {}})
			}
		}
		if len(waiting) == 0 {
			return nil
		}
		select {
		case <-time.After(retryMove):
		case <-ctx.Done():
			return fmt.Errorf("%s waits still, and its log says why: %w", api.ListNames(waiting), ctx.Err())
		}
	}
}
