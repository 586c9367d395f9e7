package formats

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats/xlsx"
	"github.com/nodedb/nodedb/vnodes/types"
)

// openSheet opens a workbook, and makes the input the rows of one sheet.
func (f *File) openSheet() error {
	in := f.input
	book, err := xlsx.Open(f.typedContext(), in.book, in.bookSize)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	in.closes = append(in.closes, func() error {
		book.Close()
		return nil
	})
	sheet, err := f.chooseSheet(book)
	if err != nil {
		return err
	}
	if err := book.Verify(sheet); err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	rows, err := book.Rows(sheet)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	in.closes = append(in.closes, func() error {
		rows.Close()
		return nil
	})
	f.unloaded = in.book.Comment == xlsx.Signature
	f.sheet = &sheetReader{rows: rows, noGaps: f.unloaded}
	in.r = f.sheet
	f.o.Quote = '"'
	f.o.Sheet, f.o.Delimiter, f.o.Escape, f.o.Encoding = sheet.Name, ',', EscapeNone, "utf-8"
	return nil
}

// chooseSheet returns the sheet that the options name, or else the only visible one that may be a table.
func (f *File) chooseSheet(book *xlsx.Book) (none xlsx.Sheet, err error) {
	var visible, best []xlsx.Sheet
	for _, s := range book.Sheets {
		if f.o.Sheet != "" && s.Name == f.o.Sheet {
			return s, nil
		}
		if !s.Hidden {
			visible = append(visible, s)
		}
	}
	if f.o.Sheet != "" {
		return none, fmt.Errorf("%w: there is no sheet %q; the sheets are %s", ErrOption, f.o.Sheet, sheetNames(visible))
	}
	most := 0
	for _, s := range visible {
		content, err := f.lookAtSheet(book, s)
		if err != nil {
			return none, fmt.Errorf("%w: sheet %s: %w", ErrInput, clip(s.Name), err)
		}
		if content > most {
			most, best = content, nil
		}
		if content == most && content != emptySheet {
			best = append(best, s)
		}
	}
	switch {
	case len(book.Sheets) == 0:
		return none, fmt.Errorf("%w: the document has no worksheet: save the table as .xlsx or CSV", ErrInput)
	case len(best) == 0:
		return none, fmt.Errorf("%w: all sheets are empty", ErrInput)
	case len(best) > 1:
		return none, fmt.Errorf("%w: any of the sheets %s may be the table: choose one with --sheet", ErrDoubt, sheetNames(best))
	case len(visible) > 1:
		f.note("reading the sheet %s", clip(best[0].Name))
	}
	return best[0], nil
}

func sheetNames(sheets []xlsx.Sheet) string {
	var names []string
	for _, s := range sheets {
		names = append(names, clip(s.Name))
	}
	return strings.Join(names, ", ")
}

// What a sheet has. Notes are lines of one text each, of which none names a column of the table.
const emptySheet, notesSheet, tableSheet = 0, 1, 2

// lookAtSheet returns what a sheet has.
func (f *File) lookAtSheet(book *xlsx.Book, s xlsx.Sheet) (content int, err error) {
	rows, err := book.Rows(s)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	for {
		cells, _, err := rows.Next()
		if err == io.EOF {
			return content, nil
		} else if err != nil {
			return 0, err
		}
		at := slices.IndexFunc(cells, hasValue)
		if at < 0 {
			continue
		}
		content = notesSheet
		isText := cells[at].Kind == xlsx.Text && !slices.ContainsFunc(cells[at+1:], hasValue)
		if !isText || f.o.Known == nil || f.named([]string{cells[at].Text}) > 0 {
			return tableSheet, nil
		}
	}
}

func hasValue(c xlsx.Cell) bool { return c.Text != "" }

// sheetReader makes CSV of a sheet, so that titles, headers and totals are found as in any table. Exactly the cells
// that store a text are in quotes: see Record.fromSheet.
type sheetReader struct {
	rows  *xlsx.Rows
	buf   []byte
	given int // of buf
	width int // fields of the widest row so far: a sheet leaves out empty cells at the ends of rows
	last  int // the number of the last row

	noGaps bool // a row without values is data

	uncomputed      int64 // formulas without a result
	firstUncomputed int   // the row of the first
}

func (s *sheetReader) Read(b []byte) (int, error) {
	for s.given == len(s.buf) {
		cells, number, err := s.rows.Next()
		if err != nil {
			return 0, err
		}
		s.buf, s.given = s.buf[:0], 0
		s.countUncomputed(cells, number)
		for s.last++; s.last < number; s.last++ {
			s.buf = append(s.buf, '\n')
		}
		if s.noGaps || slices.ContainsFunc(cells, hasValue) {
			s.appendRow(cells)
		}
		s.buf = append(s.buf, '\n')
	}
	n := copy(b, s.buf[s.given:])
	s.given += n
	return n, nil
}

func (s *sheetReader) appendRow(cells []xlsx.Cell) {
	s.width = max(s.width, len(cells))
	for i := range s.width {
		if i > 0 {
			s.buf = append(s.buf, ',')
		}
		if i < len(cells) && cells[i].Kind == xlsx.Text {
			s.buf = appendQuoted(s.buf, []byte(cells[i].Text))
		} else if i < len(cells) {
			s.buf = append(s.buf, cells[i].Text...)
		}
	}
}

func (s *sheetReader) countUncomputed(cells []xlsx.Cell, row int) {
	for _, c := range cells {
		if c.Kind != xlsx.Uncomputed {
			continue
		}
		if s.uncomputed == 0 {
			s.firstUncomputed = row
		}
		s.uncomputed++
	}
}

// notes tells what was read as null although the sheet has something there. s may be nil.
func (s *sheetReader) notes() []string {
	if s == nil || s.uncomputed == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s without a stored result, the first in row %d, read as null: "+
		"open and save the workbook in a spreadsheet to compute the results", Counted(s.uncomputed, "formula"), s.firstUncomputed)}
}

// fromSheet turns the quotes of sheetReader into Typed. A text counts as quoted where CSV would need quotes.
func (r *Record) fromSheet() {
	r.Typed = make([]bool, len(r.Fields))
	for i, text := range r.Fields {
		r.Typed[i] = !r.Quoted[i] && text != ""
		r.Quoted[i] = r.Quoted[i] && (needsQuotes([]byte(text), ',') || strings.TrimSpace(text) == "")
	}
}

// IsTyped reports whether a field is a number, a date or a boolean of a workbook. Its decimal sign is a point.
func (r *Record) IsTyped(field int) bool { return field < len(r.Typed) && r.Typed[field] }

// cell looks at a cell of a workbook.
func (g *Guess) cell(text string, typed bool) {
	g.sheet = true
	g.typed = g.typed || typed
	if typed && g.might&aNumber != 0 && strings.ContainsAny(text, ".e") && strings.Trim(text, "0123456789.e+-") == "" {
		g.might = aNumber
		g.numbers.fraction = [2]bool{true, true} // a double, however many digits it takes to write
		g.numbers.exact = g.numbers.exact || strings.HasSuffix(text, "0") && !strings.Contains(text, "e") && !strings.HasSuffix(text, ".0")
		g.values++
		g.once(text)
		return
	}
	g.Value(text, false)
}

// fixedType returns the type that the file itself gives a column, or nil. In a workbook, a column of texts stays one,
// whatever they look like. It may still hold what a cell has no type for.
func (g *Guess) fixedType() *types.Type {
	if g.sheet && !g.typed && g.might&(aUUID|anAddress) == 0 {
		return types.VarcharType
	}
	return g.declared
}
