package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	// storyWrites is how many writes have to be acknowledged before, and after, a node is killed.
	storyWrites = 20000
	// victim is the node that is killed, counted from 1.
	victim = 2
)

// step is a part of a story.
type step struct {
	name string
	play func(context.Context) error
}

// paced slows the writers for a step that waits for maintenance. On a saturated machine, maintenance gets only its
// minimum share, and the writers would add millions of rows for it to copy.
func paced(w *localcluster.Workload, play func(context.Context, *localcluster.Workload) error) func(context.Context) error {
	return func(ctx context.Context) error {
		w.Pause = time.Millisecond
		defer func() { w.Pause = 0 }()
		return play(ctx, w)
	}
}

// story plays all steps; the first that doesn't hold ends it.
func (d *demo) story(ctx context.Context) error {
	w := &localcluster.Workload{Table: Keyspace + ".story", Writers: 4, Window: 64}
	steps := []step{
		{"start the nodes and load the flights", d.prepare},
		{"query every node, and compare the results with the CSV files", d.askAll},
		{"keep a history of the flights", d.keepHistory},
		{"kill -9 a node during writes", func(ctx context.Context) error { return d.killUnderLoad(ctx, w) }},
		{"read and write at QUORUM with a node down", func(ctx context.Context) error { return d.withNodeDown(ctx, w) }},
		{"restart the node, and wait for its hints to be delivered", d.restart},
		{"check that the replicas are identical", d.compareReplicas},
		{"kill -9 a node, and keep it down until its hints overflow", func(ctx context.Context) error { return d.outlastHints(ctx, w, lostHints) }},
		{"restart the node, and wait for automatic repair", d.healed},
		{"check that the replicas are identical again", d.compareReplicas},
		{"damage a file of a running node during writes", paced(w, d.damageUnderLoad)},
		{"check that the healed replica is identical to the others", d.compareReplicas},
		{"replace a permanently lost node during writes", paced(w, d.replaceUnderLoad)},
		{"check that the new node's replicas are identical too", d.compareReplicas},
		{"kill -9 a node in the middle of its transactions", d.killDuringTransfers},
		{"kill -9 all nodes during writes, and restart them", func(ctx context.Context) error { return d.killAll(ctx, w) }},
		{"delete a day of flights, read them as of a minute before, and undo it", d.deleteAndUndo},
		{"check that no acknowledged write was lost", func(ctx context.Context) error { return d.everything(ctx, w) }},
	}
	if d.Datacenters > 1 {
		steps = d.failoverSteps(w)
	}
	for i, s := range steps {
		d.say("STEP %d: %s", i+1, s.name)
		begun := time.Now()
		if err := s.play(ctx); err != nil {
			return fmt.Errorf("step %d (%s) failed: %w", i+1, s.name, err)
		}
		d.say("passed in %s", since(begun))
	}
	d.say("all steps passed")
	return nil
}

// askAll asks every running node all questions.
func (d *demo) askAll(ctx context.Context) error {
	if d.facts == nil {
		f, err := readFacts(d.Files)
		if err != nil {
			return err
		}
		d.facts = f
	}
	questions := d.facts.questions()
	for _, n := range d.cluster.Nodes {
		if !n.Running() {
			continue
		}
		begun := time.Now()
		if err := ask(ctx, n, questions); err != nil {
			return err
		}
		d.say("  node %d: %d queries at QUORUM match the CSV files (%s)", n.Index, len(questions), since(begun))
	}
	return nil
}

func ask(ctx context.Context, n *localcluster.Node, questions []question) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	for _, q := range questions {
		got, err := localcluster.Ask(ctx, c, consistency.Quorum, q.cql)
		if err != nil {
			return fmt.Errorf("node %d: %s: %s: %w", n.Index, q.about, q.cql, err)
		}
		if diff := localcluster.Difference(got, q.answer, q.order); diff != "" {
			return fmt.Errorf("node %d: %s: %s: %s", n.Index, q.about, q.cql, diff)
		}
	}
	return nil
}

// others are the nodes but the victim.
func (d *demo) others() []*localcluster.Node {
	var out []*localcluster.Node
	for _, n := range d.cluster.Nodes {
		if n.Index != victim {
			out = append(out, n)
		}
	}
	return out
}

func (d *demo) killUnderLoad(ctx context.Context, w *localcluster.Workload) error {
	c, err := d.dial(ctx, 1)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := w.Setup(ctx, c); err != nil {
		return err
	}
	w.Nodes = d.others()
	w.Start(ctx)
	defer w.Stop()
	if err := w.AwaitAcked(ctx, storyWrites); err != nil {
		return err
	}
	before, _ := w.Counts()
	if err := d.cluster.Nodes[victim-1].Kill(); err != nil {
		return err
	}
	d.say("  node %d killed after %d acknowledged writes; writes continue on the other nodes", victim, before)
	return w.AwaitAcked(ctx, storyWrites)
}

