package eval

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/colcodec"
	"github.com/nodedb/nodedb/vnodes/types"
)

// splicedKind makes the values of a column from integers.
type splicedKind struct {
	name string
	of   *types.Type
	set  func(v *Vector, i int, n int64)
}

var splicedKinds = []splicedKind{
	{"ints", bigint, func(v *Vector, i int, n int64) { v.I[i] = n }},
	{"steps", bigint, func(v *Vector, i int, n int64) { v.I[i] = -600 * n }},
	{"lowest", bigint, func(v *Vector, i int, n int64) { v.I[i] = math.MinInt64 + n }},
	{"highest", bigint, func(v *Vector, i int, n int64) { v.I[i] = math.MaxInt64 - n }},
	{"prices", types.DoubleType, func(v *Vector, i int, n int64) { v.F[i] = float64(n) / 100 }},
	{"roots", types.DoubleType, func(v *Vector, i int, n int64) { v.F[i] = -math.Sqrt(float64(n)) }},
	{"exceptions", types.DoubleType, func(v *Vector, i int, n int64) {
		if v.F[i] = float64(n); n&31 < 3 {
			v.F[i] = []float64{0, math.Copysign(0, -1), math.NaN()}[n&31]
		}
	}},
	{"decimals", types.DecimalType, func(v *Vector, i int, n int64) { v.D[i] = Decimal{small: n, scale: 2} }},
	{"scales", types.DecimalType, func(v *Vector, i int, n int64) { v.D[i] = Decimal{small: n / 4}.widen(int32(n & 3)) }},
	{"dictionary", types.VarcharType, func(v *Vector, i int, n int64) { v.S[i] = strings.Repeat("x", int(n&31)) }},
	{"texts", types.VarcharType, func(v *Vector, i int, n int64) { v.S[i] = strconv.FormatInt(n*int64(i), 10) }},
}

func (k splicedKind) vector(r *rand.Rand, rows, width int, nulls float64) *Vector {
	v := NewVector(k.of, rows)
	for i := range rows {
		if v.Null[i] = r.Float64() < nulls; !v.Null[i] {
			k.set(v, i, int64(r.Uint64()>>(64-width)))
		}
	}
	return v
}

// randomParts updates, and if rows may move also inserts and deletes, runs of up to so many rows.
func randomParts(r *rand.Rand, rows, changes, run int32, move bool) (parts []colcodec.Part, fresh int) {
	at := int32(0)
	for i := range changes {
		to := max(at, i*rows/changes+r.Int32N(rows/changes+1))
		added := min(1+r.Int32N(run), rows-to)
		dropped := added
		if move {
			added, dropped = r.Int32N(run+1), min(r.Int32N(run+1), rows-to)
		}
		parts = append(parts, colcodec.Part{From: at, To: to})
		parts = append(parts, colcodec.Part{From: int32(fresh), To: int32(fresh) + added, Fresh: true})
		at, fresh = to+dropped, fresh+int(added)
	}
	return append(parts, colcodec.Part{From: at, To: rows}), fresh
}

func splicedVector(old *Vector, parts []colcodec.Part, fresh *Vector) *Vector {
	batches := []*Batch{{Cols: []*Vector{old.Slice(0, 0)}}}
	for _, part := range parts {
		v := old
		if part.Fresh {
			v = fresh
		}
		batches = append(batches, &Batch{N: part.Len(), Cols: []*Vector{v.Slice(int(part.From), int(part.To))}})
	}
	return Splice(batches).Cols[0]
}

func TestSplicedColumnsAnswerAsPackedOnes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, kind := range splicedKinds {
		t.Run(kind.name, func(t *testing.T) {
			for width := range 65 {
				checkSplices(t, kind, uint64(width), []int{0, 1, 9, 70, 400}[width%5], width, 12)
			}
			checkSplices(t, kind, 65, 49152, 13, 1)
		})
	}
}

func checkSplices(t *testing.T, kind splicedKind, seed uint64, rows, width, steps int) {
	r := rand.New(rand.NewPCG(seed, 1))
	nulls := func() float64 { return []float64{0, 0, 0, 0.1, 1}[r.IntN(2+int(seed%4))] }
	v := kind.vector(r, rows, width, nulls())
	p := Pack(v)
	for step := range steps {
		parts, n := randomParts(r, int32(p.rows), 1+r.Int32N(5), 1<<r.IntN(7), r.IntN(3) > 0)
		fresh := kind.vector(r, n, []int{width, width, min(64, width+1), r.IntN(65)}[r.IntN(4)], nulls())
		next, want := p.Splice(parts, fresh), splicedVector(v, parts, fresh)
		p.Splice(parts, kind.vector(r, n, width, 0)) // A sibling must not share what it changes.
		name := fmt.Sprintf("seed %d, step %d", seed, step)
		if !identicalVectors(p.Unpack(), v) || !identicalVectors(next.Unpack(), want) {
			t.Fatalf("%s: wrong values", name)
		}
		checkSameAnswers(t, name, r, next, Pack(want), []*Vector{v, fresh})
		p, v = next, want
	}
}

