package formats

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	headerRows = 50 // among which the header is looked for
	belowRows  = 5  // below a possible header, that it is compared with
)

// findHeader finds the row that names the columns, and then the end of its table. Every line that is left out is in a
// note, and a line that looks like data is never left out on a guess: that is a Doubt.
func (f *File) findHeader() error {
	f.Names = f.o.Columns
	if f.o.LastLine > 0 {
		f.last = f.o.LastLine
	}
	if f.o.Header == HeaderNo || f.o.Header == HeaderAuto && len(f.o.Columns) > 0 {
		return nil
	}
	top := f.topRows()
	at, err := f.chooseHeader(top)
	if at < 0 || err != nil {
		return err
	}
	if f.isHeaderless(top, at) {
		return f.beginWithData(top, at)
	}
	header := top[at]
	if header.Bad != "" {
		return fmt.Errorf("%w: invalid header in line %d: %s", ErrInput, header.Line, header.Bad)
	}
	f.skip, f.Header, f.header = max(header.Line, f.o.HeaderEnd), header.Raw, header
	if len(f.Names) == 0 {
		f.Names = header.Fields
	}
	switch {
	case at > 0:
		f.note("line %d is the header: %s; skipped above it: %s; --header LINE selects another line",
			header.Line, clip(header.Raw), describeRows(top[:at]))
	case f.o.Known == nil && f.o.HeaderLine == 0 && !f.unloaded:
		f.note("line %d is the header: %s; --header none reads it as data", header.Line, clip(header.Raw))
	}
	f.joinHeader(top, at)
	f.addRowNames(top, at)
	f.countNames()
	rows := slices.DeleteFunc(slices.Clone(top), func(row *shape) bool { return row.Line <= f.skip })
	if len(rows) > 1 && f.o.HeaderLine == 0 && !f.unloaded && hasUnits(rows[0], rows[1]) {
		f.unitsLine = rows[0].Line
	}
	if f.o.Header == HeaderAuto && f.o.HeaderLine == 0 && !f.unloaded && len(rows) > 0 && couldBeData(header, rows) {
		f.HeaderDoubt = headerDoubt(header, nil)
	}
	f.quotesTexts = f.sheet == nil && !slices.Contains(header.Quoted, false) && quotesTexts(rows)
	if err := f.findEnd(header); err != nil {
		return err
	}
	f.allowShortRows()
	return nil
}

// couldBeData reports whether a header has only words, and none of them above a value.
func couldBeData(header *shape, rows []*shape) bool {
	labels := func(row *shape) bool { return header.wordsAbove(row) > 0 }
	return header.fits(rows) && !slices.ContainsFunc(header.kinds, kind.isValue) && !slices.ContainsFunc(rows, labels)
}

// countNames counts the fields of the header, and those at its end that have no name.
func (f *File) countNames() {
	f.width = len(f.Names)
	for f.unnamed < f.width-1 && strings.TrimSpace(f.Names[f.width-1-f.unnamed]) == "" {
		f.unnamed++
	}
}

// quotesTexts reports whether some fields are in quotes, and no word is without them.
func quotesTexts(rows []*shape) (quoted bool) {
	for _, row := range rows {
		if row.count(func(i int) bool { return row.kinds[i] == kindWord && !row.Quoted[i] }) > 0 {
			return false
		}
		quoted = quoted || slices.Contains(row.Quoted, true)
	}
	return quoted
}

// hasRowNames recognizes R's write.table: every row has one field more than the header, and begins with a name of its
// own. R puts the header and those names in quotes.
func hasRowNames(top []*shape, at int) bool {
	header, rows := top[at], top[at+1:]
	if len(rows) < 2 || slices.Contains(header.Quoted, false) {
		return false
	}
	seen, filled := map[string]bool{}, false
	for _, row := range rows {
		if len(row.Fields) != len(header.Fields)+1 || !row.Quoted[0] || seen[row.Fields[0]] {
			return false
		}
		seen[row.Fields[0]], filled = true, filled || row.used == len(row.Fields)
	}
	return filled
}

