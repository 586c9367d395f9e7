package objectstore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has what a restore and an undo must know before they write an earlier version of a record.

// revivalMargin is how long before its collection garbage counts as collected. An undo writes well within it.
const revivalMargin = 10 * time.Minute

// CanRevive reports whether a record would have all its chunks if it were written again. column returns its values.
func (b *Bucket) CanRevive(ctx context.Context, column func(name string) []byte) (bool, error) {
	if kind := string(column("kind")); kind != kindObject && kind != kindPart {
		return true, nil
	}
	parts, err := decodeParts(column("parts"))
	if err != nil || len(parts) == 0 {
		return err == nil, nil
	}
	// Garbage is read first, because its record is deleted after its chunks.
	if due, err := b.isDue(ctx, string(column("key")), parts); due || err != nil {
		return false, err
	}
	for _, p := range parts {
		r := b.NewReader(ctx, &Record{Parts: []Part{p}}, 0, min(p.Size, 1)) // erase begins with a part's first chunk
		_, err := r.Next()
		r.Close()
		if errors.Is(err, ErrDamaged) {
			return false, nil
		}
		if err != nil && p.Size > 0 {
			return false, err
		}
	}
	return true, nil
}

// IsDueGarbage reports whether the stored version of a record is garbage whose collection is near, or under way. Such a
// record must stay as it is, because CanRevive relies on it. column returns the record's key.
func (b *Bucket) IsDueGarbage(ctx context.Context, column func(name string) []byte) (bool, error) {
	if string(column("kind")) != kindGarbage {
		return false, nil
	}
	stored, err := b.read(ctx, &Record{kind: kindGarbage, Key: string(column("key")), ID: string(column("id"))})
	if err != nil && !errors.Is(err, ErrDamaged) {
		return false, err
	}
	return stored != nil && b.nearsCollection(stored), nil
}

func (b *Bucket) nearsCollection(garbage *Record) bool {
	return garbage.Modified.Before(b.store.now().Add(revivalMargin - ReaderGrace))
}

// isDue reports whether the collection of some of a key's parts is near, or under way.
func (b *Bucket) isDue(ctx context.Context, key string, parts []Part) (bool, error) {
	wanted := func(p Part) bool { return slices.ContainsFunc(parts, func(own Part) bool { return own.id == p.id }) }
	for c := b.scan(shardOf(key), kindGarbage, scanWhole, key, ""); ; {
		garbage, err := c.next(ctx)
		if garbage == nil || garbage.Key != key {
			return false, err
		}
		if b.nearsCollection(garbage) && garbage.decode() == nil && slices.ContainsFunc(garbage.Parts, wanted) {
			return true, nil
		}
	}
}

// Reconcile returns what to write of a restored record, given the stored one. A record is saved whole, with tombstones
// for its nulls. Those may have been purged, and the older version's values would then show in the newer. So the result
// has tombstones for all that is older than the newer version.
func Reconcile(t *schema.Table, restored, stored row.View) (row.View, error) {
	first, second := savedAt(t, restored), savedAt(t, stored)
	if first == second || min(first, second) == row.NoDeletion {
		return restored, nil
	}
	var b row.Builder
	for _, own := range schema.BucketRecords {
		if c, ok := t.Column(own.Name); ok && own.Kind == schema.Regular {
			b.Add(row.Cell{Column: c.ID, Kind: row.Tombstone, Timestamp: max(first, second) - 1})
		}
	}
	return row.Merge(nil, restored, b.Append(nil))
}

// savedAt returns the timestamp at which an object's record was last saved, or row.NoDeletion. It looks at two columns
// that no object lacks, because a statement may have changed one.
func savedAt(t *schema.Table, v row.View) int64 {
	var stamps []int64
	for _, name := range []string{"size", "version"} {
		c, _ := t.Column(name)
		cell, ok := v.Find(c.ID)
		if !ok || cell.Kind != row.Live {
			return row.NoDeletion
		}
		stamps = append(stamps, cell.Timestamp)
	}
	return slices.Min(stamps)
}

// Supersede is called before a version of a record replaces the stored one, which may be a deletion. It hands the parts
// that only the stored record refers to to the collector. column returns the new version's values.
func (b *Bucket) Supersede(ctx context.Context, column func(name string) []byte) error {
	at := &Record{kind: string(column("kind")), Key: string(column("key")), ID: string(column("id"))}
	if at.kind != kindObject && at.kind != kindGarbage {
		return nil
	}
	stored, err := b.read(ctx, at)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return err
	}
	if stored == nil || bytes.Equal(stored.parts, column("parts")) {
		return nil
	}
	return b.release(ctx, at.Key, stored.parts)
}

// Merge is Reconcile, and hands the parts of the version that loses to the collector: a restore writes the chunks of both.
func (b *Bucket) Merge(ctx context.Context, restored row.Entry, stored row.View) (row.View, error) {
	written, err := Reconcile(b.Table, restored.Fragment, stored)
	if err != nil {
		return nil, err
	}
	key, err := b.Table.SplitClustering(nil, restored.Clustering)
	if err != nil || string(key[0]) != kindObject {
		return written, err
	}
	winner, err := row.Merge(nil, written, stored)
	for _, version := range []row.View{restored.Fragment, stored} {
		if parts := b.partsOf(version); err == nil && !bytes.Equal(parts, b.partsOf(winner)) {
			err = b.release(ctx, string(key[1]), parts)
		}
	}
	return written, err
}

func (b *Bucket) partsOf(v row.View) []byte {
	c, _ := b.Table.Column("parts")
	if cell, ok := v.Find(c.ID); ok && cell.Kind == row.Live && cell.Timestamp > v.Deletion() {
		return cell.Value
	}
	return nil
}

// release makes garbage of the encoded parts of an object. That is harmless if the object keeps them: see erase.
func (b *Bucket) release(ctx context.Context, key string, encoded []byte) error {
	parts, _ := decodeParts(encoded) // a damaged record names no chunks
	if len(parts) == 0 {
		return nil
	}
	garbage := b.discard(key, parts)[0].when(ifNew) // that fails only if an earlier attempt was applied
	return b.retry(ctx, func() error {
		_, err := b.apply(ctx, garbage)
		return err
	})
}
