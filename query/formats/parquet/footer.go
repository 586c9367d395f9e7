package parquet

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Field ids and enum values in this file are those of parquet.thrift in apache/parquet-format.

// The physical types.
const (
	physicalBoolean = iota
	physicalInt32
	physicalInt64
	physicalInt96
	physicalFloat
	physicalDouble
	physicalBytes
	physicalFixed
	physicalGroup = -1
)

// The repetitions of a field.
const (
	required = iota
	optional
	repeated
)

// What each item of the footer is charged, with the slices that hold it and what is later built from it.
const (
	elementCost = 1024
	chunkCost   = 64
	groupCost   = 96
)

var errEncrypted = errors.New("the Parquet file is encrypted: write it again without encryption")

// element is a field of the schema, as the footer lists it.
type element struct {
	name       string
	physical   int64
	length     int64 // of physicalFixed
	repetition int64
	count      int64 // of children
	annotation annotation
	children   []*element
}

// rowGroup has one chunk for each leaf of the schema.
type rowGroup struct {
	rows   int64
	chunks []chunk
}

// chunk is the pages of one column in one row group. Its size in bytes is ignored, since old writers got it wrong.
type chunk struct{ offset, entries, codec int64 }

type footer struct {
	elements []*element
	groups   []rowGroup
	rows     int64
	cqlTypes string // the value of TypesKey
}

// readFooter reads the end of the file:
//
//	"PAR1" pages ... footer, length of the footer:4 "PAR1"
func (r *Reader) readFooter() (*footer, error) {
	var tail [8]byte
	if err := r.readAt(tail[:], r.size-8); err != nil {
		return nil, err
	}
	if string(tail[4:]) == "PARE" {
		return nil, errEncrypted
	}
	length := int64(binary.LittleEndian.Uint32(tail[:]))
	if string(tail[4:]) != "PAR1" || length > r.size-12 {
		return nil, damaged("it has no footer, and may be truncated")
	}
	var buf []byte
	defer r.free(&buf)
	if err := r.resize(&buf, length); err != nil {
		return nil, fmt.Errorf("the Parquet footer has %d bytes: %w", length, err)
	}
	if err := r.readAt(buf, r.size-8-length); err != nil {
		return nil, err
	}
	f, t := &footer{}, &thrift{b: buf, kind: thriftStruct}
	t.fields(func(id int64) {
		switch id {
		case 2:
			t.elements(func() { f.elements = append(f.elements, r.readElement(t)) })
		case 3:
			f.rows = t.int()
		case 4:
			t.elements(func() { f.groups = append(f.groups, r.readRowGroup(t)) })
		case 5:
			t.elements(func() { r.readKeyValue(t, f) })
		}
	})
	return f, t.err
}

// chargeItem charges for an item of the footer.
func (r *Reader) chargeItem(t *thrift, bytes int) bool {
	if err := r.charge(int64(bytes)); err != nil {
		t.fail(fmt.Errorf("reading the Parquet footer: %w", err))
	}
	return t.err == nil
}

func (r *Reader) readString(t *thrift) string {
	if b := t.bytes(); r.chargeItem(t, len(b)) {
		return string(b)
	}
	return ""
}

func (r *Reader) readKeyValue(t *thrift, f *footer) {
	ours := false
	t.fields(func(id int64) {
		if id == 1 {
			ours = string(t.bytes()) == TypesKey
		} else if id == 2 && ours {
			f.cqlTypes = r.readString(t)
		}
	})
}

func (r *Reader) readElement(t *thrift) *element {
	r.chargeItem(t, elementCost)
	e := &element{physical: physicalGroup}
	converted, scale := int64(-1), int64(0)
	t.fields(func(id int64) {
		switch id {
		case 1:
			e.physical = t.int()
		case 2:
			e.length = t.int()
		case 3:
			e.repetition = t.int()
		case 4:
			e.name = r.readString(t)
		case 5:
			e.count = t.int()
		case 6:
			converted = t.int()
		case 7:
			scale = t.int()
		case 10:
			e.annotation = readLogicalType(t)
		}
	})
	if e.annotation.kind == 0 {
		e.annotation = convertedTypes[converted]
		e.annotation.scale = scale
	}
	return e
}