// addRowNames adds a column for row names. An existing table has to have that column, from a file like this one.
func (f *File) addRowNames(top []*shape, at int) {
	if len(f.o.Columns) > 0 || !hasRowNames(top, at) || f.o.Known != nil && f.named(positionalNames(1)) == 0 {
		return
	}
	f.Names = slices.Concat(positionalNames(1), f.Names)
	f.note("the rows have one field more than the header, so their first field is read as a row name, as R writes it, "+
		"into %s; --header %d with --columns names all fields", f.Names[0], top[at].Line)
}

// topRows returns the first rows that aren't blank, from the header's line on if that is given.
func (f *File) topRows() (top []*shape) {
	r := f.sampleReader(f.dialect)
	for len(top) < headerRows+belowRows {
		rec, err := r.Read()
		if err != nil {
			break
		}
		spaces := f.sheet != nil && !f.unloaded && strings.TrimSpace(strings.Join(rec.Fields, "")) == ""
		if rec.Line >= f.o.HeaderLine && (rec.Bad != "" || !blank(rec) && !spaces) {
			top = append(top, shapeOf(rec))
		}
	}
	return top
}

// chooseHeader returns the index of the header, or -1 if there is none.
func (f *File) chooseHeader(top []*shape) (int, error) {
	switch {
	case f.o.HeaderLine > 0 && (len(top) == 0 || top[0].Line != f.o.HeaderLine):
		return 0, fmt.Errorf("%w: --header %d: no row starts on that line within the first MiB of the file",
			ErrOption, f.o.HeaderLine)
	case f.o.Header == HeaderGuess:
		return f.headerOfNames(top), nil
	case len(top) == 0:
		return 0, fmt.Errorf("%w: the file is empty; expected a header row with the column names", ErrInput)
	case f.o.HeaderLine > 0 || len(f.o.Columns) > 0 || f.unloaded:
		return 0, nil
	case f.o.Known != nil:
		return f.headerByNames(top)
	}
	return headerByShape(top)
}

// headerOfNames accepts only a row with nothing but names of columns, none in quotes, and only titles above it.
func (f *File) headerOfNames(top []*shape) int {
	for i, row := range top[:min(len(top), headerRows)] {
		names, fields := f.named(row.Fields), present(row.Record)
		if names > 0 && names == fields && !slices.Contains(row.Quoted, true) && (i == 0 || fields > 1) {
			return i
		}
		if fields > 1 || i+1 < len(top) && len(row.Fields) == len(top[i+1].Fields) && row.resembles(top[i+1]) {
			break
		}
	}
	return -1
}

// headerByNames chooses the row with the most names of the table's columns.
func (f *File) headerByNames(top []*shape) (int, error) {
	at, most := 0, 0
	for i, row := range top[:min(len(top), headerRows)] {
		if names := f.named(row.Fields); names > most {
			at, most = i, names
		}
	}
	if first := skipTitles(top); most == 0 && f.isHeaderless(top, first) {
		return first, nil
	}
	if most == 0 && len(top) > 1 && top[0].resembles(top[1]) && f.o.Header == HeaderAuto {
		return 0, fmt.Errorf("%w: no row names the table's columns, and %s looks like data: pass --columns with the "+
			"names of its fields, or --header none if they are in the table's order", ErrDoubt, top[0].example())
	}
	header, next := top[at], top[min(at+1, len(top)-1)]
	for _, row := range top[:at] {
		if len(row.Fields) == len(header.Fields) && row.resembles(next) {
			return 0, &Doubt{
				Question: fmt.Sprintf("%s looks like data, but the header is below it, %s", row.example(), header.example()),
				Choices: []Choice{headerChoice(header, "the lines above it are to be skipped"),
					{"header", "none", "every line is data, with the table's columns in their order"}},
			}
		}
	}
	return at, nil
}

