package plan

import (
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Match reports whether the row in env satisfies all filters. A null column satisfies none, as in Cassandra.
func (w *Where) Match(env *Env) (bool, error) {
	for _, r := range w.Filters {
		ok, err := r.match(env)
		if !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

// MatchAll applies every relation, those that keys serve too: for tables that are not read by key.
func (w *Where) MatchAll(env *Env) (bool, error) {
	for _, list := range [][]*Relation{w.Keys, w.Tokens} {
		for _, r := range list {
			if ok, err := r.match(env); !ok || err != nil {
				return false, err
			}
		}
	}
	for i := range w.Clustering {
		for _, r := range w.Clustering[i].Relations {
			if ok, err := r.match(env); !ok || err != nil {
				return false, err
			}
		}
	}
	return w.Match(env)
}

// MatchFirst reports whether a row may match of which only the first columns are known: by the relations on those alone.
func (w *Where) MatchFirst(env *Env, known int) (bool, error) {
	match := func(list []*Relation) (bool, error) {
		for _, r := range list {
			if r.Token || slices.Max(r.Ordinals) >= known {
				continue
			}
			if ok, err := r.match(env); !ok || err != nil {
				return false, err
			}
		}
		return true, nil
	}
	ok, err := match(w.Keys)
	if ok {
		ok, err = match(w.Filters)
	}
	for i := 0; ok && i < len(w.Clustering); i++ {
		ok, err = match(w.Clustering[i].Relations)
	}
	return ok, err
}

// ClusteringValue returns the value that = gives the clustering column with an ordinal, or nil. Matching a row reports
// an invalid value.
func (w *Where) ClusteringValue(env *Env, ordinal int) []byte {
	for i := range w.Clustering {
		for _, r := range w.Clustering[i].Relations {
			if r.Op != cql.Eq || !r.plain() || !slices.Equal(r.Ordinals, []int{ordinal}) {
				continue
			}
			var room [1][]byte
			if want, err := r.Operand.evalInto(room[:], env, r.Columns); err == nil {
				return want[0]
			}
		}
	}
	return nil
}

// Check evaluates what rows are compared with by the filters: what is null or unset is refused also where no row comes to be compared.
func (w *Where) Check(env *Env) error {
	for _, r := range w.Filters {
		if err := r.check(env); err != nil {
			return err
		}
	}
	return nil
}

func (r *Relation) check(env *Env) (err error) {
	if r.Key != nil {
		if _, err := value(env, r.Key, r.Columns[0]); err != nil {
			return err
		}
	}
	switch {
	case r.Token:
	case r.Op == cql.In || r.Op == cql.NotIn:
		_, err = r.allPoints(env)
	case r.Op == cql.Like:
		_, err = r.pattern(env)
	default:
		_, err = r.Operand.eval(env, r.Columns)
	}
	return err
}

func (r *Relation) match(env *Env) (bool, error) {
	if r.Token {
		return r.matchToken(env)
	}
	var fixed [4][]byte
	values := fixed[:0]
	for i, col := range r.Columns {
		v, err := r.part(env, col, testedValue(env, r.Ordinals[i], col, r.Key, r.Op, r.Operand.Parts...))
		if v == nil || err != nil || len(v) == 0 && r.isNullIfEmpty(i) {
			return false, err
		}
		values = append(values, v)
	}
	switch r.Op {
	case cql.In, cql.NotIn:
		points, err := r.allPoints(env)
		if err != nil {
			return false, err
		}
		for _, p := range points {
			if r.compare(values, p) == 0 {
				return r.Op == cql.In, nil
			}
		}
		return r.Op == cql.NotIn, nil
	case cql.Contains, cql.NotContains, cql.ContainsKey, cql.NotContainsKey:
		return r.contains(env, values[0])
	case cql.Like:
		return r.like(env, values[0])
	}
	var room [len(fixed)][]byte
	want, err := r.Operand.evalInto(room[:], env, r.Columns)
	if err != nil {
		return false, err
	}
	return holds(r.Op, r.compare(values, want)), nil
}

// allPoints gives the values that an IN or NOT IN lists, or that of !=.
func (r *Relation) allPoints(env *Env) ([][][]byte, error) {
	in := *r
	if in.Op = cql.In; r.Op == cql.NotEq {
		in.Op = cql.Eq
	}
	return in.points(env)
}

func holds(op cql.Operator, c int) bool {
	switch op {
	case cql.Eq:
		return c == 0
	case cql.NotEq:
		return c != 0
	case cql.Less:
		return c < 0
	case cql.LessEq:
		return c <= 0
	case cql.Greater:
		return c > 0
	}
	return c >= 0
}

// typeOf is the type of what a relation compares in column i.
func (r *Relation) typeOf(i int) *types.Type {
	t := r.Columns[i].Type
	switch {
	case r.Key != nil:
		return t.Elems[1]
	case r.Field >= 0:
		return t.Elems[r.Field]
	}
	return t
}

// isNullIfEmpty reports whether the zero-length value of column i, such as blobAsInt(0x), satisfies the relation as
// little as a null, which it is to SQL and to drivers. Only = and IN find it, by naming it.
func (r *Relation) isNullIfEmpty(i int) bool {
	t := r.typeOf(i)
	return r.Op != cql.Eq && r.Op != cql.In && r.Columns[i].Kind >= schema.Static && !isText(t) && t.Kind != types.Blob
}

// isZero reports whether a value is a float 0 or -0. Outside the primary key, the two are equal.
func isZero(t *types.Type, v []byte) bool {
	return t.Kind == types.Float && len(v) == 4 && types.Float32(v) == 0 ||
		t.Kind == types.Double && len(v) == 8 && types.Float64(v) == 0
}

func (r *Relation) compare(a, b [][]byte) int {
	for i, col := range r.Columns {
		t := r.typeOf(i)
		if r.by != nil && EqualByIndex(r.by, string(a[i]), string(b[i])) ||
			col.Kind >= schema.Static && isZero(t, a[i]) && isZero(t, b[i]) {
			continue
		}
		if c := compareValues(t, a[i], b[i]); c != 0 {
			return c
		}
	}
	return 0
}

// part takes the element or field that the relation is about out of a column's value.
func (r *Relation) part(env *Env, col *schema.Column, v []byte) ([]byte, error) {
	if v == nil || (r.Key == nil && r.Field < 0) {
		return v, nil
	}
	var key []byte
	if r.Key != nil {
		var err error
		if key, err = value(env, r.Key, col); err != nil {
			return nil, err
		}
	}
	for it := col.Type.Elements(v); it.Next(); {
		if r.Field >= 0 {
			if it.Index() == r.Field {
				return it.Value(), nil
			}
			continue
		}
		found := col.Type.Elems[0].Compare(it.Value(), key) == 0
		if it.Next(); found {
			return it.Value(), nil
		}
	}
	return nil, nil
}

func (r *Relation) contains(env *Env, v []byte) (bool, error) {
	col := r.Columns[0]
	want, err := value(env, r.Operand.Parts[0], col)
	if err != nil {
		return false, err
	}
	key := r.Op == cql.ContainsKey || r.Op == cql.NotContainsKey
	negative := r.Op == cql.NotContains || r.Op == cql.NotContainsKey
	for it := col.Type.Elements(v); it.Next(); {
		if col.Type.Kind == types.Map && (it.Index()%2 == 0) != key {
			continue
		}
		if t := it.Type(); t.Compare(it.Value(), want) == 0 || isZero(t, want) && isZero(t, it.Value()) {
			return !negative, nil
		}
	}
	return negative, nil
}

func (r *Relation) matchToken(env *Env) (bool, error) {
	have, err := (&Expr{Op: OpToken}).token(env)
	if err != nil || have == nil {
		return false, err
	}
	want, err := r.Operand.Parts[0].Eval(env)
	if err != nil {
		return false, err
	}
	if want == nil || IsUnset(want) {
		return false, dberr.With(dberr.NullValue,
			r.Operand.Parts[0].Errorf("Invalid null value for the partition key token"))
	}
	return holds(r.Op, types.BigintType.Compare(have, want)), nil
}

// compareValues is Type.Compare for WHERE and IF. JSON compares as documents, also in a column that keeps its text.
func compareValues(t *types.Type, a, b []byte) int {
	if t.IsJSONText() {
		x, badX := types.JSONType.FromDriver(a)
		y, badY := types.JSONType.FromDriver(b)
		if badX == nil && badY == nil {
			return types.JSONType.Compare(x, y)
		}
	}
	return t.Compare(a, b)
}
