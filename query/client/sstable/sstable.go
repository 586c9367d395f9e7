// Package sstable reads the files that Cassandra 3 to 5 keep a table in, without Cassandra. It may import vnodes/types. Start reading at Open.
package sstable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Errors of this package; what it returns wraps one of them.
var (
	ErrFormat  = errors.New("sstable: unsupported format")
	ErrDamaged = errors.New("sstable: damaged")
)

// Column as a file has it. Of the key only types are known.
type Column struct {
	Name string
	Type *types.Type
}

// Header says what a file's rows have:
//
//	Statistics.db: n [4] | crc [4] | n × (kind [4] | offset [4]) | crc [4] | …      (no crc before na); kind 3 is this:
//	least write time, expiry, TTL [3 vints, from the epochs below] | key's type | clustering types | static columns | regular columns
type Header struct {
	Key              *types.Type // a tuple of several columns is composite
	Clustering       []*types.Type
	Statics, Regular []Column

	composite    []*types.Type // the columns of a key of several
	time, expiry int64         // what vints count from
}

// Values in Statistics.db count from these.
const (
	timeEpoch   = 1_442_880_000_000_000
	expiryEpoch = 1_442_880_000
	headerKind  = 3

	validationKind = 0 // the part of Statistics.db that begins with the partitioner's class
)

// File is one SSTable.
type File struct {
	Header
	Checksummed bool // its data has checksums; without them, damage may go unnoticed

	name   string
	format string // they are in the order of their age
	data   *os.File
	r      *reader
}

// Named reports whether a file's name is that of an SSTable's data, and its format.
func Named(name string) (format string, ok bool) {
	name = filepath.Base(name)
	if !strings.HasSuffix(name, "-Data.db") {
		return "", false
	}
	format, _, _ = strings.Cut(name, "-")
	return format, true
}

var formats = []string{"ma", "mb", "mc", "md", "me", "na", "nb", "oa", "da"}

// ReadHeader reads no more of an SSTable than its header, by the path of its …-Data.db.
func ReadHeader(path string) (*Header, error) {
	f, err := openHeader(path)
	if err != nil {
		return nil, err
	}
	return &f.Header, nil
}

