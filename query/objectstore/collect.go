package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	// ReaderGrace is how long the chunks of a deleted or replaced object stay, for the readers that have begun.
	ReaderGrace = time.Hour
	// AbandonedAfter is when an upload that makes no progress is aborted.
	AbandonedAfter = 24 * time.Hour
)

// deleteBatch is how many chunks one request deletes.
var deleteBatch = sizes.Vary("objectstore.deleteBatch", 32, 1)

// Run collects garbage until ctx ends, with a pause between two collections.
func (s *Store) Run(ctx context.Context, pause time.Duration) {
	step := func(ctx context.Context, _ *background.Run) (failed error) {
		buckets := s.Buckets()
		maps.DeleteFunc(s.passes, func(_ shardID, pass expiryPass) bool { return s.now().Sub(pass.day) > 2*day })
		for i, b := range buckets {
			background.Progress(ctx, int64(i), int64(len(buckets)), "buckets")
			if err := b.collect(ctx, s.now()); err != nil && ctx.Err() == nil && !errors.Is(err, ErrNoBucket) {
				s.opts.Logger.Warn("cannot collect all garbage of a bucket; the next collection tries again",
					"bucket", b.Name, "why", err)
				failed = fmt.Errorf("bucket %s: %w", b.Name, err)
			}
		}
		return failed
	}
	background.Loop(ctx, background.Job{Name: "s3_garbage_collection", Pause: pause, Step: step})
}

// collect reads the records of the shards that this node is responsible for, and never scans chunks. Several nodes may
// collect a shard at once, because each step is conditional or idempotent.
func (b *Bucket) collect(ctx context.Context, now time.Time) (failed error) {
	defer budget.Recover(&failed, "collecting a bucket's garbage")
	for shard := range shards {
		if !b.store.opts.Collects(b.Table, vnodes.PartitionToken(integer(shard))) {
			continue
		}
		failed = cmp.Or(failed, b.expire(ctx, shard),
			b.sweep(ctx, shard, kindWriting, now.Add(-AbandonedAfter), b.abandon),
			b.sweep(ctx, shard, kindUpload, now.Add(-AbandonedAfter), b.abandon),
			b.sweep(ctx, shard, kindGarbage, now.Add(-ReaderGrace), b.erase))
	}
	return failed
}

// sweep calls do for the records of a kind that were last written before a time. A damaged record doesn't stop it.
func (b *Bucket) sweep(ctx context.Context, shard int, kind string, before time.Time, do func(context.Context, *Record) error) error {
	var damaged error
	for c := b.scan(shard, kind, scanWhole, "", ""); ; {
		r, err := c.next(ctx)
		if r == nil {
			return cmp.Or(err, damaged)
		}
		if !r.Modified.Before(before) {
			continue
		}
		if err = r.decode(); err == nil {
			err = do(ctx, r)
		}
		if errors.Is(err, ErrDamaged) {
			damaged = err
		} else if err != nil {
			return err
		}
	}
}

// abandon turns an idle reservation or multipart upload into garbage, unless it has made progress since it was read.
func (b *Bucket) abandon(ctx context.Context, idle *Record) error {
	statements := append(b.discard(idle.Key, idle.Parts), idle.delete().when(ifVersion, idle.version))
	if idle.kind == kindUpload {
		parts, err := b.Parts(ctx, idle, 0, MaxParts)
		if err != nil {
			return err
		}
		statements = b.end(idle, parts, nil)
	}
	applied, err := b.apply(ctx, statements...)
	if applied {
		b.store.abandoned.Inc()
	}
	return err
}

// erase deletes the chunks of a garbage record, and then the record. It spares the parts of the key's current object.
// The store never discards those, but a restore may have brought an old manifest back.
func (b *Bucket) erase(ctx context.Context, garbage *Record) error {
	object, err := b.Get(ctx, garbage.Key)
	if err != nil {
		return err
	}
	inUse := map[[16]byte]bool{}
	for _, p := range cmp.Or(object, &Record{}).Parts {
		inUse[p.id] = true
	}
	for _, p := range garbage.Parts {
		for first := 0; first < p.chunks() && !inUse[p.id]; first += deleteBatch {
			var deletes []statement
			for number := first; number < min(first+deleteBatch, p.chunks()); number++ {
				deletes = append(deletes, deleteChunk.with(p.id[:], integer(number)))
			}
			if _, err := b.batch(ctx, consistency.Quorum, deletes); err != nil {
				return err
			}
			b.store.collected.Add(float64(len(deletes)))
		}
	}
	_, err = b.apply(ctx, garbage.delete().when(ifExists))
	return err
}
