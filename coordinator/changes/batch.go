package changes

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const formatVersion = 1

// head is the state of a stream. Only LWTs write it.
//
//	| version u8 = 1 | Watermark | Last | Trimmed | Storage u32 | Hash, 32 |      (big-endian)
type head struct {
	Watermark Position      // no change is ever added at or before it
	Last      Position      // of the last change; zero: there was none
	Trimmed   Position      // of the last deleted change; earlier releases wrote a later position
	Storage   row.StorageID // the table's newest storage among the changes
	Hash      [sha256.Size]byte
}

const headBytes = 1 + 3*positionBytes + 4 + sha256.Size

// Beginning is the position before all changes of a log. It is early enough that the first writes are not late.
func Beginning(l *schema.ChangeLog) Position {
	return EndOf(l.Began - schema.ClockMargin.Microseconds())
}

func firstHead(l *schema.ChangeLog) head { return head{Watermark: Beginning(l), Storage: l.Base} }

func (h *head) append(dst []byte) []byte {
	dst = h.Trimmed.append(h.Last.append(h.Watermark.append(append(dst, formatVersion))))
	return append(binary.BigEndian.AppendUint32(dst, uint32(h.Storage)), h.Hash[:]...)
}

func decodeHead(b []byte) (h head, err error) {
	if len(b) != headBytes || b[0] != formatVersion {
		return h, fmt.Errorf("%w: the head of a change log's stream", row.ErrCorrupt)
	}
	h.Watermark, h.Last, h.Trimmed = readPosition(b[1:]), readPosition(b[1+positionBytes:]), readPosition(b[1+2*positionBytes:])
	b = b[1+3*positionBytes:]
	h.Storage, h.Hash = row.StorageID(binary.BigEndian.Uint32(b)), [sha256.Size]byte(b[4:])
	return h, nil
}

// Change is one mutation in the log. A mutation without content marks a TRUNCATE, and names the new storage.
type Change struct {
	Position
	// MaybeRepeated says that the change came later than the log's retention, so it may have been published before.
	MaybeRepeated bool
	Mutation      []byte
}

// Late reports whether the watermark had passed the change's id when it was published.
func (c *Change) Late() bool { return c.Time != c.ID.Time }

func (c *Change) storage() row.StorageID {
	id, _, _ := row.MutationPlace(c.Mutation) // decodeBatch or its replica has checked it
	return id
}

// batch is the changes that one LWT appended to a stream. Its first three fields repeat the head that it follows, so
// that a reader notices a missing batch, and the hashes form a chain.
//
//	| version u8 = 1 | Previous | Storage u32 | Hash, 32 | Epoch u64 | changes |      (big-endian)
//	change  | flags u8 | time i64, if it is late | length uvarint | mutation |
type batch struct {
	Previous Position
	Storage  row.StorageID
	Hash     [sha256.Size]byte
	Epoch    uint64 // the schema of this metadata epoch has all columns of the changes
	Changes  []Change

	published int64 // the timestamp of its cell, if it was read from a stream
}

const (
	batchFixed = 1 + positionBytes + 4 + sha256.Size + 8

	flagLate          = 1 << 0
	flagMaybeRepeated = 1 << 1

	// loggedMutationFixed is the size of a mutation up to the end of its id.
	loggedMutationFixed = 13 + row.ChangeIDBytes
)

func (b *batch) last() Position { return b.Changes[len(b.Changes)-1].Position }

func (b *batch) encode() []byte {
	size := batchFixed
	for i := range b.Changes {
		size += 1 + 8 + binary.MaxVarintLen32 + len(b.Changes[i].Mutation)
	}
	dst := binary.BigEndian.AppendUint32(b.Previous.append(append(make([]byte, 0, size), formatVersion)), uint32(b.Storage))
	dst = binary.BigEndian.AppendUint64(append(dst, b.Hash[:]...), b.Epoch)
	for i := range b.Changes {
		c, flags := &b.Changes[i], len(dst)
		if dst = append(dst, 0); c.MaybeRepeated {
			dst[flags] |= flagMaybeRepeated
		}
		if c.Late() {
			dst[flags] |= flagLate
			dst = binary.BigEndian.AppendUint64(dst, uint64(c.Time))
		}
		dst = append(binary.AppendUvarint(dst, uint64(len(c.Mutation))), c.Mutation...)
	}
	return dst
}

var errBatch = fmt.Errorf("%w: a batch of a change log", row.ErrCorrupt)

// decodeBatch reads a batch in place. It checks its mutations only as far as their ids.
func decodeBatch(b []byte) (*batch, error) {
	if len(b) <= batchFixed || b[0] != formatVersion {
		return nil, errBatch
	}
	out := &batch{Previous: readPosition(b[1:])}
	b = b[1+positionBytes:]
	out.Storage, out.Hash = row.StorageID(binary.BigEndian.Uint32(b)), [sha256.Size]byte(b[4:])
	out.Epoch, b = binary.BigEndian.Uint64(b[4+sha256.Size:]), b[4+sha256.Size+8:]
	for last := out.Previous; len(b) > 0; {
		flags, c := b[0], Change{MaybeRepeated: b[0]&flagMaybeRepeated != 0}
		if b = b[1:]; flags&^(flagLate|flagMaybeRepeated) != 0 || len(b) < loggedMutationFixed {
			return nil, errBatch
		}
		if flags&flagLate != 0 {
			c.Time, b = int64(binary.BigEndian.Uint64(b)), b[8:]
		}
		size, n := binary.Uvarint(b)
		if n <= 0 || size < loggedMutationFixed || size > uint64(len(b)-n) {
			return nil, errBatch
		}
		c.Mutation, b = b[n:n+int(size)], b[n+int(size):]
		if c.ID = row.MutationID(c.Mutation); flags&flagLate == 0 {
			c.Time = c.ID.Time
		}
		if c.ID.IsZero() || !c.after(last) {
			return nil, errBatch
		}
		out.Changes, last = append(out.Changes, c), c.Position
	}
	return out, nil
}

// maxBatchBytes bounds the mutations of a batch, unless it has only one.
var maxBatchBytes = sizes.Vary("changes.maxBatchBytes", 512<<10, 512)

// extend returns the batch that follows h with the changes up to through, and the head after it. The batch is nil if
// there are none. If they are too many, the new watermark is lower than through.
// REQUIRES: changes are in order and after h.Watermark, and are all that there are up to through.
func (h head) extend(changes []Change, through Position, epoch uint64) (next head, b *batch, encoded []byte) {
	n, size := 0, 0
	for ; n < len(changes) && !changes[n].after(through); n++ {
		if size += len(changes[n].Mutation); n > 0 && size > maxBatchBytes {
			through = changes[n-1].Position
			break
		}
	}
	if next = h; through.after(h.Watermark) {
		next.Watermark = through
	}
	if n == 0 {
		return next, nil, nil
	}
	b = &batch{Previous: h.Last, Storage: h.Storage, Hash: h.Hash, Epoch: epoch, Changes: changes[:n]}
	for i := range b.Changes {
		next.Storage = max(next.Storage, b.Changes[i].storage())
	}
	encoded = b.encode()
	next.Last, next.Hash = b.last(), sha256.Sum256(encoded)
	return next, b, encoded
}
