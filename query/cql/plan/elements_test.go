package plan

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// partsOfAMap returns a table with a map, and an element and a slice of it with their write times.
func partsOfAMap(key *types.Type, first, last *Expr) (*schema.Table, []*Expr) {
	c := &schema.Column{ID: 1, Kind: schema.Regular, Type: types.NewMap(key, types.BlobType, false)}
	of := &Expr{Op: OpColumn, Column: c, Type: c.Type}
	element := &Expr{Op: OpElement, Type: types.BlobType, Args: []*Expr{of, first}}
	slice := &Expr{Op: OpSlice, Type: c.Type, Args: []*Expr{of, first, last}}
	return &schema.Table{Regulars: []*schema.Column{c}}, []*Expr{
		element, slice,
		{Op: OpWriteTime, Type: types.BigintType, Column: c, Args: []*Expr{element}},
		{Op: OpWriteTime, Type: types.NewList(types.BigintType, false), Column: c, Args: []*Expr{slice}},
	}
}

func TestSoughtElementsEqualThoseOfTheWholeMap(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	keys := [][]byte{nil, unset, {}}
	for _, n := range []int32{-1 << 31, -256, -2, -1, 0, 1, 2, 255, 256, 1<<31 - 1} {
		keys = append(keys, types.AppendInt32(nil, n))
	}
	for i := range 4000 {
		var b row.Builder
		b.Add(row.Cell{Column: 1, Kind: row.ComplexTombstone, Timestamp: r.Int64N(9)})
		for _, key := range keys[2:] {
			b.Add(row.Cell{Column: 1, Kind: row.Kind(r.IntN(2)), Timestamp: r.Int64N(20), Path: key, Value: key})
		}
		whole, bounds := row.View(b.Append(nil)), [][]byte{keys[r.IntN(len(keys))], keys[r.IntN(len(keys))]}
		kind := []*types.Type{types.IntType, types.BlobType, types.VarintType}[i%3]
		table, sought := partsOfAMap(kind, &Expr{Op: OpMarker}, &Expr{Op: OpMarker, Index: 1})
		_, scanned := partsOfAMap(kind, &Expr{Op: OpReference}, &Expr{Op: OpReference, Index: 1})
		for j, x := range sought {
			env := &Env{Values: bounds, References: bounds, Row: Row{Cells: whole.Index()}}
			want, _ := scanned[j].Eval(env)
			s := &Select{Table: table, Where: &Where{}, Exprs: []*Expr{x}}
			s.planReduction()
			for _, v := range []row.View{whole, row.Narrow(whole, s.Elements(env), 0)} {
				env.Row.Cells = v.Index()
				if got, err := x.Eval(env); err != nil || !reflect.DeepEqual(got, want) || v.LiveAt(0) != whole.LiveAt(0) {
					t.Fatalf("%s, expression %d of %x: %x (%v), want %x", kind, j, bounds, got, err, want)
				}
			}
		}
	}
}

func TestAnElementCostsWhatItReturns(t *testing.T) {
	var b row.Builder
	for i := range int32(10_000) {
		b.Add(row.Cell{Column: 1, Timestamp: 1, Path: types.AppendInt32(nil, i-5000)})
	}
	whole := row.View(b.Append(nil))
	env := &Env{Row: Row{Cells: whole.Index()}}
	table, parts := partsOfAMap(types.IntType,
		&Expr{Value: types.AppendInt32(nil, -1)}, &Expr{Value: types.AppendInt32(nil, 1)})
	if built, _ := parts[1].source(env); types.Count(built) != 3 {
		t.Errorf("a slice of 3 elements builds %d", types.Count(built))
	}
	s := &Select{Table: table, Where: &Where{}, Exprs: parts}
	if s.planReduction(); row.Narrow(whole, s.Elements(env), 0).Len() != 3 {
		t.Errorf("replicas are asked for %x", s.Elements(env))
	}
	s.Exprs = append(s.Exprs, parts[0].Args[0])
	if s.planReduction(); s.Elements(env) != nil {
		t.Error("a map that is also selected whole is narrowed")
	}
}
