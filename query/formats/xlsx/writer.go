package xlsx

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"
	"unicode/utf16"
)

// MaxCellCharacters is Excel's limit for a text.
const MaxCellCharacters = 32767

// Signature is the zip comment of the workbooks that Writer writes. A spreadsheet that saves one drops it.
const Signature = "nodedb table"

// ErrTooLarge is in the error for what a sheet has no room for.
var ErrTooLarge = errors.New("too large for a workbook")

const (
	declaration   = `<?xml version="1.0" encoding="UTF-8" standalone="yes"?>` + "\n"
	mainSpace     = `xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"`
	relationTypes = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
	relationships = `<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships">`
	contentTypes  = "application/vnd.openxmlformats-officedocument.spreadsheetml."
)

// fixedParts are the files of a workbook of one sheet. The last is the beginning of the sheet.
var fixedParts = [][2]string{
	{"[Content_Types].xml", `<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">` +
		`<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/>` +
		`<Default Extension="xml" ContentType="application/xml"/>` +
		`<Override PartName="/xl/workbook.xml" ContentType="` + contentTypes + `sheet.main+xml"/>` +
		`<Override PartName="/xl/styles.xml" ContentType="` + contentTypes + `styles+xml"/>` +
		`<Override PartName="/xl/worksheets/sheet1.xml" ContentType="` + contentTypes + `worksheet+xml"/></Types>`},
	{"_rels/.rels", relationships +
		`<Relationship Id="rId1" Type="` + relationTypes + `/officeDocument" Target="xl/workbook.xml"/></Relationships>`},
	{MainPart, `<workbook ` + mainSpace + ` xmlns:r="` + relationTypes + `">` +
		`<sheets><sheet name="Sheet1" sheetId="1" r:id="rId1"/></sheets></workbook>`},
	{"xl/_rels/workbook.xml.rels", relationships +
		`<Relationship Id="rId1" Type="` + relationTypes + `/worksheet" Target="worksheets/sheet1.xml"/>` +
		`<Relationship Id="rId2" Type="` + relationTypes + `/styles" Target="styles.xml"/></Relationships>`},
	{"xl/styles.xml", `<styleSheet ` + mainSpace + `><numFmts count="3">` +
		`<numFmt numFmtId="164" formatCode="yyyy\-mm\-dd"/><numFmt numFmtId="165" formatCode="hh:mm:ss.000"/>` +
		`<numFmt numFmtId="166" formatCode="yyyy\-mm\-dd\ hh:mm:ss.000"/></numFmts>` +
		`<fonts count="1"><font><sz val="11"/><name val="Calibri"/></font></fonts>` +
		`<fills count="2"><fill><patternFill patternType="none"/></fill>` +
		`<fill><patternFill patternType="gray125"/></fill></fills>` +
		`<borders count="1"><border><left/><right/><top/><bottom/><diagonal/></border></borders>` +
		`<cellStyleXfs count="1"><xf numFmtId="0"/></cellStyleXfs>` +
		`<cellXfs count="4"><xf numFmtId="0" xfId="0"/>` + // the index of each is its style
		`<xf numFmtId="164" xfId="0" applyNumberFormat="1"/><xf numFmtId="165" xfId="0" applyNumberFormat="1"/>` +
		`<xf numFmtId="166" xfId="0" applyNumberFormat="1"/></cellXfs>` +
		`<cellStyles count="1"><cellStyle name="Normal" xfId="0" builtinId="0"/></cellStyles></styleSheet>`},
	// The columns are wide enough for a timestamp, which Excel would show as ####.
	{"xl/worksheets/sheet1.xml", `<worksheet ` + mainSpace + `>` +
		`<sheetFormatPr defaultColWidth="23" defaultRowHeight="15"/><sheetData>`},
}

// Writer writes a workbook of one sheet. Each cell of a row is added by one call, from left to right.
type Writer struct {
	zip          *zip.Writer
	sheet        io.Writer
	cells        []byte
	rows, column int
}

