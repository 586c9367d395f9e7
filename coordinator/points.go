package coordinator

import (
	"fmt"
	"sync/atomic"

	"github.com/nodedb/nodedb/coordinator/pressure"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
)

// A write of points is a writeOp whose targets are batches instead of mutations. Each attempt splits the request's
// batches so that all series of a target have the same replicas. Counting, fencing and restarts then apply unchanged.

// Points is a write to many series of one series table. The caller has checked their times (schema.Table.CheckPoint).
type Points struct {
	Table *schema.Table
	Batch series.Batch
	// Timestamp is the oldest write time in the batch.
	Timestamp int64
}

// withTables returns a request of points that names its tables in Writes, where admission and metrics look for them.
func (r *WriteRequest) withTables() *WriteRequest {
	named := *r
	named.Writes = make([]Write, len(r.Points))
	for i := range r.Points {
		named.Writes[i].Table = r.Points[i].Table
	}
	return &named
}

// noteHot counts a request for each series, while somebody looks for hot partitions.
func (c *Coordinator) noteHot(points []Points) {
	for i := 0; i < len(points) && c.Hot.Watched(); i++ {
		for r := points[i].Batch.Read(); r.Next(); {
			c.Hot.Note(points[i].Batch.Storage, r.Key, pressure.Requests{Writes: 1})
		}
	}
}

func (op *writeOp) verb() rpc.Verb {
	if len(op.r.Points) > 0 {
		return rpc.VerbPoints
	}
	return rpc.VerbWrite
}

// firstToken returns the token of a node's first mutation, which chooses the call's connection. Points have none.
func (op *writeOp) firstToken(n *nodeWrite) vnodes.Token {
	if len(op.r.Points) > 0 {
		return 0
	}
	return op.r.Writes[n.targets[0]].Mutation.Token
}

// planPoints is plan for a request of points.
func (op *writeOp) planPoints() error {
	var parts []pointsPart
	for i := range op.r.Points {
		p := &op.r.Points[i]
		op.c.backdated.note(p.Table.Storage, row.AllTokens, p.Timestamp)
		if _, err := admitTimestamp(op.view, p.Table, row.AllTokens, p.Timestamp); err != nil { // a series table is never reopened
			return err
		}
		place, replication, ok := op.view.PlacementOf(p.Table)
		if !ok {
			return fmt.Errorf("keyspace %q: %w", p.Table.Keyspace, ErrNoKeyspace)
		}
		if len(p.Batch.Sections) == 0 {
			return fmt.Errorf("an empty batch of points for %s", p.Table.FullName())
		}
		parts = append(parts, splitByReplicas(&p.Batch, place, replication)...)
		for r := p.Batch.Read(); len(op.view.Absences) > 0 && r.Next(); {
			if err := CheckOwedToken(op.view, op.level(), place.Replicas(r.Token, nil), p.Table.Storage, r.Token); err != nil {
				return err
			}
		}
	}
	op.targets, op.nodes = make([]writeTarget, len(parts)), op.fewNodes[:0]
	for i := range parts {
		part, t := &parts[i], &op.targets[i]
		remote, err := op.track(i, part.replicas, part.replication)
		if err != nil {
			return err
		}
		if t.points = &part.batch; remote {
			t.bytes = part.batch.Append(nil)
		}
	}
	return nil
}

// pointsPart is the series of a batch that have the same replicas.
type pointsPart struct {
	batch       series.Batch
	replicas    *vnodes.Replicas
	replication vnodes.Replication
}

func splitByReplicas(b *series.Batch, place *vnodes.Placement, replication vnodes.Replication) []pointsPart {
	if all, end := place.Run(vnodes.MinToken); end == vnodes.MaxToken {
		return []pointsPart{{*b, all, replication}}
	}
	var parts []pointsPart
	byRange, byName := map[*vnodes.Replicas]int{}, map[[2]string]int{}
	for r := b.Read(); r.Next(); {
		replicas := place.Replicas(r.Token, nil)
		i, ok := byRange[replicas]
		if !ok {
			name := view.NameOfReplicas(replicas)
			if i, ok = byName[name]; !ok {
				i, byName[name] = len(parts), len(parts)
				parts = append(parts, pointsPart{series.Batch{Storage: b.Storage}, replicas, replication})
			}
			byRange[replicas] = i
		}
		parts[i].batch.Sections = append(parts[i].batch.Sections, r.Bytes...)
	}
	return parts
}

// hintPoints stores a mutation for each series of a target, so that its hints can follow their tokens to other
// replicas. With countsAs, the target meets the level ANY once all of them are durable.
func (op *writeOp) hintPoints(to vnodes.HostID, target int, countsAs bool) {
	mutations := op.targets[target].points.Mutations(nil)
	op.c.stats.Hinted.Add(int64(len(mutations)))
	var durable atomic.Int64
	done := func(err error) {
		if err == nil && durable.Add(1) == int64(len(mutations)) && countsAs {
			op.hinted(target)
		}
	}
	for i := range mutations {
		m := &mutations[i]
		op.c.Hints.Add(to, m.Append(make([]byte, 0, m.Size())), done)
	}
}
