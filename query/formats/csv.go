package formats

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxRowBytes bounds one row of text, unless Options.RowBytes does.
const MaxRowBytes = 16 << 20

// Record is one row of the input.
type Record struct {
	Fields     []string // reused by the next Read; the strings may be kept
	Quoted     []bool   // which fields stood in quotes; reused
	Typed      []bool   // of a workbook: see IsTyped; else nil
	Raw        string   // the row as it is, without the end of its line
	Line       int64    // where it begins, from 1
	Bad        string   // why it is no CSV, or empty; then Fields is empty
	AfterBlank bool     // a blank row is before it
	Missing    int      // fields at the end that the row lacks: they were added, empty, and are null
	Aside      Aside    // why it may be no row
}

// reject turns a record into a malformed one.
func (r *Record) reject(reason string) *Record {
	r.Bad, r.Fields, r.Quoted = reason, r.Fields[:0], r.Quoted[:0]
	return r
}

func (r *Record) lastLine() int64 { return r.Line + int64(strings.Count(r.Raw, "\n")) }

// clone copies a record that has to outlive the next Read.
func (r *Record) clone() *Record {
	c := *r
	c.Fields, c.Quoted = slices.Clone(r.Fields), slices.Clone(r.Quoted)
	return &c
}

// CSVReader reads CSV as RFC 4180 has it: fields in double quotes may contain the delimiter, ends of lines, and doubled quotes. Lines may
// end in LF or CRLF; a byte order mark and blank lines are skipped. A malformed row does not end the reading: it is given with its reason.
type CSVReader struct {
	lines      lineReader
	delimiter  byte
	loose      bool   // even a misplacedQuote is an ordinary character
	escape     Escape // what a backslash does
	spaced     bool   // a space after a delimiter is no part of the field
	trimmed    int    // fields that had one
	afterBlank bool
	sheet      bool // the text is sheetReader's
	keepEmpty  bool // an empty line is a row of one field
	record     Record
}

// BeforeWait has a function called whenever the next row may have to be waited for.
func (r *CSVReader) BeforeWait(f func()) { r.lines.beforeRead = f }

// NewCSVReader makes a reader. With a tab as delimiter, quotes inside fields are ordinary characters.
func NewCSVReader(r io.Reader, delimiter byte) *CSVReader {
	return &CSVReader{lines: lineReader{r: r, end: '\n', quote: '"', delimiter: delimiter}, delimiter: delimiter, loose: delimiter == '\t'}
}

// Read gives the next row; io.EOF after the last. The record is reused.
func (r *CSVReader) Read() (*Record, error) {
	for {
		raw, line, bad, err := r.lines.next(r.end)
		if err != nil {
			return nil, err
		}
		if len(raw) == 0 && bad == "" && !r.keepEmpty {
			r.afterBlank = true
			continue
		}
		rec := &r.record
		rec.Raw, rec.Line, rec.Bad = string(raw), line, bad
		rec.Missing, rec.Aside = 0, Aside{}
		rec.Fields, rec.Quoted = rec.Fields[:0], rec.Quoted[:0]
		if bad == "" {
			if rec.Bad = r.fields(); len(rec.Fields) > MaxFields {
				rec.Bad = tooManyFields
			}
			if rec.Bad != "" {
				rec.Fields, rec.Quoted = rec.Fields[:0], rec.Quoted[:0]
			}
		}
		if r.sheet {
			rec.fromSheet()
		}
		rec.AfterBlank, r.afterBlank = r.afterBlank, rec.Bad == "" && blank(rec)
		return rec, nil
	}
}

