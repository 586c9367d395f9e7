package hot

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// writeKey names the writes that can be combined.
type writeKey struct {
	table *schema.Table
	level consistency.Level
	kind  coordinator.WriteKind
	key   string
}

// CombineWrite puts a write into its queue.
func (c *Coordinator) CombineWrite(w coordinator.WaitingWrite) {
	one := &w.Request.Writes[0]
	c.writes.Join(writeKey{one.Table, w.Request.Level, w.Request.Kind, string(one.Mutation.Key)}, w)
}

// writeTogether makes one trip for a group of writes.
func (c *Coordinator) writeTogether(group []coordinator.WaitingWrite, ended func()) {
	first := group[0]
	if len(group) == 1 {
		c.core.SendWrite(first.Context, first.Request, first.Until, func(err error) {
			first.Done(err)
			ended()
		})
		return
	}
	answered := func(err error) {
		for _, w := range group {
			if w.Request.Kind != coordinator.WriteCounter && mayBeAnothersError(err) {
				c.writeAgainAlone(w, err)
			} else {
				w.Done(err)
			}
		}
		ended()
	}
	r, err := c.combine(group)
	if err != nil {
		answered(err)
		return
	}
	// The trip must outlive a client that goes away, so it has no client's context.
	c.core.SendWrite(context.Background(), r, first.Until, answered)
}

// combine returns the request that stands for a group.
func (c *Coordinator) combine(group []coordinator.WaitingWrite) (*coordinator.WriteRequest, error) {
	first := group[0].Request
	table := first.Writes[0].Table
	r := &coordinator.WriteRequest{Level: first.Level, Kind: first.Kind, Others: int64(len(group) - 1)}
	mutations := make([]*row.Mutation, len(group))
	for i, w := range group {
		mutations[i] = &w.Request.Writes[0].Mutation
	}
	c.stats.CombinedWrites.Add(r.Others)
	c.heat.Note(table.Storage, mutations[0].Key, pressure.Requests{Combined: r.Others})
	c.recent.NoteWrites(mutations)
	merge := row.MergeMutations
	if r.Kind == coordinator.WriteCounter {
		merge = row.SumIncrements
	} else if view := c.Cluster.View(); view.LogOf(table.Storage) != nil {
		return r, c.listLogged(view, r, group)
	}
	merged, err := merge(mutations)
	if err != nil {
		return nil, err
	}
	r.Writes = []coordinator.Write{{Table: table, Mutation: *merged}}
	return r, nil
}

// listLogged adds the writes of a table with a change log to one request, unmerged: each is a change of its own. They
// get their ids here, so that a write that is sent again alone is still the same change.
func (c *Coordinator) listLogged(view *view.View, r *coordinator.WriteRequest, group []coordinator.WaitingWrite) error {
	for i := range group {
		own := *group[i].Request
		own.Writes = []coordinator.Write{own.Writes[0]}
		if m := &own.Writes[0].Mutation; m.ID.IsZero() {
			if err := c.core.Identify(view, m, c.Clock.Tentative()); err != nil {
				return err
			}
		}
		group[i].Request = &own
		r.Writes = append(r.Writes, own.Writes[0])
	}
	return nil
}

// mayBeAnothersError reports whether one write of a group can have caused an error, as a full row or an old timestamp
// does. Timeouts and missing replicas concern all writes alike.
func mayBeAnothersError(err error) bool {
	return err != nil && !errors.As(err, new(*coordinator.Timeout)) && !errors.As(err, new(*coordinator.Unavailable))
}

// writeAgainAlone repeats a write whose group failed. It has the same timestamps, so it takes effect once.
func (c *Coordinator) writeAgainAlone(w coordinator.WaitingWrite, groups error) {
	r := *w.Request
	r.Spent = nil // the group's messages and hints may still use the mutation
	c.core.SendWrite(w.Context, &r, w.Until, func(err error) {
		if coordinator.NothingWritten(err) && errors.As(groups, new(*coordinator.Failure)) { // a replica may have applied the group
			err = &coordinator.Timeout{Write: true, Kind: r.Kind, Level: r.Level, BlockFor: 1}
		}
		w.Done(err)
	})
}
