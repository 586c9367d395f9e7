package operators

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/fault"
)

// Packed is a vector that is kept for long. It has no pointer for each value: following those took the collector more than half of a query's time.
type Packed struct {
	vector Vector // without S, and without D where all are small
	texts  string // of the dictionary, or else of all rows
	ends   []int
	smalls []int64
	scales []int32

	least, most int64 // of integers and times that aren't NULL: the zone map
}

// Pack keeps nothing of the page that a vector's texts came in.
func Pack(v *Vector) *Packed {
	p := &Packed{vector: Vector{Type: v.Type, Class: v.Class, Null: v.Null, I: v.I, F: v.F}}
	switch {
	case v.Class == Ints:
		p.least, p.most = math.MaxInt64, math.MinInt64
		for i, n := range v.I {
			if !v.Null[i] {
				p.least, p.most = min(p.least, n), max(p.most, n)
			}
		}
	case v.Class == Strings:
		var texts []string
		p.vector.codes, texts = v.encode()
		p.texts, p.ends = strings.Clone(strings.Join(texts, "")), make([]int, len(texts)+1)
		for i, s := range texts {
			p.ends[i+1] = p.ends[i] + len(s)
		}
	case slices.ContainsFunc(v.D, func(d Decimal) bool { return d.large != nil }):
		p.vector.D = v.D
	case v.Class == Decimals:
		p.smalls, p.scales = make([]int64, len(v.D)), make([]int32, len(v.D))
		for i, d := range v.D {
			p.smalls[i], p.scales[i] = d.small, d.scale
		}
	}
	return p
}

// Unpack gives the vector.
func (p *Packed) Unpack() *Vector { return p.pick(upTo(len(p.vector.Null))) }

// pick unpacks some rows, in rising order.
func (p *Packed) pick(rows []int32) (v *Vector) {
	if n := len(rows); n > 0 && int(rows[n-1]-rows[0]) == n-1 {
		v = p.vector.slice(int(rows[0]), int(rows[0])+n)
	} else {
		v = p.vector.pick(rows)
	}
	switch {
	case p.smalls != nil:
		v.D = make([]Decimal, len(rows))
		for i, r := range rows {
			v.D[i].small, v.D[i].scale = p.smalls[r], p.scales[r]
		}
	case v.codes != nil:
		if v.S = p.textsOf(v.codes); len(p.ends) < len(rows) {
			v.dictionary = &Vector{Type: v.Type, Null: make([]bool, len(p.ends)-1), S: p.textsOf(upTo(len(p.ends) - 1))}
			v.dictionary.Null[0] = true
		}
	case v.Class == Strings:
		v.S = p.textsOf(rows)
	}
	return v
}

func (p *Packed) textsOf(places []int32) []string {
	list := make([]string, len(places))
	for i, at := range places {
		list[i] = p.texts[p.ends[at]:p.ends[at+1]]
	}
	return list
}

// Bytes is the memory that it holds.
func (p *Packed) Bytes() int {
	return p.vector.bytes() + len(p.texts) + 8*len(p.ends) + 12*len(p.smalls)
}

// Block gives those of N packed rows that meet conditions. A value is unpacked only where the conditions before have left its row.
type Block struct {
	N       int
	Columns map[int]*Packed
	Where   []*Expr
	Sieves  []Sieve
}

// Shape implements Node.
func (k *Block) Shape() Shape { return Shape{Makes: SetOf(slices.Collect(maps.Keys(k.Columns))...)} }

// Rows implements Node.
func (k *Block) Rows(x *Run, need Set, yield func(*Batch) bool) {
	var rows []int32
	for at := 0; at < k.N; {
		step := min(x.step(), k.N-at)
		rows = slices.Grow(rows[:0], step)[:step]
		for i := range rows {
			rows[i] = int32(at + i)
		}
		at += step
		for i, e := range k.Where {
			if len(rows) > 0 && k.outOfZone(x, e) && fault.ZoneMaps.Take() {
				return
			}
			passed := x.passing(k.Where[i:i+1], k.pick(rows, e.columns))
			for j, r := range passed {
				rows[j] = rows[r]
			}
			rows = rows[:len(passed)]
		}
		for i := range k.Sieves {
			rows = k.Sieves[i].sift(rows, k.pick)
		}
		if !yield(k.pick(rows, need)) {
			return
		}
	}
}

// outOfZone reports a comparison with a constant that no value between a column's least and most meets.
func (k *Block) outOfZone(x *Run, e *Expr) bool {
	gives, compares := comparisons[e.Op]
	if !compares || e.Args[0].Relabelled().Op != OpColumn || !e.Args[1].Fixed() || ClassOf(e.Args[1].Type) != Ints {
		return false
	}
	p, n := k.Columns[e.Args[0].Relabelled().Index], x.Scalar(e.Args[1]).I[0]
	return gives[0]&truth(p.least < n)|gives[1]&truth(p.least <= n && n <= p.most)|gives[2]&truth(p.most > n) == 0
}

func (k *Block) pick(rows []int32, columns Set) *Batch {
	b := &Batch{N: len(rows)}
	for _, c := range columns.List() {
		b.Put(c, k.Columns[c].pick(rows))
	}
	return b
}
