// Package sstable reads the files that Cassandra 3 to 5 keep a table in, without Cassandra. It may import vnodes/types. Start reading at Open.
package sstable

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Errors of this package; what it returns wraps one of them.
var (
	ErrFormat  = errors.New("sstable: not read yet")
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
)

// File is one SSTable.
type File struct {
	Header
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

// Open opens an SSTable by the path of its …-Data.db.
func Open(path string) (*File, error) {
	format, _ := Named(path)
	if !slices.Contains(formats, format) {
		return nil, fmt.Errorf("%w: %s has the format %s, and those of Cassandra 3 to 5 can be read, %v. Start a Cassandra on these files, and import from it", ErrFormat, path, format, formats)
	}
	if format == "da" {
		format = "oa" // only their indexes differ
	}
	f := &File{name: path, format: format}
	if err := f.open(strings.TrimSuffix(path, "Data.db")); err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

func (f *File) open(prefix string) (err error) {
	stats, err := os.ReadFile(prefix + "Statistics.db")
	if err != nil {
		return err
	}
	if err := f.readHeader(stats); err != nil {
		return err
	}
	if f.data, err = os.Open(prefix + "Data.db"); err != nil {
		return err
	}
	var plain io.Reader = f.data
	info, err := os.ReadFile(prefix + "CompressionInfo.db")
	switch {
	case err == nil:
		if plain, err = newChunks(f.data, info, f.format); err != nil {
			return err
		}
	case !errors.Is(err, os.ErrNotExist):
		return err
	default:
		if err := checkDigest(f.data, prefix+"Digest.crc32"); err != nil {
			return err
		}
	}
	f.r = &reader{r: bufio.NewReaderSize(plain, 1<<16)}
	return nil
}

// Close closes the file.
func (f *File) Close() {
	if f.data != nil {
		_ = f.data.Close()
	}
}

func (f *File) readHeader(stats []byte) error {
	if len(stats) < 8 {
		return fmt.Errorf("%w: Statistics.db is too short", ErrDamaged)
	}
	first := 8
	if f.format < "na" {
		first = 4
	}
	for i := range min(int(binary.BigEndian.Uint32(stats)), len(stats)) {
		if at := first + 8*i; at+8 <= len(stats) && binary.BigEndian.Uint32(stats[at:]) == headerKind {
			offset := int(binary.BigEndian.Uint32(stats[at+4:]))
			if offset > len(stats) {
				break
			}
			r := &reader{r: bufio.NewReader(strings.NewReader(string(stats[offset:])))}
			return f.decode(r)
		}
	}
	return fmt.Errorf("%w: Statistics.db has no header", ErrDamaged)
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
	return r.err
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
	return types.NewTuple(all...), all
}

// KeyValues gives the values of a partition key's columns. Of several each is: length [2] | value | 0 [1].
func (h *Header) KeyValues(key []byte) (all [][]byte, err error) {
	if h.composite == nil {
		return [][]byte{key}, nil
	}
	for range h.composite {
		if len(key) < 3 || len(key) < 3+int(binary.BigEndian.Uint16(key)) {
			return nil, fmt.Errorf("%w: a partition key ends early", ErrDamaged)
		}
		n := int(binary.BigEndian.Uint16(key))
		all, key = append(all, key[2:2+n]), key[3+n:]
	}
	return all, nil
}
