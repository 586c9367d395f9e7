package pgcatalog

import (
	"cmp"
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/types"
)

//go:embed layout.txt
var layout string

// Table is a relation of pg_catalog or information_schema.
type Table struct {
	Schema, Name string
	Columns      []Column // the last one is tableoid

	oid  int64
	kind string
	rows func(r *reader, emit emit) // nil: it is always empty
}

// Column is a column of a Table.
type Column struct {
	Name string
	Type *types.Type

	declared string // PostgreSQL's name of the type
	nullable bool
	position int          // among the values that the table's rows function emits; -1: it has the value fixed
	fixed    *eval.Vector // one value; nil: the OID of reader.defaultOwner
}

// emit takes the values of one row, as eval.Vector.Assign accepts them.
type emit func(values ...any)

// content says how a table is filled. columns lists the names of the emitted values, and name=value for constants.
// The constant $owner is the OID of reader.defaultOwner.
type content struct {
	columns string
	rows    func(r *reader, emit emit)
}

// contents is keyed by the table's name, and filled by init functions only.
var contents = map[string]content{}

func fill(names, columns string, rows func(r *reader, emit emit)) {
	for name := range strings.FieldsSeq(names) {
		contents[name] = content{columns, rows}
	}
}

var columnTypes = map[string]*types.Type{
	"bool": types.BooleanType, "bytea": types.BlobType, "text": types.VarcharType,
	"int2": types.SmallintType, "int4": types.IntType, "int8": types.BigintType,
	"float4": types.FloatType, "inet": types.InetType, "interval": types.DurationType, "timestamptz": types.TimestampType,
	"oid": eval.OID, "regproc": eval.RegProc, "regtype": eval.RegType,
}

// Tables lists the catalog's relations.
var Tables = sync.OnceValue(func() (all []*Table) {
	for line := range strings.Lines(strings.ReplaceAll(layout, "\n  ", " ")) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			all = append(all, parseTable(words))
		}
	}
	return all
})

func parseTable(words []string) *Table {
	t := &Table{kind: words[2]}
	t.Schema, t.Name, _ = strings.Cut(words[0], ".")
	t.oid = eval.Must(strconv.ParseInt(words[1], 10, 32))
	for _, word := range append(words[3:], "tableoid:oid") {
		c := Column{position: -1}
		word, c.nullable = strings.CutSuffix(word, "?")
		c.Name, c.declared, _ = strings.Cut(word, ":")
		element, isArray := strings.CutSuffix(c.declared, "[]")
		if c.Type = cmp.Or(eval.Aliases[element], columnTypes[element]); isArray {
			c.Type = types.NewArray(c.Type)
		}
		c.fixed = eval.NewVector(c.Type, 1)
		if c.fixed.Null[0] = c.nullable; !c.nullable && c.Type.IsArray() {
			c.fixed.Assign(0, []string{})
		}
		t.Columns = append(t.Columns, c)
	}
	t.rows = contents[t.Name].rows
	position := 0
	for word := range strings.FieldsSeq(fmt.Sprintf("%s tableoid=%d", contents[t.Name].columns, t.oid)) {
		name, value, constant := strings.Cut(word, "=")
		c := &t.Columns[slices.IndexFunc(t.Columns, func(c Column) bool { return c.Name == name })]
		switch {
		case value == "$owner":
			c.fixed = nil
		case constant:
			c.fixed = eval.Parse(c.Type, value)
		default:
			c.position = position
			position++
		}
	}
	return t
}

// Find returns a relation of the catalog, or nil.
func Find(namespace, name string) *Table {
	for _, t := range Tables() {
		if t.Name == name && t.Schema == namespace {
			return t
		}
	}
	return nil
}

// Scan is the operator that reads a Table.
type Scan struct {
	Catalog *Catalog
	Table   *Table
	As      []int // the number of each column in the query
}

// Shape implements operators.Node.
func (s *Scan) Shape() operators.Shape {
	return operators.Shape{Name: "Catalog " + s.Table.Schema + "." + s.Table.Name, Makes: eval.SetOf(s.As...)}
}

// enough unwinds a rows function whose consumer wants no more rows.
type enough struct{}

// Rows implements operators.Node.
func (s *Scan) Rows(x *eval.Run, need eval.Set, yield func(*eval.Batch) bool) {
	if s.Table.rows == nil {
		return
	}
	defer func() {
		if p := recover(); p != nil && p != (enough{}) {
			panic(p)
		}
	}()
	var needed []int
	for i, number := range s.As {
		if need.Has(number) {
			needed = append(needed, i)
		}
	}
	var batch *eval.Batch
	n, size := 0, min(64, eval.BatchRows) // most catalogs are small
	r := s.Catalog.reader(x)
	owner := eval.Integer(r.roleOID(r.defaultOwner())).Value
	s.Table.rows(r, func(values ...any) {
		if n == 0 {
			batch = &eval.Batch{N: size}
			for _, i := range needed {
				batch.Put(s.As[i], eval.NewVector(s.Table.Columns[i].Type, size))
			}
		}
		for _, i := range needed {
			if c, v := &s.Table.Columns[i], batch.Cols[s.As[i]]; c.position >= 0 {
				v.Assign(n, values[c.position])
			} else {
				v.Set(n, cmp.Or(c.fixed, owner), 0)
			}
		}
		if n++; n == size {
			if x.Charge(batch.Bytes()); !yield(batch) {
				panic(enough{})
			}
			n, size = 0, min(4*size, eval.BatchRows)
		}
	})
	if n > 0 {
		x.Charge(batch.Bytes())
		yield(batch.Slice(0, n))
	}
}