// skipTitles returns the index of the first row that is no title.
func skipTitles(top []*shape) (at int) {
	for at < min(len(top)-1, headerRows) && (isTitle(top[at], below(top, at)) || isPreamble(top[at], top[at+1:])) {
		at++
	}
	return at
}

// isPreamble reports whether a row is one of many comments or lines of text above a wider table.
func isPreamble(row *shape, rest []*shape) bool {
	comments := strings.HasPrefix(row.Raw, "#") && strings.HasPrefix(rest[0].Raw, "#")
	width, _ := measure(rest)
	return width > len(row.Fields) && (comments || len(row.Fields) == 1 && row.kind(0) == kindWord)
}

// startsData reports whether a row has the types of the rows below it, and doesn't number the columns.
func startsData(top []*shape, at int) bool {
	first, rest := top[at], below(top, at)
	if len(rest) == 0 || !first.fits(rest) || first.counts() && !rest[0].counts() ||
		first.hasOnlyYears() && !rest[0].hasOnlyYears() {
		return false
	}
	if evidentHeader(top, at+1) > 0 {
		return false // the rows above that header may be a preamble
	}
	return first.isRowOf(top[at+1:]) || first.isRowOf(rest) && first.resembles(rest[0])
}

// isHeaderless reports whether the row that was chosen is data. For an existing table, the fields also need columns:
// those that a file without a header gave it.
func (f *File) isHeaderless(top []*shape, at int) bool {
	if f.o.Header != HeaderAuto || f.o.HeaderLine > 0 || f.unloaded || !startsData(top, at) {
		return false
	}
	fields := top[at].Fields
	return f.o.Known == nil || f.named(fields) == 0 && f.named(positionalNames(len(fields))) == len(fields)
}

func positionalNames(n int) []string { return DistinctNames(make([]string, n)) }

// beginWithData reads a file that has no header from a row on.
func (f *File) beginWithData(top []*shape, at int) error {
	first := top[at]
	f.width = len(first.Fields)
	f.skip, f.Names = first.Line-1, positionalNames(f.width)
	f.note("the file has no header, because line %d has the types of the lines below it: %s; "+
		"--columns names the fields, and --header %[1]d reads that line as the header", first.Line, clip(first.Raw))
	if at > 0 {
		f.note("skipped above the data: %s", describeRows(top[:at]))
	}
	if err := f.findEnd(first); err != nil {
		return err
	}
	f.allowShortRows()
	return nil
}

// headerByShape finds the first row of the table without a table to compare with: the first row that is no title.
func headerByShape(top []*shape) (int, error) {
	at := skipTitles(top)
	first, rest := top[at], below(top, at)
	if len(rest) == 0 {
		rest = []*shape{{Record: &Record{}}}
		if first.hasValues(rest[0]) {
			return 0, headerDoubt(first, nil)
		}
		return at, nil
	}
	if first.labels(rest[0]) || startsData(top, at) || len(subheaders(top, at)) > 0 || hasRowNames(top, at) {
		return at, nil
	}
	later := evidentHeader(top, at+1)
	width, filled := measure(rest)
	fits := first.fits(rest) && !first.sparse(filled)
	switch {
	case first.resembles(rest[0]) && fits && later >= 0:
		return 0, headerDoubt(first, top[later])
	case first.resembles(rest[0]) && later < 0, fits && first.mostlyResembles(rest[0]):
		return 0, headerDoubt(first, nil)
	case fits && later == at+1 && first.hasValues(rest[0]):
		return 0, headerDoubt(first, top[later])
	case fits:
		return at, nil
	case later >= 0 && !slices.ContainsFunc(top[at:later], func(row *shape) bool { return couldBeRow(row, top[later]) }):
		return later, nil
	case len(first.Fields) >= width && 2*first.filled >= filled && later < 0:
		return at, nil // some columns have no name, or the rows are shorter
	case later >= 0:
		return 0, headerDoubt(first, top[later])
	}
	return 0, headerDoubt(first, rest[0])
}

