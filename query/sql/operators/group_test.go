package operators

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// randomColumn has about so many distinct values, among them equal ones of different forms and the extremes.
func randomColumn(r *rand.Rand, t *types.Type, rows, distinct int, nulls bool) *eval.Vector {
	v := eval.NewVector(t, rows)
	for i := range rows {
		switch n := int64(r.IntN(distinct)); {
		case nulls && r.IntN(8) == 0:
			v.Null[i] = true
		case v.Class == eval.Ints:
			v.I[i] = []int64{n, -n, math.MaxInt64 - n, math.MinInt64 + n}[n%4]
		case v.Class == eval.Floats:
			v.F[i] = []float64{float64(n), math.Copysign(0, float64(r.IntN(2))-0.5), math.NaN(), -float64(n)}[n%4]
		case v.Class == eval.Decimals:
			zeros := strings.Repeat("0", []int{0, 2, 2, 2, 25}[r.IntN(5)])
			v.Set(i, eval.ValueOf(t, eval.Must(eval.ParseValue(t, strings.TrimSuffix(fmt.Sprint(n-3, ".", zeros), "."), eval.Input{}))), 0)
		case n > 0:
			v.S[i] = fmt.Sprint("text ", n)
		}
	}
	return v
}

func TestIndexNumbersKeysInTheirOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	kinds := []*types.Type{types.BigintType, types.BigintType, types.DoubleType, types.DecimalType, types.VarcharType}
	for range 200 {
		var keys index
		var of []*types.Type
		for range []int{1, 1, 2, 3, 70}[r.IntN(5)] {
			of = append(of, kinds[r.IntN(len(kinds))])
		}
		want, distinct := map[string]int32{}, 1+r.IntN(1<<r.IntN(12))
		a := &eval.Account{Run: &eval.Run{Ctx: t.Context(), Pool: &eval.Pool{Query: 1 << 30, Total: 1 << 30}}}
		for round := range 6 {
			rows, columns := 1+r.IntN(1000/len(of)), []*eval.Vector{}
			for _, kind := range of { // the first NULL comes late
				columns = append(columns, randomColumn(r, kind, rows, distinct, round > 1 && r.IntN(2) == 0))
			}
			for i, got := range keys.find(columns, rows) {
				if k, ok := want[string(eval.AppendKey(nil, columns, i))]; ok && got != k || !ok && got != -1 {
					t.Fatalf("keys of %v: found %d, want %d, %v", of, got, k, ok)
				}
			}
			numbers, fresh := keys.add(columns, rows, a)
			var wantFresh []int32
			for i, got := range numbers {
				key := string(eval.AppendKey(nil, columns, i))
				if _, ok := want[key]; !ok {
					want[key], wantFresh = int32(len(want)), append(wantFresh, int32(i))
				}
				if got != want[key] {
					t.Fatalf("keys of %v: number %d, want %d", of, got, want[key])
				}
			}
			if !slices.Equal(fresh, wantFresh) {
				t.Fatalf("keys of %v: new rows %v, want %v", of, fresh, wantFresh)
			}
		}
	}
}

func rowText(columns []*eval.Vector, i int) (line string) {
	for _, v := range columns {
		if v != nil {
			line += fmt.Sprintf("%q %v,", v.Value(i), v.Null[i])
		}
	}
	return line
}

// foldedOneByOne is a Group of columns, computed with a map and a state for each group.
func foldedOneByOne(x *eval.Run, g *Group, rows *eval.Batch) (lines []string) {
	type group struct {
		first  int
		states []eval.AggregateState
	}
	all, keys := map[string]*group{}, x.EvalAll(g.Keys, rows)
	for i := range rows.N {
		key := string(eval.AppendKey(nil, keys, i))
		if all[key] == nil {
			all[key] = &group{first: i}
			for _, c := range g.Calls {
				all[key].states = append(all[key].states, c.NewState(x))
			}
		}
		for k, c := range g.Calls {
			if args := x.EvalAll(c.Args, rows); !args[0].Null[i] {
				all[key].states[k].Add(args, i)
			}
		}
	}
	for _, one := range all {
		var results []*eval.Vector
		for k, c := range g.Calls {
			results = append(results, eval.NewVector(c.As.Type, 1))
			one.states[k].Result(results[k], 0)
		}
		lines = append(lines, rowText(keys, one.first)+rowText(results, 0))
	}
	slices.Sort(lines)
	return lines
}

func TestGroupsOnAnyCoresAndInAnyMemory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r, rows := rand.New(rand.NewPCG(3, 4)), &eval.Batch{N: 12_000}
	var columns []*eval.Expr
	for c, kind := range []*types.Type{types.BigintType, types.VarcharType, types.DecimalType, types.DoubleType} {
		rows.Put(c, randomColumn(r, kind, rows.N, 3000, true))
		columns = append(columns, eval.Column(c, "c", kind))
	}
	var calls []*eval.Call
	for i, c := range []struct {
		name   string
		of     int
		result *types.Type
	}{
		{"count", 1, types.BigintType}, {"sum", 0, types.DecimalType}, {"avg", 0, types.DecimalType}, {"sum", 2, types.DecimalType}, {"avg", 2, types.DecimalType},
		{"sum", 3, types.DoubleType}, {"min", 0, types.BigintType}, {"max", 0, types.BigintType}, {"max", 1, types.VarcharType}, {"min", 2, types.DecimalType},
	} {
		calls = append(calls, &eval.Call{Name: c.name, Args: columns[c.of : c.of+1], As: eval.Column(10+i, c.name, c.result)})
	}
	for _, keys := range [][]*eval.Expr{nil, columns[:1], columns[1:2], columns[2:3], columns} {
		g := &Group{Input: &Constants{rows}, Keys: keys, As: []int{4, 5, 6, 7}[:len(keys)], Calls: calls}
		want := foldedOneByOne(&eval.Run{Ctx: t.Context()}, g, rows)
		for _, cores := range []int{1, 3} {
			for _, memory := range []int64{4 << 20, 1 << 30} {
				pool := &eval.Pool{Query: memory, Total: 1 << 30, Disk: 1 << 30}
				pool.Create = func() (eval.File, error) { return os.CreateTemp(t.TempDir(), "") }
				x := &eval.Run{Ctx: t.Context(), Pool: pool, MaxCores: cores}
				var got []string
				for b := range RowsOf(x, g, Outputs(g)) {
					for i := range b.N {
						got = append(got, rowText(b.Cols, i))
					}
				}
				spilled := x.Spilled() > 0
				x.Close()
				if slices.Sort(got); !slices.Equal(got, want) || pool.Used() != 0 {
					t.Errorf("%d keys, %d cores, %d bytes: %d groups differ from the %d expected, or %d bytes are left",
						len(keys), cores, memory, len(got), len(want), pool.Used())
				}
				if len(keys) == len(columns) && spilled != (memory < 1<<30) {
					t.Errorf("%d cores, %d bytes: spilled is %v", cores, memory, spilled)
				}
			}
		}
	}
}
