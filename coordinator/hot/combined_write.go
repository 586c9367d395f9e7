package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxCombinedWrite is the size of the largest write that is combined with others. A group then has at most 4 MiB.
const maxCombinedWrite = 16 << 10

// writeLine names the writes that can be combined.
type writeLine struct {
	table *schema.Table
	level consistency.Level
	kind  WriteKind
	key   string
}

// waitingWrite is an admitted write in a line.
type waitingWrite struct {
	ctx          context.Context
	r            *WriteRequest
	begun, until time.Time
	done         func(error)
}

// combinable reports whether a write may travel with others. Series tables have batches of points instead. The leader
// of a counter orders deletions among increments, so those travel alone.
func (r *WriteRequest) combinable() bool {
	w := &r.Writes[0]
	if len(r.Writes) > 1 || len(r.Points) > 0 || r.logged() || r.Trace != [16]byte{} || w.Table.Series != nil {
		return false
	}
	if w.Mutation.Size() > maxCombinedWrite {
		return false
	}
	return r.Kind != WriteCounter || w.Table.Log == nil && w.Mutation.OnlyIncrements()
}

// reopens reports whether a write's timestamp is so old that it has to wait for a change of the metadata. The others of
// a group must not depend on that.
func (c *Coordinator) reopens(w *Write) bool {
	_, err := admitTimestamp(c.Cluster.View(), w.Table, w.Mutation.MinTimestamp())
	return err != nil && !fault.Planted("coordinator/old-write-holds-up-its-group")
}

// combineWrite puts a write into its line.
func (c *Coordinator) combineWrite(w waitingWrite) {
	one := &w.r.Writes[0]
	c.crowded.writes.Join(writeLine{one.Table, w.r.Level, w.r.Kind, string(one.Mutation.Key)}, w)
}

// writeTogether makes one trip for a group of writes.
func (c *Coordinator) writeTogether(group []waitingWrite, ended func()) {
	first := group[0]
	if len(group) == 1 {
		c.SendWrite(first.ctx, first.r, first.until, func(err error) {
			c.answer(first.r, first.begun, first.done, err)
			ended()
		})
		return
	}
	answered := func(err error) {
		for i, w := range group {
			if r := w.r; r.Kind != WriteCounter && mayBeAnothersError(err) {
				c.writeAgainAlone(w, err)
			} else if i > 0 && fault.Planted("coordinator/combined-writes-never-fail") {
				c.answer(r, w.begun, w.done, nil)
			} else {
				c.answer(r, w.begun, w.done, err)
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
	c.SendWrite(context.Background(), r, first.until, answered)
}

// combine returns the request that stands for a group.
func (c *Coordinator) combine(group []waitingWrite) (*WriteRequest, error) {
	first := group[0].r
	table := first.Writes[0].Table
	r := &WriteRequest{Level: first.Level, Kind: first.Kind, others: int64(len(group) - 1)}
	mutations := make([]*row.Mutation, len(group))
	for i, w := range group {
		mutations[i] = &w.r.Writes[0].Mutation
	}
	c.stats.CombinedWrites.Add(r.others)
	c.Hot.Note(table.Storage, mutations[0].Key, pressure.Requests{Combined: r.others})
	c.crowded.recent.NoteWrites(mutations)
	merge := row.MergeMutations
	if r.Kind == WriteCounter {
		merge = row.SumIncrements
	} else if view := c.Cluster.View(); view.LogOf(table.Storage) != nil {
		return r, c.listLogged(view, r, group)
	}
	merged, err := merge(mutations)
	if err != nil {
		return nil, err
	}
	r.Writes = []Write{{Table: table, Mutation: *merged}}
	return r, nil
}

// listLogged adds the writes of a table with a change log to one request, unmerged: each is a change of its own. They
// get their ids here, so that a write that is sent again alone is still the same change.
func (c *Coordinator) listLogged(view *view.View, r *WriteRequest, group []waitingWrite) error {
	for i := range group {
		own := *group[i].r
		own.Writes = []Write{own.Writes[0]}
		if m := &own.Writes[0].Mutation; m.ID.IsZero() {
			if err := c.Identify(view, m, c.Clock.Tentative()); err != nil {
				return err
			}
		}
		group[i].r = &own
		r.Writes = append(r.Writes, own.Writes[0])
	}
	return nil
}

// mayBeAnothersError reports whether one write of a group can have caused an error, as a full row or an old timestamp
// does. Timeouts and missing replicas concern all writes alike.
func mayBeAnothersError(err error) bool {
	return err != nil && !errors.As(err, new(*Timeout)) && !errors.As(err, new(*Unavailable))
}

// writeAgainAlone repeats a write whose group failed. It has the same timestamps, so it takes effect once.
func (c *Coordinator) writeAgainAlone(w waitingWrite, groups error) {
	r := *w.r
	r.Spent = nil // the group's messages and hints may still use the mutation
	c.SendWrite(w.ctx, &r, w.until, func(err error) {
		if isUndone(err) && errors.As(groups, new(*Failure)) { // a replica may have applied the group
			err = &Timeout{Write: true, Kind: r.Kind, Level: r.Level, BlockFor: 1}
		}
		c.answer(&r, w.begun, w.done, err)
	})
}