// end finds the end of the row at the front of b: the index of its LF. open says that b ends inside quotes.
func (r *CSVReader) end(b []byte) (at int, open bool) {
	at = bytes.IndexByte(b, r.lines.end)
	line := b
	if at >= 0 {
		line = b[:at]
	}
	if bytes.IndexByte(line, r.lines.quote) < 0 && (r.escape == EscapeNone || bytes.IndexByte(line, '\\') < 0) &&
		fault.PlainLines.Take() {
		return at, false
	}
	if r.escape != EscapeNone {
		return r.endEscaped(b)
	}
	quoted, start := false, true
	for i := 0; i < len(b); i++ {
		c := b[i]
		switch {
		case quoted:
			// Skip to the next quote; a doubled one leaves and enters again at once.
			next := bytes.IndexByte(b[i:], r.lines.quote)
			if next < 0 {
				return -1, true
			}
			i += next
			quoted = false
			start = i+1 < len(b) && b[i+1] == r.lines.quote
		case c == r.lines.quote && start:
			quoted, start = true, false
		case c == r.lines.end:
			return i, false
		default:
			start = c == r.delimiter || start && r.spaced && c == ' '
		}
	}
	return -1, quoted
}

// fields cuts the row into its fields and says what is wrong with it.
func (r *CSVReader) fields() (bad string) {
	if r.escape != EscapeNone && strings.IndexByte(r.record.Raw, '\\') >= 0 {
		return r.splitEscaped()
	}
	return r.split()
}

func (r *CSVReader) split() (bad string) {
	s := r.record.Raw
	for len(r.record.Fields) <= MaxFields {
		if r.spaced && s != "" && s[0] == ' ' {
			s = strings.TrimLeft(s, " ")
			r.trimmed++
		}
		if s == "" || s[0] != r.lines.quote {
			i := strings.IndexByte(s, r.delimiter)
			field := s
			if i >= 0 {
				field = s[:i]
			}
			if !r.loose && misplacedQuote(field) {
				return "an unquoted field contains a quote"
			}
			r.field(field, false)
			if i < 0 {
				return ""
			}
			s = s[i+1:]
			continue
		}
		n, doubled := closingQuote(s, r.lines.quote)
		if n < 0 {
			return "a quote is never closed"
		}
		field := s[1:n]
		if doubled {
			field = strings.ReplaceAll(field, s[:1]+s[:1], s[:1])
		}
		r.field(field, true)
		if s = s[n+1:]; s == "" {
			return ""
		}
		if s[0] != r.delimiter {
			return "characters follow a closing quote"
		}
		s = s[1:]
	}
	return tooManyFields
}

// misplacedQuote reports whether an unquoted field has a quote that would open a field, or be escaped, in another
// dialect. Any other quote is an ordinary character, as in 5" pipe.
func misplacedQuote(field string) bool {
	before, _, ok := strings.Cut(field, "\"")
	if !ok {
		return false
	}
	before = strings.TrimRight(before, " ")
	return before == "" || strings.IndexByte(",;|\t\\", before[len(before)-1]) >= 0
}

func (r *CSVReader) field(s string, quoted bool) {
	if len(r.record.Fields) > MaxFields {
		return
	}
	r.record.Fields = append(r.record.Fields, s)
	r.record.Quoted = append(r.record.Quoted, quoted)
}

// closingQuote finds the quote that ends the field that begins s, -1 if there is none.
func closingQuote(s string, quote byte) (at int, doubled bool) {
	for i := 1; i < len(s); i++ {
		if s[i] != quote {
			continue
		}
		if i+1 < len(s) && s[i+1] == quote {
			doubled = true
			i++
			continue
		}
		return i, doubled
	}
	return -1, doubled
}

// lineReader cuts the input into rows, each within a limit.
type lineReader struct {
	r           io.Reader
	end         byte // of a row: LF or CR
	buf         []byte
	start, stop int
	lent        []byte // the last row, in buf
	eof         bool
	partial     bool // r is a sample that may end inside a row
	begun       bool
	line        int64  // lines before start
	beforeRead  func() // called when the next row may have to be waited for

	quote, delimiter byte  // of CSV
	nested           bool  // rows end where JSON's brackets say, not with their lines
	skipped          int64 // bytes of rows that were too long
	rowBytes         int   // see Options.RowBytes

	ctx  context.Context // ends the reading and is charged for it; nil for a sample, which is small
	held *reserved
}

