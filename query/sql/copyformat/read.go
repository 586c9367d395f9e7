package copyformat

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// MaxRow bounds the bytes of one row of COPY FROM, as they are sent.
const MaxRow = 64 << 20

// bufferBytes is how much of the stream is read at a time.
var bufferBytes = sizes.Vary("copyformat.bufferBytes", 64<<10, 16)

// endMarker is the line that ends the data in the text and CSV formats.
const endMarker = `\.`

func malformed(format string, args ...any) error { return sqlstate.Errorf("22P04", format, args...) }

var errLongRow = sqlstate.Errorf("54000", "a row of COPY may have at most %d MiB", MaxRow>>20)

// Reader splits a stream into rows. It holds one row at a time.
type Reader struct {
	// Line is the number of the line on which the last row began, from 1. In the binary format, it counts rows.
	Line int64

	o        *Options
	in       *bufio.Reader
	reserve  func(bytes int) error
	begun    bool
	newlines int64 // inside the last row
	ending   string
	row      []byte
	fields   [][]byte
}

// NewReader returns a reader that calls reserve before it allocates more memory.
func NewReader(o *Options, in io.Reader, reserve func(bytes int) error) *Reader {
	return &Reader{o: o, in: bufio.NewReaderSize(in, bufferBytes), reserve: reserve}
}

// Next returns a field for each column, nil for NULL, or io.EOF after the last row. They are valid until the next call.
func (r *Reader) Next() ([][]byte, error) {
	buffers.Spoil(slices.Clip(r.row))
	if !r.begun {
		r.begun = true
		if err := r.header(); err != nil {
			return nil, err
		}
	}
	if r.o.Binary {
		return r.binaryRow()
	}
	if err := r.readLine(); err != nil {
		return nil, err
	}
	if err := r.split(true); err != nil {
		return nil, err
	}
	if n := len(r.fields); n < len(r.o.Columns) {
		return nil, malformed("missing data for column %q", r.o.Columns[n])
	}
	return r.fields, nil
}

// grow makes room for so many more bytes of the row.
func (r *Reader) grow(more int) error {
	size := len(r.row) + more
	if size <= cap(r.row) && r.row != nil {
		return nil
	}
	if size > MaxRow {
		return errLongRow
	}
	size = min(max(size, 2*cap(r.row), 256), MaxRow)
	if err := r.reserve(size - cap(r.row)); err != nil {
		return err
	}
	r.row = append(make([]byte, 0, size), r.row...)
	return nil
}

func (r *Reader) header() error {
	if r.o.Binary {
		return r.binaryHeader()
	}
	if !r.o.header {
		return nil
	}
	if err := r.readLine(); err != nil || !r.o.matchHeader {
		return err
	}
	if err := r.split(false); err != nil {
		return err
	}
	if !slices.EqualFunc(r.fields, r.o.Columns, func(f []byte, name string) bool { return string(f) == name }) {
		return malformed("the header line does not match the columns %s", strings.Join(r.o.Columns, ", "))
	}
	return nil
}

// readLine reads up to a line ending that is neither quoted nor escaped.
func (r *Reader) readLine() error {
	r.Line, r.newlines, r.row = r.Line+1+r.newlines, 0, r.row[:0]
	var state lineState
	for {
		if _, err := r.in.Peek(1); errors.Is(err, io.EOF) && len(r.row) > 0 {
			break
		} else if err != nil {
			return err
		}
		chunk, _ := r.in.Peek(r.in.Buffered()) // these bytes are there
		n := r.scanLine(chunk, &state)
		if err := r.grow(n); err != nil {
			return err
		}
		r.row = append(r.row, chunk[:n]...)
		_, _ = r.in.Discard(n) // as above
		if n < len(chunk) {
			if err := r.endLine(); err != nil {
				return err
			}
			break
		}
	}
	if string(r.row) == endMarker {
		return r.drain()
	}
	return nil
}

