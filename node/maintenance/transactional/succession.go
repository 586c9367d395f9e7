package transactional

import (
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A driver tells the other members of its ended passes, so that its successor can go on from there. They keep the passes
// in memory. A lost message costs only a further pass.

// maxHeardPasses bounds the passes that a member keeps for a table.
const maxHeardPasses = 16

// sharePasses sends the ended passes that left members out to all members that are up. It does not wait.
func (k *Keeper) sharePasses(t *schema.Table, p *passes) {
	if !slices.Equal(p.work, workOf(t)) {
		return
	}
	members := k.down(t, allMembers).removeFrom(k.members())
	for _, e := range p.ended {
		if len(e.absent) > 0 {
			k.send(&question{Version: 1, Step: stepNotePass, Epoch: t.Epoch, Ring: e.layout, Table: t.Storage}, e.absent, members)
		}
	}
}

// notePass is a member's stepNotePass.
func (k *Keeper) notePass(t *schema.Table, a *asked) {
	if t.Epoch != a.Epoch { // the pass may have been for other work
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	p := k.mu.heard[t.Storage]
	if work := workOf(t); !slices.Equal(p.work, work) {
		p = passes{work: work}
	}
	p.add(&pass{layout: a.Ring, absent: a.absent})
	p.ended = p.ended[max(0, len(p.ended)-maxHeardPasses):]
	k.mu.heard[t.Storage] = p
}

// adoptPasses moves the passes that this node has heard of to its own.
func (k *Keeper) adoptPasses(t *schema.Table, p *passes) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if heard := k.mu.heard[t.Storage]; slices.Equal(heard.work, p.work) {
		for _, e := range heard.ended {
			p.add(e)
		}
		delete(k.mu.heard, t.Storage)
	}
}

// forgetPasses drops the heard passes of the tables that have no work left.
func (k *Keeper) forgetPasses() {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.mu.heard, func(id row.StorageID, _ passes) bool {
		t, ok := k.Node.View().Catalog.TableByStorage(id)
		return !ok || !pending(t) && !t.Provisional
	})
}

// add adds an ended pass, unless an equal one is there.
func (p *passes) add(e *pass) {
	if !slices.ContainsFunc(p.ended, func(o *pass) bool { return o.layout == e.layout && slices.Equal(o.absent, e.absent) }) {
		p.ended = append(p.ended, e)
	}
}