func openHeader(path string) (*File, error) {
	format, _ := Named(path)
	if !slices.Contains(formats, format) {
		return nil, fmt.Errorf("%w: %s has format %s, but only the formats of Cassandra 3 to 5 are supported: %v. "+
			"Start Cassandra on these files, and import from the running cluster", ErrFormat, path, format, formats)
	}
	if format == "da" {
		format = "oa" // only their indexes differ
	}
	f := &File{name: path, format: format}
	stats, err := os.ReadFile(strings.TrimSuffix(path, "Data.db") + "Statistics.db")
	if err == nil {
		err = f.readHeader(stats)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Open opens an SSTable by the path of its …-Data.db. userType returns the type of a column that the header gives as a
// user type that is not frozen: Cassandra 3 writes frozen ones in the same way.
func Open(path string, userType func(Column) *types.Type) (*File, error) {
	f, err := openHeader(path)
	if err != nil {
		return nil, err
	}
	for _, columns := range []*[]Column{&f.Statics, &f.Regular} {
		for i, c := range *columns {
			if c.Type.Kind == types.UDT && c.Type.IsMultiCell() {
				(*columns)[i].Type = userType(c)
			}
		}
		*columns = inRowOrder(*columns)
	}
	if err := f.open(strings.TrimSuffix(path, "Data.db")); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// inRowOrder puts simple columns before those with a cell for each element, as rows have them. Cassandra's header has
// that order already. ScyllaDB's is ordered by name alone.
func inRowOrder(columns []Column) []Column {
	var simple, multiCell []Column
	for _, c := range columns {
		if c.Type.IsMultiCell() {
			multiCell = append(multiCell, c)
		} else {
			simple = append(simple, c)
		}
	}
	return append(simple, multiCell...)
}

func (f *File) open(prefix string) (err error) {
	if f.data, err = os.Open(prefix + "Data.db"); err != nil {
		return err
	}
	var plain io.Reader = f.data
	info, err := os.ReadFile(prefix + "CompressionInfo.db")
	toc, _ := os.ReadFile(prefix + "TOC.txt") // it is optional
	switch {
	case err == nil:
		f.Checksummed = true
		plain, err = newChunks(f.data, info, f.format)
	case errors.Is(err, os.ErrNotExist) && !bytes.Contains(toc, []byte("CompressionInfo.db")):
		f.Checksummed, err = checkDigest(f.data, prefix+"Digest.crc32")
	}
	f.r = newReader(plain)
	return err
}

// Name is the path of the file's …-Data.db.
func (f *File) Name() string { return f.name }

// Close closes the file.
func (f *File) Close() {
	if f.data != nil {
		_ = f.data.Close()
	}
}

func (f *File) readHeader(stats []byte) error {
	parts, err := components(stats, f.format >= "na")
	if err != nil {
		return err
	}
	if part, ok := parts[validationKind]; ok {
		r := newReader(bytes.NewReader(part))
		class := string(r.take(r.short()))
		if r.err != nil {
			return r.err
		}
		if !strings.HasSuffix(class, "Murmur3Partitioner") {
			return fmt.Errorf("%w: the file was written with the partitioner %q, but only Murmur3Partitioner is "+
				"supported. Export the table as CSV and use nodedb load", ErrFormat, class)
		}
	}
	if parts[headerKind] == nil {
		return fmt.Errorf("%w: Statistics.db has no header", ErrDamaged)
	}
	return f.decode(newReader(bytes.NewReader(parts[headerKind])))
}

// components cuts Statistics.db into its parts, by kind. With checksums, each part ends with its own.
func components(stats []byte, checksums bool) (map[uint32][]byte, error) {
	damaged := fmt.Errorf("%w: Statistics.db is truncated, or its table of contents is invalid", ErrDamaged)
	first, sumBytes := 4, 0
	if checksums {
		first, sumBytes = 8, 4
	}
	if len(stats) < first {
		return nil, damaged
	}
	n := int64(binary.BigEndian.Uint32(stats))
	if n > int64(len(stats)-first)/8 {
		return nil, damaged
	}
	if toc := stats[first:][:8*n]; checksums { // its checksum goes on from that of n
		sum := crc32.Update(crc32.ChecksumIEEE(stats[:4]), crc32.IEEETable, toc)
		if !bytes.HasPrefix(stats[first+len(toc):], binary.BigEndian.AppendUint32(nil, sum)) {
			return nil, damaged
		}
	}
	parts, end := map[uint32][]byte{}, int64(len(stats))
	for i := int(n) - 1; i >= 0; i-- {
		entry := stats[first+8*i:]
		begin := int64(binary.BigEndian.Uint32(entry[4:]))
		if begin > end-int64(sumBytes) {
			return nil, damaged
		}
		part := stats[begin : end-int64(sumBytes)]
		if checksums && crc32.ChecksumIEEE(part) != binary.BigEndian.Uint32(stats[end-4:]) {
			return nil, fmt.Errorf("%w: a checksum in Statistics.db is wrong", ErrDamaged)
		}
		parts[binary.BigEndian.Uint32(entry)], end = part, begin
	}
	return parts, nil
}

func (h *Header) decode(r *reader) error {
	h.time, h.expiry = int64(r.vint())+timeEpoch, int64(r.vint())+expiryEpoch
	r.vint()
	class := string(r.bytes())
	h.Key, h.composite = keyTypes(r, class)
	for n := r.count(); n > 0 && r.err == nil; n-- {
		h.Clustering = append(h.Clustering, r.class(string(r.bytes())))
	}
	for _, columns := range []*[]Column{&h.Statics, &h.Regular} {
		for n := r.count(); n > 0 && r.err == nil; n-- {
			name := string(r.bytes())
			*columns = append(*columns, Column{name, r.class(string(r.bytes()))})
		}
	}
	if r.err == nil && h.composite == nil && strings.Contains(class, "CompositeType(") {
		return fmt.Errorf("%w: the partition key has no columns", ErrDamaged)
	}
	return r.err
}

// KeyTypes returns the types of the partition key's columns.
func (h *Header) KeyTypes() []*types.Type {
	if h.composite == nil {
		return []*types.Type{h.Key}
	}
	return h.composite
}

// keyTypes reads the type of a partition key: one column's, or a CompositeType of several.
func keyTypes(r *reader, class string) (*types.Type, []*types.Type) {
	_, inner, ok := strings.Cut(class, "CompositeType(")
	if !ok {
		return r.class(class), nil
	}
	var all []*types.Type
	depth, start := 0, 0
	for i, c := range inner {
		switch {
		case c == '(':
			depth++
		case depth == 0 && (c == ',' || c == ')'):
			all = append(all, r.class(inner[start:i]))
			start = i + 1
		case c == ')':
			depth--
		}
	}
	if r.err != nil {
		return nil, nil
	}
	return types.NewTuple(all...), all
}

// KeyValues gives the values of a partition key's columns. Of several each is: length [2] | value | 0 [1].
func (f *File) KeyValues(key []byte) (all [][]byte, err error) {
	if f.composite == nil {
		return [][]byte{key}, nil
	}
	for range f.composite {
		if len(key) < 3 || len(key) < 3+int(binary.BigEndian.Uint16(key)) {
			return nil, fmt.Errorf("%s: %w: a partition key is truncated", f.name, ErrDamaged)
		}
		n := int(binary.BigEndian.Uint16(key))
		all, key = append(all, key[2:2+n]), key[3+n:]
	}
	return all, nil
}