// lineState says whether the next byte is in quotes, and whether it follows an escape character.
type lineState struct{ quoted, escaped bool }

// scanLine returns how many bytes of a chunk belong to the line.
func (r *Reader) scanLine(chunk []byte, s *lineState) int {
	o := r.o
	if n, ok := r.plainLine(chunk, *s); ok && fault.CopyLines.Take() {
		return n
	}
	for i, c := range chunk {
		escaped := s.escaped
		s.escaped = false
		switch {
		case c == '\n' || c == '\r':
			if !s.quoted && !escaped {
				return i
			}
			if c == '\n' {
				r.newlines++
			}
		case escaped:
		case !o.csv:
			s.escaped = c == '\\'
		case c == o.quote:
			s.quoted = !s.quoted
		default:
			s.escaped = s.quoted && c == o.escape
		}
	}
	return len(chunk)
}

// plainLine is a shortcut of scanLine, for a line that ends in the chunk and has no quote or escape.
func (r *Reader) plainLine(chunk []byte, s lineState) (n int, ok bool) {
	if s != (lineState{}) || r.ending != "\n" {
		return 0, false
	}
	special := byte('\\')
	if r.o.csv {
		special = r.o.quote
	}
	n = bytes.IndexByte(chunk, '\n')
	return n, n >= 0 && bytes.IndexByte(chunk[:n], special) < 0 && bytes.IndexByte(chunk[:n], '\r') < 0
}

// endLine reads a line ending. All of a file must be alike, or one of them was meant as data.
func (r *Reader) endLine() error {
	ending := "\n"
	if c, _ := r.in.ReadByte(); c == '\r' { // scanLine has seen the byte
		next, err := r.in.Peek(1)
		if ending = "\r"; err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if len(next) > 0 && next[0] == '\n' {
			ending = "\r\n"
			_, _ = r.in.Discard(1) // it was peeked at
		}
	}
	if r.ending == "" {
		r.ending = ending
	}
	if ending != r.ending && string(r.row) != endMarker {
		return malformed("the line ends with %q, but earlier lines end with %q; quote or escape line breaks in data", ending, r.ending)
	}
	return nil
}

// drain reads the rest of the stream after the end marker. PostgreSQL ignores rows there; that would lose them silently.
func (r *Reader) drain() error {
	for {
		c, err := r.in.ReadByte()
		if err != nil {
			return err
		}
		if c != '\n' && c != '\r' {
			return malformed("received data after the end-of-data marker")
		}
	}
}

// split decodes the line's fields in place.
func (r *Reader) split(isRow bool) (err error) {
	r.fields = r.fields[:0]
	mayBePlain := fault.CopyLines.Allowed()
	for rest, more := r.row, true; more; {
		i := len(r.fields)
		if i == len(r.o.Columns) {
			return malformed("extra data after last expected column")
		}
		var field []byte
		var null bool
		var n int
		if r.o.csv {
			var quoted bool
			if field, n, quoted, err = r.o.csvField(rest, mayBePlain); err != nil {
				return err
			}
			null = string(field) == r.o.null && (quoted && r.o.forceNull[i] || !quoted && !r.o.forceNotNull[i])
		} else {
			field, n, null = r.o.textField(rest, mayBePlain)
		}
		if null && isRow {
			field = nil
		}
		r.fields = append(r.fields, field)
		if more = n < len(rest); more {
			rest = rest[n+1:]
		}
	}
	return nil
}

// csvField decodes the first field of a line, and returns its length there.
func (o *Options) csvField(line []byte, mayBePlain bool) (field []byte, n int, quoted bool, err error) {
	if n = bytes.IndexByte(line, o.delimiter); n < 0 {
		n = len(line)
	}
	if bytes.IndexByte(line[:n], o.quote) < 0 && mayBePlain {
		return line[:n], n, false, nil
	}
	field, n = line[:0], 0
	inside := false
	for ; n < len(line) && (inside || line[n] != o.delimiter); n++ {
		switch c := line[n]; {
		case inside && c == o.escape && n+1 < len(line) && (line[n+1] == o.escape || line[n+1] == o.quote):
			n++
			field = append(field, line[n])
		case c == o.quote:
			inside, quoted = !inside, true
		default:
			field = append(field, c)
		}
	}
	if inside {
		return nil, 0, false, malformed("unterminated CSV quoted field")
	}
	return field, n, quoted, nil
}

