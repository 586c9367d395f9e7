package series

import (
	"encoding/binary"
	"slices"

	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Form is how a chunk stores a column's values. The list only grows.
type Form uint8

// The forms.
const (
	Empty Form = iota // values of no bytes, such as the row marker's
	Bytes
	Int8
	Int16
	Int32
	Int64
	Float32
	Float64
	forms
)

var formWidths = [forms]int{Int8: 1, Int16: 2, Int32: 4, Int64: 8, Float32: 4, Float64: 8}

// FormOf returns the form of a type's values, unless a chunk has one of another length, such as the empty value.
func FormOf(kind types.Kind) Form {
	switch kind {
	case types.Tinyint, types.Boolean:
		return Int8
	case types.Smallint:
		return Int16
	case types.Int, types.Date:
		return Int32
	case types.Bigint, types.Timestamp, types.Time:
		return Int64
	case types.Float:
		return Float32
	case types.Double:
		return Float64
	}
	return Bytes
}

// IsFloat reports whether a form's words are the bits of floating-point numbers.
func (f Form) IsFloat() bool { return f == Float32 || f == Float64 }

// Float returns the number that a word is. REQUIRES: IsFloat.
func (f Form) Float(word int64) float64 { return colcodec.Precision(formWidths[f]).Value(word) }

// word reads a value of the form's width as a signed big-endian integer.
func (f Form) word(value []byte) int64 {
	switch len(value) {
	case 1:
		return int64(int8(value[0]))
	case 2:
		return int64(int16(binary.BigEndian.Uint16(value)))
	case 4:
		return int64(int32(binary.BigEndian.Uint32(value)))
	}
	return int64(binary.BigEndian.Uint64(value))
}

// AppendValue appends the bytes that a word stands for.
func (f Form) AppendValue(dst []byte, word int64) []byte {
	width := formWidths[f]
	return binary.BigEndian.AppendUint64(dst, uint64(word)<<(64-8*width))[:len(dst)+width]
}

func (f Form) appendWords(s *colcodec.Sequencer, dst []byte, words []int64) []byte {
	if f.IsFloat() {
		return s.AppendFloats(dst, words, colcodec.Precision(formWidths[f]))
	}
	return s.AppendInts(dst, words)
}

func (f Form) readWords(in *colcodec.Cursor, words []int64) {
	if f.IsFloat() {
		in.Floats(words, colcodec.Precision(formWidths[f]))
	} else {
		in.Ints(words)
	}
}

// Column is one column of a chunk, with an item for each row. A row without a value has the zero item.
type Column struct {
	Form  Form
	Nulls []bool   // the rows without a value, among them the irregular ones; nil: there are none
	Words []int64  // of the forms from Int8 on: each value's bytes as a signed big-endian integer
	Texts []string // of the form Bytes; the strings stay valid for ever
}

// storedColumn is a column of an open chunk.
type storedColumn struct {
	Column
	id                row.ColumnID
	bytes             []byte
	decoded, rolledUp bool
	nulls             []bool // the memory of Nulls
	rollups           Rollups
}

// list finds the columns up to an id. Most readers need few, and each one's head is a miss of the processor's cache.
func (c *Chunk) list(upTo row.ColumnID) error {
	in := &c.unlisted
	for n := len(c.columns); len(in.Rest) > 0 && !in.Damaged && (n == 0 || c.columns[n-1].id < upTo); n++ {
		c.columns = slices.Grow(c.columns, 1)[:n+1] // with the memory of an earlier chunk's column
		s := &c.columns[n]
		s.id, s.Form, s.bytes = row.ColumnID(in.Count(lastColumn)), Form(in.Byte()), in.Sized()
		s.decoded, s.rolledUp = false, false
		in.Require(s.Form < forms && (n == 0 || c.columns[n-1].id < s.id) && (n+1)*c.Rows <= maxCells)
	}
	if in.Damaged {
		return errChunk
	}
	return nil
}

const lastColumn = 1<<16 - 1

// find returns nil if no plain row has a value in a column.
func (c *Chunk) find(id row.ColumnID) (*storedColumn, error) {
	if err := c.list(id); err != nil {
		return nil, err
	}
	i, found := slices.BinarySearchFunc(c.columns, id, func(s storedColumn, id row.ColumnID) int {
		return int(s.id) - int(id)
	})
	if !found {
		return nil, nil
	}
	return &c.columns[i], nil
}

// Columns returns the columns in which the plain rows have values, ascending. Irregular rows may have others.
func (c *Chunk) Columns() []row.ColumnID {
	_ = c.list(lastColumn) // whoever reads the rows gets the error
	ids := make([]row.ColumnID, len(c.columns))
	for i := range c.columns {
		ids[i] = c.columns[i].id
	}
	return ids
}

// HasOnly reports whether all plain rows have eight bytes in a column, and nothing else but their markers.
func (c *Chunk) HasOnly(id row.ColumnID) bool {
	if c.list(lastColumn) != nil {
		return false
	}
	others := c.columns
	if len(others) > 0 && others[0].id == row.Marker {
		others = others[1:]
	}
	if len(others) != 1 || others[0].id != id || formWidths[others[0].Form] != 8 {
		return false
	}
	_, missing, _, _ := others[0].head(c.Rows)
	return missing == 0
}

// Column decodes a column. It returns nil if no plain row has a value in it.
func (c *Chunk) Column(id row.ColumnID) (*Column, error) {
	s, err := c.find(id)
	if s == nil {
		return nil, err
	}
	return &s.Column, s.decode(c.Rows)
}

// head reads a column up to its values.
func (s *storedColumn) head(rows int) (values colcodec.Cursor, missing int, bitmap, rollups []byte) {
	in := colcodec.Cursor{Rest: s.bytes}
	if missing = in.Count(rows - 1); missing > 0 {
		bitmap = in.Take((rows + 7) / 8)
	}
	rollups = in.Sized()
	return in, missing, bitmap, rollups
}

func (s *storedColumn) decode(rows int) error {
	if s.decoded {
		return nil
	}
	in, missing, bitmap, _ := s.head(rows)
	if s.Nulls = nil; missing > 0 && !in.Damaged {
		s.nulls = resized(s.nulls, rows)
		set := 0
		for i := range s.nulls {
			bit := bitmap[i/8] >> (i % 8) & 1
			s.nulls[i], set = bit != 0, set+int(bit)
		}
		s.Nulls = s.nulls
		in.Require(set == missing)
	}
	switch {
	case in.Damaged, s.Form == Empty:
	case s.Form == Bytes:
		s.Texts = resized(s.Texts, rows)
		readTexts(&in, s.Texts[:rows-missing])
		spread(s.Texts, s.Nulls, rows-missing)
	default:
		s.Words = resized(s.Words, rows)
		s.Form.readWords(&in, s.Words[:rows-missing])
		spread(s.Words, s.Nulls, rows-missing)
	}
	err := finish(&in)
	s.decoded = err == nil
	return err
}

// spread moves the first n items of a list to the rows that have a value.
func spread[T any](list []T, nulls []bool, n int) {
	var zero T
	for i := len(nulls) - 1; i >= n; i-- {
		if nulls[i] {
			list[i] = zero
		} else {
			n--
			list[i] = list[n]
		}
	}
}

func appendTexts(dst []byte, texts []string, full bool) []byte {
	method := colcodec.S2
	if full {
		method = colcodec.Zstd
	}
	w := colcodec.NewWriter(make([]bool, len(texts)), method)
	w.Texts(texts)
	return append(dst, w.Bytes()...)
}

// readTexts reads the rest of a section.
func readTexts(in *colcodec.Cursor, dst []string) {
	r := colcodec.NewReader(in.Take(len(in.Rest)))
	texts := r.Texts()
	if !in.Require(r.Close() == nil && r.Rows == len(dst)) {
		return
	}
	rows := make([]int32, len(dst))
	for i := range rows {
		rows[i] = int32(i)
	}
	texts.Pick(dst, rows)
}