func (r *Reader) readRowGroup(t *thrift) (g rowGroup) {
	r.chargeItem(t, groupCost)
	t.fields(func(id int64) {
		switch id {
		case 1:
			t.elements(func() { g.chunks = append(g.chunks, r.readChunk(t)) })
		case 3:
			g.rows = t.int()
		}
	})
	return g
}

func (r *Reader) readChunk(t *thrift) (c chunk) {
	r.chargeItem(t, chunkCost)
	t.fields(func(id int64) {
		switch id {
		case 1:
			if len(t.bytes()) > 0 {
				t.fail(errors.New("the Parquet file only describes other files: load those"))
			}
		case 3:
			c = readColumnMetadata(t)
		case 8:
			t.fail(errEncrypted)
		}
	})
	return c
}

func readColumnMetadata(t *thrift) (c chunk) {
	dictionary := int64(0)
	t.fields(func(id int64) {
		switch id {
		case 4:
			c.codec = t.int()
		case 5:
			c.entries = t.int()
		case 9:
			c.offset = t.int()
		case 11:
			dictionary = t.int()
		}
	})
	if dictionary > 0 && dictionary < c.offset {
		c.offset = dictionary
	}
	return c
}

// The members of the union LogicalType. An interval has a converted type only.
const (
	logicalString    = 1
	logicalMap       = 2
	logicalList      = 3
	logicalEnum      = 4
	logicalDecimal   = 5
	logicalDate      = 6
	logicalTime      = 7
	logicalTimestamp = 8
	logicalInterval  = 9
	logicalInteger   = 10
	logicalNull      = 11
	logicalJSON      = 12
	logicalUUID      = 14
	logicalFloat16   = 15
)

// annotation says what the values of a physical type mean.
type annotation struct {
	kind     int64
	scale    int64 // of a decimal
	unit     int64 // of a time or timestamp, in nanoseconds
	bits     int64 // of an integer
	unsigned bool
}

// convertedTypes are the annotations of older writers.
var convertedTypes = map[int64]annotation{
	0: {kind: logicalString}, 1: {kind: logicalMap}, 2: {kind: logicalMap}, 3: {kind: logicalList},
	4: {kind: logicalEnum}, 5: {kind: logicalDecimal}, 6: {kind: logicalDate},
	7: {kind: logicalTime, unit: 1e6}, 8: {kind: logicalTime, unit: 1e3},
	9: {kind: logicalTimestamp, unit: 1e6}, 10: {kind: logicalTimestamp, unit: 1e3},
	11: {kind: logicalInteger, bits: 8, unsigned: true}, 12: {kind: logicalInteger, bits: 16, unsigned: true},
	13: {kind: logicalInteger, bits: 32, unsigned: true}, 14: {kind: logicalInteger, bits: 64, unsigned: true},
	15: {kind: logicalInteger, bits: 8}, 16: {kind: logicalInteger, bits: 16},
	17: {kind: logicalInteger, bits: 32}, 18: {kind: logicalInteger, bits: 64},
	19: {kind: logicalJSON}, 21: {kind: logicalInterval},
}

// timeUnits are the members of the union TimeUnit, in nanoseconds.
var timeUnits = map[int64]int64{1: 1e6, 2: 1e3, 3: 1}

func readLogicalType(t *thrift) (a annotation) {
	t.fields(func(kind int64) {
		a.kind = kind
		t.fields(func(id int64) {
			switch {
			case kind == logicalDecimal && id == 1:
				a.scale = t.int()
			case (kind == logicalTime || kind == logicalTimestamp) && id == 2:
				t.fields(func(unit int64) { a.unit = timeUnits[unit] })
			case kind == logicalInteger && id == 1:
				a.bits = t.int()
			case kind == logicalInteger && id == 2:
				a.unsigned = !t.bool()
			}
		})
	})
	return a
}
