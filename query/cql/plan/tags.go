package plan

import (
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/types"
)

// TagsOf returns the column with a series table's tags: its whole partition key, if that is a map of texts. It returns
// nil for any other table.
func TagsOf(t *schema.Table) *schema.Column {
	if t.Series == nil || len(t.PartitionKey) != 1 {
		return nil
	}
	c := t.PartitionKey[0]
	if c.Type.Kind != types.Map || c.Type.Elems[0].Kind != types.Varchar || c.Type.Elems[1].Kind != types.Varchar {
		return nil
	}
	return c
}

// onTag reports whether a relation is tags[name] = value, or !=.
func (w *Where) onTag(r *Relation) bool { return r.Key != nil && r.Columns[0] == TagsOf(w.Table) }

// byTags reports whether replicas can apply all filters to the keys of series. Such a query needs no ALLOW FILTERING.
func (w *Where) byTags() bool {
	return len(w.Filters) > 0 && !slices.ContainsFunc(w.Filters, func(r *Relation) bool { return !w.onTag(r) })
}

// KeyFilter returns a filter that passes all series that meet the relations on tags, or nil if there are none.
func (w *Where) KeyFilter(env *Env) (*keyfilter.Filter, error) {
	var terms []keyfilter.Term
	for _, r := range w.Filters {
		if !w.onTag(r) {
			continue
		}
		name, err := value(env, r.Key, r.Columns[0])
		if err != nil {
			return nil, err
		}
		want, err := r.Operand.eval(env, r.Columns)
		if err != nil {
			return nil, err
		}
		term := keyfilter.Term{Op: keyfilter.Equal, Name: string(name), Value: string(want[0])}
		if r.Op == cql.NotEq {
			term.Op = keyfilter.NotEqual
		}
		terms = append(terms, term)
	}
	return keyfilter.New(terms...)
}
