package sql

import (
	"maps"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/postgres/datetime"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// withOffsets makes the binder's statement a CREATE VIEW whose literals are the same instants in every time zone.
func (b *binder) withOffsets(st *syntax.Statement) *syntax.Statement {
	trial := newBinder(b.source, b.schema, b.plan.Session)
	trial.literals = map[*eval.Expr]*Literal{}
	if eval.Fails(func() { trial.query(st.Query, &scope{}) }) {
		return st // the caller's own binding reports the error
	}
	edits := map[int]nameUse{} // a literal may have been bound twice
	for e, l := range trial.literals {
		if l.Type == nil || !isInstant(l.Type) || e.Value.Null[0] {
			continue
		}
		if fixed := b.withOffset(e.Value.S[0], l.Type); fixed != e.Value.S[0] {
			edits[l.At] = nameUse{at: l.At, end: l.End, pinned: types.QuoteString(fixed)}
		}
	}
	b.source = edited(b.source, slices.Collect(maps.Values(edits)))
	st, bad := syntax.Parse(b.source)
	if bad != nil {
		eval.Fail(bad)
	}
	return st
}

// noteElements gives the strings of an ARRAY[…] in a new view the type to which the array is cast.
func (b *binder) noteElements(array *syntax.Expr, t *types.Type) {
	if b.inSchema || len(b.within) > 0 || array.Kind != syntax.Call || array.Text != "ARRAY" || !t.IsArray() {
		return
	}
	for _, l := range b.literals {
		isElement := func(e *syntax.Expr) bool { return e.Kind == syntax.String && e.At <= l.At && l.At < e.End }
		if b.check(); l.Type == nil && slices.ContainsFunc(array.Args, isElement) {
			l.Type = t.Elems[0]
		}
	}
}

// withOffset adds the session's offset to the text of an instant that has none, or to those in an array. A time such
// as 'today' stays as it is.
func (b *binder) withOffset(s string, t *types.Type) string {
	if eval.IsSequence(t) {
		elements := constant(eval.Texts, s).Value.ElementsAt(0)
		for i, element := range elements.S {
			if !elements.Null[i] {
				elements.S[i] = b.withOffset(element, instant)
			}
		}
		return eval.JoinArray(elements)
	}
	in := func(zone *time.Location) int64 {
		input := b.inputOf()
		input.Zone = zone
		return input.Parse(instant, s).I[0]
	}
	if datetime.IsRelative(s) || in(time.UTC) == in(time.FixedZone("", 3600)) {
		return s
	}
	return string(datetime.AppendInstant(nil, in(b.zone()), b.zone()))
}
