package formats

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Dialect is how a file of CSV is written.
type Dialect struct {
	Delimiter byte
	Escape    Escape
	Spaced    bool // a space follows each delimiter
	Quote     byte // around fields; 0 is the double quote
}

// sniffBytes of the sample tell the dialect.
var sniffBytes = SampleBytes / 8

// openText finds out what the sample tells about a file of CSV.
func (f *File) openText() error {
	if f.o.Rejects != nil && f.openRejects() {
		return nil
	}
	if err := f.growSample(MaxRowBytes, hasTwoRows); err != nil {
		return err
	}
	firstLine := max(0, bytes.IndexAny(f.sample, "\r\n"))
	f.end = rowEnd(f.sample[:min(len(f.sample), firstLine+sniffBytes)])
	f.separatorLine()
	f.dialect = Dialect{Delimiter: f.o.Delimiter, Escape: f.o.Escape}
	if f.Format == TSV && f.dialect.Delimiter == 0 {
		f.dialect.Delimiter = '\t'
	}
	switch f.dialect.Escape {
	case EscapeAuto, EscapeNone, EscapeBackslash, EscapeCqlsh:
	default:
		return fmt.Errorf("%w: unknown escape %q: expected none, backslash or cqlsh", ErrOption, f.dialect.Escape)
	}
	if err := f.sniff(); err != nil {
		return err
	}
	return f.findHeader()
}

// growSample doubles the sample until it has the rows that name the fields, or reaches a limit. The short sample of a
// pipe that has paused stays as it is.
func (f *File) growSample(limit int, suffices func(sample []byte) bool) error {
	for !f.whole && len(f.sample) >= SampleBytes/4 && len(f.sample) < limit && !suffices(f.sample) {
		size := min(2*len(f.sample), limit)
		need := max(f.held.sample, rowCopies*int64(size))
		if err := budget.From(f.o.Context).Charge(need - f.held.sample); err != nil {
			return fmt.Errorf("reading its first rows: %w", err)
		}
		f.held.sample = need
		more, err := io.ReadAll(io.LimitReader(f.rest, int64(size-len(f.sample))))
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInput, err)
		}
		f.sample = slices.Concat(f.sample, more)
		f.whole = len(f.sample) < size
	}
	return nil
}

// hasTwoRows reports whether two rows end in a text whose dialect is not known yet. Many lines count as rows too: they
// more likely follow a stray quote than belong to one field.
func hasTwoRows(text []byte) bool {
	const manyLines = 1000
	rows, lines, quoted, last := 0, 0, false, byte('\n')
	for _, c := range text {
		switch {
		case c == '"':
			quoted = !quoted && strings.IndexByte(",;|\t\r\n\"", last) >= 0
		case c != '\n' && c != '\r' || last == '\n' || last == '\r':
		case quoted:
			lines++
		default:
			rows++
		}
		if last = c; rows == 2 || rows == 1 && lines > manyLines {
			return true
		}
	}
	return false
}

