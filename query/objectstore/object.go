package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// Condition decides whether a write may replace an object, which is nil if the key has none. It may be called several
// times. A nil Condition allows everything.
type Condition func(current *Record) error

// Get returns an object, or nil. The read is linearizable.
func (b *Bucket) Get(ctx context.Context, key string) (*Record, error) {
	return b.read(ctx, &Record{kind: kindObject, Key: key})
}

// Put makes staged content the object of its key, if the condition holds. The caller sets the object's Attributes, ETag
// and Checksum, and Put sets the other fields.
func (b *Bucket) Put(ctx context.Context, object *Record, c *Content, condition Condition) error {
	ctx = forTransfer(ctx, c.part.Size)
	object.kind, object.Key, object.Size, object.data = kindObject, c.key, c.part.Size, c.data
	if c.writing != nil {
		object.Parts = []Part{c.part}
	}
	b.stamp(object)
	err := b.change(ctx, c.writing != nil, func(first bool) ([]statement, error) {
		statements, err := b.replace(ctx, c.key, object, condition, first)
		if len(statements) == 0 {
			return nil, err
		}
		return c.claim(ctx, statements, first)
	})
	c.settled = err == nil
	return err
}

// Delete deletes an object if there is one, and if the condition holds.
func (b *Bucket) Delete(ctx context.Context, key string, condition Condition) error {
	return b.change(ctx, false, func(first bool) ([]statement, error) {
		return b.replace(ctx, key, nil, condition, first)
	})
}

// SetAttributes replaces the attributes of an object and keeps its data. prepare gets the current object, or nil, and
// returns the attributes.
func (b *Bucket) SetAttributes(ctx context.Context, key string, prepare func(*Record) (Attributes, error)) (*Record, error) {
	var next Record
	err := b.change(ctx, false, func(bool) ([]statement, error) {
		current, err := b.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		attributes, err := prepare(current)
		if err != nil {
			return nil, err
		}
		next = *current
		next.Attributes = attributes
		return []statement{b.stamp(&next).save().when(ifVersion, current.version)}, nil
	})
	return &next, err
}

// replace returns the statements that put next, which may be nil, in the place of a key's object, and that hand the parts
// of that object to the collector. It returns none if that is done already.
//
// A write without a condition first guesses the parts, and needs no linearizable read if it is right.
func (b *Bucket) replace(ctx context.Context, key string, next *Record, condition Condition, guess bool) ([]statement, error) {
	old := &Record{kind: kindObject, Key: key}
	if condition != nil || !guess {
		current, err := b.Get(ctx, key)
		if errors.Is(err, ErrDamaged) && !errors.Is(err, errParts) { // its parts are known, so it can be replaced
			err = nil
		}
		switch {
		case err != nil:
			return nil, err
		case current != nil && next != nil && bytes.Equal(current.version, next.version):
			return nil, nil
		case condition != nil:
			if err := condition(current); err != nil {
				return nil, err
			}
		}
		if current == nil && next == nil {
			return nil, nil
		}
		old = cmp.Or(current, old)
	} else {
		old = b.guess(ctx, old)
	}
	unchanged, expected := guard{equal: "parts"}, old.parts
	if condition != nil {
		unchanged, expected = ifVersion, old.version
	}
	write := old.delete().when(unchanged, expected)
	if next != nil {
		unchanged.null = "closing"
		write = next.save().when(unchanged, expected)
	}
	return append(b.discard(key, old.Parts), write), nil
}

// guess returns an object's record as it probably is, or at, which has no parts. Most keys are new or have small
// objects. But across datacenters a wrong guess costs three round trips, so there it reads the nearest replica.
func (b *Bucket) guess(ctx context.Context, at *Record) *Record {
	if !b.store.exec.SpansDatacenters(b.Table) {
		return at
	}
	if r, err := b.readAt(ctx, at, consistency.LocalOne); r != nil && err == nil {
		return r
	}
	return at
}

// discard returns the statement that hands parts to the collector, or none if there are no parts.
func (b *Bucket) discard(key string, parts []Part) []statement {
	if len(parts) == 0 {
		return nil
	}
	garbage := b.stamp(&Record{kind: kindGarbage, Key: key, Parts: parts})
	garbage.ID = hex.EncodeToString(garbage.version)
	return []statement{garbage.save()}
}

// stillCurrent reports whether an object that was read earlier has not been replaced or deleted.
func (b *Bucket) stillCurrent(ctx context.Context, object *Record) (bool, error) {
	current, err := b.Get(ctx, object.Key)
	if errors.Is(err, ErrDamaged) {
		err = nil
	}
	return current != nil && bytes.Equal(current.parts, object.parts), err
}
