package xlsx

import (
	"encoding/xml"
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// The size of a sheet, as Excel has it.
const (
	MaxRows    = 1 << 20
	MaxColumns = 1 << 14
)

// MaxRowBytes bounds the texts of one row together. Many cells can refer to one long shared string.
const MaxRowBytes = 16 << 20

// rowCopies is how often a row is charged: the caller keeps it as a line, as fields and as values.
const rowCopies = 4

// Kind is what a cell stores.
type Kind uint8

// The kinds of cells.
const (
	Empty      Kind = iota
	Text            // also an error such as #DIV/0!; #N/A is Empty
	Number          // with a decimal point, and all the digits that are stored
	Boolean         // TRUE or FALSE
	Moment          // a date, a time of day or both, in the order of ISO 8601
	Uncomputed      // a formula that was saved without its result
)

// Cell is a stored value.
type Cell struct {
	Kind Kind
	Text string
}

// Rows reads the rows of a sheet.
type Rows struct {
	part    *part
	cells   []Cell
	number  int
	size    int // of the current row
	charged int // for the largest row
}

// Rows begins to read a sheet. The caller must close the result before the book.
func (b *Book) Rows(s Sheet) (*Rows, error) {
	p, err := b.openPart(s.part)
	if err != nil {
		return nil, err
	}
	return &Rows{part: p}, nil
}

// Close ends the reading.
func (r *Rows) Close() {
	r.part.close()
	r.part.book.account.Release(int64(r.charged))
	r.part.book.held -= int64(r.charged)
	r.charged = 0
}

// Next returns the next row and its number, from 1, or io.EOF. Rows that aren't stored are left out, and so are empty
// cells at the end of a row. The slice holds until the next call.
func (r *Rows) Next() (cells []Cell, number int, err error) {
	defer budget.Recover(&err, "reading a workbook")
	for {
		token, err := r.part.token()
		if err != nil {
			return nil, 0, err
		}
		e, ok := token.(xml.StartElement)
		if !ok || e.Name.Local != "row" || r.part.depth != 3 { // worksheet, sheetData, row
			continue
		}
		r.number++
		if n, err := strconv.Atoi(attribute(e, "r")); err == nil && n > r.number && n <= MaxRows {
			r.number = n
		}
		if err := r.readRow(); err != nil {
			return nil, 0, fmt.Errorf("row %d: %w", r.number, err)
		}
		return r.cells, r.number, nil
	}
}

func (r *Rows) readRow() error {
	clear(r.cells)
	r.cells, r.size = r.cells[:0], 0
	column := -1
	return r.part.each(func(e xml.StartElement) error {
		if e.Name.Local != "c" {
			return nil
		}
		column = columnOf(attribute(e, "r"), column+1)
		if column >= MaxColumns {
			return damaged("a cell is beyond column %d", MaxColumns)
		}
		cell, err := r.readCell(e)
		if err != nil || cell.Kind == Empty {
			return err
		}
		for len(r.cells) <= column {
			r.cells = append(r.cells, Cell{})
		}
		if r.cells[column].Kind != Empty {
			return damaged("two cells are in column %d", column+1)
		}
		r.cells[column] = cell
		return r.grow(len(cell.Text))
	})
}

func (r *Rows) grow(bytes int) error {
	r.size += bytes
	if r.size > MaxRowBytes {
		return fmt.Errorf("it expands to more than the limit of %d MiB: split its largest values", MaxRowBytes>>20)
	}
	more := rowCopies*r.size - r.charged
	if more <= 0 {
		return nil
	}
	if err := r.part.book.charge(more); err != nil {
		return err
	}
	r.charged += more
	return nil
}

// columnOf returns the column of a reference such as AB12, from 0. A cell without one is in the next column.
func columnOf(reference string, next int) int {
	column := 0
	for _, c := range []byte(reference) {
		letter := c | 0x20
		if letter < 'a' || letter > 'z' || column > MaxColumns {
			break
		}
		column = 26*column + int(letter-'a') + 1
	}
	if column == 0 {
		return next
	}
	return column - 1
}

func (r *Rows) readCell(e xml.StartElement) (Cell, error) {
	var value []byte
	var inline *string
	formula, stored := false, false
	err := r.part.each(func(e xml.StartElement) (err error) {
		switch e.Name.Local {
		case "v":
			stored = true
			value, err = r.part.appendText(value)
		case "is":
			inline = new(string)
			*inline, err = r.part.richText()
		case "f":
			formula = true
		}
		return err
	})
	kind := attribute(e, "t")
	switch {
	case err != nil:
		return Cell{}, err
	case inline != nil:
		return Cell{Text, *inline}, nil
	case len(value) > 0:
		return r.part.book.cell(kind, attribute(e, "s"), string(value))
	case formula && (kind != "str" || !stored):
		return Cell{Kind: Uncomputed}, nil
	}
	return Cell{}, nil
}

// cell interprets a stored value by its cell's attributes t and s.
func (b *Book) cell(kind, styleIndex, value string) (Cell, error) {
	if kind == "str" || kind == "inlineStr" {
		return Cell{Text, unescape(value)}, nil
	}
	value = strings.TrimSpace(value)
	switch {
	case value == "", kind == "e" && value == "#N/A":
		return Cell{}, nil
	case kind == "s":
		i, err := strconv.Atoi(value)
		if err != nil || i < 0 || i >= len(b.strings) {
			return Cell{}, damaged("a cell refers to the shared string %.20q, which is missing", value)
		}
		return Cell{Text, b.strings[i]}, nil
	case kind == "b" && (value == "1" || value == "true"):
		return Cell{Boolean, "TRUE"}, nil
	case kind == "b" && (value == "0" || value == "false"):
		return Cell{Boolean, "FALSE"}, nil
	case kind == "d" && strings.Trim(value, "0123456789-+:.TZ") == "":
		return Cell{Moment, strings.TrimPrefix(value, "T")}, nil
	}
	number, ok := NumberText(value)
	if !ok {
		return Cell{Text, value}, nil
	}
	if i, _ := strconv.Atoi(styleIndex); i >= 0 && i < len(b.styles) && b.styles[i] != 0 {
		if text, ok := momentText(number, b.styles[i], b.from1904); ok {
			return Cell{Moment, text}, nil
		}
	}
	return Cell{Number, number}, nil
}
