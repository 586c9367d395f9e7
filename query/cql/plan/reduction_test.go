package plan

import (
	"fmt"
	"os"
	"testing"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

func TestBytesOfAReduction(t *testing.T) {
	k := &schema.Column{Kind: schema.PartitionKey, Type: types.BigintType}
	n := &schema.Column{ID: 3, Kind: schema.Regular, Type: types.BigintType}
	table := &schema.Table{Epoch: 9, Columns: []*schema.Column{k, n}, PartitionKey: []*schema.Column{k}}
	value := types.AppendInt64(nil, -5)
	sum := &Aggregate{Kind: AggSum, Type: n.Type, Arg: &Expr{Op: OpColumn, Index: 1, Column: n, Type: n.Type}}
	filter := &Relation{Columns: []*schema.Column{n}, Ordinals: []int{1}, Op: cql.LessEq, Field: -1}
	filter.Operand.Parts = []*Expr{{Op: OpMarker}}
	s := &Select{Table: table, Grouped: true, GroupBy: 1, Aggregates: []*Aggregate{sum}}
	s.Where = &Where{Filters: []*Relation{filter}}
	s.planReduction()
	reduction := s.Reduction(&Env{Values: [][]byte{value}})

	r, err := DecodeReduction(reduction, table)
	if err != nil {
		t.Fatal(err)
	}
	var partial Accumulator
	partial.Reset(r.Aggregates[0])
	if err := partial.Add(&Env{Row: Row{Values: [][]byte{nil, value}}}); err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile("testdata/reduction.golden")
	got := fmt.Sprintf("reduction %x\npartial %x\n", reduction, partial.AppendPartial(nil))
	if err != nil || got != string(want) {
		t.Errorf("the bytes have changed (%v):\n%s", err, got)
	}
	for size := range reduction {
		if _, err := DecodeReduction(reduction[:size], table); err == nil && size != len(s.reduction) {
			t.Errorf("the first %d bytes are accepted", size)
		}
	}
	table.Epoch++
	if _, err := DecodeReduction(reduction, table); err == nil {
		t.Error("a reduction is accepted after its table was altered")
	}
}
