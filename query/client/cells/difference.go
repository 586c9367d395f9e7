package cells

import (
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// mostText is how much of a value a difference shows, in bytes.
const mostText = 60

// Differences says of each column in which two rows differ what both have. A nil row has nothing.
func (w *Writer) Differences(want, have *Row) (all []string) {
	if want == nil || have == nil {
		return []string{fmt.Sprintf("source: %s, here: %s", presence(want), presence(have))}
	}
	for i := len(w.t.Key(true)); i < len(w.t.Columns); i++ {
		a, b := want.of(i), have.of(i)
		if !w.Same(&Row{Cells: a}, &Row{Cells: b}) {
			all = append(all, fmt.Sprintf("%s: source %s, here %s", w.t.Columns[i].Name, w.text(a), w.text(b)))
		}
	}
	if all == nil && !w.sameLifetime(want, have) {
		all = append(all, fmt.Sprintf("the row's expiry: source %s, here %s", want.expiryText(), have.expiryText()))
	}
	return all
}

func presence(r *Row) string {
	if r == nil {
		return "no row"
	}
	return "a row"
}

// text shows a column's cells with their times.
func (w *Writer) text(cells []Cell) string {
	if len(cells) == 0 {
		return "null"
	}
	var parts []string
	for i := range cells {
		c := &cells[i]
		t := w.t.Columns[c.Column].Type
		text := ""
		switch {
		case w.t.Columns[c.Column].JSON && jsontree.IsDocument(c.Value): // its plain text would hide the difference
			text = value(t, attribute.AppendItem(nil, attribute.AsItem(jsontree.Root(string(c.Value)))))
		case !t.IsMultiCell():
			text = value(t, c.Value)
		case t.Kind == types.Set:
			text = value(t.Elems[0], c.Path)
		case t.Kind == types.Map:
			text = value(t.Elems[0], c.Path) + ": " + value(t.Elems[1], c.Value)
		case t.Kind == types.UDT:
			field := int(c.Path[0])<<8 | int(c.Path[1])
			text = t.Fields[field] + ": " + value(t.Elems[field], c.Value)
		default:
			text = value(t.Elems[0], c.Value)
		}
		if !w.t.Counter && !c.Guessed {
			text += " of " + time.UnixMicro(c.Time).UTC().Format("2006-01-02T15:04:05.000000Z")
		}
		if c.End != 0 {
			text += " until " + time.Unix(c.End, 0).UTC().Format("2006-01-02T15:04:05Z")
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

func value(t *types.Type, v []byte) string {
	text := string(t.AppendLiteral(nil, v))
	if len(text) > mostText {
		text = text[:mostText] + "…"
	}
	return text
}

// RowName shows a row's primary key.
func (t *Table) RowName(r *Row) string {
	values := append([][]byte(nil), r.Key...)
	values = append(values, r.Clustering...)
	var parts []string
	for i, v := range values {
		parts = append(parts, types.QuoteName(t.Columns[i].Name)+" = "+value(t.Columns[i].Type, v))
	}
	if r.Statics {
		parts = append(parts, "static columns")
	}
	return strings.Join(parts, ", ")
}