// below returns the rows that a possible header is compared with: the next ones, up to a blank line after them.
func below(top []*shape, at int) []*shape {
	rest := top[at+1 : min(len(top), at+1+belowRows)]
	for i := 1; i < len(rest); i++ {
		if rest[i].Line > rest[i-1].lastLine()+1 && rest[i-1].filled > 1 {
			return rest[:i]
		}
	}
	return rest
}

// measure returns the most common number of fields, and the most fields that a row fills.
func measure(rows []*shape) (width, filled int) {
	counts := map[int]int{}
	for _, row := range rows {
		n := len(row.Fields)
		if counts[n]++; counts[n] > counts[width] || counts[n] == counts[width] && n > width {
			width = n
		}
		filled = max(filled, row.filled)
	}
	return width, filled
}

// isTitle reports whether a row is one text above a wider table, or a comment.
func isTitle(row *shape, rest []*shape) bool {
	width, filled := measure(rest)
	if strings.HasPrefix(row.Raw, "#") && len(row.Fields) != width {
		return true
	}
	if row.filled != 1 {
		return row.Bad != "" && filled > 1 && !strings.HasPrefix(row.Raw, `"`)
	}
	if len(row.Fields) == 1 { // titles may follow each other; a file of one column has no wider row
		return width > 1 || filled > 1 && rest[len(rest)-1].filled > 1
	}
	return row.sparse(filled)
}

// evidentHeader returns the first row from an index on that labels the next one, or -1.
func evidentHeader(top []*shape, from int) int {
	for i := from; i < min(len(top)-1, headerRows); i++ {
		rest := below(top, i)
		width, _ := measure(rest)
		wide := len(top[i].Fields) >= width || top[i].fits(rest)
		if top[i].filled > 1 && top[i].labels(top[i+1]) && wide && top[i].distinct() {
			return i
		}
	}
	return -1
}

// couldBeRow reports whether a row above a header is as wide as it, and as full.
func couldBeRow(row, header *shape) bool {
	return row.used == header.used && !row.sparse(header.filled)
}

func headerDoubt(first, other *shape) error {
	d := &Doubt{Question: fmt.Sprintf("%s may not be the header", first.example())}
	d.Choices = append(d.Choices, headerChoice(first, "it names the columns"))
	if other != nil {
		d.Choices = append(d.Choices, headerChoice(other, fmt.Sprintf("%s names them", other.example())))
	}
	d.Choices = append(d.Choices, Choice{"header", "none", "the file has no header (--columns then names the fields)"})
	return d
}

func headerChoice(row *shape, meaning string) Choice {
	return Choice{"header", strconv.FormatInt(row.Line, 10), meaning}
}

// describeRows shows the first few rows, and counts the others.
func describeRows(rows []*shape) string {
	const shown = 3
	var texts []string
	for _, row := range rows[:min(len(rows), shown)] {
		texts = append(texts, row.example().String())
	}
	if len(rows) > shown {
		texts = append(texts, "and "+Counted(int64(len(rows)-shown), "more row"))
	}
	return strings.Join(texts, ", ")
}

// allowShortRows decides whether a row may leave out fields at its end. Where a fifth of the sample's rows do, the file
// is written that way. A few among many are more likely damaged, and are rejected.
func (f *File) allowShortRows() {
	if f.o.ShortRows != nil {
		return
	}
	rows, short := 0, 0
	sample := f.Sample()
	for rec, err := sample.Read(); err == nil && (f.last == 0 || rec.Line <= f.last); rec, err = sample.Read() {
		if rows++; isShort(rec, f.width) {
			short++
		}
	}
	f.short = short > 0 && 5*short >= rows
}

// isShort reports whether a row lacks fields. One text alone is a title or a footnote, and no short row.
func isShort(rec *Record, width int) bool {
	n := len(rec.Fields)
	return n > 0 && n < width && (n > 1 || kindOf(rec.Fields[0]).isValue())
}
