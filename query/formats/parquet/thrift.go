package parquet

import (
	"encoding/binary"
	"errors"
)

// The types of Thrift's compact protocol.
const (
	thriftTrue = iota + 1
	thriftFalse
	thriftByte
	thriftI16
	thriftI32
	thriftI64
	thriftDouble
	thriftBinary
	thriftList
	thriftSet
	thriftMap
	thriftStruct
	thriftUUID
)

// maxThriftDepth bounds the recursion into metadata. Parquet's own structures are 8 levels deep.
const maxThriftDepth = 32

var errShort = damaged("it ends in the middle of a value")

// thrift reads Thrift's compact protocol, in which Parquet's footer and page headers are written. It allocates nothing.
// After the first error every method returns zero.
//
//	struct: (delta of the field's id:4 | type:4) [id, if delta is 0] value ... 0
//	list:   (count:4 | type:4) [count, if 15] value ...
type thrift struct {
	b     []byte
	kind  byte // of the value at the front of b; 0 once the value is read
	depth int
	err   error
}

func (t *thrift) fail(err error) {
	if t.err == nil {
		t.err = err
	}
	t.b = nil
}

func (t *thrift) truncated() bool { return errors.Is(t.err, errShort) }

func (t *thrift) take(n uint64) []byte {
	if n > uint64(len(t.b)) {
		t.fail(errShort)
		return nil
	}
	taken := t.b[:n]
	t.b = t.b[n:]
	return taken
}

func (t *thrift) byte() byte {
	if b := t.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (t *thrift) uvarint() uint64 {
	v, n := binary.Uvarint(t.b)
	if n <= 0 {
		t.fail(errShort)
		return 0
	}
	t.b = t.b[n:]
	return v
}

func (t *thrift) zigzag() int64 {
	v := t.uvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// expect marks the current value as read, and returns its type, which must be in a range.
func (t *thrift) expect(first, last byte) byte {
	kind := t.kind
	t.kind = 0
	if kind < first || kind > last {
		t.fail(damaged("a field of its metadata has the wrong type"))
	}
	return kind
}

func (t *thrift) bool() bool { return t.expect(thriftTrue, thriftFalse) == thriftTrue }

func (t *thrift) int() int64 {
	if t.expect(thriftByte, thriftI64) == thriftByte {
		return int64(int8(t.byte()))
	}
	return t.zigzag()
}

func (t *thrift) bytes() []byte {
	t.expect(thriftBinary, thriftBinary)
	return t.take(t.uvarint())
}

// visit calls read for a value of a type, and skips the value if read leaves it.
func (t *thrift) visit(kind byte, read func()) {
	t.depth++
	if t.depth > maxThriftDepth || kind == 0 {
		t.fail(damaged("its metadata is malformed"))
	}
	if t.err == nil {
		t.kind = kind
		read()
	}
	if t.err == nil && t.kind != 0 {
		t.skip()
	}
	t.kind = 0
	t.depth--
}

// fields calls read for each field of a struct.
func (t *thrift) fields(read func(id int64)) {
	t.expect(thriftStruct, thriftStruct)
	id := int64(0)
	for head := t.byte(); head != 0; head = t.byte() {
		id += int64(head >> 4)
		if head>>4 == 0 {
			id = t.zigzag()
		}
		t.visit(head&15, func() { read(id) })
	}
}

// elements calls read for each element of a list.
func (t *thrift) elements(read func()) {
	t.expect(thriftList, thriftSet)
	head := t.byte()
	count := uint64(head >> 4)
	if count == 15 {
		count = t.uvarint()
	}
	for ; count > 0 && t.err == nil; count-- {
		t.visit(elementKind(head&15), read)
	}
}

// elementKind returns the type to read an element as. A boolean takes a byte in a collection, and none as a field.
func elementKind(kind byte) byte {
	if kind == thriftTrue || kind == thriftFalse {
		return thriftByte
	}
	return kind
}

func (t *thrift) skip() {
	switch t.kind {
	case thriftTrue, thriftFalse:
	case thriftByte, thriftI16, thriftI32, thriftI64:
		t.int()
	case thriftDouble:
		t.take(8)
	case thriftUUID:
		t.take(16)
	case thriftBinary:
		t.bytes()
	case thriftList, thriftSet:
		t.elements(func() {})
	case thriftStruct:
		t.fields(func(int64) {})
	case thriftMap:
		count, kinds := t.uvarint(), byte(0)
		if count > 0 {
			kinds = t.byte()
		}
		for ; count > 0 && t.err == nil; count-- {
			t.visit(elementKind(kinds>>4), func() {})
			t.visit(elementKind(kinds&15), func() {})
		}
	default:
		t.fail(damaged("its metadata is malformed"))
	}
}