// firstBuffer is the size of a lineReader's buffer, until a row requires more.
var firstBuffer = sizes.Vary("formats.firstBuffer", 256<<10, 16)

// longRowBytes is the size from which an unfinished row waits for more than one read.
const longRowBytes = 256 << 10

// next gives the next row without the end of its line, as find sees it: find gives the index of the LF that ends the row at the front, or -1,
// and whether what it saw ends inside quotes. A row that is inside quotes at the end of the input is cut at its first line, and one
// that is too long is skipped; bad says why. The bytes hold until the next call.
func (r *lineReader) next(find func([]byte) (at int, open bool)) (raw []byte, line int64, bad string, err error) {
	buffers.Spoil(r.lent)
	r.lent = nil
	for {
		b := r.buf[r.start:r.stop]
		at, open := find(b)
		switch {
		case at > r.limit() || at < 0 && len(b) > r.limit():
			line = r.line + 1
			return nil, line, r.tooLong(), r.skipLong(find)
		case at >= 0:
			raw, line = r.take(at, at+1)
			return raw, line, "", nil
		case r.eof && len(b) == 0:
			return nil, 0, "", io.EOF
		case r.eof && r.partial && r.line > 0: // a part of the first row is better than no sample at all
			return nil, 0, "", io.EOF
		case r.eof && !open:
			raw, line = r.take(len(bytes.TrimSuffix(b, []byte{'\n'})), len(b)) // Rows that end in CR may have a last LF.
			return raw, line, "", nil
		case r.eof:
			return r.cut(b)
		}
		if err := r.fill(); err != nil {
			return nil, 0, "", err
		}
	}
}

// take consumes a row of n bytes, and skip bytes in all.
func (r *lineReader) take(n, skip int) (raw []byte, line int64) {
	raw = r.buf[r.start : r.start+n : r.start+n]
	r.lent = raw
	line = r.line + 1
	r.line += int64(bytes.Count(r.buf[r.start:r.start+skip], []byte{r.end}))
	r.start += skip
	return bytes.TrimSuffix(raw, []byte{'\r'}), line
}

// cut consumes the first line of a row that has no end.
func (r *lineReader) cut(b []byte) (raw []byte, line int64, bad string, err error) {
	n, skip := len(b), len(b)
	if i := bytes.IndexByte(b, r.end); i >= 0 {
		n, skip = i, i+1
	}
	raw, line = r.take(n, skip)
	return raw, line, "a quote is never closed", nil
}

// fill reads more, making room first.
func (r *lineReader) fill() error {
	if r.start > 0 {
		r.begun = true
		r.stop = copy(r.buf, r.buf[r.start:r.stop])
		r.start = 0
	}
	if r.stop == len(r.buf) {
		size := max(firstBuffer, min(2*len(r.buf), r.limit()+firstBuffer))
		if r.ctx != nil {
			if err := r.reserve(&r.held.buffer, rowCopies*int64(size)); err != nil {
				return err
			}
		}
		grown := make([]byte, size)
		copy(grown, r.buf[:r.stop])
		r.buf = grown
	}
	if r.beforeRead != nil {
		r.beforeRead()
	}
	if r.ctx != nil && r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	// The unfinished row is searched again after each fill. A long one has to double first, or that would be quadratic.
	want := r.stop + 1
	if r.stop >= longRowBytes {
		want = min(2*r.stop, len(r.buf))
	}
	var err error
	for r.stop < want && err == nil {
		var n int
		n, err = r.r.Read(r.buf[r.stop:])
		r.stop += n
	}
	if err == io.EOF {
		r.eof = true
		err = nil
	}
	if !r.begun && r.stop >= 3 {
		r.begun = true
		if bytes.HasPrefix(r.buf[:r.stop], []byte(utf8Mark)) {
			r.start = 3
		}
	}
	return err
}

// flushBytes is how much text the writers of CSV and JSON collect for one write.
var flushBytes = sizes.Vary("formats.flushBytes", 64<<10, 16)

