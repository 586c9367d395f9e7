package sql

import (
	"bytes"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file turns the conditions of a scan into spans of a sorted index.

// sortedIndex is a sorted index, with its expressions over the columns of a scan.
type sortedIndex struct {
	*plan.Sorted
	parts []*eval.Expr
	where []*eval.Expr
	// weak says that replicas may lack the entries of NULLs, and have those of mixed values. Only the first column counts.
	weak bool
	// whole is the access when no condition narrows the index.
	whole *access
}

// sortedIndexes binds those of a scan's table that it may read.
func (b *binder) sortedIndexes(s *Scan, fields []field) (list []*sortedIndex) {
	t := s.Table
	for _, index := range t.SortedIndexes() {
		masked := slices.ContainsFunc(index.SortedBy(t), func(c *schema.Column) bool { return c.Mask != nil })
		if x := (&sortedIndex{Sorted: plan.NewSorted(t, index, CompileFormula)}); x.Sorted != nil && !masked && b.bindParts(x, fields) == nil {
			x.whole = &access{sortedIndex: x, uses: eval.ColumnsOf(x.where...), spans: anyParts}
			list = append(list, x)
		}
	}
	return list
}

func (b *binder) bindParts(x *sortedIndex, fields []field) (err error) {
	defer eval.Catch(&err)
	t := x.Table
	if x.weak = t.MayGetPlainWrites() || len(t.Statics) > 0; x.weak {
		if c := x.Parts[0].Column; c == nil || c.Kind != schema.Regular || !x.BeginsWith(t, c) {
			eval.Failf("index %s cannot be used", x.Name)
		}
	}
	for _, p := range x.Parts {
		if p.Column != nil {
			x.parts = append(x.parts, lookup(fields, p.Column.Name).Relabelled())
		} else if e := b.ofSchema(t, p.Value.SQL(t), fields); e.Type.Equal(p.Type) {
			x.parts = append(x.parts, e)
		} else {
			eval.Failf("index %s has another type in this session", x.Name)
		}
	}
	if x.Shape != nil && x.Shape.Where != nil {
		x.where = b.conjuncts(b.ofSchema(t, x.Shape.Where.SQL(t), fields))
	}
	if slices.ContainsFunc(slices.Concat(x.parts, x.where), dependsOnZone) { // a column's type has changed
		eval.Failf("index %s has its values in UTC", x.Name)
	}
	return nil
}

// alike is Equal apart from the casts that change no value.
func alike(a, b *eval.Expr) bool {
	a, b = a.Relabelled(), b.Relabelled()
	return a.Equal(b) || len(a.Args) > 0 && a.Op == b.Op && a.Op != eval.OpCast && !a.Volatile() && a.Type.Equal(b.Type) &&
		slices.EqualFunc(a.Args, b.Args, alike)
}

// hasOrderOf reports whether an expression has the values of a part, in the part's order.
func hasOrderOf(e, part *eval.Expr) bool {
	return alike(e, part) && e.Type.Kind != types.Timeuuid && !e.Type.Equal(eval.TimeOrderedUUID)
}

// access is what a sorted index does for a scan.
type access struct {
	*sortedIndex
	spans   []plan.Span // ascending
	fixed   int         // parts that have one value in each span
	bounded bool        // the next part has bounds
	notNull bool        // which leave out NULL
	hasNull bool        // NULL is among the values of those parts
	uses    eval.Set    // the columns whose conditions narrow it
}

// narrowness orders accesses by how many conditions they use.
func (a *access) narrowness() int {
	return 2*(a.fixed+len(a.where)) + int(eval.Truth(a.bounded))
}

// accesses returns those of the indexes that have all rows of the scan which meet its conditions and some further ones.
func (s *Scan) accesses(x *eval.Run, further ...*eval.Expr) (list []*access) {
	where := append(slices.Clip(s.Where), further...)
	list = make([]*access, 0, len(s.sorted))
	for _, index := range s.sorted {
		if !slices.ContainsFunc(index.where, func(e *eval.Expr) bool { return !follows(x, e, where) }) {
			if a := s.accessBy(x, index, where); !index.weak || a.notNull {
				s.narrowByBranches(x, a, where)
				list = append(list, a)
			}
		}
	}
	return list
}

// narrowByBranches leaves of an access what some branch of each OR can have, if that has several parts of the index.
// So (a, b) > (1, 2) begins within the entries of a = 1.
func (s *Scan) narrowByBranches(x *eval.Run, a *access, where []*eval.Expr) {
	if a.weak || !a.bounded || a.fixed+1 >= len(a.parts) || len(a.spans) > maxBranches {
		return
	}
	for i, e := range where {
		if e.Op != eval.OpOr || len(e.Args) > maxBranches || !eval.ColumnsOf(a.parts[a.fixed:a.fixed+2]...).In(e.Columns()) {
			continue
		}
		var spans []plan.Span
		others := slices.Concat(where[:i], where[i+1:])
		for _, branch := range e.Args {
			spans = append(spans, s.accessBy(x, a.sortedIndex, append(slices.Clip(others), branch)).spans...)
			if rest := failing(x, branch); rest != nil {
				others = append(others, rest)
			}
		}
		a.spans = intersect(a.spans, true, unite(spans))
	}
}

const maxBranches = 8

// failing returns a condition for partBounds that holds wherever a < or a > does not, or nil.
func failing(x *eval.Run, e *eval.Expr) *eval.Expr {
	defer eval.Catch(new(error))
	opposite := map[string]string{"<": ">=", ">": "<="}[e.Op]
	if opposite == "" || !e.Args[1].Fixed() || x.Scalar(e.Args[1]).Null[0] {
		return nil
	}
	return eval.Form(eval.OpOr, boolean, eval.Form(opposite, boolean, e.Args...), eval.IsNull(e.Args[0]))
}

// The spans of what may follow the fixed parts of a term. Nobody may change them.
var (
	anyParts = []plan.Span{{From: []byte{0}, To: []byte{plan.AfterParts}}}
	noParts  = []plan.Span{{To: []byte{0}}}
)

func (s *Scan) accessBy(x *eval.Run, index *sortedIndex, where []*eval.Expr) *access {
	a, prefixes, last := access{sortedIndex: index, uses: index.whole.uses}, [][]byte{nil}, anyParts
	for i, e := range index.parts {
		p := partBounds{x, &index.Parts[i], e}
		spans, ok := p.ofAll(where)
		if c := p.Column; c != nil && s.sought[c.Name] != nil {
			if found, valid := p.points(s.sought[c.Name]); valid {
				spans, ok = intersect(spans, ok, found), true
			}
		}
		if !ok && i == 0 {
			return index.whole
		}
		if n := len(spans) * len(prefixes); !ok || n > maxPartitions && (min(len(spans), len(prefixes)) > 1 || !s.isBatch(x, n)) {
			break
		}
		null := []byte{p.Null()}
		hasNull := slices.ContainsFunc(spans, func(s plan.Span) bool { return bytes.Equal(s.From, null) })
		a.uses, a.hasNull = a.uses.Or(e.Columns()), a.hasNull || hasNull
		if index.weak || slices.ContainsFunc(spans, hasSeveral) {
			a.bounded, a.notNull, last = true, !hasNull, spans
			break
		}
		var longer [][]byte
		for _, prefix := range prefixes {
			for _, one := range spans {
				longer = append(longer, slices.Concat(prefix, one.From))
			}
		}
		prefixes, a.fixed = longer, i+1
	}
	if a.fixed == len(index.parts) {
		last = noParts
	}
	for _, prefix := range prefixes {
		for _, one := range last {
			a.spans = append(a.spans, plan.Span{From: slices.Concat(prefix, one.From), To: slices.Concat(prefix, one.To)}.Stored())
		}
	}
	if merged := unite(slices.Clone(a.spans)); len(merged) < len(a.spans) { // long values are cut to one term
		a.spans = merged
	}
	return new(a)
}

// hasSeveral reports whether a span of a part has more than one value.
func hasSeveral(s plan.Span) bool {
	return len(s.To) != len(s.From)+1 || s.To[len(s.From)] != plan.AfterParts || !bytes.HasPrefix(s.To, s.From)
}

// unite sorts spans, and makes one of those that overlap. It reuses the list.
func unite(spans []plan.Span) (out []plan.Span) {
	slices.SortFunc(spans, func(a, b plan.Span) int { return bytes.Compare(a.From, b.From) })
	out = spans[:0]
	for _, s := range spans {
		switch last := len(out) - 1; {
		case s.IsEmpty():
		case last < 0 || bytes.Compare(s.From, out[last].To) >= 0:
			out = append(out, s)
		case bytes.Compare(s.To, out[last].To) > 0:
			out[last].To = s.To
		}
	}
	return out
}

// intersect returns what two united lists have in common. Without known, the first stands for everything.
func intersect(a []plan.Span, known bool, b []plan.Span) (out []plan.Span) {
	if !known {
		return b
	}
	for len(a) > 0 && len(b) > 0 {
		both := a[0]
		if bytes.Compare(b[0].From, both.From) > 0 {
			both.From = b[0].From
		}
		if bytes.Compare(b[0].To, both.To) < 0 {
			both.To, b = b[0].To, b[1:]
		} else {
			a = a[1:]
		}
		if !both.IsEmpty() {
			out = append(out, both)
		}
	}
	return out
}

// partBounds finds the encodings that one part of an index has in the rows that meet a condition. Each of its methods
// returns united spans, and false if they may be any.
type partBounds struct {
	x *eval.Run
	*plan.Part
	value *eval.Expr
}

func (p partBounds) ofAll(conditions []*eval.Expr) (spans []plan.Span, known bool) {
	for _, e := range conditions {
		if more, ok := p.of(e); ok {
			spans, known = intersect(spans, known, more), true
		}
	}
	return spans, known
}

func (p partBounds) of(e *eval.Expr) (spans []plan.Span, ok bool) {
	if !p.value.Columns().In(e.Columns()) {
		return nil, false
	}
	defer eval.Catch(new(error)) // the scan reports it, if a row gets as far
	is := func(i int) bool { return alike(e.Args[i], p.value) }
	switch op := e.Op; {
	case alike(e, p.value):
		return []plan.Span{p.point(types.AppendBool(nil, true))}, true
	case op == eval.OpAnd:
		return p.ofAll(e.Args)
	case op == eval.OpOr:
		for _, branch := range e.Args {
			more, ok := p.of(branch)
			if spans = append(spans, more...); !ok {
				return nil, false
			}
		}
		return unite(spans), true
	case op == "NOT" && is(0):
		return []plan.Span{p.point(types.AppendBool(nil, false))}, true
	case op == "is_null" && is(0):
		return []plan.Span{p.point(nil)}, true
	case op == "NOT" && e.Args[0].Op == "is_null" && alike(e.Args[0].Args[0], p.value):
		return []plan.Span{p.Between(nil, nil, false, false)}, true
	case op == eval.OpIn && is(0) && e.Args[1].Fixed():
		return p.points(p.x.EvalAll(e.Args[1:], &eval.Batch{N: 1})...)
	case op == eval.OpInArray && is(0) && e.Args[1].Fixed():
		return p.points(eval.Elements(p.x.Scalar(e.Args[1])))
	case op == "CONTAINS" && is(1) && e.Args[0].Fixed():
		return p.points(eval.Elements(p.x.Scalar(e.Args[0])))
	case (op == "like" || op == "starts_with") && is(0) && eval.ColumnsOf(e.Args[1:]...).Empty() && !e.Volatile():
		return p.withPrefix(e)
	case mirrored[op] != "" && is(0) && e.Args[1].Fixed():
		return p.compared(op, e.Args[0], p.x.Scalar(e.Args[1]))
	case mirrored[op] != "" && is(1) && e.Args[0].Fixed():
		return p.compared(mirrored[op], e.Args[1], p.x.Scalar(e.Args[0]))
	}
	return nil, false
}

func (p partBounds) point(value []byte) plan.Span {
	to := append(p.Append(make([]byte, 0, len(value)+8), value), plan.AfterParts)
	return plan.Span{From: slices.Clip(to[:len(to)-1]), To: to}
}

func (p partBounds) points(list ...*eval.Vector) (spans []plan.Span, ok bool) {
	values, err := keyValues(p.x, p.value.Type, list...)
	for _, v := range values {
		spans = append(spans, p.point(v))
	}
	return unite(spans), err == nil
}

func (p partBounds) compared(op string, as *eval.Expr, with *eval.Vector) ([]plan.Span, bool) {
	if op == "=" {
		return p.points(with)
	}
	values, err := keyValues(p.x, p.value.Type, with)
	if err != nil || !hasOrderOf(as, p.value) || len(values) == 0 {
		return nil, err == nil && len(values) == 0
	}
	exact := with.Type.Equal(p.value.Type) || isWhole(with.Type) && isWhole(p.value.Type) // else it may be rounded
	open := exact && len(op) == 1
	if op[0] == '<' {
		return unite([]plan.Span{p.Between(nil, values[0], false, open)}), true
	}
	return unite([]plan.Span{p.Between(values[0], nil, open, false)}), true
}

func isWhole(t *types.Type) bool {
	return eval.IsNumber(t) && !eval.IsTime(t) && eval.ClassOf(t) == eval.Ints
}

// withPrefix is of for LIKE and starts_with.
func (p partBounds) withPrefix(e *eval.Expr) ([]plan.Span, bool) {
	if !p.Type.IsText() {
		return nil, false
	}
	prefix := p.x.Scalar(e.Args[1]).S[0]
	if e.Op == "like" {
		special := `%_\`
		if len(e.Args) > 2 {
			special += p.x.Scalar(e.Args[2]).S[0]
		}
		if end := strings.IndexAny(prefix, special); end >= 0 {
			prefix = prefix[:end]
		}
	}
	return []plan.Span{p.Between([]byte(prefix), []byte(prefix+"\xff"), false, false)}, prefix != ""
}

// follows reports whether a condition of a partial index holds for all rows that meet those of a scan.
func follows(x *eval.Run, wanted *eval.Expr, where []*eval.Expr) (holds bool) {
	if slices.ContainsFunc(where, func(e *eval.Expr) bool { return alike(e, wanted) }) {
		return true
	}
	if wanted.Op == "NOT" && wanted.Args[0].Op == "is_null" {
		value := wanted.Args[0].Args[0]
		return slices.ContainsFunc(where, func(e *eval.Expr) bool {
			return (mirrored[e.Op] != "" || e.Op == eval.OpIn || e.Op == eval.OpInArray || e.Op == "like") && alike(e.Args[0], value)
		})
	}
	if !wanted.Columns().In(eval.ColumnsOf(where...)) {
		return false
	}
	defer eval.Catch(new(error))
	known := wanted.Replace(func(column *eval.Expr) *eval.Expr {
		for _, e := range where {
			if column.Op == eval.OpColumn && e.Op == "=" && alike(e.Args[0], column) && e.Args[1].Fixed() && eval.HasOneForm(column.Type) {
				return eval.Cast(e.Args[1], column.Type)
			}
		}
		return nil
	})
	return known.Fixed() && x.Scalar(known).I[0] != 0
}
