package objectstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Attributes are what a client says about an object beside its bytes.
type Attributes struct {
	ContentType string
	Metadata    map[string]string // the x-amz-meta- headers, without that prefix
	Headers     map[string]string // Cache-Control and the like
	Writer      string            // the role that wrote the object
}

// Record is a row of a bucket's main table: an object, a multipart upload or one of its parts. A listing fills in only
// Key, ID, Number, Size, ETag, Modified, Checksum and Writer.
type Record struct {
	Key    string
	ID     string // of a multipart upload
	Number int    // of a part
	Attributes
	Size     int64
	ETag     string // without quotes
	Modified time.Time
	Checksum string // the store does not interpret it
	Upload   string // the multipart upload that made the object
	Parts    []Part // nil if the object is stored in its record

	kind    string
	version []byte // new with each write
	parts   []byte // Parts, as they are stored
	data    []byte // the object, if it has no parts
}

// Initiated returns when a multipart upload began.
func (r *Record) Initiated() time.Time {
	if id, err := hex.DecodeString(r.ID); err == nil && len(id) >= 8 {
		return time.UnixMicro(int64(binary.BigEndian.Uint64(id))).UTC()
	}
	return r.Modified
}

func integer(n int) []byte { return types.AppendInt32(nil, int32(n)) }

// text is never null.
func text(s string) []byte { return append([]byte{}, s...) }

func textOrNull(s string) []byte { return append([]byte(nil), s...) }

func encodeMap(m map[string]string) []byte {
	if len(m) == 0 {
		return nil
	}
	out := types.AppendCount(nil, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		out = types.AppendElement(types.AppendElement(out, text(name)), text(m[name]))
	}
	return out
}

func decodeMap(value []byte) map[string]string {
	if len(value) == 0 {
		return nil
	}
	in, m := wire.NewDecoder(value), map[string]string{}
	for n := in.Int(); n > 0 && in.Err() == nil; n-- {
		name := string(in.Bytes())
		m[name] = string(in.Bytes())
	}
	return m
}

// where returns the values of the primary key.
func (r *Record) where() [][]byte {
	key := r.Key
	if r.kind == kindPart { // the 10,000 parts of an upload are deleted in one transaction, so their keys are short
		key = ""
	}
	return [][]byte{integer(shardOf(r.Key)), text(r.kind), text(key), text(r.ID), integer(r.Number)}
}

// stamp gives a record a new version and time.
func (b *Bucket) stamp(r *Record) *Record {
	version := b.store.newID()
	r.version, r.Modified = version[:], b.store.now().Truncate(time.Millisecond)
	return r
}

// save returns the statement that writes a record.
func (r *Record) save() statement {
	var size []byte
	if r.kind == kindObject {
		size = types.AppendInt64(nil, r.Size)
	}
	return saveRecord.with(append([][]byte{
		size, textOrNull(r.ETag), types.AppendTimestamp(nil, r.Modified), textOrNull(r.Checksum), textOrNull(r.Writer),
		textOrNull(r.ContentType), encodeMap(r.Metadata), encodeMap(r.Headers), textOrNull(r.Upload), r.version,
		appendParts(r.Parts), r.data,
	}, r.where()...)...)
}

func (r *Record) touch() statement {
	return touchRecord.with(append([][]byte{types.AppendTimestamp(nil, r.Modified), r.version}, r.where()...)...)
}

func (r *Record) delete() statement { return deleteRecord.with(r.where()...) }

// recordsOf decodes a result of listedColumns or wholeColumns. It leaves the column parts encoded: see decode.
func recordsOf(res *exec.Result, kind string) []*Record {
	defer res.Release()
	in, records := wire.NewDecoder(res.Rows), make([]*Record, res.RowCount)
	number := func() int64 {
		if value := in.Bytes(); len(value) > 0 {
			return types.Integer(value)
		}
		return 0
	}
	for i := range records {
		r := &Record{kind: kind}
		r.Key, r.ID, r.Number, r.Size = string(in.Bytes()), string(in.Bytes()), int(number()), number()
		r.ETag, r.Modified = string(in.Bytes()), time.UnixMilli(number()).UTC()
		r.Checksum, r.Writer = string(in.Bytes()), string(in.Bytes())
		if res.Columns[len(res.Columns)-1].Name == "data" {
			r.ContentType, r.Metadata, r.Headers = string(in.Bytes()), decodeMap(in.Bytes()), decodeMap(in.Bytes())
			r.Upload = string(in.Bytes())
			r.version, r.parts, r.data = bytes.Clone(in.Bytes()), bytes.Clone(in.Bytes()), bytes.Clone(in.Bytes())
		}
		records[i] = r
	}
	return records
}

// decode fills in Parts, and checks what a statement of a user could have broken.
func (r *Record) decode() (err error) {
	if r.Parts, err = decodeParts(r.parts); err != nil {
		return err
	}
	stored := int64(len(r.data))
	for _, p := range r.Parts {
		stored += p.Size
	}
	switch {
	case r.kind == kindObject && (stored != r.Size || len(r.data) > 0 && r.Parts != nil):
		return fmt.Errorf("%w: its size is %d, but its record accounts for %d bytes", ErrDamaged, r.Size, stored)
	case r.kind == kindPart && len(r.Parts) != 1:
		return errParts
	}
	r.Size = stored
	return nil
}

// read returns the current version of a record, or nil. The read is linearizable.
func (b *Bucket) read(ctx context.Context, at *Record) (r *Record, _ error) {
	err := b.retry(ctx, func() (err error) {
		r, err = b.readAt(ctx, at, consistency.Serial)
		return err
	})
	return r, err
}

// readAt makes one attempt to read a record at a consistency level.
func (b *Bucket) readAt(ctx context.Context, at *Record, level consistency.Level) (*Record, error) {
	res, err := b.run(ctx, readRecord.with(at.where()...), exec.Params{Level: level})
	if err != nil || res.RowCount == 0 {
		return nil, err
	}
	r := recordsOf(res, at.kind)[0]
	r.Key = at.Key
	return r, r.decode()
}
