package series

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Batch is a write to many series of one table. It travels to a replica as one message, and is stored as one entry.
//
// The bytes of a batch (little-endian):
//
//	batch    | version u8 = 1 | storage u32 | length uvarint | section … |
//	section  | token i64 | key length uvarint, key | header length uvarint, header | length u32 | row … |
//	row      | clustering length uvarint, clustering | fragment length uvarint, fragment |
//
// Sections are independent, so a batch is split by copying them. A series may have several sections, and its rows may
// come in any order. Headers and fragments are those of a row.Mutation.
type Batch struct {
	Storage  row.StorageID
	Sections []byte
}

const (
	batchVersion    = 1
	batchFixedBytes = 5 // version and storage
	rowsLengthBytes = 4
)

// Append writes the batch's versioned bytes.
func (b *Batch) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, batchVersion), uint32(b.Storage))
	return appendSized(dst, b.Sections)
}

// DecodeBatch reads one batch in place, checks all of it, and returns the bytes that follow it.
func DecodeBatch(from []byte) (b Batch, rest []byte, err error) {
	if len(from) < batchFixedBytes {
		return Batch{}, nil, fmt.Errorf("%w: a batch of points of %d bytes", row.ErrCorrupt, len(from))
	}
	if from[0] != batchVersion {
		return Batch{}, nil, fmt.Errorf("%w: a batch of points of version %d", row.ErrVersion, from[0])
	}
	b.Storage = row.StorageID(binary.LittleEndian.Uint32(from[1:]))
	var ok bool
	if b.Sections, rest, ok = cutSized(from[batchFixedBytes:]); !ok {
		return Batch{}, nil, errBatchCut
	}
	if _, err := b.Check(); err != nil {
		return Batch{}, nil, err
	}
	return b, rest, nil
}

var errBatchCut = fmt.Errorf("%w: a batch of points is cut short", row.ErrCorrupt)

// Check validates a batch from elsewhere and counts its rows. It does not check that a token is its key's.
func (b *Batch) Check() (points int, err error) {
	r := b.Read()
	for r.Next() {
		if len(r.Key) == 0 {
			return 0, fmt.Errorf("%w: a series with an empty key", row.ErrCorrupt)
		}
		if len(r.Key) > row.MaxKeyBytes || len(r.Bytes) > row.MaxMutationBytes {
			return 0, fmt.Errorf("%w: a series with a key of %d bytes and %d bytes in all; the limits are %d and %d",
				row.ErrTooLarge, len(r.Key), len(r.Bytes), row.MaxKeyBytes, row.MaxMutationBytes)
		}
		if len(r.Header) > 0 {
			if _, err := row.DecodeHeader(r.Header); err != nil {
				return 0, err
			}
		}
		n, err := r.Rows.Check()
		if err != nil {
			return 0, err
		}
		points += n
	}
	return points, r.Err()
}

// Mutations appends one mutation for each section of a sound batch. They alias it.
func (b *Batch) Mutations(dst []row.Mutation) []row.Mutation {
	var entries []row.Entry
	for r := b.Read(); r.Next(); {
		from := len(entries)
		entries = r.Rows.AppendTo(entries)
		m := row.Mutation{Storage: b.Storage, Token: r.Token, Key: r.Key, Header: r.Header}
		if to := len(entries); to > from {
			m.Rows = entries[from:to:to]
		}
		dst = append(dst, m)
	}
	return dst
}

// MinTimestamp is the oldest write time in a sound batch, or row.Never if it has none.
func (b *Batch) MinTimestamp() int64 {
	oldest, m := row.Never, row.Mutation{}
	for r := b.Read(); r.Next(); {
		m.Header, m.Rows = r.Header, r.Rows.AppendTo(m.Rows[:0])
		oldest = min(oldest, m.MinTimestamp())
	}
	return oldest
}

// BatchReader walks over the sections of a batch. Its fields alias the batch.
type BatchReader struct {
	Token  vnodes.Token
	Key    []byte
	Header []byte // nil: none
	Rows   Rows
	Bytes  []byte // the whole section

	rest []byte
}

// Read returns a reader that stands before the first section.
func (b *Batch) Read() BatchReader { return BatchReader{rest: b.Sections} }

// Next goes to the next section. It reports false at the end, and where the bytes are cut short (see Err).
func (r *BatchReader) Next() bool {
	if len(r.rest) < 8 {
		return false
	}
	key, rest, okKey := cutSized(r.rest[8:])
	header, rest, okHeader := cutSized(rest)
	if !okKey || !okHeader || len(rest) < rowsLengthBytes {
		return false
	}
	size, rest := binary.LittleEndian.Uint32(rest), rest[rowsLengthBytes:]
	if uint64(size) > uint64(len(rest)) {
		return false
	}
	if len(header) == 0 {
		header = nil
	}
	r.Token, r.Key, r.Header, r.Rows = vnodes.Token(binary.LittleEndian.Uint64(r.rest)), key, header, rest[:size:size]
	end := len(r.rest) - len(rest) + int(size)
	r.Bytes, r.rest = r.rest[:end:end], r.rest[end:]
	return true
}

// Err reports, after Next returned false, whether the batch was cut short.
func (r *BatchReader) Err() error {
	if len(r.rest) > 0 {
		return errBatchCut
	}
	return nil
}

// Rows is the bytes of some rows of one series, as a section has them.
type Rows []byte

