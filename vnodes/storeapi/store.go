package storeapi

import (
	"context"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Reader reads pages from this node's store.
type Reader interface {
	// Read appends one page to buf[:0], and returns it. storage.Engine.Read describes the pages and the errors.
	Read(ctx context.Context, spec *ReadSpec, buf []byte) ([]byte, error)
}

// Pin shows tables as they were when it was made. It reads no materialized views, and runs no vector searches.
type Pin interface {
	Reader
	// Version returns a version for storage.Engine.Changed, which then reports at least what has changed since the pin.
	Version(id row.StorageID) uint64
	// Close releases the pin. Pages that were read stay valid.
	Close() error
}

// Unsynced lets many reads of one store share a wait for a sync. Nothing that they returned may leave the node, or
// count as stored, before Await has succeeded. The zero value is ready. It is not safe for concurrent use.
type Unsynced struct {
	store Syncer // nil: all that was read is durable
}

// Syncer is a store whose reads can see writes that are not durable yet.
type Syncer interface {
	// AwaitDurable returns once every write that is visible now is durable.
	AwaitDurable(ctx context.Context) error
}

// Defer is called by a store that has returned a page without waiting for a sync.
func (u *Unsynced) Defer(store Syncer) { u.store = store }

// Await returns once all that was read so far is durable.
func (u *Unsynced) Await(ctx context.Context) error {
	if u.store == nil {
		return nil
	}
	err := u.store.AwaitDurable(ctx)
	if err == nil {
		u.store = nil
	}
	return err
}
