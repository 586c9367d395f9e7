package coordinator

import (
	"bytes"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// resolve asks every live owner for its data. Limits a partition are lifted: a replica skips the rest of a partition without a stop, and the merge would
// take its silence for absence, so that a row that only one replica knows to be deleted came back. REQUIRES: phase is resolving.
func (op *readOp) resolve() {
	if op.r.Level.IsSerial() && op.spec.Key != nil && !op.r.inRound {
		op.handOver("A lightweight transaction may have run between the responses: reading within a Paxos round", op.readInRound)
		return
	}
	if op.round != nil && (op.spec.Among != nil || op.spec.Key != nil) { // the caller bounds how many are read again at once
		op.fail(errNotInRound)
		return
	}
	if !op.byNearest() { // approximate indexes differ even where the rows don't
		op.c.stats.Mismatches.Add(1)
	}
	op.mu.Lock()
	omitted := row.OmittedOf(op.mu.page).Count
	op.mu.margin = firstMargin
	op.mu.Unlock()
	op.requestPages(omitted, firstMargin)
}

// requestPages is one round of resolve. The replicas omit a margin fewer dead entries than before.
func (op *readOp) requestPages(omitted, margin int) {
	tracker, err := op.newTracker()
	if err != nil {
		op.fail(err)
		return
	}
	op.mu.Lock()
	op.mu.tracker = tracker
	candidates := op.mu.candidates
	op.mu.Unlock()
	full := op.spec
	full.PartitionRows, full.NoRows, full.Samples, full.Elements, full.Equal = 0, false, 0, nil, nil
	full.OmitDead = max(0, omitted-margin)
	full.TimeLimit = min(full.TimeLimit, PageTime(time.Until(op.until)))
	op.mu.Lock()
	op.mu.full = &full
	op.mu.Unlock()
	for _, remote := range []bool{true, false} {
		for _, n := range candidates {
			if (n.ID != op.c.Self) == remote {
				op.request(n, &full, false, func(reply *message.ReadReply, err error) { op.resolved(n, margin, reply, err) })
			}
		}
	}
}

// resolved takes one replica's full page; once the level is met, what is there is merged.
func (op *readOp) resolved(n *vnodes.Node, margin int, reply *message.ReadReply, err error) {
	if epoch, ok := message.Moved(err); ok {
		op.again(n, epoch)
		return
	}
	op.mu.Lock()
	if op.mu.phase != resolving || op.mu.margin != margin {
		op.mu.Unlock()
		return
	}
	if err != nil {
		op.note(n, err)
	} else {
		op.mu.tracker.Ack(n.ID)
		op.mu.pages = append(op.mu.pages, answered{n, reply.Page})
	}
	switch {
	case op.mu.tracker.Hopeless():
		op.finish(nil, op.outcome())
	case op.mu.tracker.Met():
		if least, alike := omittedAlike(op.mu.pages); !alike {
			op.mu.pages, op.mu.margin = nil, margin*marginGrowth
			op.mu.Unlock()
			op.span.Add("The replicas have omitted different tombstones: requesting more of them")
			op.requestPages(least, margin*marginGrowth)
			return
		}
		op.mu.phase = repairing
		op.mu.Unlock()
		op.repair()
	default:
		op.mu.Unlock()
	}
}

// repair is mergePages, for a snapshot once its pins are confirmed. REQUIRES: phase is repairing.
func (op *readOp) repair() {
	if op.r.Snapshot != nil {
		op.confirmPins(op.mergePages)
		return
	}
	op.mergePages()
}

// mergePages merges the pages, writes to each replica what it lacks, and answers once the level's number of them hold the merge; while the range moves, that many
// of the old owners and of the new. REQUIRES: phase is repairing.
func (op *readOp) mergePages() {
	if op.spec.Among != nil {
		go op.settleView()
		return
	}
	if op.byNearest() {
		op.settleNearest()
		return
	}
	if op.byIndex() {
		op.settle()
		return
	}
	nodes, pages := op.answers()
	merge := readrepair.MergeInOrder
	if op.spec.Clip {
		merge = readrepair.MergeClipped
	}
	merged, err := merge(op.spec.Storage, pages, op.spec.Reverse, op.spec.Descending())
	if err != nil {
		op.fail(err)
		return
	}
	if op.r.Snapshot != nil { // a pin can't be repaired, and every quorum gives the same
		op.mu.Lock()
		op.finish(merged.Page, nil)
		return
	}
	tracker, err := op.newTracker()
	if err != nil {
		op.fail(err)
		return
	}
	spread := false // an unhealthy replica may answer reads, and never acknowledge their repair
	for i, n := range nodes {
		spread = spread || len(merged.Repairs[i]) > 0 && op.c.Cluster.Unhealthy(n.ID)
	}
	op.mu.Lock()
	op.mu.tracker, op.mu.merged, op.mu.spread = tracker, merged.Page, spread
	op.mu.Unlock()
	for i, n := range nodes {
		if len(merged.Repairs[i]) == 0 {
			op.repaired(n, nil)
			continue
		}
		op.c.stats.Repaired.Add(1)
		op.sendRepair(n, merged.Repairs[i])
	}
	if spread {
		op.spread()
	}
}

// answers gives the replicas whose pages came, and these.
func (op *readOp) answers() (nodes []*vnodes.Node, pages [][]byte) {
	for _, a := range op.mu.pages {
		nodes, pages = append(nodes, a.node), append(pages, a.page)
	}
	return nodes, pages
}

// sendRepair writes to a replica what it lacks. What is too much for one message goes in several, one after the other.
func (op *readOp) sendRepair(n *vnodes.Node, ms []row.Mutation) {
	now := row.Together(ms)
	op.sendPart(n, ms[:now], func(err error) {
		if rest := ms[now:]; err == nil && len(rest) > 0 {
			op.sendRepair(n, rest)
			return
		}
		if message.IsDiskFull(err) {
			op.checkFullReplica(n, err)
			return
		}
		op.repaired(n, err)
	})
}

// checkFullReplica counts a replica that has no room for the merge if it holds the merge already. spread has not asked.
func (op *readOp) checkFullReplica(n *vnodes.Node, refusal error) {
	op.mu.Lock()
	nodes, pages := op.answers()
	full, ended := op.mu.full, op.mu.phase != repairing
	op.mu.Unlock()
	if ended || full == nil || slices.Contains(nodes, n) {
		op.repaired(n, refusal)
		return
	}
	op.request(n, full, false, func(reply *message.ReadReply, err error) {
		op.mu.Lock()
		if err == nil && op.mu.phase == repairing { // afterwards the pages are the caller's
			all, err := readrepair.MergeInOrder(full.Storage, append(pages, reply.Page), full.Reverse, full.Descending())
			if err == nil && len(all.Repairs[len(pages)]) == 0 && bytes.Equal(all.Page, op.mu.merged) {
				refusal = nil
			}
		}
		op.mu.Unlock()
		op.repaired(n, refusal)
	})
}

// sendPart writes mutations to a replica as one message.
func (op *readOp) sendPart(n *vnodes.Node, ms []row.Mutation, done func(error)) {
	m := &message.WriteMessage{Fence: op.fence(), Repair: true, Mutations: make([][]byte, len(ms))}
	for i := range ms {
		m.Mutations[i] = ms[i].Append(nil)
	}
	sent := time.Now()
	if op.span != nil {
		op.span.Addf("Sending REPAIR of %d mutation(s) to /%s", len(ms), n.Address)
	}
	answered := func(err error) {
		traceAnswer(op.span, n, "REPAIR", sent, err)
		done(err)
	}
	if n.ID == op.c.Self {
		m.Trace = op.span.On("replica")
		op.c.Local.Write(m, answered)
		return
	}
	m.Encode(func(body []byte) {
		op.c.Transport.Send(&rpc.Call{
			To: op.c.Cluster.Peer(n), Verb: rpc.VerbWrite, Body: body, Timeout: time.Until(op.until), Trace: op.r.Trace,
			Done: func(events []byte, err error) {
				op.span.Merge(n.Address, events)
				answered(err)
			},
		})
	})
}

// repaired counts a replica that holds the merge. One that will never take it, whatever is tried, doesn't fail the read: the level was met by what was read.
func (op *readOp) repaired(n *vnodes.Node, err error) {
	if epoch, ok := message.Moved(err); ok {
		op.again(n, epoch)
		return
	}
	op.mu.Lock()
	if op.mu.phase != repairing {
		op.mu.Unlock()
		return
	}
	if err != nil && !message.IsRefusal(err) {
		op.note(n, err)
	} else {
		op.mu.tracker.Ack(n.ID)
	}
	switch {
	case op.mu.tracker.Met():
		op.finish(op.mu.merged, nil)
	case op.mu.tracker.Hopeless():
		op.finish(nil, op.outcome())
	case err != nil && !op.mu.spread:
		op.mu.spread = true
		op.mu.Unlock()
		op.spread()
	default:
		op.mu.Unlock()
	}
}

// spread writes the merge to the live owners whose pages were not waited for, since one whose page was merged can't be repaired (its disk is full,
// say): most often they hold it already. Owners that can't come to hold it are counted out, so that the read ends now if it can't be answered.
func (op *readOp) spread() {
	nodes, pages := op.answers()
	known := len(nodes)
	for _, n := range op.mu.candidates {
		if !slices.Contains(nodes, n) && op.c.Cluster.Alive(n.ID) {
			nodes, pages = append(nodes, n), append(pages, nil)
		}
	}
	op.mu.Lock()
	for _, n := range op.owners.All() {
		if !slices.Contains(nodes, n) {
			op.mu.tracker.Fail(n.ID)
		}
	}
	if op.mu.phase == repairing && op.mu.tracker.Hopeless() {
		op.finish(nil, op.outcome())
		return
	}
	op.mu.Unlock()
	merged, err := readrepair.MergeInOrder(op.spec.Storage, pages, op.spec.Reverse, op.spec.Descending())
	if err != nil {
		op.fail(err)
		return
	}
	for i := known; i < len(nodes); i++ {
		op.sendRepair(nodes[i], merged.Repairs[i])
	}
}
