package eval

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxShown bounds an expression, or a list of them, in EXPLAIN and in errors, in bytes. Subexpressions are shared, so
// the whole text can be exponentially longer than the statement.
const MaxShown = 16 << 10

// String is for EXPLAIN and errors.
func (e *Expr) String() string { return List([]*Expr{e}) }

// List writes the expressions that aren't nil, and ends with … where it reaches MaxShown.
func List(list []*Expr) string {
	var w shown
	w.list(list)
	if w.cut {
		return strings.ToValidUTF8(string(w.text), "") + "…"
	}
	return string(w.text)
}

// shown is a text that takes nothing beyond MaxShown.
type shown struct {
	text []byte
	cut  bool
}

func (w *shown) add(s string) {
	if w.cut {
		return
	}
	room := MaxShown - len(w.text)
	w.text = append(w.text, s[:min(len(s), room)]...)
	w.cut = len(s) > room
}

func (w *shown) list(list []*Expr) {
	separator := ""
	for _, e := range list {
		if e != nil {
			w.add(separator)
			w.expr(e)
			separator = ", "
		}
	}
}

func (w *shown) expr(e *Expr) {
	switch {
	case w.cut:
	case e.Op == OpColumn:
		w.add(e.Name)
	case e.Op == OpParam:
		w.add("?")
	case e.Op == OpValue && e.Value.Class == Strings && e.Value.TextBytes(0) > 8*MaxShown:
		w.add("…")
	case e.Op == OpValue && IsRecoded(e.Type) && !e.Value.Null[0]:
		w.add(types.QuoteString(e.Value.Text(0)))
	case e.Op == OpValue:
		w.add(string(e.Type.AppendLiteral(nil, e.Value.Value(0))))
	case e.Op == OpCast:
		w.expr(e.Args[0])
	case e.Op == OpIn:
		w.expr(e.Args[0])
		w.add(" IN (")
		w.list(e.Args[1:])
		w.add(")")
	case len(e.Args) == 2 && e.Op == strings.ToUpper(e.Op):
		w.add("(")
		w.expr(e.Args[0])
		w.add(" " + e.Op + " ")
		w.expr(e.Args[1])
		w.add(")")
	default:
		w.add(e.Op + "(")
		w.list(e.Args)
		w.add(")")
	}
}

// sameConstant reports whether two constants of one type are written alike.
func sameConstant(a, b *Vector) bool {
	switch {
	case a.Null[0] || b.Null[0]:
		return a.Null[0] == b.Null[0]
	case a.Class == Strings:
		return a.S[0] == b.S[0]
	}
	return string(a.Value(0)) == string(b.Value(0))
}