// NewWriter begins a workbook.
func NewWriter(out io.Writer) (*Writer, error) {
	w := &Writer{zip: zip.NewWriter(out)}
	if err := w.zip.SetComment(Signature); err != nil {
		return nil, err
	}
	for _, p := range fixedParts {
		var err error
		if w.sheet, err = w.zip.Create(p[0]); err != nil {
			return nil, err
		}
		if _, err := io.WriteString(w.sheet, declaration+p[1]); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func appendColumn(dst []byte, column int) []byte {
	if column >= 26 {
		dst = appendColumn(dst, column/26-1)
	}
	return append(dst, byte('A'+column%26))
}

// begin opens the tag of the next cell.
func (w *Writer) begin() {
	w.cells = appendColumn(append(w.cells, `<c r="`...), w.column)
	w.cells = append(strconv.AppendInt(w.cells, int64(w.rows+1), 10), '"')
	w.column++
}

func (w *Writer) value(attributes, value string) {
	w.begin()
	w.cells = append(w.cells, attributes+"><v>"+value+"</v></c>"...)
}

// Empty leaves a cell out.
func (w *Writer) Empty() { w.column++ }

// Number adds a number, given in decimal digits.
func (w *Writer) Number(digits string) { w.value("", digits) }

// Boolean adds TRUE or FALSE.
func (w *Writer) Boolean(v bool) {
	digit := "0"
	if v {
		digit = "1"
	}
	w.value(` t="b"`, digit)
}

// Text adds a text. A spreadsheet never runs it as a formula.
func (w *Writer) Text(s string) error {
	if len(s) > MaxCellCharacters && len(utf16.Encode([]rune(s))) > MaxCellCharacters {
		return fmt.Errorf("%w: a cell has %d characters at most", ErrTooLarge, MaxCellCharacters)
	}
	w.begin()
	w.cells = appendEscaped(append(w.cells, ` t="inlineStr"><is><t xml:space="preserve">`...), s)
	w.cells = append(w.cells, "</t></is></c>"...)
	return nil
}

// Date adds a day. Like Timestamp and Clock, it adds nothing and returns false if a workbook can't hold the value.
func (w *Writer) Date(t time.Time) bool { return w.moment(t, showsDate) }

// Timestamp adds a date with its time in UTC, to the millisecond.
func (w *Writer) Timestamp(t time.Time) bool { return w.moment(t, showsDate|showsTime) }

func (w *Writer) moment(t time.Time, s style) bool {
	days := day1970 + float64(t.UnixMilli())/(microsPerDay/1e3)
	if days < dayMarch1900 || days >= day10000 {
		return false
	}
	w.days(days, s)
	return true
}

// Clock adds a time of day.
func (w *Writer) Clock(d time.Duration) bool {
	if d%time.Millisecond != 0 {
		return false
	}
	w.days(float64(d.Microseconds())/microsPerDay, showsTime)
	return true
}

func (w *Writer) days(days float64, s style) {
	w.value(` s="`+strconv.Itoa(int(s))+`"`, strconv.FormatFloat(days, 'f', -1, 64))
}

// EndRow writes the cells that were added.
func (w *Writer) EndRow() error {
	w.rows++
	if w.rows > MaxRows || w.column > MaxColumns {
		return fmt.Errorf("%w: a sheet has %d rows and %d columns at most", ErrTooLarge, MaxRows, MaxColumns)
	}
	_, err := fmt.Fprintf(w.sheet, `<row r="%d">%s</row>`, w.rows, w.cells)
	w.cells, w.column = w.cells[:0], 0
	return err
}

// Close ends the workbook. It does not close the output.
func (w *Writer) Close() error {
	if _, err := io.WriteString(w.sheet, "</sheetData></worksheet>"); err != nil {
		return err
	}
	return w.zip.Close()
}
