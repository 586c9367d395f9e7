package schema

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/fields"
)

// Numbers are uvarints; a string is its length and its bytes; a map its length and its entries in key order, so that
// equal content has equal bytes.

func appendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

func appendMap(dst []byte, m map[string]string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m)))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		dst = appendString(appendString(dst, k), m[k])
	}
	return dst
}

// reader reads the fields of the catalog's formats. Their bytes are canonical, so overlong numbers are refused.
type reader struct{ fields.Reader }

func newReader(b []byte) reader { return reader{fields.Reader{Rest: b, Invalid: ErrFormat}} }

func (r *reader) fail(what string)                      { r.Fail(what) }
func (r *reader) byte(what string) byte                 { return r.Byte(what) }
func (r *reader) bool(what string) bool                 { return r.Bool(what) }
func (r *reader) id(what string) [16]byte               { return r.ID(what) }
func (r *reader) number(what string, max uint64) uint64 { return r.Canonical(what, max) }
func (r *reader) count(what string) int                 { return r.Count(what) }
func (r *reader) string(what string) string             { return r.Text(what) }
func (r *reader) end(what string) error                 { return r.End(what) }

// stringMap reads a map; keys have to ascend. An empty one is nil.
func (r *reader) stringMap(what string) map[string]string {
	n := r.count(what)
	if n == 0 {
		return nil
	}
	m := make(map[string]string, n)
	last := ""
	for i := range n {
		k := r.string(what)
		if i > 0 && k <= last {
			r.fail(what + " (keys out of order)")
		}
		m[k] = r.string(what)
		last = k
		if r.Err != nil {
			return nil
		}
	}
	return m
}

func (r *reader) target() IndexTarget {
	t := r.byte("index target")
	if t >= byte(len(targetNames)) {
		r.fail("index target")
		return 0
	}
	return IndexTarget(t)
}

func (r *reader) class() string {
	using := r.string("index class")
	if _, ok := IndexClass(using); !ok {
		r.fail("index class")
	}
	return using
}

func (r *reader) version(what string, newest byte) (v byte) {
	if v = r.byte(what); r.Err == nil && (v == 0 || v > newest) {
		r.Err = fmt.Errorf("%w: %s has version %d, this nodedb reads up to %d", ErrFormat, what, v, newest)
		r.Rest = nil
	}
	return v
}
