package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// Each part that is added to a multipart upload gives the upload's record a new version. A transaction that requires
// that version therefore knows all of the upload's parts.

// ErrPartLost refuses to complete an upload.
var ErrPartLost = errors.New("its data is gone, as after a TRUNCATE of the bucket's chunks; upload the parts again")

// CreateUpload begins a multipart upload. The caller sets its Key, Attributes and Checksum, and CreateUpload its ID.
func (b *Bucket) CreateUpload(ctx context.Context, upload *Record) error {
	upload.kind = kindUpload
	upload.ID = hex.EncodeToString(b.stamp(upload).version)
	return b.retry(ctx, func() error {
		_, err := b.apply(ctx, upload.save().when(ifNew)) // it fails only if an earlier attempt was applied
		return err
	})
}

// Upload returns a multipart upload, or ErrNoUpload.
func (b *Bucket) Upload(ctx context.Context, key, id string) (*Record, error) {
	if raw, err := hex.DecodeString(id); err != nil || len(raw) != 16 {
		return nil, ErrNoUpload
	}
	upload, err := b.read(ctx, &Record{kind: kindUpload, Key: key, ID: id})
	if upload == nil {
		return nil, cmp.Or(err, ErrNoUpload)
	}
	return upload, err
}

// PutPart adds content from StagePart to an upload, in the place of an earlier part with that number. The caller sets
// the part's Number, ETag and Checksum; sum is the value of that checksum, which the object will keep.
func (b *Bucket) PutPart(ctx context.Context, upload, part *Record, c *Content, sum []byte) error {
	ctx = forTransfer(ctx, c.part.Size)
	stored := c.part
	stored.Number, stored.Checksum = part.Number, sum
	part.kind, part.Key, part.ID, part.Parts = kindPart, upload.Key, upload.ID, []Part{stored}
	b.stamp(part)
	renewed := *upload
	err := b.change(ctx, true, func(first bool) ([]statement, error) {
		old := &Record{}
		if !first {
			current, err := b.read(ctx, part)
			if old = cmp.Or(current, old); err != nil || bytes.Equal(old.version, part.version) {
				return nil, err
			}
			if _, err := b.Upload(ctx, upload.Key, upload.ID); err != nil {
				return nil, err
			}
		}
		return c.claim(ctx, append(b.discard(upload.Key, old.Parts),
			part.save().when(ifVersion, old.version), b.stamp(&renewed).touch().when(ifExists)), first)
	})
	c.settled = err == nil
	return err
}

// Parts returns up to limit parts of an upload whose numbers are above after, in order.
func (b *Bucket) Parts(ctx context.Context, upload *Record, after, limit int) (parts []*Record, _ error) {
	s := scanParts.with((&Record{kind: kindPart, Key: upload.Key, ID: upload.ID, Number: after}).where()...)
	c := &cursor{bucket: b, kind: kindPart, level: consistency.Serial, pageSize: min(limit, maxPage), statement: s}
	for len(parts) < limit {
		part, err := c.next(ctx)
		if part == nil {
			return parts, err
		}
		if err := part.decode(); err != nil {
			return nil, err
		}
		part.Key = upload.Key
		parts = append(parts, part)
	}
	return parts, nil
}

// end returns the statements that delete an upload and its parts, and discard those parts that are not kept. The
// parts are deleted one by one: a range tombstone would burden every read of the shard.
func (b *Bucket) end(upload *Record, parts []*Record, kept []Part) []statement {
	statements := []statement{upload.delete().when(ifVersion, upload.version)}
	var unused []Part
	for _, part := range parts {
		statements = append(statements, part.delete())
		_, used := slices.BinarySearchFunc(kept, part.Number, func(p Part, number int) int { return p.Number - number })
		if !used {
			unused = append(unused, part.Parts...)
		}
	}
	return append(statements, b.discard(upload.Key, unused)...)
}

// Assemble chooses among an upload's parts. It returns the object with its Parts in ascending order, its ETag and its
// Checksum. It may be called several times.
type Assemble func(upload *Record, parts []*Record) (*Record, error)

// Complete makes an object of a multipart upload, if the condition holds.
func (b *Bucket) Complete(ctx context.Context, key, id string, assemble Assemble, condition Condition) (*Record, error) {
	var object *Record
	err := b.change(ctx, true, func(first bool) ([]statement, error) {
		upload, err := b.Upload(ctx, key, id)
		if errors.Is(err, ErrNoUpload) && !first { // an earlier attempt may have been applied
			if current, _ := b.Get(ctx, key); current != nil && bytes.Equal(current.version, object.version) {
				return nil, nil
			}
		}
		if err != nil {
			return nil, err
		}
		parts, err := b.Parts(ctx, upload, 0, MaxParts)
		if err != nil {
			return nil, err
		}
		if object, err = assemble(upload, parts); err == nil {
			err = b.checkOldest(ctx, object.Parts)
		}
		if err != nil {
			_, gone := b.Upload(ctx, key, id) // a concurrent request may have taken the parts
			return nil, cmp.Or(gone, err)
		}
		object.kind, object.Key, object.Upload, object.Attributes = kindObject, key, id, upload.Attributes
		for _, p := range object.Parts {
			object.Size += p.Size
		}
		statements, err := b.replace(ctx, key, b.stamp(object), condition, first)
		return append(statements, b.end(upload, parts, object.Parts)...), err
	})
	return object, err
}

// checkOldest reads the first chunk of the oldest part. It is missing if the table of chunks was truncated or dropped
// since the upload began, and the object would then be acknowledged without its data.
func (b *Bucket) checkOldest(ctx context.Context, parts []Part) error {
	parts = slices.DeleteFunc(slices.Clone(parts), func(p Part) bool { return p.Size == 0 })
	if len(parts) == 0 {
		return nil
	}
	oldest := slices.MinFunc(parts, func(a, b Part) int { return bytes.Compare(a.id[:], b.id[:]) })
	r := b.NewReader(ctx, &Record{Parts: []Part{oldest}}, 0, 1)
	defer r.Close()
	_, err := r.Next()
	if errors.Is(err, ErrDamaged) && b.Chunks != nil {
		return fmt.Errorf("part %d: %w", oldest.Number, ErrPartLost)
	}
	return err
}

// Abort ends a multipart upload, and discards its parts.
func (b *Bucket) Abort(ctx context.Context, key, id string) error {
	return b.change(ctx, true, func(bool) ([]statement, error) {
		upload, err := b.Upload(ctx, key, id)
		if err != nil {
			return nil, err
		}
		parts, err := b.Parts(ctx, upload, 0, MaxParts)
		return b.end(upload, parts, nil), err
	})
}
