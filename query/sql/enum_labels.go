package sql

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// LabelRename rewrites the views and expressions that have a label of an enum. Only the binder knows which of their strings
// are labels.
type LabelRename struct {
	Keyspace, Enum string
	From, To       string
}

// labelFinder follows the strings of one text to where they get their type. The binder calls it also if it is nil.
type labelFinder struct {
	LabelRename
	depth   int // of the text, in views
	strings map[*eval.Expr]*quotedString
	origins map[*eval.Expr][]*eval.Expr // of a column
	found   []*quotedString
}

// quotedString is a string literal.
type quotedString struct {
	at, end int
	value   string
	isArray bool
}

func (r LabelRename) finder(depth int) *labelFinder {
	return &labelFinder{LabelRename: r, depth: depth, strings: map[*eval.Expr]*quotedString{}, origins: map[*eval.Expr][]*eval.Expr{}}
}

func (f *labelFinder) noteString(b *binder, e *syntax.Expr, bound *eval.Expr) {
	if f != nil && f.depth == len(b.within) && e.Kind == syntax.String {
		at, end := syntax.StringIn(b.source, e)
		f.strings[bound] = &quotedString{at: at, end: end, value: e.Text}
	}
}

func (f *labelFinder) noteConverted(from, to *eval.Expr) {
	if f != nil && f.strings[from] != nil {
		f.strings[to], f.strings[from].isArray = f.strings[from], isTexts(to.Type)
	}
}

func (f *labelFinder) noteColumn(c *eval.Expr, of []*eval.Expr) {
	if f != nil {
		f.origins[c] = slices.Clone(of)
	}
}

// noteAlike records that some values, and the elements of some arrays, have one type.
func (f *labelFinder) noteAlike(values, arrays []*eval.Expr) {
	if f != nil {
		all := slices.Concat(values, arrays)
		f.noteValues(commonDeclared(all).Enum, all...)
	}
}

// noteValues records that some expressions are values or arrays of an enum, which may be nil.
func (f *labelFinder) noteValues(of *eval.Enum, list ...*eval.Expr) {
	if f == nil || of == nil || of.Keyspace != f.Keyspace || of.Name != f.Enum {
		return
	}
	for _, e := range list {
		switch {
		case e.Enum != nil, !e.Type.IsText() && !isTexts(e.Type):
		case f.strings[e] != nil:
			f.found = append(f.found, f.strings[e])
		case e.Op == eval.OpCase, e.Op == eval.OpCoalesce, e.Op == eval.OpCast, e.Op == "ARRAY":
			f.noteValues(of, e.Args...)
		default:
			origins := f.origins[e]
			delete(f.origins, e) // a column may be reached in many ways
			f.noteValues(of, origins...)
		}
	}
}

// rewrite returns the text with the new label.
func (f *labelFinder) rewrite(source string) string {
	slices.SortFunc(f.found, func(a, b *quotedString) int { return cmp.Compare(b.at, a.at) })
	for _, s := range slices.CompactFunc(f.found, func(a, b *quotedString) bool { return a.at == b.at }) {
		if value := f.renamed(s); value != s.value {
			source = source[:s.at] + types.QuoteString(value) + source[s.end:]
		}
	}
	return source
}

func (f *labelFinder) renamed(s *quotedString) string {
	if !s.isArray && s.value == f.From {
		return f.To
	}
	if !s.isArray {
		return s.value
	}
	labels := constant(eval.Texts, s.value).Value.ElementsAt(0)
	if !slices.Contains(labels.S, f.From) {
		return s.value
	}
	for i, label := range labels.S {
		if label == f.From {
			labels.S[i] = f.To
		}
	}
	return eval.JoinArray(labels)
}

// InFormula returns an expression of a table with the new label, and whether it depends on the order of the labels. The
// arguments are those of BindFormula. An expression that does not work stays as it is.
func (r LabelRename) InFormula(s *plan.Schema, t *schema.Table, text string, as *schema.Column) (renamed string, orders bool) {
	defer s.Memory.ReleaseTo(s.Memory.Used())
	labels := r.finder(0)
	f, err := bindFormula(s, t, text, as, labels)
	if err != nil {
		return text, false
	}
	return labels.rewrite(text), r.orders(f.value)
}

func (r LabelRename) orders(e *eval.Expr) bool {
	return e.Op == opRank+r.Enum || e.Op == opRanks+r.Enum || slices.ContainsFunc(e.Args, r.orders)
}

// InViews returns the changes that give all views the new label.
func (r LabelRename) InViews(s *plan.Schema) []schema.Change {
	return rewriteViews(s, func(b *binder) func(string) string {
		b.labels = r.finder(1)
		return b.labels.rewrite
	})
}
