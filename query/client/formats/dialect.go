package formats

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Dialect is how a file of CSV is written.
type Dialect struct {
	Delimiter byte
	Escape    Escape
	Spaced    bool // a space follows each delimiter
}

const (
	sniffBytes = 128 << 10 // of the sample, to tell the dialect by
	headerRows = 50        // among which the header is looked for
)

// openText finds out what the sample tells about a file of CSV.
func (f *File) openText() error {
	f.end = rowEnd(f.sample[:min(len(f.sample), sniffBytes)])
	f.separatorLine()
	f.dialect = Dialect{Delimiter: f.o.Delimiter, Escape: f.o.Escape}
	if f.Format == TSV && f.dialect.Delimiter == 0 {
		f.dialect.Delimiter = '\t'
	}
	switch f.dialect.Escape {
	case EscapeAuto, EscapeNone, EscapeBackslash, EscapeCqlsh:
	default:
		return fmt.Errorf("%w: escape %q is none of none, backslash, cqlsh", ErrOption, f.dialect.Escape)
	}
	if err := f.sniff(); err != nil {
		return err
	}
	return f.findHeader()
}

// rowEnd tells what ends a row: a line feed, or, in files of old Macs, a carriage return alone. Line feeds are then text.
func rowEnd(text []byte) byte {
	quoted, feeds, returns := false, 0, 0
	for i, c := range text {
		switch {
		case c == '"':
			quoted = !quoted
		case c == '\r' && i+1 < len(text) && text[i+1] == '\n':
			return '\n'
		case c == '\n' && !quoted:
			feeds++
		case c == '\r' && !quoted:
			returns++
		}
	}
	if returns > feeds {
		return '\r'
	}
	return '\n'
}

// separatorLine obeys a first line that tells Excel the delimiter: sep=;
func (f *File) separatorLine() {
	line, after, ok := bytes.Cut(f.sample, []byte{f.end})
	line = bytes.Trim(line, "\r\" ")
	if !ok || len(line) != 5 || !bytes.EqualFold(line[:4], []byte("sep=")) {
		return
	}
	if f.o.Delimiter == 0 {
		f.o.Delimiter = line[4]
	}
	f.sample = after
	f.lines++
}

// sniff chooses the dialect by which most rows of the sample have as many fields as most others, and most names are those of columns.
func (f *File) sniff() error {
	text := f.sample[:min(len(f.sample), sniffBytes)]
	if i := bytes.LastIndexByte(text, f.end); i >= 0 && (len(text) < len(f.sample) || !f.whole) {
		text = text[:i+1]
	}
	delimiters := []byte{f.dialect.Delimiter}
	if f.dialect.Delimiter == 0 {
		delimiters = []byte{',', ';', '\t', '|'}
	}
	escapes := []Escape{f.dialect.Escape}
	if f.dialect.Escape == EscapeAuto {
		escapes = []Escape{EscapeNone}
		if bytes.Contains(text, []byte(`\"`)) {
			escapes = append(escapes, EscapeBackslash)
		}
	}
	best := fit{score: -1}
	for _, escape := range escapes {
		for _, delimiter := range delimiters {
			for _, after := range []bool{false, true} {
				if after && !bytes.Contains(text, []byte{delimiter, ' '}) {
					continue
				}
				if c := f.try(text, Dialect{delimiter, escape, after}); c.score > best.score {
					best = c
				}
			}
		}
	}
	f.dialect = best.Dialect
	f.strict = best.strict
	if f.o.Escape == EscapeAuto {
		return f.judgeBackslashes(text)
	}
	return nil
}

// fit is how well a dialect suits a sample.
type fit struct {
	Dialect
	score  float64
	strict bool
}

