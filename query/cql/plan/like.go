package plan

import (
	"bytes"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// hasLike reports whether an index lets a column be compared by LIKE.
func hasLike(t *schema.Table, col *schema.Column) bool {
	return isText(col.Type) && slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return likes(x, col) })
}

func likes(x *schema.Index, col *schema.Column) bool {
	return x.Column == col.Name && x.Class() == schema.ClassSASI && isText(col.Type)
}

func isText(t *types.Type) bool { return t.Kind == types.Ascii || t.Kind == types.Varchar }

// analysed makes the filters compare as the indexes do that answer them. An = becomes a LIKE of what has no wildcards, unless an index has the texts as they are.
func (w *Where) analysed() {
	for _, r := range w.Filters {
		col := r.Columns[0]
		if r.Op != cql.Like && (r.Op != cql.Eq || !r.plain() || len(r.Columns) > 1 || !isText(col.Type)) {
			continue
		}
		for _, x := range w.Table.Indexes {
			if r.Op == cql.Like && !likes(x, col) || r.Op == cql.Eq && !serves(x, r, col) {
				continue
			}
			if r.by = x; !x.Analyses() {
				break
			}
		}
		if r.Op == cql.Eq && r.by != nil && r.by.Analyses() {
			r.Op, r.whole = cql.Like, true
		}
	}
}

// like compares a text with a pattern: % at its ends stands for anything.
func (r *Relation) like(env *Env, text []byte) (bool, error) {
	pattern, err := r.pattern(env)
	if err != nil {
		return false, err
	}
	matches := func(have, want string) bool { return have == want }
	switch begins, ends := !r.whole && pattern[0] == '%', !r.whole && pattern[len(pattern)-1] == '%'; {
	case begins && ends:
		pattern, matches = pattern[1:len(pattern)-1], strings.Contains
	case begins:
		pattern, matches = pattern[1:], strings.HasSuffix
	case ends:
		pattern, matches = pattern[:len(pattern)-1], strings.HasPrefix
	}
	terms, wanted := r.by.Terms(string(text)), r.by.Terms(string(pattern))
	if len(wanted) == 0 && r.by.HasWords() {
		return false, nil
	}
	return !slices.ContainsFunc(wanted, func(want string) bool {
		return !slices.ContainsFunc(terms, func(have string) bool { return matches(have, want) })
	}), nil
}

// pattern gives what a LIKE compares with: something must be left of it without the wildcards.
func (r *Relation) pattern(env *Env) ([]byte, error) {
	v, err := value(env, r.Operand.Parts[0], r.Columns[0])
	if err == nil && !r.whole && len(bytes.Trim(v, "%")) == 0 {
		return nil, r.Operand.Parts[0].Errorf("LIKE value can't be empty.")
	}
	return v, err
}
