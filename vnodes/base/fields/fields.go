// Package fields reads the fields of binary formats: bytes, flags, ids and varints. It imports nothing of nodedb. Start
// reading at Reader.
package fields

import (
	"encoding/binary"
	"fmt"
)

// Reader takes fields off the front of Rest. The first failure stays in Err, and each field after it reads as zero. So
// a decoder checks Err in its loops, and at its end. The parameter what names a field in the error.
type Reader struct {
	Rest    []byte
	Err     error
	Invalid error // the format's sentinel, which Err wraps
}

// Fail records that a field is invalid, unless an earlier one was.
func (r *Reader) Fail(what string) {
	if r.Err == nil {
		r.Err = fmt.Errorf("%w: bad %s", r.Invalid, what)
	}
	r.Rest = nil
}

// Take returns the next n bytes, or nil if there are fewer. They are a part of the input, not a copy.
func (r *Reader) Take(what string, n int) []byte {
	if n < 0 || n > len(r.Rest) {
		r.Fail(what)
		return nil
	}
	taken := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return taken
}

// Byte reads a byte.
func (r *Reader) Byte(what string) byte {
	if b := r.Take(what, 1); b != nil {
		return b[0]
	}
	return 0
}

// Bool reads a byte that must be 0 or 1.
func (r *Reader) Bool(what string) bool {
	v := r.Byte(what)
	if v > 1 {
		r.Fail(what)
	}
	return v == 1
}

// ID reads 16 bytes.
func (r *Reader) ID(what string) (id [16]byte) {
	copy(id[:], r.Take(what, len(id)))
	return id
}

// Uvarint reads a number that may be at most highest. It accepts an overlong encoding.
func (r *Reader) Uvarint(what string, highest uint64) uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 || v > highest {
		r.Fail(what)
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Canonical is Uvarint for a format in which equal content has equal bytes. It refuses an overlong encoding.
func (r *Reader) Canonical(what string, highest uint64) uint64 {
	if _, n := binary.Uvarint(r.Rest); n > 1 && r.Rest[n-1] == 0 {
		r.Fail(what)
	}
	return r.Uvarint(what, highest)
}

// Count reads a canonical number of elements. Each takes a byte or more, which bounds what damaged input can allocate.
func (r *Reader) Count(what string) int { return int(r.Canonical(what, uint64(len(r.Rest)))) }

// Text reads a canonical length, and copies that many bytes.
func (r *Reader) Text(what string) string { return string(r.Take(what, r.Count(what))) }

// End returns the first failure. Bytes that are left over are one.
func (r *Reader) End(what string) error {
	if len(r.Rest) > 0 {
		r.Fail(fmt.Sprintf("%s: %d bytes too many", what, len(r.Rest)))
	}
	return r.Err
}
