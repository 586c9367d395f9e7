package topology

import (
	"context"
	"fmt"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes"
)

// Decommission makes a member leave: other nodes stream its ranges while it serves. If cancel is set, the member stays.
func (tm *Manager) Decommission(ctx context.Context, id vnodes.HostID, cancel bool) error {
	if err := tm.Log.CatchUp(ctx); err != nil {
		return err
	}
	st := tm.Log.State()
	step, err := decommissionStep(st, id, tm.Cluster.Alive(id), cancel)
	if step == nil {
		return err
	}
	if !cancel {
		if err := checkRemainingUp(st, id, tm.Cluster.Alive); err != nil {
			return err
		}
		if err := tm.checkDiskSpace(ctx, st, *step); err != nil {
			return err
		}
	}
	_, err = tm.proposeStep(ctx, *step)
	return err
}

// proposeStep begins the change of one member.
func (tm *Manager) proposeStep(ctx context.Context, step metalog.Step) (*metalog.State, error) {
	next, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: []metalog.Step{step}})
	if err == nil {
		tm.adoptInternalKeyspaces(ctx)
	}
	return next, err
}

// Remove removes a member that is permanently lost, or has not finished joining. Its ranges are streamed from their
// other replicas, and its host id is never admitted again. Remove returns what is lost with all members being removed.
// It gives up the last copy of rows only with acceptLoss.
func (tm *Manager) Remove(ctx context.Context, id vnodes.HostID, acceptLoss bool) ([]api.LostKeyspace, error) {
	if err := tm.Log.CatchUp(ctx); err != nil {
		return nil, err
	}
	st := tm.Log.State()
	action, step, err := decideRemoval(st, id, tm.Cluster.Alive(id))
	switch action {
	case removalRefused:
		return nil, err
	case removeAtOnce:
		_, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryRemoveMember, Host: id})
		return nil, err
	case revertJoinFirst:
		entry := &metalog.Entry{Kind: metalog.EntryMove, Steps: []metalog.Step{step}}
		if _, _, err := tm.Log.Propose(ctx, entry); err != nil {
			return nil, err
		}
		return tm.Remove(ctx, id, acceptLoss)
	case alreadyRemoving:
		return Losses(st), nil
	case beginRemoval:
	}
	if !acceptLoss {
		if err := checkLastCopies(st, []vnodes.HostID{id}, "pass --accept-data-loss to nodedb remove"); err != nil {
			return nil, err
		}
	}
	if err := tm.checkDiskSpace(ctx, st, step); err != nil {
		return nil, err
	}
	next, err := tm.proposeStep(ctx, step)
	if err != nil {
		return nil, err
	}
	tm.warnOfLoss(next)
	return Losses(next), nil
}

// Cancel cancels all joins, decommissions and changes of rack or tokens. Removals and replacements continue.
func (tm *Manager) Cancel(ctx context.Context) error {
	if err := tm.Log.CatchUp(ctx); err != nil {
		return err
	}
	steps := cancelSteps(tm.Log.State())
	if len(steps) == 0 {
		return fmt.Errorf("%w: no node is joining or leaving. To cancel a replication change, restore the previous "+
			"replication with ALTER KEYSPACE",
			metalog.ErrInvalid)
	}
	_, _, err := tm.Log.Propose(ctx, &metalog.Entry{Kind: metalog.EntryMove, Steps: steps})
	return err
}
