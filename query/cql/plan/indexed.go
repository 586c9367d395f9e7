package plan

import (
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// An index is a promise that a query needs no ALLOW FILTERING; which ones do is Cassandra's rule. What finds the rows is the same either way: the filter on merged
// rows, so that an answer never depends on which replica has seen which write.

// serves reports whether an index answers a relation on its column.
func serves(x *schema.Index, r *Relation, col *schema.Column) bool {
	if x.Column != col.Name || r.Token || r.Field >= 0 || isVector(x, col) {
		return false
	}
	if r.by != nil { // the terms of any other index would find other rows
		return x == r.by && (r.Op == cql.Eq || r.Op == cql.Like)
	}
	if x.IsGlobal() {
		return r.Op == cql.Eq || r.Op == cql.In && len(r.Columns) == 1
	}
	switch x.Target {
	case schema.IndexValues:
		return r.Op == cql.Contains
	case schema.IndexKeys:
		return r.Op == cql.ContainsKey
	case schema.IndexEntries:
		return r.Op == cql.Eq && r.Key != nil
	}
	if x.Analyses() && (x.Cuts() || col.Kind == schema.PartitionKey || col.Kind == schema.Clustering) {
		return false
	}
	slice := r.Op >= cql.Less && r.Op <= cql.GreaterEq
	return r.Op == cql.Eq || slice && hasRanges(x.Class(), col.Type)
}

// hasRanges reports whether an index of a class answers < and > on a type.
func hasRanges(class string, t *types.Type) bool {
	switch t.Kind {
	case types.Ascii, types.Varchar:
		return false
	case types.Boolean, types.UUID, types.Blob, types.Tuple, types.UDT, types.List, types.Set, types.Map:
		return class == schema.ClassSASI
	}
	return class != ""
}

// served reports whether some index answers a relation on one of its columns.
func served(t *schema.Table, r *Relation) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool {
		return slices.ContainsFunc(r.Columns, func(col *schema.Column) bool { return serves(x, r, col) })
	})
}

// servedBy reports whether indexes that answer together answer all of a relation.
func servedBy(group []*schema.Index, r *Relation) bool {
	for _, col := range r.Columns {
		if !slices.ContainsFunc(group, func(x *schema.Index) bool { return serves(x, r, col) }) {
			return false
		}
	}
	return true
}

// checkIndexes refuses a WHERE that indexes answer a part of, where the rest needs ALLOW FILTERING. Storage-attached indexes answer together; any other one
// answers alone, and of a collection one content.
func (w *Where) checkIndexes() error {
	list := w.unkeyed()
	var attached []*schema.Index
	for _, x := range w.Table.Indexes {
		if x.Class() == schema.ClassSAI {
			attached = append(attached, x)
			continue
		}
		if w.answered([]*schema.Index{x}, list) && (len(list) < 2 || list[0].kind() != contentRelation) {
			return nil
		}
	}
	if w.answered(attached, list) {
		return nil
	}
	for _, r := range list {
		if !servedBy(w.Table.Indexes, r) {
			return at(r.text, "%s (the restriction on %s is served neither by an index nor by the PRIMARY KEY %s)", needFiltering, names(r.Columns), keyText(w.Table))
		}
	}
	last := list[len(list)-1]
	return at(last.text, "%s (a query can use only one index, and %s requires a second; storage-attached indexes, "+
		"USING 'sai', can be combined)", needFiltering, names(last.Columns))
}

func (w *Where) answered(group []*schema.Index, list []*Relation) bool {
	return !slices.ContainsFunc(list, func(r *Relation) bool { return !servedBy(group, r) })
}

// unkeyed are the relations that the table's order doesn't answer by itself: those on clustering columns belong to them as soon as one does.
func (w *Where) unkeyed() []*Relation {
	list := slices.Clone(w.Filters)
	clustering := func(r *Relation) bool { return r.Columns[0].Kind == schema.Clustering }
	var ordered []*Relation
	for i := range w.Clustering {
		ordered = append(ordered, w.Clustering[i].Relations...)
	}
	if w.Keys == nil && len(w.Tokens) == 0 || slices.ContainsFunc(w.Filters, clustering) ||
		w.Keys == nil && slices.ContainsFunc(ordered, func(r *Relation) bool { return served(w.Table, r) }) {
		list = append(list, ordered...)
	}
	return list
}
