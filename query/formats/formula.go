package formats

import (
	"bytes"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// SafeCSV is CSV for spreadsheets: a text that would run as a formula gets an apostrophe in front. It is only written.
// Read back, such a text keeps its apostrophe.
const SafeCSV Format = "safe-csv"

// formulaStarts are the characters that OWASP's page on CSV injection lists.
const formulaStarts = "=+-@\t\r\n"

// EscapeFormulas makes the writer's output SafeCSV, for rows of these types. Numbers keep their sign.
func (w *CSVWriter) EscapeFormulas(columns []*types.Type) { w.safe = columns }

// appendSafe appends field i if a spreadsheet could find a formula in it. Quotes also keep a text in one cell where the
// spreadsheet splits at semicolons or tabs.
func (w *CSVWriter) appendSafe(i int, f []byte, isName bool) bool {
	if w.safe == nil || len(f) == 0 {
		return false
	}
	visible := bytes.TrimLeft(f, " ")
	if (isName || w.safe[i].IsText()) && len(visible) > 0 && strings.IndexByte(formulaStarts, visible[0]) >= 0 {
		f = append([]byte{'\''}, f...)
	} else if !bytes.ContainsAny(f, ";\t") {
		return false
	}
	w.buf = appendQuoted(w.buf, f)
	return true
}
