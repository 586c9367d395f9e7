package objectstore

import (
	"context"
	"errors"
	"io"
)

// Check reads every chunk of every object. It calls visit for each object, with an error that wraps ErrDamaged if the
// object is not whole, and progress for each chunk. An error of either ends the check.
func (b *Bucket) Check(ctx context.Context, visit func(key string, damage error) error, progress func(bytes int) error) error {
	for shard := range shards {
		for c := b.scan(shard, kindObject, scanWhole, "", ""); ; {
			object, err := c.next(ctx)
			if err != nil {
				return err
			}
			if object == nil {
				break
			}
			damage := b.checkObject(ctx, object, progress)
			if damage != nil && !errors.Is(damage, ErrDamaged) {
				return damage
			}
			if err := visit(object.Key, damage); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *Bucket) checkObject(ctx context.Context, object *Record, progress func(bytes int) error) error {
	if err := object.decode(); err != nil {
		return err
	}
	return b.checkChunks(ctx, object, progress)
}

func (b *Bucket) checkChunks(ctx context.Context, object *Record, progress func(bytes int) error) error {
	r := b.NewReader(ctx, object, 0, object.Size)
	defer r.Close()
	for {
		data, err := r.Next()
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, ErrDamaged): // it may have been replaced and collected since it was listed
			if current, failed := b.stillCurrent(ctx, object); !current {
				return failed
			}
			return err
		case err != nil:
			return err
		}
		if err := progress(len(data)); err != nil {
			return err
		}
	}
}

// IsDamaged is Check for one object. An object that does not exist is not damaged.
func (b *Bucket) IsDamaged(ctx context.Context, key string) (bool, error) {
	object, err := b.Get(ctx, key)
	if err == nil && object != nil {
		err = b.checkChunks(ctx, object, func(int) error { return nil })
	}
	if errors.Is(err, ErrDamaged) {
		return true, nil
	}
	return false, err
}