// textField decodes the first field of a line, and returns its length there.
func (o *Options) textField(line []byte, mayBePlain bool) (field []byte, n int, null bool) {
	plain := mayBePlain
	for ; n < len(line) && line[n] != o.delimiter; n++ {
		if line[n] == '\\' && n+1 < len(line) {
			n, plain = n+1, false
		}
	}
	raw := line[:n]
	if null = string(raw) == o.null; null || plain {
		return raw, n, null
	}
	field = raw[:0]
	for i := 0; i < len(raw); i++ {
		c := raw[i]
		if c == '\\' && i+1 < len(raw) {
			var length int
			c, length = unescape(raw[i+1:])
			i += length
		}
		field = append(field, c)
	}
	return field, n, false
}

// unescape decodes what follows a backslash, and returns its length.
func unescape(s []byte) (c byte, length int) {
	number := func(from, base int) (value byte, end int) {
		for end = from; end < min(3, len(s)); end++ {
			digit := strings.IndexByte("0123456789abcdef"[:base], s[end]|0x20)
			if digit < 0 || s[end] < '0' {
				break
			}
			value = value*byte(base) + byte(digit)
		}
		return value, end
	}
	if value, end := number(0, 8); end > 0 {
		return value, end
	}
	if value, end := number(1, 16); s[0] == 'x' && end > 1 {
		return value, end
	}
	if i := strings.IndexByte(escapeLetters, s[0]); i >= 0 {
		return controls[i], 1
	}
	return s[0], 1
}

// take appends n bytes of the stream to the row, and returns them.
func (r *Reader) take(n int) ([]byte, error) {
	if err := r.grow(n); err != nil {
		return nil, err
	}
	from := len(r.row)
	r.row = r.row[:from+n]
	_, err := io.ReadFull(r.in, r.row[from:])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = malformed("unexpected end of COPY data")
	}
	return r.row[from:], err
}

func (r *Reader) binaryHeader() error {
	head, err := r.take(len(signature) + 8)
	if err != nil {
		return err
	}
	if string(head[:len(signature)]) != signature {
		return malformed("COPY file signature not recognized")
	}
	if flags := binary.BigEndian.Uint32(head[len(signature):]); flags>>16 != 0 {
		return malformed("unrecognized critical flags in COPY file header")
	}
	_, err = r.take(int(min(binary.BigEndian.Uint32(head[len(signature)+4:]), MaxRow)))
	return err
}

func (r *Reader) binaryRow() ([][]byte, error) {
	r.Line, r.row, r.fields = r.Line+1, r.row[:0], r.fields[:0]
	if _, err := r.in.Peek(1); err != nil { // the trailer is optional
		return nil, err
	}
	head, err := r.take(2)
	if err != nil {
		return nil, err
	}
	switch n := int(int16(binary.BigEndian.Uint16(head))); {
	case n == -1:
		return nil, r.drain()
	case n != len(r.o.Columns):
		return nil, malformed("row field count is %d, expected %d", n, len(r.o.Columns))
	}
	for range r.o.Columns {
		if head, err = r.take(4); err != nil {
			return nil, err
		}
		var field []byte
		if n := int32(binary.BigEndian.Uint32(head)); n < -1 {
			return nil, malformed("invalid field size")
		} else if n >= 0 {
			if field, err = r.take(int(min(n, MaxRow))); err != nil {
				return nil, err
			}
		}
		r.fields = append(r.fields, field)
	}
	return r.fields, nil
}
