package storage

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// readPublished repeats a read of a partition until no flush can have hidden anything from it (published.go).
func (e *engineCore) readPublished(slot uint16, read func() error) error {
	for {
		before := e.doubt.glanceAt(slot)
		if err := read(); err != nil || before.sawAll() {
			return err
		}
		if err := e.awaitPublished(context.Background()); err != nil {
			return err
		}
	}
}

// durable returns once what a page shows survives a power loss, or in SyncPeriodic the end of the process. Memory tables and a snapshot's older state promise nothing less: their
// reads wait only for what is in doubt now.
func (e *engineCore) durable(ctx context.Context, spec *storeapi.ReadSpec, t *table, found *matcher) error {
	if t.memory != nil || !e.doubt.holds(spec) || !found.inDoubt(&e.doubt) {
		return nil
	}
	if spec.Local.Unsynced != nil {
		spec.Local.Unsynced.Defer(e)
		return nil
	}
	e.counts.doubts.Add(1)
	return e.doubt.await(ctx)
}

// AwaitDurable implements storeapi.Syncer.
func (e *engineCore) AwaitDurable(ctx context.Context) error {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave()
	e.counts.doubts.Add(1)
	return e.awaitPublished(ctx)
}

// awaitPublished returns once all flushes that have begun are published.
func (e *engineCore) awaitPublished(ctx context.Context) error {
	err := e.doubt.await(ctx)
	if f := e.failed.Load(); f != nil {
		return *f
	}
	return err
}