func (f *File) try(text []byte, d Dialect) fit {
	r := f.reader(bytes.NewReader(text), d)
	widths := map[int]int{}
	rows, bad, named, plain, needless, fields := 0, 0, 0, 0, 0, 0
	for rec, err := r.Read(); err != io.EOF; rec, err = r.Read() {
		if blank(rec) && rec.Bad == "" {
			continue
		}
		rows++
		if rec.Bad != "" {
			bad++
			continue
		}
		widths[len(rec.Fields)]++
		if rows <= headerRows {
			named = max(named, f.named(rec.Fields))
		}
		for i, quoted := range rec.Quoted {
			switch {
			case !quoted:
				plain++
			case !needsQuotes([]byte(rec.Fields[i]), d.Delimiter):
				needless++
			}
		}
		fields += len(rec.Fields) - 1
	}
	usual, width := 0, 0
	for w, n := range widths {
		if n > usual || n == usual && w > width {
			usual, width = n, w
		}
	}
	c := fit{Dialect: d, strict: plain == 0 && needless > 0 && rows > 1}
	if rows > 0 {
		c.score = float64(usual-bad) / float64(rows)
	}
	if width < 2 {
		c.score /= 2
	}
	c.score += 2 * float64(named)
	if d.Spaced {
		if 5*r.trimmed < 4*fields { // a few texts may begin with a space; where nearly all do, it belongs to the delimiter
			c.score = -1
		}
		c.score += 0.01
	}
	return c
}

// named counts the fields that are names of the table's columns.
func (f *File) named(fields []string) (n int) {
	if f.o.Known == nil {
		return 0
	}
	seen := map[int]bool{}
	for _, name := range fields {
		if c, ok := f.o.Known(name); ok && !seen[c] {
			seen[c] = true
			n++
		}
	}
	return n
}

var (
	cqlshTime   = regexp.MustCompile(`\d\d:\d\d:\d\d\.\d{3}\+0000$`)
	backslashes = regexp.MustCompile(`\\+`)
)

// judgeBackslashes tells cqlsh's files from others: in these, what looks like an escape may be an ordinary text.
func (f *File) judgeBackslashes(text []byte) error {
	if bytes.IndexByte(text, '\\') < 0 {
		return nil
	}
	times, escapes, tabs := f.bare(text)
	if tabs && !times && f.dialect.Escape == EscapeNone {
		return fmt.Errorf("%w: its backslashes may be escapes, as mysql and Postgres write them between tabs: give --escape backslash, or --escape none if they mean what they say", ErrDoubt)
	}
	escaped := f.dialect.Escape == EscapeBackslash
	byCqlsh := bytes.Contains(text, []byte("True")) || bytes.Contains(text, []byte("False"))
	even, quoted := 0, 0
	for _, at := range backslashes.FindAllIndex(text, -1) {
		next := byte(0)
		if at[1] < len(text) {
			next = text[at[1]]
		}
		switch n := at[1] - at[0]; {
		case next == '"' && n&1 == 1:
			quoted++
		case n&1 == 1:
			return nil // cqlsh writes two for each
		default:
			even++
		}
	}
	switch {
	case even == 0:
	case times || escaped && byCqlsh:
		f.dialect.Escape = EscapeCqlsh
	case escaped:
		return fmt.Errorf("%w: it has %s, which is a backslash to most programs and part of an escape to cqlsh: give --escape backslash or --escape cqlsh", ErrDoubt, `\\`)
	case escapes:
		return fmt.Errorf("%w: it has %s, which is the end of a line if cqlsh wrote it: give --escape cqlsh, or --escape none if it means what it says", ErrDoubt, `\\n`)
	}
	return nil
}

// bare looks for what programs write outside quotes: cqlsh's timestamps, what it makes of the ends of lines, and, between tabs, backslashes that all make
// sense as escapes. Others put backslashes there too, but seldom two before an n, nor always one before a letter that is an escape.
func (f *File) bare(text []byte) (times, escapes, tabs bool) {
	d := f.dialect
	d.Escape = EscapeNone
	r := f.reader(bytes.NewReader(text), d)
	plain := d.Delimiter != '\t'
	for rec, err := r.Read(); err == nil; rec, err = r.Read() {
		for i, s := range rec.Fields {
			if rec.Quoted[i] {
				continue
			}
			times = times || isCqlshTime([]byte(s))
			escapes = escapes || strings.Contains(s, `\\n`) || strings.Contains(s, `\\r`)
			if !plain && s != `\N` && strings.IndexByte(s, '\\') >= 0 {
				tabs = true
				plain = !onlyEscapes.MatchString(s)
			}
		}
	}
	return times, escapes, tabs && !plain
}

