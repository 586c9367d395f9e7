package httpapi

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	csvType = "text/csv"
	// csvCopies is how often a row is charged: csvRows has it as fields, in the writer and in out, and quotes double.
	csvCopies = 4
)

// csvRows appends the rows of a page as nodedb unload writes them.
type csvRows struct {
	*rowWriter
	csv    *formats.CSVWriter
	out    bytes.Buffer
	fields [][]byte
	text   []byte // what fields point into; never nil, because a nil field is null
}

func newCSVRows(w *rowWriter) *csvRows {
	c := &csvRows{rowWriter: w, text: []byte{}}
	c.csv = formats.NewCSVWriter(&c.out, ',')
	if w.format.escapeFormulas {
		kinds := slices.Clone(w.types)
		for i, name := range w.texts {
			if pgtext.IsNumber(name) { // its sign begins no formula
				kinds[i] = types.DecimalType
			}
		}
		c.csv.EscapeFormulas(kinds)
	}
	return c
}

// appendHeader appends the names of the columns. A statement without a result has no header.
func (c *csvRows) appendHeader(dst []byte) []byte {
	if len(c.columns) == 0 {
		return dst
	}
	names := make([]string, len(c.columns))
	for i, column := range c.columns {
		names[i] = column.Name
	}
	_ = c.csv.Write(names...) // a bytes.Buffer does not fail
	return c.appendWritten(dst)
}

// appendLine appends one row, and returns what follows it in rows.
func (c *csvRows) appendLine(dst, rows []byte) (out, rest []byte, err error) {
	c.fields, c.text = c.fields[:0], c.text[:0]
	for _, t := range c.types {
		var value []byte
		if value, rows, err = cutValue(rows); err != nil {
			return dst, nil, err
		}
		if err := c.reserve(len(dst) + csvCopies*(len(c.text)+largeTextBytes(t, value))/2); err != nil {
			return dst, nil, err
		}
		if start := len(c.text); value != nil {
			c.text = formats.AppendField(c.text, t, value)
			value = c.text[start:]
		}
		c.fields = append(c.fields, value)
	}
	_ = c.csv.WriteNullable(c.fields, "") // a bytes.Buffer does not fail
	return c.appendWritten(dst), rows, nil
}

func (c *csvRows) appendWritten(dst []byte) []byte {
	_ = c.csv.Flush() // a bytes.Buffer does not fail
	return append(dst, c.out.Next(c.out.Len())...)
}

// abortCSV ends a response that has failed, and does not return. CSV has no place for an error, so the connection is
// closed before the last chunk. A pipe loses that signal, so the body also ends with a quote that is never closed.
func (s *Server) abortCSV(w http.ResponseWriter, p *Problem) {
	outcomeOf(w).fail(p)
	detail := strings.NewReplacer(`"`, "'", "\r", " ", "\n", " ").Replace(p.Detail)
	line := `"ERROR: this result is incomplete: ` + detail + "\r\n"
	_ = s.send(w, http.NewResponseController(w), []byte(line)) // a client that went away is not told
	panic(http.ErrAbortHandler)
}
