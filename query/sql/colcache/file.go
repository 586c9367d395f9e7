package colcache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"sync"
	"unique"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A block file holds the columns of one block. It is written once and never synced: after a crash, its checksums
// tell what is whole. All numbers are little-endian.
//
//	| magic "nodedbC2" | length of the header u32 | CRC-32C of the header u32 | header | column … |
//
//	header  u64s: sql.Semantics, storage id, table epoch, range start, range end, rows, version, from, until,
//	        written; then bytes: after, next; then for each column: bytes: its selector; u64s: its length, its CRC-32C
//	bytes   | length u64 | bytes |
//	column  what eval.Encode returns, or the block's Keys
//
// The magic ends with the format's version. A file of another version, or of other sql.Semantics, is deleted.
const (
	blockMagic      = "nodedbC2"
	blockFilePrefix = len(blockMagic) + 4 + 4
	maxBlockHeader  = 16 << 20
)

var (
	castagnoli      = crc32.MakeTable(crc32.Castagnoli)
	errDamagedBlock = errors.New("the file is damaged, or of another release")
)

// Header describes a block on disk.
type Header struct {
	Key Key
	State
	Written int64 // seconds
}

// Column is a column on its way to a file.
type Column struct {
	Selector string
	Data     []byte
}

// extent is where a column is in its file.
type extent struct {
	selector         unique.Handle[string]
	at               int64
	length, checksum uint32
}

// blockFile describes a file. Immutable.
type blockFile struct {
	name    string
	bytes   int64
	columns []extent
}

// appendHeader appends all that precedes the columns.
func appendHeader(dst []byte, h *Header, columns []Column) []byte {
	var b []byte
	put := func(words ...uint64) {
		for _, w := range words {
			b = binary.LittleEndian.AppendUint64(b, w)
		}
	}
	putBytes := func(s string) {
		put(uint64(len(s)))
		b = append(b, s...)
	}
	put(sql.Semantics, uint64(h.Key.Table), h.Key.Epoch, uint64(h.Key.Tokens.Start), uint64(h.Key.Tokens.End))
	put(uint64(h.Rows), h.Version, uint64(h.From), uint64(h.Until), uint64(h.Written))
	putBytes(h.Key.After)
	putBytes(string(h.Next))
	for _, c := range columns {
		putBytes(c.Selector)
		put(uint64(len(c.Data)), uint64(crc32.Checksum(c.Data, castagnoli)))
	}
	dst = binary.LittleEndian.AppendUint32(append(dst, blockMagic...), uint32(len(b)))
	return append(binary.LittleEndian.AppendUint32(dst, crc32.Checksum(b, castagnoli)), b...)
}

// parseHeader reads a header without its prefix.
func parseHeader(b []byte) (h Header, f blockFile, err error) {
	f.bytes = int64(blockFilePrefix + len(b))
	take := func(n uint64) (taken []byte) {
		if n > uint64(len(b)) {
			b, err = nil, errDamagedBlock
			return make([]byte, 8)
		}
		taken, b = b[:n], b[n:]
		return taken
	}
	next := func() uint64 { return binary.LittleEndian.Uint64(take(8)) }
	if next() != sql.Semantics {
		return h, f, errDamagedBlock
	}
	h.Key.Table, h.Key.Epoch = row.StorageID(next()), next()
	h.Key.Tokens = vnodes.Range{Start: vnodes.Token(next()), End: vnodes.Token(next())}
	h.Rows, h.Version = int(next()), next()
	h.From, h.Until, h.Written = int64(next()), int64(next()), int64(next())
	h.Key.After = string(take(next()))
	h.Next = append(h.Next, take(next())...) // nil if it is empty
	for len(b) > 0 {
		c := extent{selector: unique.Make(string(take(next()))), at: f.bytes, length: uint32(next()), checksum: uint32(next())}
		f.columns, f.bytes = append(f.columns, c), f.bytes+int64(c.length)
	}
	return h, f, err
}

// writeBlockFile writes what appendHeader returned, and the columns.
func writeBlockFile(fs disk.FS, name string, header []byte, columns []Column) error {
	f, err := fs.Create(name, "columns")
	if err != nil {
		return err
	}
	all := fileBuffers.Get().(*bytes.Buffer)
	defer fileBuffers.Put(all)
	all.Reset()
	all.Write(header)
	for _, c := range columns {
		all.Write(c.Data)
	}
	_, err = f.Write(all.Bytes())
	buffers.Spoil(all.Bytes())
	startWriteback(f.Fd())
	return errors.Join(err, f.Close())
}

// readHeader fails unless the header is intact and the file is as long as the header says.
func readHeader(fs disk.FS, name string) (h Header, file blockFile, err error) {
	f, err := fs.Open(name)
	if err != nil {
		return h, file, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return h, file, err
	}
	var prefix [blockFilePrefix]byte
	n, _ := f.ReadAt(prefix[:], 0)
	length := int64(binary.LittleEndian.Uint32(prefix[len(blockMagic):]))
	if n < len(prefix) || string(prefix[:len(blockMagic)]) != blockMagic || length > min(maxBlockHeader, info.Size()) {
		return h, file, errDamagedBlock
	}
	checksum := binary.LittleEndian.Uint32(prefix[len(blockMagic)+4:])
	header, err := extent{at: int64(len(prefix)), length: uint32(length), checksum: checksum}.read(f)
	if err != nil {
		return h, file, err
	}
	if h, file, err = parseHeader(header); err == nil && file.bytes != info.Size() {
		err = errDamagedBlock
	}
	file.name = name
	return h, file, err
}

// read returns the extent's bytes, if they match its checksum.
func (e extent) read(f io.ReaderAt) ([]byte, error) {
	b := make([]byte, e.length)
	if n, err := f.ReadAt(b, e.at); n < len(b) {
		return nil, errors.Join(errDamagedBlock, err)
	}
	if crc32.Checksum(b, castagnoli) != e.checksum {
		return nil, errDamagedBlock
	}
	return b, nil
}

var fileBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}
