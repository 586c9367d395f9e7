package plan

import (
	"fmt"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file plans what only ordered tables allow: ranges of partition keys, and ORDER BY on them. Such a partition key
// is encoded as a clustering key is. So its relations are analysed as those of a table whose clustering key it is.

// selectWhere analyses the relations of a SELECT.
func (c *compiler) selectWhere(st *cql.Select, list []*Relation) (*Where, error) {
	// A log table has no key that a query could name, so ALLOW FILTERING goes without saying.
	filtering := st.AllowFiltering || c.table.IsLog()
	if !c.scansKeys(st, list, filtering) {
		return c.analyse(list, filtering)
	}
	keys, rest, err := keyRange(c.table, list, filtering)
	if err != nil {
		return nil, err
	}
	w, err := c.analyse(rest, filtering)
	if err == nil && len(keys.Clustering) > 0 {
		w.KeyRange = keys
	}
	return w, err
}

// scansKeys reports whether a SELECT reads a range of keys. Whole keys, tokens and indexes come first.
func (c *compiler) scansKeys(st *cql.Select, list []*Relation, filtering bool) bool {
	if c.table.Ordered == nil || slices.ContainsFunc(st.OrderBy, isANN) {
		return false
	}
	named, byIndex := map[*schema.Column]bool{}, len(st.OrderBy) == 0 || !filtering
	for _, r := range list {
		if r.Token || byIndex && r.Columns[0].Kind != schema.PartitionKey && served(c.table, r) {
			return false
		}
		if r.Columns[0].Kind == schema.PartitionKey && r.plain() && !isTuple(r) && (r.Op == cql.Eq || r.Op == cql.In) {
			named[r.Columns[0]] = true
		}
	}
	if first := c.table.PartitionKey[0]; !filtering && !slices.ContainsFunc(list, func(r *Relation) bool { return r.Columns[0] == first }) {
		return !slices.ContainsFunc(list, func(r *Relation) bool { return served(c.table, r) })
	}
	return len(named) < len(c.table.PartitionKey)
}

func isANN(o cql.Ordering) bool { return o.ANN != nil }

// keyRange takes the relations that restrict a prefix of the partition key out of a list.
func keyRange(t *schema.Table, list []*Relation, filtering bool) (keys *Where, rest []*Relation, err error) {
	standIn := &schema.Table{Keyspace: t.Keyspace, Name: t.Name}
	for _, col := range t.PartitionKey {
		asClustering := *col
		asClustering.Kind = schema.Clustering
		standIn.Clustering = append(standIn.Clustering, &asClustering)
	}
	a := &analysis{w: &Where{Table: standIn}, byColumn: map[*schema.Column][]*Relation{}, filtering: filtering}
	original := map[*Relation]*Relation{}
	for _, r := range list {
		if r.Columns[0].Kind != schema.PartitionKey || !r.plain() || r.Op > cql.NotIn {
			rest = append(rest, r)
			continue
		}
		copied := *r
		copied.Columns = standIn.Clustering[r.Columns[0].Position:][:len(r.Columns)]
		original[&copied] = r
		if err := a.sort(&copied); err != nil {
			return nil, nil, err
		}
	}
	if err := a.clustering(); err != nil {
		return nil, nil, err
	}
	for _, r := range a.w.Filters {
		rest = append(rest, original[r])
	}
	return a.w, rest, nil
}

// checkKeyTuple refuses a multi-column relation on the partition key that keyRange has not taken.
func checkKeyTuple(r *Relation) error {
	if isTuple(r) && r.Columns[0].Kind == schema.PartitionKey {
		return at(r.text, "A multi-column relation on the partition key can only select a range of keys: use it in a SELECT "+
			"without token(), indexes or ANN OF, and restrict the columns before it by = or IN")
	}
	return nil
}

// fixesKey reports whether the range of keys restricts a column of the partition key to one value.
func (w *Where) fixesKey(col *schema.Column) bool {
	return w.KeyRange != nil && col.Kind == schema.PartitionKey && w.KeyRange.fixed(w.KeyRange.Table.Clustering[col.Position])
}

// orderByKey plans an ORDER BY that begins with the partition key of an ordered table. It returns false for any other.
func (c *compiler) orderByKey(st *cql.Select, s *Select) (planned bool, err error) {
	t, first := s.Table, st.OrderBy[0]
	if col, ok := t.Column(first.Column.Name); t.Ordered == nil || !ok || col.Kind != schema.PartitionKey {
		return false, nil
	}
	if s.Where.Keys == nil && (len(s.Where.Tokens) > 0 || len(s.Where.Filters) > 0 && !s.Filtering) {
		return true, refuse(dberr.UnsupportedClause, first.Column,
			"ORDER BY on the partition key cannot be combined with token() or an index: "+
				"remove token(), or add ALLOW FILTERING to scan the keys without the index")
	}
	s.ByKey, s.Descending, s.Reverse = true, first.Desc, first.Desc && !s.Distinct
	key, next, inRows := slices.Concat(t.PartitionKey, t.Clustering), 0, false
	for _, o := range st.OrderBy {
		col, err := c.column(o.Column)
		if err != nil {
			return true, err
		}
		for next < len(key) && key[next] != col && s.Where.fixed(key[next]) {
			next++
		}
		if next == len(key) || key[next] != col {
			return true, refuse(dberr.UnsupportedClause, o.Column,
				"Order by currently only supports the ordering of columns following their declared "+
					"order in the PRIMARY KEY %s", keyText(t))
		}
		next++
		switch reverse := o.Desc != col.Desc; {
		case col.Kind == schema.Clustering && s.Distinct:
			return true, refuse(dberr.UnsupportedClause, o.Column,
				"SELECT DISTINCT can only be ordered by the partition key, not by %s", col.Name)
		case col.Kind == schema.Clustering && !inRows:
			s.Reverse, inRows = reverse, true
		case inRows && reverse != s.Reverse, !inRows && reverse != s.Descending:
			return true, refuse(dberr.UnsupportedClause, o.Column,
				"Unsupported order by relation: the columns of the partition key must all ascend or "+
					"all descend, and the clustering columns must all follow CLUSTERING ORDER BY or all reverse it")
		}
	}
	return true, nil
}

// InKeyOrder reports whether the statement scans an ordered table by its keys, and not by tokens.
func (s *Select) InKeyOrder() bool {
	return s.Where.Keys == nil && (s.ByKey || s.Where.KeyRange != nil)
}

// KeySlices returns the ranges of encoded partition keys that are asked for, ascending and disjoint.
func (w *Where) KeySlices(env *Env) ([]storeapi.Slice, error) {
	if w.KeyRange == nil {
		return []storeapi.Slice{{}}, nil
	}
	list, _, err := w.KeyRange.Slices(env)
	return list, err
}

// comparesKeys reports whether a token relation of an ordered table has the form token(k) > token(values). Many keys
// may share a token there, so it compares the keys, too. A client that pages so then skips no partition.
func (w *Where) comparesKeys(r *Relation) bool {
	x := r.Operand.Parts[0]
	return w.Table.Ordered != nil && x.Op == OpToken && x.Func != nil
}

// SharesTokens reports whether a table is ordered, and has keys that are too long to get a token each.
func SharesTokens(t *schema.Table) bool {
	if t.Ordered == nil {
		return false
	}
	key := t.PartitionKey[0].Type
	fits := kindOf(key, types.Boolean, types.Tinyint, types.Smallint, types.Int, types.Date, types.Float) ||
		t.Ordered.Shards <= 1 && kindOf(key, types.Bigint, types.Timestamp, types.Time, types.Double)
	return len(t.PartitionKey) > 1 || !fits
}

// TokenPagingRefusal is the message for a query that pages by the numbers of tokens, although SharesTokens holds. Such a
// query has a LIMIT and a lower bound of tokens. With an upper bound too, it is one part of a split scan, as Spark sends
// it, unless it selects the token from which to go on.
func TokenPagingRefusal(t *schema.Table) string {
	return fmt.Sprintf("Table %s is ordered, so many keys can share a token, and paging by tokens would skip rows. "+
		"Page by the key itself: WHERE key > ? ORDER BY key", t.FullName())
}

// pagesByToken reports a query for TokenPagingRefusal. Without LIMIT, adjacent ranges of tokens miss no row.
func (s *Select) pagesByToken() bool {
	skips := func(r *Relation) bool { return low(r.Op) && !s.Where.comparesKeys(r) }
	if s.Limit == nil || s.Near != nil || !slices.ContainsFunc(s.Where.Tokens, skips) {
		return false
	}
	return len(s.Where.Tokens) == 1 || slices.ContainsFunc(s.Exprs, func(x *Expr) bool { return x.Op == OpToken })
}

// ComparesKeys reports whether TokenBounds has any.
func (w *Where) ComparesKeys() bool { return slices.ContainsFunc(w.Tokens, w.comparesKeys) }

// TokenBounds returns the bounds that token relations set within the first and last token of Range, or nil.
func (w *Where) TokenBounds(env *Env) (within *storeapi.Within, err error) {
	for _, r := range w.Tokens {
		if !w.comparesKeys(r) {
			continue
		}
		x := r.Operand.Parts[0]
		values, err := (&Operand{Parts: x.Args}).eval(env, w.Table.PartitionKey)
		if err != nil {
			return nil, err
		}
		key, err := w.Table.AppendPartitionKey(nil, values)
		if err != nil {
			return nil, dberr.Of(err).Attach(x.Errorf("%v", err))
		}
		token := w.Table.Token(key)
		before, behind := &storeapi.Bound{Token: token, Key: key}, &storeapi.Bound{Token: token, Key: exactly(key)}
		if within == nil {
			within = &storeapi.Within{}
		}
		switch r.Op {
		case cql.Greater:
			within.Low = behind
		case cql.GreaterEq:
			within.Low = before
		case cql.Less:
			within.High = before
		case cql.LessEq:
			within.High = behind
		case cql.Eq:
			within.Low, within.High = before, behind
		}
	}
	return within, nil
}

// splitAt plans ALTER TABLE … SPLIT AT VALUES. A span ends behind each key.
func (c *compiler) splitAt(ch *Change, st *cql.AlterTable) error {
	t, ok := c.schema.Catalog.Table(ch.Keyspace, ch.Name)
	switch {
	case !ok: // the schema says so, or ignores it for IF EXISTS
		return nil
	case t.Ordered == nil:
		return at(st.Table, "Table '%s' is not ordered, so it has no spans to split", t.FullName())
	case len(st.SplitAt) >= schema.MaxSpans:
		return at(st.Table, "A table can have at most %d spans", schema.MaxSpans)
	}
	ch.More.Spans = &schema.SpanChange{Table: t.ID}
	for _, terms := range st.SplitAt {
		if len(terms) != len(t.PartitionKey) {
			return at(terms[0], "The partition key has %d columns, but this key has %d values", len(t.PartitionKey), len(terms))
		}
		values := make([][]byte, len(terms))
		for i, column := range t.PartitionKey {
			var err error
			if values[i], err = c.fixed(terms[i], column.Type, column.Name); err != nil {
				return err
			}
		}
		key, err := t.PartitionKeyOf(values)
		if err != nil {
			return at(terms[0], "%v", err)
		}
		end := vnodes.Boundary{Token: t.Token(key), Key: string(key[:min(len(key), vnodes.MaxSpanKey)])}
		ch.More.Spans.Split = append(ch.More.Spans.Split, end)
	}
	return nil
}
