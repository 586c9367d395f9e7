package sql

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// entriesPerRead is how many entries of a local index take as long as one more read of it.
const entriesPerRead = 32

// byIndex returns the reads by a global index, or by the local index or union that finds the fewest rows. It returns nil if
// there is none, or if a scan is cheaper. It leaves out the local indexes that use only conditions on some columns.
func (s *Scan) byIndex(x *eval.Run, except eval.Set) (best *Keys) {
	if s.Past != nil { // indexes have only the present
		return nil
	}
	if k := s.byGlobalIndex(x); k != nil {
		return k
	}
	if k := s.byDecidingIndex(x); k != nil {
		return k
	}
	cluster, _ := x.Source.(Cluster)
	consider := func(k *Keys, leads []storeapi.Lead, unique bool) {
		if k.cost = 1 + float64(entriesPerRead*len(leads)); cluster != nil && !unique && (best == nil || k.cost < best.cost) {
			k.cost += cluster.IndexCost(s.Table, leads)
		}
		if !math.IsInf(k.cost, 1) && (best == nil || k.cost < best.cost) {
			best = k
		}
	}
	accesses := s.accesses(x)
	slices.SortStableFunc(accesses, func(a, b *access) int { return b.narrowness() - a.narrowness() })
	for i, a := range accesses {
		within := func(other *access) bool { return a.uses.In(other.uses) && a.narrowness() < other.narrowness() }
		if a.uses.In(except) || slices.ContainsFunc(accesses[:i], within) {
			continue
		}
		k := a.keys()
		if a.findsOne() {
			k.ClaimsIn, k.Claims = a.Unique.Claims, s.claimKeys(x, a.Index)
		}
		consider(k, k.leads(), a.findsOne())
	}
	for _, index := range s.Table.Indexes {
		c, _ := s.Table.Column(index.Column)
		if !s.comparesBy(index, c) {
			continue
		}
		k, leads := s.byValues(x, index, c)
		if k == nil {
			k, leads = s.byBounds(x, index, c)
		}
		if k != nil {
			consider(k, leads, false)
		}
	}
	return s.byBranches(x, best, except)
}

// keys returns the reads of all its spans.
func (a *access) keys() *Keys { return &Keys{Index: a.Name, Terms: termsOf(a.Sorted, a.spans)} }

func termsOf(index *plan.Sorted, spans []plan.Span) []plan.Terms {
	list := make([]plan.Terms, len(spans))
	for i, span := range spans {
		list[i] = plan.Terms{Index: index, Span: span}
	}
	return list
}

// leads returns those of Terms.
func (k *Keys) leads() []storeapi.Lead {
	list := make([]storeapi.Lead, len(k.Terms))
	for i := range k.Terms {
		list[i] = k.Terms[i].Lead()
	}
	return list
}

// findsOne reports whether each span has at most one row.
func (a *access) findsOne() bool {
	return a.Unique != nil && a.fixed == len(a.KeyTerms(a.Table)) && !a.hasNull
}

// maxClaimKeys bounds Keys.Claims.
const maxClaimKeys = 8

// claimKinds are the types whose equal values have the same bytes.
var claimKinds = append([]types.Kind{types.Varchar, types.Ascii, types.Blob, types.UUID}, rangeKinds...)

// claimKeys returns the keys of the claims of all values that the scan's conditions allow in a unique index, or nil.
func (s *Scan) claimKeys(x *eval.Run, index *schema.Index) (keys [][]byte) {
	if x.Alone || index.IsComputed() || index.Unique.Stage != schema.UniqueReady || s.Sought() || s.Table.Masked() {
		return nil
	}
	k := &Keys{Values: [][][]byte{nil}}
	for _, c := range index.Columns(s.Table) {
		if !slices.Contains(claimKinds, c.Type.Kind) || !s.addRelation(x, k, c, "=", maxClaimKeys) {
			return nil
		}
	}
	for _, values := range k.Values {
		if slices.ContainsFunc(values, isEmpty) {
			return nil
		}
		keys = append(keys, index.ClaimKey(s.Table, values))
	}
	return keys
}

