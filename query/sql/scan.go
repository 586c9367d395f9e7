package sql

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/schema"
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

	sought       map[string]*eval.Vector // values of columns that a join has found
	lacksExpired string                  // why the rollups of expired points cannot stand for them, if the query needs them
	distinctOn   *distinctOn             // nil unless it is above a series table
}

// Selector is a column of a scan, and how CQL asks for it.
type Selector struct {
	*eval.Expr
	CQL      string
	Computed bool   // it is more than a column, and may depend on the time
	Tag      string // the name in tags['name'] of a series table, whose value is in the partition key; else ""
}

// name is what follows FROM in the scan's CQL.
func (s *Scan) name() string { return quote(s.Table.Keyspace, s.Table.Name) + s.Past.clause() }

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
	if k := s.Keys(x); k != nil && k.Global {
		line += " by global index " + k.Index
	} else if k != nil && k.First > 0 {
		line += " in key order"
	} else if k != nil && k.Range {
		line += " by key range"
	} else if k != nil {
		line += " by " + cmp.Or(k.Index, "key")
	} else if s.KeyFilter(x) != nil {
		line += " by tags"
	}
	line += s.explainSeries(x, need)
	if s.Where != nil {
		line += " where " + eval.List(s.Where)
	}
	return line + s.explain(x, need)
}

// Reads gives what is read of the table.
func (s *Scan) Reads(need eval.Set) []Selector {
	if s.Group != nil {
		need = s.Group.Shape().Uses()
	}
	need = need.Or(eval.ColumnsOf(s.Where...))
	return slices.DeleteFunc(slices.Clone(s.Selectors), func(c Selector) bool { return !need.Has(c.Index) })
}

// CQL is the SELECT of some selectors, or without any of a key's column, with a WHERE clause or none.
func (s *Scan) CQL(selectors []string, where string) string {
	if len(selectors) == 0 {
		selectors = []string{quote(s.Table.PartitionKey[0].Name)}
	}
	return "SELECT " + strings.Join(selectors, ", ") + " FROM " + s.name() + where
}

// ByToken is the WHERE clause of a range of tokens.
func (s *Scan) ByToken() string { return " WHERE " + s.Token() + " > ? AND " + s.Token() + " <= ?" }

// Token is the selector of a row's token.
func (s *Scan) Token() string {
	var names []string
	for _, c := range s.Table.PartitionKey {
		names = append(names, quote(c.Name))
	}
	return "token(" + strings.Join(names, ", ") + ")"
}
