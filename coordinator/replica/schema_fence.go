package replica

import (
	"maps"
	"sync"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// schemaFences keep out the writes of coordinators that a fence could not reach, and that may not know a table's new schema
// (node/maintenance/transactional/DESIGN.md). A refused coordinator catches up, checks its write again, and sends it anew.
type schemaFences struct {
	mu     sync.Mutex
	epochs map[row.StorageID]uint64
	kept   int // the size of epochs after dropped tables were last removed
}

// Seal makes the replica refuse writes and Paxos rounds of a table whose coordinator has not applied an epoch. Those
// that it has taken before count as in flight under an older schema. REQUIRES: the epoch is at most the table's own.
func (r *Replica) Seal(id row.StorageID, epoch uint64) {
	r.fences.mu.Lock()
	defer r.fences.mu.Unlock()
	if r.fences.epochs == nil {
		r.fences.epochs = map[row.StorageID]uint64{}
	}
	r.fences.epochs[id] = max(r.fences.epochs[id], epoch)
	if len(r.fences.epochs) > 2*r.fences.kept {
		r.fences.forgetDropped(r.Cluster.View().Catalog)
	}
}

// forgetDropped removes the seals of dropped tables, whose writes are refused anyway. REQUIRES: s.mu is held.
func (s *schemaFences) forgetDropped(catalog *schema.Catalog) {
	maps.DeleteFunc(s.epochs, func(id row.StorageID, _ uint64) bool {
		_, exists := catalog.TableByStorage(id)
		return !exists && id <= catalog.Highest
	})
	s.kept = len(s.epochs)
}

func (s *schemaFences) of(id row.StorageID) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.epochs[id]
}

// takes is owns for a coordinator's new write or round, which has to pass the table's seal too. If the coordinator
// knows an older version of the table, admitted (unless nil) moves to that epoch before the seal is read: a fence
// seals and then drains, so it either refuses the write or waits for it.
func (r *Replica) takes(view *view.View, f *message.Fence, id row.StorageID, admitted *view.Admitted) error {
	if t, ok := view.Catalog.TableByStorage(id); ok && t.Epoch <= f.Needs && view.Ring.Epoch() <= f.Ring {
		return nil
	}
	if err := r.owns(view, f, id); err != nil {
		return err
	}
	if admitted != nil {
		admitted.Backdate(f.Needs)
	}
	if r.fences.of(id) > f.Needs {
		return view.NotOwner()
	}
	return nil
}
