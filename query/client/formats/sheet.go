package formats

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/xuri/excelize/v2"
)

// maxUnzipped bounds what is unpacked of a workbook; beyond 16 MiB a sheet is kept in a temporary file.
const maxUnzipped = 8 << 30

// openWorkbook opens an .xlsx. Its sheet is chosen once the table's columns are known.
func (in *Input) openWorkbook(r io.Reader) error {
	book, err := excelize.OpenReader(r, excelize.Options{UnzipSizeLimit: maxUnzipped})
	if err != nil {
		return err
	}
	in.book = book
	in.closes = append(in.closes, book.Close)
	return plainFormats(book)
}

// datesFormat shows all that a date has, whatever the workbook shows of it.
const datesFormat = "yyyy-mm-dd hh:mm:ss.000"

// plainFormats has numbers and dates come as they are stored, and not as they are shown: 12.3456 may be shown as 12.35.
func plainFormats(book *excelize.File) error {
	if _, err := book.GetStyle(0); err != nil { // reads the styles
		return err
	}
	styles := book.Styles
	if styles == nil || styles.CellXfs == nil {
		return nil
	}
	format := datesFormat
	date, err := book.NewStyle(&excelize.Style{CustomNumFmt: &format})
	if err != nil {
		return err
	}
	codes := map[int]string{}
	if styles.NumFmts != nil {
		for _, f := range styles.NumFmts.NumFmt {
			codes[f.NumFmtID] = f.FormatCode
		}
	}
	dates, general := *styles.CellXfs.Xf[date].NumFmtID, 0
	for i := range styles.CellXfs.Xf {
		xf := &styles.CellXfs.Xf[i]
		if xf.NumFmtID == nil {
			continue
		}
		if id := *xf.NumFmtID; id == dates || isDateFormat(id, codes[id]) {
			xf.NumFmtID = &dates
		} else {
			xf.NumFmtID = &general
		}
	}
	return nil
}

var notInFormat = regexp.MustCompile(`"[^"]*"|\\.|_.|\[[^\]]*\]`)

// elapsed are times that may be longer than a day, and so are no time of day: [h]:mm.
var elapsed = regexp.MustCompile(`\[[hmsHMS]+\]`)

// isDateFormat tells formats of dates and times: those built in, and those with letters for units of time outside quotes.
func isDateFormat(id int, code string) bool {
	if code == "" {
		return id >= 14 && id <= 22 || id >= 27 && id <= 36 || id == 45 || id == 47 || id >= 50 && id <= 58
	}
	return !elapsed.MatchString(code) && strings.ContainsAny(strings.ToLower(notInFormat.ReplaceAllString(code, "")), "ymdhs") && !strings.Contains(code, "General")
}

// openSheet chooses the sheet by its name, or by the names of columns that it has.
func (f *File) openSheet() error {
	book := f.input.book
	var visible, best []string
	most := -1
	for _, name := range book.GetSheetList() {
		if ok, err := book.GetSheetVisible(name); err == nil && !ok && name != f.o.Sheet {
			continue
		}
		named, filled, err := f.lookAtSheet(name)
		if err != nil {
			return fmt.Errorf("%w: sheet %s: %w", ErrInput, name, err)
		}
		visible = append(visible, name)
		if !filled {
			continue
		}
		if named > most {
			most, best = named, nil
		}
		if named == most {
			best = append(best, name)
		}
	}
	switch {
	case f.o.Sheet != "" && !slices.Contains(visible, f.o.Sheet):
		return fmt.Errorf("%w: there is no sheet %q; there are %s", ErrOption, f.o.Sheet, strings.Join(visible, ", "))
	case f.o.Sheet != "":
		best = []string{f.o.Sheet}
	case len(best) == 0:
		return fmt.Errorf("%w: its sheets are empty", ErrInput)
	case len(best) > 1:
		return fmt.Errorf("%w: any of its sheets %s may be the table: --sheet decides", ErrDoubt, strings.Join(best, ", "))
	case len(visible) > 1:
		f.note("the sheet %s is read", best[0])
	}
	rows, err := book.Rows(best[0])
	if err != nil {
		return err
	}
	f.o.Sheet = best[0]
	f.input.closes = append(f.input.closes, rows.Close)
	f.input.r = &sheetReader{rows: rows}
	f.o.Delimiter, f.o.Escape, f.o.Encoding = ',', EscapeNone, "utf-8"
	return nil
}

// lookAtSheet gives how many names of columns a row at the top of a sheet has, and whether there is anything.
func (f *File) lookAtSheet(name string) (named int, filled bool, err error) {
	rows, err := f.input.book.Rows(name)
	if err != nil {
		return 0, false, err
	}
	for n := 0; n < headerRows && rows.Next(); n++ {
		cells, err := rows.Columns()
		if err != nil {
			return 0, false, errors.Join(err, rows.Close())
		}
		named = max(named, f.named(cells))
		filled = filled || strings.TrimSpace(strings.Join(cells, "")) != ""
	}
	return named, filled, rows.Close()
}

// sheetReader makes CSV of a sheet.
type sheetReader struct {
	rows  *excelize.Rows
	buf   []byte
	given int // of buf
	width int // fields of the widest row so far: a sheet leaves out empty cells at the ends of rows
}

func (s *sheetReader) Read(b []byte) (int, error) {
	for s.given == len(s.buf) {
		if !s.rows.Next() {
			if err := s.rows.Error(); err != nil {
				return 0, err
			}
			return 0, io.EOF
		}
		cells, err := s.rows.Columns()
		if err != nil {
			return 0, err
		}
		s.buf, s.given = s.buf[:0], 0
		s.width = max(s.width, len(cells))
		for i := range s.width {
			if i > 0 {
				s.buf = append(s.buf, ',')
			}
			if i < len(cells) && cells[i] != "" {
				s.buf = AppendCSVField(s.buf, []byte(strings.TrimPrefix(strings.TrimSuffix(cells[i], " 00:00:00.000"), "1900-01-00 ")), ',')
			}
		}
		s.buf = append(s.buf, '\n')
	}
	n := copy(b, s.buf[s.given:])
	s.given += n
	return n, nil
}
