package formats

import (
	"fmt"
	"io"
	"math"

	"github.com/xuri/excelize/v2"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Bounds of a workbook, which are Excel's.
const (
	sheetRows = 1 << 20
	cellText  = 32767 // characters
	exactInt  = 1 << 53
)

// sheetWriter writes a workbook of one sheet. Numbers that Excel keeps exactly are numbers, all else is text.
type sheetWriter struct {
	out     io.Writer
	book    *excelize.File
	stream  *excelize.StreamWriter
	columns []Column
	cells   []any
	rows    int
}

func newSheetWriter(out io.Writer, columns []Column) (*sheetWriter, error) {
	w := &sheetWriter{out: out, book: excelize.NewFile(), columns: columns}
	var err error
	if w.stream, err = w.book.NewStreamWriter("Sheet1"); err != nil {
		return nil, err
	}
	for _, c := range columns {
		w.cells = append(w.cells, c.Name)
	}
	return w, w.endRow()
}

func (w *sheetWriter) endRow() error {
	if w.rows++; w.rows > sheetRows {
		return fmt.Errorf("%w: a sheet of a workbook has %d rows at most; write another format", ErrOption, sheetRows)
	}
	err := w.stream.SetRow(fmt.Sprintf("A%d", w.rows), w.cells)
	w.cells = w.cells[:0]
	return err
}

func (w *sheetWriter) Write(values [][]byte) error {
	for i, v := range values {
		c, err := cellOf(w.columns[i].Type, v)
		if err != nil {
			return fmt.Errorf("%s: %w", w.columns[i].Name, err)
		}
		w.cells = append(w.cells, c)
	}
	return w.endRow()
}

func cellOf(t *types.Type, v []byte) (any, error) {
	if len(v) == 0 {
		return nil, nil
	}
	switch t.Kind {
	case types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Counter:
		if n := types.Integer(v); n < exactInt && n > -exactInt {
			return n, nil
		}
	case types.Double:
		if f := types.Float64(v); !math.IsNaN(f) && !math.IsInf(f, 0) {
			return f, nil
		}
	}
	text := string(AppendField(nil, t, v))
	if len(text) > cellText {
		return nil, fmt.Errorf("%w: a cell of a workbook has %d characters at most; write another format", ErrOption, cellText)
	}
	return text, nil
}

func (w *sheetWriter) Flush() error { return nil }

func (w *sheetWriter) Close() error {
	err := w.stream.Flush()
	if err == nil {
		err = w.book.Write(w.out)
	}
	if e := w.book.Close(); err == nil {
		err = e
	}
	return err
}
