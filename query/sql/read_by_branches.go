package sql

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// This file finds the rows of an OR by a key or an index for each of its branches.

const (
	// maxUnionBranches bounds the branches that are examined for a scan. Each read evaluates all of them.
	maxUnionBranches = 256
	// unionShare is the part of Cluster.ScanCost that a union may cost. A scan of cached columns is that much cheaper.
	unionShare = 4
)

// smallUnion is the cost up to which a union is read whatever the size of its table.
var smallUnion = sizes.Vary("sql.smallUnion", 512, 4*entriesPerRead)

// operandsOf splits a condition at an operator, which is AND or OR.
func operandsOf(op string, e *eval.Expr) (list []*eval.Expr) {
	if e.Op != op {
		return []*eval.Expr{e}
	}
	for _, a := range e.Args {
		list = append(list, operandsOf(op, a)...)
	}
	return list
}

func isOr(e *eval.Expr) bool { return e.Op == eval.OpOr }

// byBranches returns the cheapest of best, which may be nil, and the unions for the scan's ORs. It leaves out an OR
// that has only the columns in except.
func (s *Scan) byBranches(x *eval.Run, best *Keys, except eval.Set) *Keys {
	cluster, ok := x.Source.(Cluster)
	if !ok || !slices.ContainsFunc(s.Where, isOr) || !s.hasDistinctKeys() {
		return best
	}
	others, left := slices.DeleteFunc(slices.Clone(s.Where), isOr), maxUnionBranches
	for _, e := range s.Where {
		if !isOr(e) || e.Columns().In(except) {
			continue
		}
		branches, most := operandsOf(eval.OpOr, e), math.Inf(1)
		if best != nil {
			most = best.cost - entriesPerRead
		}
		if len(branches) <= left && most > entriesPerRead {
			left -= len(branches)
			best = cmp.Or(s.unionOf(x, cluster, branches, others, most), best)
		}
	}
	return best
}

// hasDistinctKeys reports whether the scan can tell its rows apart by their primary keys.
func (s *Scan) hasDistinctKeys() bool {
	t := s.Table
	for _, c := range t.Key() {
		if c.Mask != nil {
			return false
		}
	}
	return s.Past == nil && t.Series == nil && !t.Virtual && len(t.Statics) == 0 && s.primaryKey() != nil
}

// unionOf returns the reads for the branches of an OR, each with the other conditions. It returns nil if a branch
// requires a scan, or if they cost too much.
func (s *Scan) unionOf(x *eval.Run, cluster Cluster, branches, others []*eval.Expr, most float64) *Keys {
	defer eval.Catch(new(error)) // The scan reports a constant that fails, if a row gets as far.
	isFalse := func(e *eval.Expr) bool { return e.Fixed() && x.Scalar(e).I[0] == 0 }
	all := &Keys{Union: []*Keys{}, cost: 1}
	part, _ := s.Unreduced()
	for _, branch := range branches {
		x.Checkpoint()
		own := operandsOf(eval.OpAnd, branch)
		if slices.ContainsFunc(own, isFalse) {
			continue
		}
		part.Where = append(own, others...)
		k := part.chooseKeys(x)
		if k == nil || k.Range {
			return nil
		}
		if k.cost == 0 {
			k.cost = float64(entriesPerRead * (len(k.Values) + len(k.Terms)))
			if k.Terms != nil {
				k.cost += cluster.IndexCost(s.Table, k.leads())
			}
		}
		all.cost += k.cost
		if all.cost >= most || all.cost > float64(smallUnion) && all.cost > cluster.ScanCost(s.Table)/unionShare {
			return nil
		}
		all.include(k)
	}
	// The keys of all members but the last are kept in memory, so only that one may be of unknown size.
	if i := slices.IndexFunc(all.Union, (*Keys).hasUnknownSize); i >= 0 {
		last := len(all.Union) - 1
		all.Union[i], all.Union[last] = all.Union[last], all.Union[i]
		if slices.ContainsFunc(all.Union[:last], (*Keys).hasUnknownSize) {
			return nil
		}
	}
	return all
}

// hasUnknownSize reports whether a member of a union reads partitions, of the table or of a global index.
func (k *Keys) hasUnknownSize() bool { return k.Global || k.Index == "" && !k.WholeKeys }

// include adds reads to a union. Those of one index, or of one form of key, become one member.
func (k *Keys) include(more *Keys) {
	for _, member := range more.Union {
		k.include(member)
	}
	if len(more.Values)+len(more.Terms) == 0 {
		return
	}
	i := slices.IndexFunc(k.Union, func(m *Keys) bool {
		return m.Index == more.Index && bytes.Equal(m.AppendKey(nil), more.AppendKey(nil)) &&
			!slices.ContainsFunc(m.Where, func(r cql.Relation) bool { return r.Op != cql.Eq }) // Ranges may overlap.
	})
	if i < 0 {
		more.Claims, more.Derived = nil, true // Claims serve only a table that is read in no other way.
		k.Union = append(k.Union, more)
		return
	}
	m := k.Union[i]
	m.cost += more.cost
	if m.Terms == nil {
		compare := func(a, b [][]byte) int { return slices.CompareFunc(a, b, bytes.Compare) }
		m.Values = slices.Concat(m.Values, more.Values)
		slices.SortFunc(m.Values, compare)
		m.Values = slices.CompactFunc(m.Values, func(a, b [][]byte) bool { return compare(a, b) == 0 })
		return
	}
	var spans []plan.Span
	for _, terms := range slices.Concat(m.Terms, more.Terms) {
		spans = append(spans, terms.Span)
	}
	m.Terms = termsOf(m.Terms[0].Index, unite(spans))
}

// Unreduced returns the scan without its Reduction, and the columns of its primary key.
func (s *Scan) Unreduced() (*Scan, []*eval.Expr) {
	plain := *s
	plain.Reduction = Reduction{}
	return &plain, s.primaryKey()
}

// explain says how the reads find their rows.
func (k *Keys) explain() string {
	switch {
	case len(k.Union) > 0:
		var ways []string
		for _, member := range k.Union {
			ways = append(ways, member.explain())
		}
		return strings.Join(slices.Compact(ways), " or ")
	case k.Global:
		return "by global index " + k.Index
	case k.First > 0:
		return "in key order"
	case k.Range:
		return "by key range"
	}
	return "by " + cmp.Or(k.Index, "key")
}
