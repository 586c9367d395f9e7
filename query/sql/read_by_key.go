package sql

import (
	"bytes"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxPartitions is how many partitions are read by key rather than by a scan of all.
const maxPartitions = 4096

const cachedRowsPerSeek = 2000 // are scanned in the time that a read by key takes

var fewSeeks = sizes.Vary("sql.fewSeeks", 16, 1) // take no longer than starting the tasks of a scan

// Keys are reads by key or index that hold all rows of a scan, and maybe more: its conditions are applied all the same.
type Keys struct {
	Restriction
	Values [][][]byte // for each read
	Index  string     // that finds the rows; "": the primary key
	Global bool       // says that Index is a global one
	Range  bool       // each read is of a range of an ordered table's keys
	First  int        // if not 0, the rows come in the order of Best, which needs only so many of them

	WholeKeys bool // each read names one row
	ListsRows bool // each read names one row, or has a list of rows
	Derived   bool // the statement does not list the keys, so the guardrail for such lists does not apply

	// Union, if not nil, takes the place of all other fields. Several of its members may find the same row.
	Union []*Keys

	// Terms are reads of a sorted index, in the place of the others. Few, if not 0, is how many rows of each may be enough.
	Terms []plan.Terms
	Few   int

	// Claims, if not nil, are another way to the rows of Terms: the keys of a unique index's claims in the table ClaimsIn.
	Claims   [][]byte
	ClaimsIn row.StorageID

	cost float64 // in entries of an index; 0: not estimated
}

// MayBeLarge reports whether the reads are not known to have at most so many entries on this node.
func (k *Keys) MayBeLarge(entries int) bool { return k.cost == 0 || k.cost > float64(entries) }

// Together returns Terms with the small ones joined, so that each is expected to have up to so many entries on this node.
// A read goes around the ring once, however many spans it has.
func (k *Keys) Together(entries int) (list []plan.Terms) {
	each := k.cost/float64(len(k.Terms)) - entriesPerRead
	if len(k.Terms) < 2 || k.cost == 0 || each > float64(entries) {
		return k.Terms
	}
	for some := range slices.Chunk(k.Terms, int(float64(entries)/max(1, each))) {
		joined := some[0]
		for i := 0; i < len(some) && len(some) > 1; i++ {
			joined.To, joined.Parts = some[i].To, append(joined.Parts, some[i].Span)
		}
		list = append(list, joined)
	}
	return list
}

// Seek implements operators.Seeker.
func (s *Scan) Seek(x *eval.Run, columns []*eval.Expr, values []*eval.Vector) operators.Node {
	cluster, whole := x.Source.(Cluster)
	if !whole {
		return nil
	}
	if p, keys := cluster.Progress(s), len(values[0].Null); p.Cached && keys > fewSeeks && p.Left < float64(keys*cachedRowsPerSeek) {
		return nil
	}
	if keys := len(values[0].Null); keys > operators.MaxSeeks && (!slices.ContainsFunc(columns, s.isSearchable) || !s.isBatch(x, keys)) {
		return nil
	}
	narrow := *s
	narrow.sought = map[string]*eval.Vector{}
	maps.Copy(narrow.sought, s.sought)
	for _, c := range s.Table.Columns {
		if c.Kind != schema.PartitionKey && !s.hasIndex(c) {
			continue
		}
		if i := slices.IndexFunc(columns, func(e *eval.Expr) bool { return s.isColumn(e, c) }); i >= 0 {
			narrow.sought[c.Name] = values[i]
		}
	}
	own := s.Keys(x)
	if own != nil && own.cost == 0 {
		return nil
	}
	narrow.chosen = nil
	k := narrow.Keys(x)
	if k == nil || own != nil && own.cost <= k.cost+float64(entriesPerRead*len(k.Values)) {
		return nil
	}
	if s.inOrder == nil {
		narrow.chosen = k
	}
	return &narrow
}

// isBatch reports whether a long list of keys is so small a part of the table that they are looked up all the same.
func (s *Scan) isBatch(x *eval.Run, keys int) bool {
	cluster, ok := x.Source.(Cluster)
	return ok && s.sorted != nil && keys <= operators.MaxBatchSeeks && float64(keys) <= cluster.ScanCost(s.Table)
}

// Expected implements operators.Seeker.
func (s *Scan) Expected(x *eval.Run) float64 {
	if cluster, whole := x.Source.(Cluster); whole {
		return cluster.Progress(s).Expected
	}
	return 0
}

// Seeks implements operators.Seeker.
func (s *Scan) Seeks(x *eval.Run) bool {
	_, whole := x.Source.(Cluster)
	return whole && s.Keys(x) != nil
}

// Sought reports whether the scan's keys come from the rows of a join, and not from the statement.
func (s *Scan) Sought() bool { return s.sought != nil }

// Keys gives nil where the whole table has to be read.
func (s *Scan) Keys(x *eval.Run) *Keys {
	if !fault.KeyLookup.Allowed() {
		return nil
	}
	if cluster, ok := x.Source.(Cluster); ok && s.inOrder != nil && cluster.Band(s) != nil {
		return cluster.Band(s)
	}
	if s.chosen != nil {
		return s.chosen
	}
	if cluster, ok := x.Source.(Cluster); ok && !s.Sought() {
		return cluster.KeysOf(x, s)
	}
	return s.ChooseKeys(x)
}

// ChooseKeys is Keys without regard to bands, and to earlier choices of the run.
func (s *Scan) ChooseKeys(x *eval.Run) *Keys {
	k := s.withLateConditions(x).chooseKeys(x)
	if k != nil && s.late != nil {
		listed, _ := s.byKey(x)
		k.Derived = listed == nil
	}
	return k
}

func (s *Scan) chooseKeys(x *eval.Run) *Keys {
	k, fixed := s.byKey(x)
	if k == nil {
		if k = s.byIndex(x, nil); k == nil {
			k = s.byKeyRange(x)
		}
		return k
	}
	if !k.ListsRows {
		for _, a := range s.accesses(x) {
			if s.isWithinPartitions(a) && a.narrowness() > 2*fixed+min(1, len(k.Where)-fixed) {
				return a.keys()
			}
		}
		if k.First == 0 && dialect.SortedIndexes.On(s.Table) {
			if u := s.byBranches(x, nil, nil); u != nil && !slices.ContainsFunc(u.Union, (*Keys).hasUnknownSize) {
				return u
			}
		}
	}
	return k
}

// isWithinPartitions reports whether an index is narrowed by all columns of the partition key.
func (s *Scan) isWithinPartitions(a *access) bool {
	return !slices.ContainsFunc(s.Table.PartitionKey, func(c *schema.Column) bool {
		return !slices.ContainsFunc(a.Parts[:a.fixed], func(p plan.Part) bool { return p.Column == c })
	})
}

// NamesOneRow reports whether the conditions allow only one primary key.
func (s *Scan) NamesOneRow(x *eval.Run) bool {
	return !slices.ContainsFunc(s.Table.Key(), func(c *schema.Column) bool {
		values, ok := s.valuesOf(x, c, "=")
		return !ok || len(values) > 1
	})
}

// oneRead is Keys.Values before any relation is added. Nobody may change it.
var oneRead = [][][]byte{nil}

// byKey returns the reads of the partitions that the conditions name, or nil, and how many columns of the key they fix.
func (s *Scan) byKey(x *eval.Run) (k *Keys, fixed int) {
	k = &Keys{Values: oneRead}
	for _, c := range s.Table.PartitionKey {
		if s.Table.Virtual || !s.addRelation(x, k, c, "=", maxPartitions) {
			return nil, 0
		}
	}
	if fixed = len(s.Table.PartitionKey); fixed == 1 && !s.Table.AllowsEmptyKey() { // CQL refuses to look for one
		empty := func(v [][]byte) bool { return len(v[0]) == 0 }
		if s.Table.View != nil && slices.ContainsFunc(k.Values, empty) { // but a view may have one, which only a scan finds
			return nil, 0
		}
		k.Values = slices.DeleteFunc(k.Values, empty)
	}
	restricted, rows := fixed, len(k.Values)
	for _, c := range s.Table.Clustering {
		values, ok := s.valuesOf(x, c, "=")
		if ok && len(values) <= 1 {
			k.add(slices.Collect(slices.Chunk(values, 1)), build.Compare(c.Name, cql.Eq))
			if fixed == restricted {
				fixed++
			}
		} else if rows *= len(values); ok && rows <= maxPartitions && s.Table.Series == nil {
			k.add([][][]byte{{listOf(values)}}, build.Compare(c.Name, cql.In)) // one read, so it sees the partition at one moment
		} else {
			if fixed == restricted {
				s.addRange(x, k, c)
			}
			break
		}
		restricted++
	}
	k.WholeKeys, k.ListsRows = fixed == len(s.Table.Key()), restricted == len(s.Table.Key())
	if t := s.Table; !k.WholeKeys && (dialect.SortedIndexes.On(t) || t.Series == nil) { // see SeriesRead
		s.addOrder(x, k, fixed)
	}
	return k, fixed
}

// listOf returns the value of the bind parameter in "IN ?".
func listOf(values [][]byte) []byte {
	list := types.AppendCount(nil, len(values))
	for _, v := range values {
		list = types.AppendElement(list, v)
	}
	return list
}

// addRelation adds a relation on a column to the reads, unless the scan has none or there would be more than most reads.
func (s *Scan) addRelation(x *eval.Run, k *Keys, c *schema.Column, op string, most int) bool {
	values, ok := s.valuesOf(x, c, op)
	if !ok || len(values)*len(k.Values) > most {
		return false
	}
	if c.Type.Kind == types.Inet && op != "=" && !slices.ContainsFunc(values, func(v []byte) bool { return boundsAddresses(op, v) }) {
		return false
	}
	k.add(slices.Collect(slices.Chunk(values, 1)), build.Compare(c.Name, cqlOperators[op]))
	return true
}

// add repeats each read for each list of values that some relations take.
func (k *Keys) add(lists [][][]byte, relations ...cql.Relation) {
	product := slices.Grow([][][]byte(nil), len(k.Values)*len(lists))
	for _, before := range k.Values {
		for _, values := range lists {
			product = append(product, slices.Concat(before, values))
		}
	}
	k.Values, k.Where = product, append(k.Where, relations...)
}

// isColumn reports whether an expression is a column whose equal values are equal bytes, and the stored ones.
func (s *Scan) isColumn(e *eval.Expr, c *schema.Column) bool {
	class := eval.ClassOf(c.Type)
	return (class == eval.Ints || class == eval.Strings) && len(c.Type.Elems) == 0 && c.Type.Kind != types.Boolean && c.Mask == nil &&
		slices.ContainsFunc(s.Selectors, func(sel Selector) bool {
			return sel.Expr == e.Relabelled() && !sel.Computed && sel.Name == c.Name
		})
}

// KeyColumn returns the column whose values are those of the whole partition key, or nil.
func (s *Scan) KeyColumn() *eval.Expr {
	key := s.Table.PartitionKey
	plain := []types.Kind{types.Int, types.Bigint, types.Varchar, types.Ascii, types.UUID, types.Timeuuid, types.Blob}
	for _, c := range s.Selectors {
		if len(key) == 1 && s.Table.Ordered == nil && slices.Contains(plain, c.Type.Kind) && c.Type.Equal(key[0].Type) &&
			s.isColumn(c.Expr, key[0]) {
			return c.Expr
		}
	}
	return nil
}

var cqlOperators = map[string]cql.Operator{"=": cql.Eq, "<": cql.Less, "<=": cql.LessEq, ">": cql.Greater, ">=": cql.GreaterEq}

var mirrored = map[string]string{"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}

// comparedWith returns what a condition compares a column with, or nil. isArray says that its elements are meant.
func (s *Scan) comparedWith(e *eval.Expr, c *schema.Column, op string) (values []*eval.Expr, isArray bool) {
	switch {
	case op != "=" && c.Type.Kind == types.Timeuuid && len(e.Args) > 0 && e.Args[0].Type.Kind == types.UUID:
		// The two have different orders.
	case op != "=" && len(e.Args) > 0 && e.Args[0].Type.Equal(eval.TimeOrderedUUID):
	case (e.Op == op || e.Op == eval.OpIn && op == "=") && s.isColumn(e.Args[0], c) && e.Args[1].Fixed():
		return e.Args[1:], false
	case e.Op == "CONTAINS" && op == "=" && e.Args[0].Fixed() && s.isColumn(e.Args[1], c): // IN ?
		return e.Args[:1], true
	case e.Op == eval.OpInArray && op == "=" && s.isColumn(e.Args[0], c):
		return e.Args[1:2], true
	case e.Op == mirrored[op] && s.isColumn(e.Args[1], c) && e.Args[0].Fixed():
		return e.Args[:1], false
	}
	return nil, false
}

// vectorsOf evaluates what comparedWith returns.
func (s *Scan) vectorsOf(x *eval.Run, e *eval.Expr, c *schema.Column, op string) (list []*eval.Vector) {
	compared, isArray := s.comparedWith(e, c, op)
	for _, a := range compared {
		v := x.Scalar(a)
		if isArray {
			v = eval.Elements(v)
		}
		list = append(list, v)
	}
	return list
}

// valuesOf gives the values with one of which a column has to compare so.
func (s *Scan) valuesOf(x *eval.Run, c *schema.Column, op string) ([][]byte, bool) {
	for _, e := range s.Where {
		list := s.vectorsOf(x, e, c, op)
		if values, err := keyValues(x, ColumnType(c), list...); list != nil && err == nil {
			return values, true
		}
	}
	if v := s.sought[c.Name]; v != nil {
		values, err := keyValues(x, ColumnType(c), v)
		return values, err == nil
	}
	return nil, false
}

// keyValues gives the distinct values that aren't NULL in a column's type; an error: it can't hold one.
func keyValues(x *eval.Run, t *types.Type, list ...*eval.Vector) (values [][]byte, err error) {
	defer eval.Catch(&err)
	for _, v := range list {
		for i := range v.Null {
			if b := valueAs(x, t, v, i); b != nil && len(b) < row.MaxKeyBytes/16 {
				values = append(values, b)
			} else if b != nil {
				return nil, row.ErrTooLarge
			}
		}
	}
	slices.SortFunc(values, bytes.Compare)
	return slices.CompactFunc(values, bytes.Equal), nil
}

// valueAs returns value i of a vector in a type, or fails.
func valueAs(x *eval.Run, t *types.Type, v *eval.Vector, i int) []byte {
	b := v.Value(i)
	if len(b) > 0 && v.Type.Equal(t) && fault.FewKeys.Allowed() {
		return b
	}
	return x.Scalar(eval.Cast(eval.Constant(v.Type, b), t)).Value(0)
}
