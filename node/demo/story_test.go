package demo

import (
	"context"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// The story paces its writers. Without that they saturate the machine, and a replacement must still meet its deadline.
func TestReplacementBesideUnpacedWriters(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	ctx, cancel := context.WithTimeout(t.Context(), 3*wait)
	defer cancel()
	d := small(ctx, t)
	c, err := d.dial(ctx, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	w := &localcluster.Workload{Table: Keyspace + ".story", Writers: 4, Window: 64, Nodes: d.cluster.Nodes}
	if err := w.Setup(ctx, c); err != nil {
		t.Fatal(err)
	}
	w.Start(ctx)
	err = w.AwaitAcked(ctx, 500_000) // in place of the flights and the story's earlier steps
	w.Stop()
	if err != nil {
		t.Fatal(err)
	}
	if err := d.replaceUnderLoad(ctx, w); err != nil {
		t.Fatal(err)
	}
	if err := d.verify(ctx, w); err != nil {
		t.Fatal(err)
	}
}
