package replica

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/series"
)

// handlePoints takes a WriteMessage whose Mutations are the bytes of batches of points.
func (r *Replica) handlePoints(in *rpc.Inbound) {
	m, err := message.DecodeWrite(in.Body)
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "points: " + err.Error()})
		return
	}
	m.Tag = in.Tag
	r.admit(in.From, in.Deadline, &m.Fence, func(err error) {
		if err == nil {
			m.Points, err = decodePoints(m.Mutations)
		}
		if err != nil {
			in.Reply(nil, err)
			return
		}
		r.applyPoints(m, func(err error) { in.Reply(nil, err) })
	})
}

func decodePoints(encoded [][]byte) ([]series.Batch, error) {
	batches := make([]series.Batch, len(encoded))
	for i, b := range encoded {
		var err error
		if batches[i], b, err = series.DecodeBatch(b); err != nil || len(b) != 0 {
			return nil, &rpc.RemoteError{Code: rpc.CodeInvalid,
				Message: fmt.Sprintf("batch of points %d of %d is malformed: %v", i+1, len(encoded), err)}
		}
	}
	return batches, nil
}

// applyPoints is apply for a message of points.
func (r *Replica) applyPoints(m *message.WriteMessage, done func(error)) {
	view, admitted := r.Admission.Enter(r.Cluster)
	for i := range m.Points {
		if err := r.takes(view, &m.Fence, m.Points[i].Storage, &admitted); err != nil {
			admitted.Leave()
			done(err)
			return
		}
	}
	late := slices.ContainsFunc(m.Points, func(b series.Batch) bool {
		h, ok := view.Horizons.Tables[b.Storage]
		return ok && b.MinTimestamp() <= floorOf(m, h, 0)
	})
	if !late {
		if len(m.Points) == 1 && len(m.Points[0].Sections) <= sched.RequestBytes {
			r.noteWrite(m)
		}
		r.writer.add(queued{points: m.Points, admitted: admitted, m: m, done: done})
		return
	}
	// The message was delayed past a horizon. The path of mutations leaves out what is too old.
	admitted.Leave()
	var mutations []row.Mutation
	for i := range m.Points {
		mutations = m.Points[i].Mutations(mutations)
	}
	r.apply(m, mutations, done)
}
