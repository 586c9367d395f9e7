package coordinator

import (
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
)

// ReadNow gives what Read would, appended to buf[:0], where this node's replica is all that the level needs and has the row in memory: then a read is
// a function call, on whatever goroutine asks, with nothing to wait for, to time or to take back. False: ask Read. A write that is not acknowledged yet, and that no
// read has shown, may be missing (vnodes/storage, ReadCached).
//
// It is admitted as any request is: a ring that changes meanwhile waits for it.
func (c *Coordinator) ReadNow(r *ReadRequest, buf []byte) (page []byte, ok bool) {
	if r.Trace != [16]byte{} || r.serialLevel().IsSerial() || r.Snapshot != nil {
		return nil, false // a trace wants to see the steps; rounds may have to be finished
	}
	view, admitted := c.Admission.Enter(c.Cluster)
	defer admitted.Leave()
	place, rep, ok := view.PlacementOf(r.Table)
	if !ok || !consistency.Alone(r.Level, place.Replicas(r.Spec.Token, r.Spec.Key), rep, c.Self, c.DC) {
		return nil, false
	}
	if r.Level != consistency.One && view.Absences.Owed(r.Spec.Storage, row.OnlyToken(r.Spec.Token)) {
		return nil, false // Read applies CheckOwed
	}
	r.Spec.Clip = r.clips() // in place, because a copy of the spec would be allocated
	page, ok = c.Local.ReadNow(sched.Short, view.Ring.Epoch(), &r.Spec, buf)
	if r.Spec.Clip = false; ok {
		c.Hot.Note(r.Spec.Storage, r.Spec.Key, pressure.Requests{Reads: 1})
		c.NoteLoad(r.Table, r.Spec.Token, r.Spec.Key)
		c.stats.Reads.Add(1)
		c.stats.Owned.Add(1)
		c.stats.Answered.Add(1)
		c.TimesOf(r.Table.Storage).Reads.Observe(0)
	}
	return page, ok
}
