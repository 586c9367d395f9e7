package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// damageUnderLoad flips a bit in the victim's largest SSTable, and watches the node heal.
func (d *demo) damageUnderLoad(ctx context.Context, w *localcluster.Workload) error {
	n := d.cluster.Nodes[victim-1]
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	_, unknownBefore := w.Counts()
	w.Nodes = d.cluster.Nodes
	w.Start(ctx)
	defer w.Stop()
	if err := d.flipBit(ctx, n); err != nil {
		return err
	}
	if err := errors.Join(d.askAll(ctx), n.AwaitHealed(ctx)); err != nil {
		return err
	}
	if _, unknown := w.Counts(); unknown > unknownBefore {
		return fmt.Errorf("%d writes failed during the healing", unknown-unknownBefore)
	}
	d.say("  node %d has cut the damage out and fetched those rows from the other replicas; no request failed", victim)
	w.Stop()
	return d.drained(ctx)
}

// flipBit damages the largest SSTable that a node still uses. A compaction may have made a larger one obsolete.
func (d *demo) flipBit(ctx context.Context, n *localcluster.Node) error {
	files, err := n.SSTables(ctx)
	for _, path := range files {
		if err := disk.FlipBit(disk.Real(), path, 0.5); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		found, err := n.Scrub(ctx) // the weekly scrub, or the first read, would find it too
		if err != nil {
			return err
		}
		if known, _ := n.HasFinding(ctx, "rebuild", "damage-recent"); !known && len(found.Damaged) == 0 {
			continue
		}
		d.say("  flipped one bit in %s of node %d, which keeps running", filepath.Base(path), n.Index)
		for _, f := range found.Damaged {
			for _, r := range f.Ranges {
				d.say("  a scrub finds a part of %s unreadable there", r.Table)
			}
		}
		return nil
	}
	return errors.Join(errors.New("no damaged file was found"), err)
}
