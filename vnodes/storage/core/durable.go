package core

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readPublished repeats a read of a partition until no flush can have hidden anything from it (doubt/published.go).
func (e *storeState) readPublished(slot uint16, read func() error) error {
	for {
		before := e.Doubt.GlanceAt(slot)
		if err := read(); err != nil || before.SawAll() {
			return err
		}
		if err := e.AwaitPublished(context.Background()); err != nil {
			return err
		}
	}
}

// Durable returns once what a page shows survives a power loss, or in SyncPeriodic the end of the process. Memory tables and a snapshot's older state promise nothing less: their
// reads wait only for what is in doubt now.
func (e *storeState) Durable(ctx context.Context, spec *storeapi.ReadSpec, t *Table, found *Matcher) error {
	if t.Memory != nil || !e.Doubt.Holds(spec) || !found.inDoubt(&e.Doubt) {
		return nil
	}
	if spec.Local.Unsynced != nil {
		spec.Local.Unsynced.Defer(e)
		return nil
	}
	e.Counts.doubts.Add(1)
	return e.Doubt.Await(ctx)
}

// AwaitDurable implements storeapi.Syncer.
func (e *storeState) AwaitDurable(ctx context.Context) error {
	if err := e.Enter(); err != nil {
		return err
	}
	defer e.Leave()
	e.Counts.doubts.Add(1)
	return e.AwaitPublished(ctx)
}

// AwaitPublished returns once all flushes that have begun are published.
func (e *storeState) AwaitPublished(ctx context.Context) error {
	err := e.Doubt.Await(ctx)
	if f := e.Failed.Load(); f != nil {
		return *f
	}
	return err
}