// CSVWriter writes rows as RFC 4180 has them: fields in double quotes where they need to be, lines that end in CRLF unless LF is set.
type CSVWriter struct {
	w         io.Writer
	buf       []byte
	delimiter byte
	LF        bool // lines end in LF
	// Names are those of the columns where there is no header: WriteNullable puts them in quotes in the first rows, which else might pass for one.
	Names *Names
	rows  int
	safe  []*types.Type // see EscapeFormulas
}

// NewCSVWriter makes a writer. Rows are written when they come to 64 KiB, and by Flush.
func NewCSVWriter(w io.Writer, delimiter byte) *CSVWriter {
	return &CSVWriter{w: w, delimiter: delimiter}
}

// Write writes a row. An empty field is written as "" in quotes, so that it differs from null: give nulls by WriteNullable.
func (w *CSVWriter) Write(fields ...string) error {
	for i, f := range fields {
		if i > 0 {
			w.buf = append(w.buf, w.delimiter)
		}
		if !w.appendSafe(i, []byte(f), true) {
			w.buf = AppendCSVField(w.buf, []byte(f), w.delimiter)
		}
	}
	return w.endRow()
}

// WriteNullable writes a row of which nil fields are null, written as null says.
func (w *CSVWriter) WriteNullable(fields [][]byte, null string) error {
	for i, f := range fields {
		if i > 0 {
			w.buf = append(w.buf, w.delimiter)
		}
		switch {
		case f == nil:
			w.buf = append(w.buf, null...)
		case w.appendSafe(i, f, false):
		case string(f) == null || isSpecial(f) || isFootnote(fields, i) || w.Names != nil && w.rows < headerRows && w.isName(f):
			w.buf = appendQuoted(w.buf, f)
		default:
			w.buf = AppendCSVField(w.buf, f, w.delimiter)
		}
	}
	return w.endRow()
}

// isFootnote reports whether a field is the only value of its row, and begins as a footnote does.
func isFootnote(fields [][]byte, i int) bool {
	filled := func(f []byte) bool { return f != nil }
	return !slices.ContainsFunc(fields[:i], filled) && !slices.ContainsFunc(fields[i+1:], filled) && footnoteMark.Match(fields[i])
}

func (w *CSVWriter) isName(f []byte) bool {
	_, ok := w.Names.Find(string(f))
	return ok
}

func (w *CSVWriter) endRow() error {
	w.rows++
	if !w.LF {
		w.buf = append(w.buf, '\r')
	}
	w.buf = append(w.buf, '\n')
	if len(w.buf) < flushBytes {
		return nil
	}
	return w.Flush()
}

// Flush writes what is left.
func (w *CSVWriter) Flush() error {
	_, err := w.w.Write(w.buf)
	w.buf = w.buf[:0]
	return err
}

// AppendCSVField appends one field, in quotes if it is empty or contains the delimiter, a quote, the end of a line, or blanks at its ends.
func AppendCSVField(dst, f []byte, delimiter byte) []byte {
	if !needsQuotes(f, delimiter) {
		return append(dst, f...)
	}
	return appendQuoted(dst, f)
}

func needsQuotes(f []byte, delimiter byte) bool {
	return len(f) == 0 || bytes.IndexByte(f, delimiter) >= 0 || bytes.ContainsAny(f, "\"\r\n") || f[0] == ' ' || f[len(f)-1] == ' '
}

// isSpecial says whether a text means something to this package outside quotes: null, totals, a line between header and rows, an escape, a single quote.
func isSpecial(f []byte) bool {
	if len(f) > 0 && f[0] == '\'' {
		return true
	}
	if f == nil || len(f) > 24 {
		return bytes.IndexByte(f, '\\') >= 0 || isCqlshTime(f)
	}
	return textNulls[string(f)] || bytes.IndexByte(f, '\\') >= 0 || totals[strings.ToLower(strings.Trim(string(f), " :"))] || len(bytes.Trim(f, "-=–— \t\u00a0")) == 0
}

func appendQuoted(dst, f []byte) []byte {
	dst = append(dst, '"')
	for _, c := range f {
		if c == '"' {
			dst = append(dst, '"')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}
