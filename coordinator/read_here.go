package coordinator

import (
	"context"
	"sync"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ownMessages has the messages of readHere. The replica keeps none beyond the call.
var ownMessages = sync.Pool{New: func() any { return new(message.ReadMessage) }}

// readHere reads a page by a function call, if the caller waits and this node is the only replica. There are then no
// answers to count or to compare. It reports false for any other read, and after any failure: a readOp then repeats the
// read, and retries it or explains the error.
func (c *Coordinator) readHere(ctx context.Context, r *ReadRequest) (page []byte, ok bool) {
	if !r.Waits || r.Trace != [16]byte{} || r.Spec.Among != nil || r.Spec.Nearest != nil ||
		r.Spec.Match != nil && r.Spec.Match.Global != nil || excludedReplicas(ctx) != nil {
		return nil, false
	}
	v, admitted := c.Admission.Enter(c.Cluster)
	defer admitted.Leave()
	m := ownMessages.Get().(*message.ReadMessage)
	defer func() {
		*m = message.ReadMessage{}
		ownMessages.Put(m)
	}()
	level := r.Level
	if s := r.Snapshot; s != nil {
		if !s.Has(c.Self) {
			return nil, false
		}
		v, level, m.Snapshot = s.View, consistency.Quorum, s.ID
	}
	m.Spec = r.Spec
	if !c.isOnlyReplica(v, r, level, &m.Spec) || !fault.OwnRead.Take() {
		return nil, false
	}
	r.omitDead(&m.Spec)
	m.Ring, m.Room, m.Serial = v.Ring.Epoch(), r.Room, level.IsSerial() && r.Spec.Key != nil
	if !m.Serial && r.Snapshot == nil {
		page, ok = c.Local.ReadNow(sched.From(ctx).Tag().Class, m.Ring, &m.Spec, nil)
	}
	if !ok {
		page, ok = c.Local.ReadHere(ctx, m)
	}
	if ok && r.Spec.Key != nil {
		c.stats.Owned.Add(1 + r.Others)
	}
	return page, ok
}

// isOnlyReplica reports whether this node alone stores all that a read covers, and meets its consistency level. It
// adjusts the spec of a range as firstRun does.
func (c *Coordinator) isOnlyReplica(v *view.View, r *ReadRequest, level consistency.Level, spec *storeapi.ReadSpec) bool {
	place, rep, ok := v.PlacementOf(r.Table)
	if !ok {
		return false
	}
	var owners *vnodes.Replicas
	var rest *row.Position
	if spec.Key != nil {
		owners = place.Replicas(spec.Token, spec.Key)
	} else {
		*spec, owners, rest = firstRun(place, *spec)
	}
	return rest == nil && len(owners.All()) == 1 && !owners.Moving() &&
		consistency.Alone(level, owners, rep, c.Self, c.DC) && CheckOwed(v, level, owners, spec) == nil
}