// Add appends a row.
func (r Rows) Add(clustering, fragment []byte) Rows {
	return appendSized(appendSized(r, clustering), fragment)
}

// Next returns the first row and the others. Of rows that are cut short it returns an empty entry and nothing.
func (r Rows) Next() (e row.Entry, rest Rows) {
	e.Clustering, rest, _ = cutSized(r)
	e.Fragment, rest, _ = cutSized(rest)
	return e, rest
}

// AppendTo appends the rows, which alias r.
func (r Rows) AppendTo(dst []row.Entry) []row.Entry {
	for len(r) > 0 {
		var e row.Entry
		e, r = r.Next()
		dst = append(dst, e)
	}
	return dst
}

// Check validates the rows and counts them.
func (r Rows) Check() (n int, err error) {
	for ; len(r) > 0; n++ {
		var e row.Entry
		if e, r = r.Next(); len(e.Fragment) == 0 {
			return 0, errBatchCut
		}
		if len(e.Clustering) > row.MaxClusteringBytes {
			return 0, fmt.Errorf("%w: a clustering key of %d bytes; the limit is %d",
				row.ErrTooLarge, len(e.Clustering), row.MaxClusteringBytes)
		}
		if err := row.View(e.Fragment).Check(); err != nil {
			return 0, err
		}
	}
	return n, nil
}

func appendSized(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// cutSized reads what appendSized wrote.
func cutSized(b []byte) (value, rest []byte, ok bool) {
	if len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) {
		end := 1 + int(b[0])
		return b[1:end:end], b[end:], true
	}
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return nil, nil, false
	}
	end := n + int(size)
	return b[n:end:end], b[end:], true
}

// BatchWriter builds a batch: Series, then that series' rows, and so on. The Batch is complete after every call.
type BatchWriter struct {
	Batch
	key    int // where the last section's key begins in Sections
	keyEnd int
	rows   int // where its rows begin; 0: there is no section
}

// Reset begins a batch for a table, in the buffer of the last one.
func (w *BatchWriter) Reset(id row.StorageID) {
	*w = BatchWriter{Batch: Batch{Storage: id, Sections: w.Sections[:0]}}
}

// maxContinuedBytes is the size from which Series begins a new section for the same series, so that every section
// fits into a mutation.
var maxContinuedBytes = sizes.Vary("series.maxContinuedBytes", 1<<20, 32)

// Series begins a section. Without a header, and for the series of the last section, it goes on with that one.
func (w *BatchWriter) Series(token vnodes.Token, key, header []byte) {
	b := w.Sections
	if w.rows > 0 && len(header) == 0 && len(b)-w.rows < maxContinuedBytes && bytes.Equal(b[w.key:w.keyEnd], key) {
		return
	}
	w.Section(token, key, header)
}

// Section begins a section, whatever the last one is.
func (w *BatchWriter) Section(token vnodes.Token, key, header []byte) {
	b := appendSized(binary.LittleEndian.AppendUint64(w.Sections, uint64(token)), key)
	w.key, w.keyEnd = len(b)-len(key), len(b)
	w.Sections = binary.LittleEndian.AppendUint32(appendSized(b, header), 0)
	w.rows = len(w.Sections)
}

// Row adds a row to the last section. An empty fragment adds nothing.
func (w *BatchWriter) Row(clustering, fragment []byte) {
	if len(fragment) > 0 {
		w.Sections = Rows(w.Sections).Add(clustering, fragment)
		w.endRow()
	}
}

func (w *BatchWriter) endRow() {
	binary.LittleEndian.PutUint32(w.Sections[w.rows-rowsLengthBytes:], uint32(len(w.Sections)-w.rows))
}

// Mutation adds all that a mutation of the batch's table writes.
func (w *BatchWriter) Mutation(m *row.Mutation) {
	w.Section(m.Token, m.Key, m.Header)
	for i := range m.Rows {
		w.Row(m.Rows[i].Clustering, m.Rows[i].Fragment)
	}
}

// PointShape is the form of the rows that INSERT writes to some columns of eight bytes. Immutable.
type PointShape struct {
	head      []byte // of a fragment with its length, up to its values
	writeTime int    // where that is in head
	columns   int
}

// NewPointShape returns the shape of rows that have a value in each of the columns, which ascend.
func NewPointShape(columns []row.ColumnID) PointShape {
	const probe = 0x7E7D7C7B7A797877 // a write time whose bytes are found again
	var b row.Builder
	b.Add(row.Cell{Column: row.Marker, Timestamp: probe})
	for _, id := range columns {
		b.Add(row.Cell{Column: id, Timestamp: probe, Value: make([]byte, 8)})
	}
	sized := appendSized(nil, b.Append(nil))
	at := bytes.Index(sized, binary.LittleEndian.AppendUint64(nil, probe))
	return PointShape{head: sized[:len(sized)-8*len(columns)], writeTime: at, columns: len(columns)}
}

// Point adds a row of a shape to the last section. The values are the bits of bigints, timestamps or doubles, one for
// each of the shape's columns.
func (w *BatchWriter) Point(clustering []byte, s *PointShape, writeTime int64, values []uint64) {
	b := appendSized(w.Sections, clustering)
	at := len(b) + s.writeTime
	b = append(b, s.head...)
	binary.LittleEndian.PutUint64(b[at:], uint64(writeTime))
	for _, v := range values[:s.columns] {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	w.Sections = b
	w.endRow()
}
