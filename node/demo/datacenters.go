package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/localcluster"
)

// datacenterNames are those of a demo with two datacenters. A single one keeps the default name.
var datacenterNames = []string{"east", "west"}

const (
	datacenterFlag = "datacenter"
	// failoverWrites is how many writes have to be acknowledged before, and after, a failover.
	failoverWrites = 5000
)

// datacentersToTry is for the banner.
const datacentersToTry = `There are two datacenters, east and west. Type CONSISTENCY QUORUM; and then
\kill east: the query fails, until \failover lets west go on alone.
\start east brings east back. It catches up and rejoins by itself.`

// planNodes plans the nodes that bootstrap the cluster, one datacenter after the other.
func (d *demo) planNodes() {
	options := localcluster.Options{Binary: d.Binary, Dir: d.Dir, Prefix: d.Prefix, Flags: settings, StartTimeout: patience}
	d.cluster = localcluster.New(options, d.Nodes*d.Datacenters)
	if d.Datacenters == 1 {
		return
	}
	for i, n := range d.cluster.Nodes {
		n.Flags = map[string]string{datacenterFlag: datacenterNames[i/d.Nodes]}
	}
}

// planNode plans one more node, in the datacenter that has fewer.
func (d *demo) planNode() *localcluster.Node {
	n := d.cluster.Plan()
	if d.Datacenters > 1 {
		smaller := slices.MinFunc(datacenterNames, func(a, b string) int { return len(d.nodesOf(a)) - len(d.nodesOf(b)) })
		n.Flags = map[string]string{datacenterFlag: smaller}
	}
	return n
}

// nodesOf returns the members of a datacenter, running or not.
func (d *demo) nodesOf(datacenter string) []*localcluster.Node {
	return slices.DeleteFunc(slices.Clone(d.cluster.Nodes), func(n *localcluster.Node) bool {
		return n.Flags[datacenterFlag] != datacenter || slices.Contains(d.retired, n)
	})
}

// survivor returns a running node of one datacenter, once that node sees all nodes of the other as down.
func (d *demo) survivor(ctx context.Context) (*localcluster.Node, error) {
	for i, name := range datacenterNames {
		others := d.nodesOf(datacenterNames[1-i])
		at := slices.IndexFunc(others, (*localcluster.Node).Running)
		if at < 0 || slices.ContainsFunc(d.nodesOf(name), (*localcluster.Node).Running) {
			continue
		}
		return others[at], others[at].AwaitDown(ctx, name)
	}
	return nil, errors.New(`both datacenters are running: \kill east or \kill west first`)
}

// failoverCommand runs `nodedb failover`, as an operator would.
func (d *demo) failoverCommand(ctx context.Context, out io.Writer, flags []string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	n, err := d.survivor(ctx)
	if err != nil {
		return err
	}
	args := append([]string{"failover", n.Endpoint("http_port"), "--yes"}, flags...)
	_, _ = fmt.Fprintf(out, "$ nodedb %s\n", strings.Join(args, " "))
	command := exec.CommandContext(ctx, d.Binary, args...)
	command.Stdout, command.Stderr = out, out
	if err := command.Run(); err != nil {
		return fmt.Errorf("nodedb failover: %w", err)
	}
	return nil
}

// failoverSteps is the story of two datacenters: each is lost once, and returns.
func (d *demo) failoverSteps(w *localcluster.Workload) []step {
	steps := []step{{"start the nodes and load the flights", d.prepare}}
	for i, name := range datacenterNames {
		steps = append(steps,
			step{"kill -9 all nodes of " + name + " during writes, and fail over", func(ctx context.Context) error {
				w.Nodes = d.nodesOf(datacenterNames[1-i])
				return d.failOverUnderLoad(ctx, w, name)
			}},
			step{"query every running node at QUORUM, and compare the results with the CSV files", d.askAll},
			step{"restart " + name + ", and wait until it has caught up", func(ctx context.Context) error {
				return d.bringBack(ctx, name)
			}})
	}
	return append(steps, step{"check that the replicas are identical", d.compareReplicas},
		step{"check that no acknowledged write was lost", func(ctx context.Context) error { return d.everything(ctx, w) }})
}

// failOverUnderLoad kills a datacenter while the other one is written to at QUORUM. Writes resume after the failover.
func (d *demo) failOverUnderLoad(ctx context.Context, w *localcluster.Workload, lost string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := w.Nodes[0].Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	if err := w.Setup(ctx, c); err != nil {
		return err
	}
	if err := d.cluster.AwaitActive(ctx); err != nil {
		return err
	}
	w.Start(ctx)
	defer w.Stop()
	if err := w.AwaitAcked(ctx, failoverWrites); err != nil {
		return err
	}
	if err := d.killCommand(ctx, d.Stdout, []string{lost}); err != nil {
		return err
	}
	if err := d.failoverCommand(ctx, d.Stdout, nil); err != nil {
		return err
	}
	if err := w.AwaitAcked(ctx, failoverWrites); err != nil {
		return err
	}
	acked, _ := w.Counts()
	d.say("  writes at QUORUM continue without %s; %d are acknowledged so far", lost, acked)
	return nil
}

// bringBack starts a datacenter, and waits until its replicas count again.
func (d *demo) bringBack(ctx context.Context, name string) error {
	if err := d.startCommand(ctx, d.Stdout, []string{name}); err != nil {
		return err
	}
	if err := d.drained(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return d.cluster.AwaitActive(ctx)
}