func (d *demo) withNodeDown(ctx context.Context, w *localcluster.Workload) error {
	acked, unknown := w.Counts()
	if err := d.askAll(ctx); err != nil {
		return err
	}
	d.say("  %d writes acknowledged so far, %d with an unknown outcome", acked, unknown)
	return d.verify(ctx, w)
}

func (d *demo) verify(ctx context.Context, w *localcluster.Workload) error {
	for _, n := range d.cluster.Nodes {
		if !n.Running() {
			continue
		}
		lost, examples, err := w.Verify(ctx, n)
		if err != nil {
			return err
		}
		acked, _ := w.Counts()
		if lost > 0 {
			return fmt.Errorf("node %d: %d of %d acknowledged writes are lost, for example %v", n.Index, lost, acked, examples)
		}
		d.say("  node %d: all %d acknowledged writes are present", n.Index, acked)
	}
	return nil
}

func (d *demo) restart(ctx context.Context) error {
	n := d.cluster.Nodes[victim-1]
	begun := time.Now()
	if s, err := d.cluster.Nodes[0].Status(ctx); err == nil {
		d.say("  %d hints are pending for node %d", hintsOf(s), victim)
	}
	if err := n.Start(ctx); err != nil {
		return err
	}
	d.say("  node %d restarted in %s", victim, since(begun))
	return d.drained(ctx)
}

func hintsOf(s api.Status) (n int64) {
	for i := range s.Nodes {
		n += s.Nodes[i].PendingHints
	}
	return n
}

// drained returns once every node is up and no hints wait anywhere.
func (d *demo) drained(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	begun := time.Now()
	for _, n := range d.cluster.Nodes {
		err := n.Await(ctx, func(s api.Status) bool {
			up := 0
			for i := range s.Nodes {
				if s.Nodes[i].State == "up" {
					up++
				}
			}
			return up == len(d.cluster.Nodes) && hintsOf(s) == 0
		})
		if err != nil {
			return err
		}
	}
	d.say("  all nodes are up and all hints are delivered after %s", since(begun))
	return nil
}

// compareReplicas holds the nodes' own copies of every table against each other: with as many nodes as replicas they are equal.
func (d *demo) compareReplicas(ctx context.Context) error {
	if d.Nodes > 3 {
		d.say("  skipped: with %d nodes, each node stores different ranges", d.Nodes)
		return nil
	}
	tables := []string{"story"}
	for _, s := range datasets {
		tables = append(tables, s.table)
	}
	for _, t := range tables {
		var first api.Checksum
		for i, n := range d.cluster.Nodes {
			var sum api.Checksum
			if err := n.GetJSON(ctx, "/v1/replica/"+Keyspace+"/"+t, &sum); err != nil {
				return err
			}
			if i == 0 {
				first = sum
			} else if sum != first {
				return fmt.Errorf("replicas of %s differ: node 1 has %+v, node %d has %+v", t, first, n.Index, sum)
			}
		}
		d.say("  %-9s %7d rows in %5d partitions, identical on all nodes (%s)", t, first.Rows, first.Partitions, first.Digest[:16])
	}
	return nil
}

// replaceUnderLoad kills the victim, whose data nobody will see again, and has a new node take its place and number.
func (d *demo) replaceUnderLoad(ctx context.Context, w *localcluster.Workload) error {
	old := d.cluster.Nodes[victim-1]
	w.Nodes = d.others()
	w.Start(ctx)
	defer w.Stop()
	if err := old.Kill(); err != nil {
		return err
	}
	begun := time.Now()
	n, err := d.replace(ctx, old)
	if err != nil {
		return err
	}
	n.Index = victim
	d.cluster.Nodes = d.cluster.Nodes[:len(d.cluster.Nodes)-1]
	d.cluster.Nodes[victim-1] = n
	if err := w.AwaitAcked(ctx, storyWrites); err != nil {
		return err
	}
	if err := d.drained(ctx); err != nil {
		return err
	}
	d.say("  %s replaced %s and streamed all its data in %s", n.Address, old.Address, since(begun))
	return nil
}

func (d *demo) killAll(ctx context.Context, w *localcluster.Workload) error {
	w.Nodes = d.cluster.Nodes
	w.Start(ctx)
	if err := w.AwaitAcked(ctx, storyWrites); err != nil {
		w.Stop()
		return err
	}
	for _, n := range d.cluster.Nodes {
		if err := n.Kill(); err != nil {
			w.Stop()
			return err
		}
	}
	w.Stop()
	acked, unknown := w.Counts()
	d.say("  all %d nodes killed; %d writes acknowledged, %d with an unknown outcome", d.Nodes, acked, unknown)
	begun := time.Now()
	if err := d.cluster.Start(ctx); err != nil {
		return err
	}
	d.say("  all nodes restarted in %s", since(begun))
	return d.drained(ctx)
}

func (d *demo) everything(ctx context.Context, w *localcluster.Workload) error {
	if err := d.verify(ctx, w); err != nil {
		return err
	}
	return d.askAll(ctx)
}