// onlyEscapes are texts whose backslashes all stand before what an escape has.
var onlyEscapes = regexp.MustCompile(`^(?s:[^\\]|\\[nrtbfv0Z\\])*$`)

// isCqlshTime knows timestamps in cqlsh's own form; nodedb writes six digits behind the point.
func isCqlshTime(s []byte) bool {
	return len(s) == len("2006-01-02 15:04:05.000+0000") && cqlshTime.Match(s)
}

// reader reads CSV of a dialect.
func (f *File) reader(r io.Reader, d Dialect) *CSVReader {
	c := NewCSVReader(r, d.Delimiter)
	c.escape, c.spaced = d.Escape, d.Spaced
	if d.Escape == EscapeAuto {
		c.escape = EscapeNone
	}
	c.lines.line, c.lines.end = f.lines, f.end
	return c
}

// blank says whether a row has nothing in it, not even an empty text.
func blank(rec *Record) bool {
	for i, s := range rec.Fields {
		if rec.Quoted[i] || s != "" && strings.TrimSpace(s) != "" {
			return false
		}
	}
	return true
}

// findHeader finds the row that names the columns: the one with the most names of the table's columns, below titles and comments.
func (f *File) findHeader() error {
	f.Names = f.o.Columns
	if f.o.Header == HeaderNo || f.o.Header == HeaderAuto && len(f.o.Columns) > 0 {
		return nil
	}
	best, at, most := f.bestHeader()
	switch {
	case f.o.Header == HeaderGuess && (best == nil || most == 0 || most < present(best) || slices.Contains(best.Quoted, true)):
		return nil // it would have to be a header with nothing but names, none of them in quotes
	case best == nil:
		return fmt.Errorf("%w: it is empty, and its first row should name the columns", ErrInput)
	case best.Bad != "":
		return fmt.Errorf("%w: its first row, which should name the columns: %s", ErrInput, best.Bad)
	}
	f.skip, f.Header = at, best.Raw
	if len(f.Names) == 0 {
		f.Names = best.Fields
	}
	return nil
}

func (f *File) bestHeader() (best *Record, at, most int) {
	r := f.reader(bytes.NewReader(f.sample), f.dialect)
	firstOnly := f.o.Header == HeaderYes && len(f.o.Columns) > 0
	for n := 1; n <= headerRows; n++ {
		rec, err := r.Read()
		if err != nil {
			break
		}
		if blank(rec) && rec.Bad == "" {
			continue
		}
		names := f.named(rec.Fields)
		if f.o.Known == nil {
			names = filled(rec)
		}
		// Without a table to compare with, a row with names in nearly all fields is a header, even if a later one has more.
		if best == nil || names > most && (f.o.Known != nil || 5*most < 4*names) {
			best, at, most = rec.clone(), n, names
		}
		if firstOnly || f.o.Header == HeaderGuess && present(rec) > 1 { // above a header there are titles at most
			break
		}
	}
	return best, at, most
}

// present counts the fields with anything in them.
func present(rec *Record) (n int) {
	for i, s := range rec.Fields {
		if rec.Quoted[i] || strings.TrimSpace(s) != "" {
			n++
		}
	}
	return n
}

// filled counts the fields with a text that may be a name.
func filled(rec *Record) (n int) {
	for _, s := range rec.Fields {
		if s = strings.TrimSpace(s); s != "" && strings.Trim(s, "0123456789.,-+ ") != "" {
			n++
		}
	}
	return n
}
