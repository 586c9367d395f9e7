package operators

import (
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// A large GROUP BY uses all cores by dividing its keys among them. Each core has groups of its own, so nothing is
// locked or merged, and the rows of a group are folded in the order in which they came.

const (
	roundShare    = 64 // a round may take one in so many bytes of the query's memory
	maxGroupCores = 16
)

var roundRows = 16 * eval.BatchRows // that are divided and folded at a time; an input with fewer stays on one core

// divisible reports whether the rows can be folded by forks.
func (g *Group) divisible() bool {
	exprs := slices.Clone(g.Keys)
	for _, c := range g.Calls {
		exprs = append(append(exprs, c.Inputs()...), c.Filter)
	}
	return len(g.Keys) > 0 && g.Seed == nil && !slices.ContainsFunc(exprs, func(e *eval.Expr) bool { return e != nil && e.Volatile() })
}

// dividedGroups is the state of foldOnAllCores.
type dividedGroups struct {
	eval.Account // of round
	*Group
	round  []*eval.Batch
	rows   int // of round
	forks  []*eval.Run
	tables []*groups
}

func (g *Group) foldOnAllCores(x *eval.Run, rows eval.Rows, yield func(*eval.Batch) bool) {
	d := &dividedGroups{Account: eval.Account{Run: x}, Group: g}
	defer d.close()
	for b := range rows {
		d.round, d.rows = append(d.round, b), d.rows+b.N
		if size := b.Bytes(); d.rows < roundRows && d.Held+int64(size) < x.Pool.Query/roundShare {
			d.Grow(size)
		} else {
			d.foldRound()
		}
	}
	if d.forks == nil {
		g.fold(x, func(take func(*eval.Batch) bool) {
			for _, b := range d.round {
				x.Checkpoint()
				x.DeliverPart(b, take)
			}
			d.round = nil
			d.Free()
		}, 0, yield)
		return
	}
	d.foldRound()
	for _, t := range d.tables {
		if t.Run.Pace = x.Pace; !t.results(yield) {
			return
		}
	}
	for _, t := range d.tables {
		if !t.spilledResults(yield) {
			return
		}
	}
}

func (d *dividedGroups) close() {
	d.Free()
	for _, w := range d.forks {
		w.Close()
	}
}

func (d *dividedGroups) foldRound() {
	if d.forks == nil {
		cores := min(max(d.Run.Cores(), 2), maxGroupCores)
		for range cores {
			t := d.newGroups(d.Run.Fork(), 0)
			t.shares = int64(cores)
			d.forks, d.tables = append(d.forks, t.Run), append(d.tables, t)
		}
	}
	rows := make([][][]int32, len(d.round)) // by batch and fork
	d.Run.Parallel(d.forks, func(i int, w *eval.Run) {
		for ; i < len(d.round); i += len(d.forks) {
			w.Checkpoint()
			rows[i] = divideRows(w.EvalAll(d.Keys, d.round[i]), len(d.forks))
			w.ReleaseTo(0)
		}
	})
	d.Run.Parallel(d.forks, func(i int, w *eval.Run) {
		for j, b := range d.round {
			if own := rows[j][i]; len(own) > 0 {
				w.DeliverInSteps(b.Pick(own), func(b *eval.Batch) bool { d.tables[i].take(b); return true })
			}
		}
	})
	d.round, d.rows = nil, 0
	d.Free()
}

// divideRows lists the rows of each of so many parts. Equal keys are in the same part.
func divideRows(keys []*eval.Vector, parts int) [][]int32 {
	hashes := make([]uint64, len(keys[0].Null))
	for _, v := range keys {
		mixRoughly(hashes, v)
	}
	rows := make([][]int32, parts)
	for p := range rows {
		rows[p] = make([]int32, 0, len(hashes)/parts*5/4)
	}
	for i, h := range hashes {
		p, _ := bits.Mul64(h, uint64(parts))
		rows[p] = append(rows[p], int32(i))
	}
	return rows
}

// mixRoughly adds a column to hashes that only have to spread the work. Of a text it takes the length and the last bytes.
func mixRoughly(hashes []uint64, v *eval.Vector) {
	var key []byte
	plain, column := isPlain(v) && len(v.Type.Elems) == 0, []*eval.Vector{v} // maps often end alike
	for i, null := range v.Null {
		var word uint64
		switch {
		case null:
		case v.Class == eval.Ints:
			word = uint64(v.I[i])
		case v.Class == eval.Floats:
			word = uint64(floatWord(v.F[i]))
		case plain:
			s := v.S[i]
			word = uint64(len(s))
			for _, c := range []byte(s[max(0, len(s)-4):]) {
				word = word<<8 | uint64(c)
			}
		case v.Class == eval.Decimals:
			word = v.D[i].RoughHash()
		default:
			key = eval.AppendKey(key[:0], column, i)
			word = xxhash.Sum64(key)
		}
		hashes[i] = foldedProduct(hashes[i]+word, goldenRatio) * goldenRatio
	}
}
