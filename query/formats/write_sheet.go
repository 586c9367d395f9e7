package formats

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/formats/xlsx"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sheetWriter writes a workbook of one sheet. What a spreadsheet keeps exactly as a number, a date or a boolean is
// stored as one; all else is text.
type sheetWriter struct {
	w       *xlsx.Writer
	columns []Column
}

func newSheetWriter(out io.Writer, columns []Column) (*sheetWriter, error) {
	w, err := xlsx.NewWriter(out)
	if err != nil {
		return nil, err
	}
	for _, c := range columns {
		if err := w.Text(c.Name); err != nil {
			return nil, explainSheet(err)
		}
	}
	return &sheetWriter{w: w, columns: columns}, explainSheet(w.EndRow())
}

func explainSheet(err error) error {
	if errors.Is(err, xlsx.ErrTooLarge) {
		return fmt.Errorf("%w: %w; write another format", ErrOption, err)
	}
	return err
}

func (w *sheetWriter) Write(values [][]byte) error {
	for i, v := range values {
		t := w.columns[i].Type
		if v == nil || len(v) == 0 && !t.IsText() && t.Kind != types.Blob {
			w.w.Empty()
		} else if !w.typed(t, v) {
			if err := w.w.Text(string(AppendField(nil, t, v))); err != nil {
				return fmt.Errorf("%s: %w", w.columns[i].Name, explainSheet(err))
			}
		}
	}
	return explainSheet(w.w.EndRow())
}

// typed adds a value as a cell that isn't text, if it can.
func (w *sheetWriter) typed(t *types.Type, v []byte) bool {
	switch t.Kind {
	case types.Boolean:
		w.w.Boolean(types.Bool(v))
		return true
	case types.Date:
		days := int64(types.Uint32(v)) - types.DateCenter
		return w.w.Date(time.Unix(days*86400, 0))
	case types.Timestamp:
		return t != Microseconds && w.w.Timestamp(types.DecodeTimestamp(v)) // a workbook's dates end at milliseconds
	case types.Time:
		return w.w.Clock(time.Duration(types.Int64(v)))
	}
	if !isNumber(t) {
		return false
	}
	text := TypedText(t, v)
	_, _, exact := floatOf(t, v)
	if read, ok := xlsx.NumberText(text); !exact && ok && read == text && !strings.ContainsAny(text, "eE") {
		exact = len(strings.TrimLeft(strings.Replace(text, ".", "", 1), "-0")) <= xlsx.ExactDigits
	}
	if exact {
		w.w.Number(text)
	}
	return exact
}

func (w *sheetWriter) Flush() error { return nil }
func (w *sheetWriter) Close() error { return w.w.Close() }