func checkSameAnswers(t *testing.T, name string, r *rand.Rand, got, want *Packed, constants []*Vector) {
	if got.HasNulls() != want.HasNulls() || got.ints != nil && (got.least != want.least || got.most != want.most) {
		t.Fatalf("%s: got %+v, want %+v", name, got, want)
	}
	some := slices.DeleteFunc(UpTo(want.rows), func(int32) bool { return r.IntN(want.rows) > 8 })
	show := func(v *Vector) string { return fmt.Sprint(v.Null, v.I, v.F, v.S) }
	if a, b := got.Pick(some), want.Pick(some); !identicalVectors(a, b) || show(a) != show(b) {
		t.Fatalf("%s: picked %v, want %v", name, a, b)
	}
	column := Column(0, "", want.of)
	for _, v := range constants {
		if len(v.Null) == 0 {
			continue
		}
		i, op := r.IntN(len(v.Null)), []string{"=", "<>", "<", "<=", ">", ">="}[r.IntN(6)]
		where := []*Expr{Compare(op, column, &Expr{Op: OpValue, Type: v.Type, Value: v.Slice(i, i+1)})}
		if !slices.Equal(passingRows(t, allRowsOf(got), where), passingRows(t, allRowsOf(want), where)) {
			t.Fatalf("%s: other rows meet %s", name, where[0])
		}
	}
	for _, function := range map[Class][]string{Ints: {"min", "max", "sum"}, Decimals: {"sum"}, Strings: {"max"}}[want.class] {
		if a, b := aggregatePacked(t, function, got), aggregatePacked(t, function, want); !identicalVectors(a, b) {
			t.Fatalf("%s: %s is %v, want %v", name, function, a, b)
		}
	}
}

func allRowsOf(p *Packed) PackedRows { return PackedRows{To: p.rows, Columns: map[int]*Packed{0: p}} }

func aggregatePacked(t *testing.T, function string, p *Packed) *Vector {
	x, c := &Run{Ctx: t.Context()}, &Call{Name: function, Args: []*Expr{Column(0, "", p.of)}}
	to, out := NewAccumulator(c), NewVector(p.of, 1)
	if function == "sum" {
		out = NewVector(types.DecimalType, 1)
	}
	to.Extend(x, 1)
	allRowsOf(p).ScanPacked(x, nil, nil, func(b *Batch) bool {
		if _, ok := x.AddInPlace(to, c, Zeros(b.N), b, true); !ok {
			b.Unpack(c.Args...)
			to.Add(Zeros(b.N), b.Cols)
		}
		return true
	})
	to.Results(out, 0)
	return out
}

func TestSpliceKeepsAColumnOnlyIfNothingDiffers(t *testing.T) {
	parts := []colcodec.Part{{To: 10}, {To: 30, Fresh: true}, {From: 40, To: 50}}
	for _, kind := range splicedKinds {
		v := kind.vector(rand.New(rand.NewPCG(1, 1)), 50, 64, 0.1)
		if p := Pack(v); p.Splice(parts, v.Slice(10, 40)) != p || p.Splice(nil, v.Slice(0, 0)).rows != 0 {
			t.Errorf("%s: an unchanged column was copied, or an empty one has rows", kind.name)
		}
	}
	zeros, ones := NewVector(types.DoubleType, 2), NewVector(types.DecimalType, 2)
	zeros.F[1], ones.D[0], ones.D[1] = math.Copysign(0, -1), Decimal{small: 1}, Decimal{small: 10, scale: 1}
	for _, v := range []*Vector{zeros, ones} {
		if p := Pack(v.Slice(0, 1)); p.Splice([]colcodec.Part{{To: 1, Fresh: true}}, v.Slice(1, 2)) == p {
			t.Errorf("%s: another form of the value was lost", v.Type)
		}
	}
}

func TestUnusedDictionaryEntriesAreHarmless(t *testing.T) {
	v, parts := Nulls(types.VarcharType, 100), []colcodec.Part{{To: 1, Fresh: true}, {From: 1, To: 100}}
	p, fresh := Pack(v), NewVector(v.Type, 1)
	for i := range 30 {
		fresh.S[0] = strings.Repeat("x", 10_000+i)
		if p = p.Splice(parts, fresh); p.Bytes() > 25_000 {
			t.Fatalf("one text of 10 kB holds %d bytes", p.Bytes())
		}
	}
	escape := Constant(v.Type, []byte("!"))
	invalid := Overloads("like")[0].Call(Column(0, "", v.Type), escape, escape)
	fails := func(p *Packed) bool {
		return Fails(func() {
			passingRows(t, allRowsOf(p), []*Expr{invalid})
			(&Run{Ctx: t.Context()}).Passing([]*Expr{invalid}, &Batch{N: p.rows, Cols: []*Vector{p.Unpack()}})
		})
	}
	if with, without := fails(p), fails(p.Splice(parts, v.Slice(0, 1))); !with || without {
		t.Errorf("an invalid pattern fails with a text: %v, and after it has gone: %v", with, without)
	}
}

func BenchmarkSplice(b *testing.B) {
	const rows = 16384
	b.Run("copy of 12 bits", func(b *testing.B) {
		for codes := make([]byte, rows*12/8); b.Loop(); {
			codes = slices.Clone(codes)
		}
	})
	for _, kind := range splicedKinds {
		for _, changes := range []int32{2, 64, 1000} {
			b.Run(fmt.Sprint(kind.name, "/", changes), func(b *testing.B) {
				r := rand.New(rand.NewPCG(1, 1))
				parts, n := randomParts(r, rows, changes, 2, true)
				p, fresh := Pack(kind.vector(r, rows, 12, 0)), kind.vector(r, n, 12, 0)
				for b.Loop() {
					p.Splice(parts, fresh)
				}
			})
		}
	}
}