// comparesBy reports whether a local index has the values of a column as its entries, and compares them as SQL does.
func (s *Scan) comparesBy(index *schema.Index, c *schema.Column) bool {
	return c.Kind == schema.Regular && index.Column == c.Name && !index.Sorted && index.IsKept(s.Table) && !s.isAnalysed(c)
}

func (s *Scan) hasIndex(c *schema.Column) bool {
	hasColumn := func(x *sortedIndex) bool {
		return slices.ContainsFunc(x.Parts, func(p plan.Part) bool { return p.Column == c })
	}
	return slices.ContainsFunc(s.sorted, hasColumn) ||
		slices.ContainsFunc(s.Table.Indexes, func(index *schema.Index) bool { return s.comparesBy(index, c) })
}

// isAnalysed reports whether an index changes what = means for a column in CQL.
func (s *Scan) isAnalysed(c *schema.Column) bool {
	return slices.ContainsFunc(s.Table.Indexes, func(o *schema.Index) bool { return o.Column == c.Name && o.Analyses() })
}

func isEmpty(value []byte) bool { return len(value) == 0 }

// byValues returns a read for each value that a column may have, or nil.
func (s *Scan) byValues(x *eval.Run, index *schema.Index, c *schema.Column) (_ *Keys, leads []storeapi.Lead) {
	values, ok := s.valuesOf(x, c, "=")
	if !ok || len(values) > operators.MaxSeeks || slices.ContainsFunc(values, isEmpty) {
		return nil, nil
	}
	for _, v := range values {
		leads = append(leads, storeapi.Lead{Match: &storeapi.Match{Index: index.Storage, Value: v}})
	}
	return &Keys{Restriction: Restriction{Where: build.Equal(c.Name)}, Values: slices.Collect(slices.Chunk(values, 1)),
		Index: index.Name}, leads
}

// rangeKinds are the types whose entries have SQL's order.
var rangeKinds = []types.Kind{types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Timestamp, types.Date, types.Time}

// byBounds returns the read of a range of a column's values, or nil. It includes its bounds.
func (s *Scan) byBounds(x *eval.Run, index *schema.Index, c *schema.Column) (*Keys, []storeapi.Lead) {
	if s.sought[c.Name] != nil || !slices.Contains(rangeKinds, c.Type.Kind) {
		return nil, nil
	}
	k := &Keys{Restriction: Restriction{Filters: true}, Values: [][][]byte{nil}, Index: index.Name}
	bound := func(op string, as cql.Operator) []byte {
		for _, op := range []string{op, op + "="} {
			if values, _ := s.valuesOf(x, c, op); len(values) == 1 && !isEmpty(values[0]) {
				k.add([][][]byte{values}, build.Compare(c.Name, as))
				return values[0]
			}
		}
		return nil
	}
	between := &storeapi.Between{Low: bound(">", cql.GreaterEq), High: bound("<", cql.LessEq)}
	if k.Where == nil {
		return nil, nil
	}
	return k, []storeapi.Lead{{Match: &storeapi.Match{Index: index.Storage}, Between: between}}
}

// byGlobalIndex returns a read for each value of the global index that has the fewest to look up, or nil.
func (s *Scan) byGlobalIndex(x *eval.Run) (best *Keys) {
	for _, index := range s.Table.Indexes.Global() {
		c, _ := s.Table.Column(index.Column)
		values, ok := s.valuesOf(x, c, "=")
		if !ok || index.Building || len(values) > maxPartitions || best != nil && len(best.Values) <= len(values) || s.isAnalysed(c) ||
			c.Kind == schema.PartitionKey && len(s.Table.Statics) > 0 {
			continue
		}
		best = &Keys{Restriction: Restriction{Where: build.Equal(c.Name)}, Index: index.Name, Global: true}
		for _, v := range values {
			best.Values = append(best.Values, [][]byte{v})
		}
	}
	return best
}
