package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Source is the Source of a eval.Run: it reads tables. Each page that it reads goes through Scan.Reduce, wherever that is.
type Source interface {
	Scan(x *eval.Run, s *Scan, need eval.Set, yield func(*eval.Batch) bool)
}

// Scan is a table, and the work that is done page by page where it lies.
type Scan struct {
	Number    int // in Statement.Scans
	Table     *schema.Table
	Past      *Past // nil: the present
	Selectors []Selector
	Where     []*eval.Expr
	Reduction

	item         string                  // the outermost item of FROM so far that reads it
	schema       string                  // of Table, as the session calls it
	sought       map[string]*eval.Vector // values of columns that a join has found
	chosen       *Keys                   // the reads for sought, or nil
	late         []lateCondition
	sorted       []*sortedIndex
	inOrder      *InOrder         // above it, or nil
	limit        *operators.Limit // that takes its rows as they come, or nil
	lacksExpired string           // why the rollups of expired points cannot stand for them, if the query needs them
	deleted      bool             // its rows are counted only to be deleted
	ofDelete     bool             // it finds the rows of a DELETE, and its table has a rollup table
	aggregated   [][]*eval.Expr   // for each aggregate that its rows go into, the conditions on the way there
	withRollups  bool             // the rollups of its expired points go there too
	distinctOn   *distinctOn      // nil unless it is above a series table
}

// Selector is a column of a scan, and how CQL asks for it.
type Selector struct {
	*eval.Expr
	CQL      cql.Expr
	ID       string // equal for equal CQL. The columnar cache stores the IDs of columns on disk
	Computed bool   // it is more than a column, and may depend on the time
	Tag      string // the name in tags['name'] of a series table, whose value is in the partition key; else ""
}

// columnSelector returns the selector of one of the table's columns.
func columnSelector(e *eval.Expr, name string) Selector {
	return Selector{Expr: e, CQL: build.Column(name), ID: quote(name)}
}

// ColumnName returns the name of the column that the selector reads unchanged, or "".
func (s Selector) ColumnName() string {
	if c, ok := s.CQL.(*cql.Column); ok {
		return c.Name
	}
	return ""
}

// Title is the table's name, for people.
func (s *Scan) Title() string { return s.Table.Keyspace + "." + s.Table.Name }

// Shape implements operators.Node.
func (s *Scan) Shape() operators.Shape {
	if s.Group != nil {
		return operators.Shape{Makes: s.Group.Shape().Makes}
	}
	columns := make([]int, len(s.Selectors))
	for i, c := range s.Selectors {
		columns[i] = c.Index
	}
	return operators.Shape{Makes: eval.SetOf(columns...)}
}

// Rows implements operators.Node.
func (s *Scan) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	x.Source.(Source).Scan(x, s, need, yield)
}

// Explain implements operators.Explainer.
func (s *Scan) Explain(x *eval.Run, need eval.Set) string {
	var names []string
	for _, c := range s.Reads(need) {
		names = append(names, c.Name)
	}
	line := "Scan " + s.Title() + " (" + strings.Join(names, ", ") + ")" + s.Past.explain()
	if walks := s.inOrder.Walks(x); walks != nil {
		line += " in the order of " + walks[0].Index.Name
	} else if k := s.Keys(x); k != nil {
		line += " " + k.explain()
	} else if s.KeyFilter(x) != nil {
		line += " by tags"
	}
	line += s.explainSeries(x, need)
	if s.Where != nil {
		line += " where " + eval.List(s.Where)
	}
	return line + s.explainLate() + s.explain(x, need)
}

// Reads gives what is read of the table.
func (s *Scan) Reads(need eval.Set) []Selector {
	if s.Group != nil {
		need = s.Group.Shape().Uses()
	}
	need = need.Or(eval.ColumnsOf(s.Where...))
	return slices.DeleteFunc(slices.Clone(s.Selectors), func(c Selector) bool { return !need.Has(c.Index) })
}

// Restriction says which rows a read of a scan returns, and in which order. The values are bind parameters.
type Restriction struct {
	ByToken bool // a range of tokens; then the other fields are empty
	Filters bool // CQL takes Where only with ALLOW FILTERING, though an index serves it
	Where   []cql.Relation
	Order   []cql.Ordering
}

// ByToken restricts a read to a range of tokens.
var ByToken = Restriction{ByToken: true}

// AppendKey appends bytes that differ for different restrictions.
func (r Restriction) AppendKey(key []byte) []byte {
	key = types.AppendBool(key, r.ByToken)
	for _, w := range r.Where {
		key = append(strconv.AppendQuote(key, w.Columns[0].Name), byte(w.Op))
	}
	for _, o := range r.Order {
		key = types.AppendBool(strconv.AppendQuote(append(key, ','), o.Column.Name), o.Desc)
	}
	return key
}

// Plan plans a read of the selectors with some IDs, or fails. They may also be any columns of the table.
// Without IDs, it reads a column of the key.
func (s *Scan) Plan(ids []string, r Restriction, in *plan.Schema, keyspace string) *plan.Plan {
	st := s.Past.reading(&cql.Select{Table: build.NameOf(s.Table), Where: r.Where, OrderBy: r.Order, AllowFiltering: r.Filters})
	if r.ByToken {
		st.Where = build.TokenRange(s.Table)
	}
	known := make(map[string]cql.Expr, len(s.Selectors))
	for _, c := range s.Selectors {
		known[c.ID] = c.CQL
	}
	for _, id := range ids {
		e, ok := known[id]
		if !ok {
			e = build.Column(SelectedColumn(s.Table, id).Name)
		}
		st.Selectors = append(st.Selectors, cql.Selector{Expr: e})
	}
	if len(ids) == 0 {
		st.Selectors = []cql.Selector{{Expr: build.Column(s.Table.PartitionKey[0].Name)}}
	}
	p := must(build.Plan(st, in, keyspace))
	if read, ok := p.Body.(*plan.Select); ok && r.Filters {
		if read.Filtering = false; p.Masked != nil { // for the guardrail
			p.Masked.Select.Filtering = false
		}
	}
	return p
}

// SelectedColumn returns the column whose selector has an ID, or fails.
func SelectedColumn(t *schema.Table, id string) *schema.Column {
	c, ok := t.Column(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(id, `"`), `"`), `""`, `"`))
	if !ok {
		eval.Failf("table %s has no column %s", t.FullName(), id)
	}
	return c
}