// rowEnd tells what ends a row: a line feed, or, in files of old Macs, a carriage return alone. Line feeds are then text.
func rowEnd(text []byte) byte {
	quoted, feeds, returns := false, 0, 0
	for i, c := range text {
		switch {
		case c == '"':
			quoted = !quoted
		case c == '\r' && i+1 < len(text) && text[i+1] == '\n' && returns == 0:
			return '\n'
		case c == '\n' && !quoted:
			feeds++
		case c == '\r' && !quoted && (i+1 == len(text) || text[i+1] != '\n'):
			returns++
		}
	}
	if returns > feeds || returns > 0 && feeds == 1 && text[len(text)-1] == '\n' {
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
	best, rival, crowded := fit{score: -1}, fit{}, false
	for _, escape := range escapes {
		if best.flawless { // The rows are valid as they stand.
			break
		}
		for _, delimiter := range delimiters {
			for _, after := range []bool{false, true} {
				if after && (f.o.KeepSpaces || !bytes.Contains(text, []byte{delimiter, ' '})) {
					continue
				}
				c := f.try(text, Dialect{delimiter, escape, after, f.o.Quote})
				if crowded = crowded || c.crowded; c.score > best.score {
					best = c
				} else if c.flawless && c.score == best.score && delimiter != best.Delimiter {
					rival = c
				}
			}
		}
	}
	if crowded && !best.divided {
		return fmt.Errorf("%w: at its beginning, %s: check the line endings, or pass --delimiter", ErrInput, tooManyFields)
	}
	if f.o.Known == nil && rival.flawless && rival.score == best.score {
		return &Doubt{"two delimiters divide all its rows alike", []Choice{delimiterChoice(best), delimiterChoice(rival)}}
	}
	if best.Spaced {
		f.note("the spaces after each delimiter are dropped; --keep-spaces keeps them")
	}
	best, err := f.trySingleQuotes(text, best)
	if err == nil {
		err = f.checkOneColumn(text, best)
	}
	f.dialect, f.strict = best.Dialect, best.strict
	if err != nil || f.o.Escape != EscapeAuto {
		return err
	}
	return f.judgeBackslashes()
}

// otherDelimiters are not detected, because texts have them too.
var otherDelimiters = []string{" ", "::", ":", "^", "~", "\x01", "\x1f", ",", ";", "|"}

func delimiterChoice(c fit) Choice {
	return Choice{"delimiter", strings.Replace(string(c.Delimiter), "\t", "tab", 1), "that separates the fields"}
}

// checkOneColumn doubts that a file has one column if another delimiter divides all its lines alike. It doubts that a
// file has several if it is a name above numbers with commas.
func (f *File) checkOneColumn(text []byte, best fit) error {
	lines := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	named := len(f.o.Columns) > 0 || f.o.Known != nil && (f.o.Header != HeaderAuto || best.named > 0)
	if named || f.o.Delimiter != 0 || f.o.Format == TSV || len(lines) < 2 || best.plain == 0 || kindOf(lines[0]).isValue() {
		return nil
	}
	whole := Choice{"delimiter", "tab", "the file has one column"}
	if best.divided {
		if strings.Contains(lines[0], ",") || slices.ContainsFunc(lines[1:], func(line string) bool { return kindOf(line) == kindWord }) {
			return nil
		}
		return &Doubt{"the commas below line 1 may belong to numbers", []Choice{whole, delimiterChoice(best)}}
	}
	for _, delimiter := range otherDelimiters {
		width := func(line string) int {
			if delimiter == " " {
				return len(strings.Fields(line))
			}
			return 1 + strings.Count(line, delimiter)
		}
		n := width(lines[0])
		if n < 2 || slices.ContainsFunc(lines, func(line string) bool { return width(line) != n }) {
			continue
		}
		question := fmt.Sprintf("the delimiter is unknown, but %q divides each line into %d fields", delimiter, n)
		if len(delimiter) > 1 {
			return &Doubt{question + " (--delimiter takes one character, so replace it in the file)", []Choice{whole}}
		}
		return &Doubt{question, []Choice{{"delimiter", delimiter, "it separates the fields"}, whole}}
	}
	return nil
}

// trySingleQuotes prefers single quotes where no field is in double quotes, and they either make the rows more alike or
// enclose every field. If they only enclose a value of nearly every row, they may as well belong to those values.
func (f *File) trySingleQuotes(text []byte, double fit) (fit, error) {
	if f.o.Quote != 0 || double.quoted > 0 || bytes.IndexByte(text, '\'') < 0 {
		return double, nil
	}
	d := double.Dialect
	d.Quote = '\''
	switch single := f.try(text, d); {
	case single.quoted == 0 || single.bad > double.bad || single.score < double.score:
	case single.score > double.score || single.strict:
		f.note(`fields are in single quotes; --quote '"' keeps these as part of the values`)
		return single, nil
	case single.quoted >= max(2, single.rows-1):
		return double, &Doubt{"its values have single quotes around them",
			[]Choice{{"quote", "'", "these enclose the fields"}, {"quote", `"`, "they belong to the values"}}}
	}
	return double, nil
}

// fit is how well a dialect suits a sample.
type fit struct {
	Dialect
	tally
	score    float64
	strict   bool
	divided  bool // some row has several fields
	flawless bool // all rows are well-formed, and have the same number of fields, several
	crowded  bool // the first row has more than MaxFields
}

// tally counts what a dialect makes of a sample.
type tally struct {
	widths                  map[int]int // rows by their number of fields
	rows, bad, named        int
	plain, quoted, needless int // fields: without quotes, with them, and with them for no reason
	delimiters              int // between fields

	before int     // fields of the row before
	titles int     // rows of one field at the top, or next to a blank line
	titled bool    // the row before is one of them
	steady float64 // rows of several fields; those count less that are not as wide as the row before
}

func (t *tally) add(rec *Record, delimiter byte) {
	width := len(rec.Fields)
	t.widths[width]++
	t.delimiters += width - 1
	for i, quoted := range rec.Quoted {
		if !quoted {
			t.plain++
			continue
		}
		t.quoted++
		if !needsQuotes([]byte(rec.Fields[i]), delimiter) {
			t.needless++
		}
	}
	if rec.AfterBlank && t.before == 1 && !t.titled {
		t.titles++
	}
	t.titled = width == 1 && (t.rows == 1 || rec.AfterBlank)
	switch {
	case t.titled:
		t.titles++
	case width > 1 && (width == t.before || t.before <= 1 && t.titles > 0 || rec.AfterBlank):
		t.steady++
	case width > 1:
		t.steady += 0.6
	}
	t.before = width
}

// score is highest where the rows have the same number of fields, several, and one row has the names of the columns.
func (t *tally) score() (score float64) {
	usual, width := 0, 0
	for w, n := range t.widths {
		if n > usual || n == usual && w > width {
			usual, width = n, w
		}
	}
	if t.rows > 0 {
		score = float64(usual-t.bad) / float64(t.rows)
	}
	if width < 2 {
		score /= 2
	}
	// Several tables, or rows of many lengths, have no usual width. They still aren't one column.
	if steady := t.steady / float64(max(t.rows-t.titles, 2)); steady > 0.55 {
		score += steady / 2
	}
	// A few long rows without a flaw outweigh the many lines that another delimiter makes of their quoted texts.
	if width > 1 && usual == t.rows {
		score += 0.5
	}
	return score + 2*float64(t.named)
}

func (f *File) try(text []byte, d Dialect) fit {
	r := f.sampleReader(d)
	t, c := tally{widths: map[int]int{}}, fit{Dialect: d}
	var top *Record // the likely header: the first row with the most names, or else with the most fields
	for rec := range r.rowsBegunIn(text) {
		if blank(rec) && rec.Bad == "" {
			continue
		}
		t.rows++
		if rec.Bad != "" {
			t.bad++
			c.crowded = c.crowded || t.rows == 1 && rec.Bad == tooManyFields
			continue
		}
		if t.add(rec, d.Delimiter); t.rows > headerRows {
			continue
		}
		if n := f.named(rec.Fields); top == nil || n > t.named || t.named == 0 && len(rec.Fields) > len(top.Fields) {
			top, t.named = rec.clone(), n
		}
	}
	c.score, c.tally, c.divided = t.score(), t, t.delimiters > 0
	c.flawless = c.divided && t.rows > 1 && t.bad == 0 && len(t.widths) == 1
	c.strict = t.plain == 0 && t.needless > 0 && t.rows > 1
	if t.named > 0 && t.widths[t.named] == t.rows {
		c.score += 1.5 // The file is valid for the table as it stands, even with one column.
	}
	if !d.Spaced || top == nil {
		return c
	}
	// The header decides whether spaces belong to the delimiter. Without a header, nearly all fields must have one.
	// Below a header without spaces, they are dropped only if that makes more rows valid.
	spaces := strings.Count(top.Raw, string([]byte{d.Delimiter, ' '}))
	switch mostly := 5*r.trimmed >= 4*t.delimiters; {
	case spaces > 0 && (mostly || t.named > 1 && spaces >= len(top.Fields)-1 && !slices.Contains(top.Quoted, true)):
		c.score += 0.01
	case !mostly:
		c.score = -1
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

// reader reads CSV of a dialect.
func (f *File) reader(r io.Reader, d Dialect) *CSVReader {
	c := NewCSVReader(r, d.Delimiter)
	c.escape, c.spaced = d.Escape, d.Spaced
	c.sheet = f.isSheet()
	if d.Escape == EscapeAuto {
		c.escape = EscapeNone
	}
	if d.Quote == '\'' {
		c.lines.quote, c.loose = d.Quote, true // apostrophes are common inside fields
	}
	c.lines.line, c.lines.end = f.lines, f.end
	return c
}

// sampleReader reads the sample's complete rows. The row that the sample ends in is no evidence: it lacks fields, and
// the lines of its quoted text would pass for rows, titles and headers.
func (f *File) sampleReader(d Dialect) *CSVReader {
	r := f.reader(bytes.NewReader(f.sample), d)
	r.lines.partial = !f.whole
	return r
}

// rowsBegunIn yields the rows that begin in a prefix of the reader's text. The last row may end beyond the prefix.
func (r *CSVReader) rowsBegunIn(prefix []byte) iter.Seq[*Record] {
	end := []byte{r.lines.end}
	last := r.lines.line + int64(bytes.Count(bytes.TrimSuffix(prefix, end), end))
	return func(yield func(*Record) bool) {
		for r.lines.line <= last {
			if rec, err := r.Read(); err != nil || !yield(rec) {
				return
			}
		}
	}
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

// present counts the fields with anything in them.
func present(rec *Record) (n int) {
	for i, s := range rec.Fields {
		if rec.Quoted[i] || strings.TrimSpace(s) != "" {
			n++
		}
	}
	return n
}
