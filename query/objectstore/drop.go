package objectstore

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
)

// The statement closeShard sets a fence that expires by itself, in case its node dies. closingTime is well below that TTL.
const (
	fenceSeconds = 120
	closingTime  = time.Minute
)

// Drop calls drop, which has to drop the bucket's tables, if the bucket has no objects. Meanwhile it closes every shard
// to new objects. Otherwise a PUT could be acknowledged between the check and the drop, and be lost.
func (b *Bucket) Drop(ctx context.Context, drop func(context.Context) error) error {
	if err := b.checkEmpty(ctx); err != nil { // a refusal then disturbs no writer
		return err
	}
	// A client that hangs up must not leave the shards closed, or one table without the other.
	detached := detach(ctx)
	ctx, cancel := context.WithTimeout(detached, closingTime)
	defer cancel()
	fence := b.store.newID()
	err := eachShard(func(shard int) error {
		_, err := b.apply(ctx, closeShard.with(fence[:], integer(shard)).when(guard{null: "closing"}))
		return err
	})
	if err == nil {
		err = b.checkEmpty(ctx)
	}
	if err == nil {
		if err = drop(ctx); err == nil || IsTransient(err) || ctx.Err() != nil {
			return err // a drop that timed out may still happen, so the fence stays until it expires
		}
	}
	_ = eachShard(func(shard int) error { // where this fails, the fence expires
		_, err := b.apply(detached, reopen(shard, fence))
		return err
	})
	return err
}

func reopen(shard int, fence [16]byte) statement {
	return reopenShard.with(integer(shard)).when(guard{equal: "closing"}, fence[:])
}

// CheckOpen returns ErrClosing while Drop has closed the bucket.
func (b *Bucket) CheckOpen(ctx context.Context) error {
	_, err := b.apply(ctx, reopen(0, b.store.newID())) // it never applies, and shows the fence
	return err
}

func (b *Bucket) checkEmpty(ctx context.Context) error {
	return eachShard(func(shard int) error {
		c := b.scan(shard, kindObject, scanListed, "", "")
		c.level, c.pageSize = consistency.Serial, 1
		object, err := c.next(ctx)
		if object != nil {
			return ErrNotEmpty
		}
		return err
	})
}

// eachShard calls f for all shards concurrently, and returns the first error.
func eachShard(f func(shard int) error) error {
	var calls errgroup.Group
	for shard := range shards {
		calls.Go(func() error { return f(shard) })
	}
	return calls.Wait()
}

// detach returns a context for work that neither the client's departure nor its timeout may interrupt.
func detach(ctx context.Context) context.Context {
	return coordinator.WithTimeout(context.WithoutCancel(ctx), 0)
}
