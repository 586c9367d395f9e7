package bench

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
)

const (
	vectorSize     = 128
	vectorClusters = 100
	vectorQueries  = 100 // vectors that are looked for; query q is the vector of number -1-q, which no row has
	neighbours     = 10
)

var vectorTable = &Table{
	Name: "vectors", Keys: []string{"id bigint"}, key: numberKey, indexes: []string{"v"}, more: (*op).addVector,
	make: func(keyspace string) string {
		return fmt.Sprintf("CREATE TABLE %s.vectors (id bigint PRIMARY KEY, v vector<float, %d>)", keyspace, vectorSize)
	},
	fixed: []string{insertRow: "INSERT INTO %s (id, v) VALUES (?, ?)", readRow: "SELECT id FROM %s ORDER BY v ANN OF ? LIMIT ?"},
}

// findNear counts how many of the true neighbours come. To miss some is no error: that is what recall says.
var findNear = &kind{"nearest", func(o *op) {
	o.row = o.w.rng.Int64N(vectorQueries)
	o.addVector(-1 - o.row)
	o.ask(readRow, neighbours)
}, func(o *op, a answer) (bool, error) {
	var got []int64
	for a.Next() {
		got = append(got, numberOf(a.Row()[0]))
	}
	for _, want := range o.w.run.nearest[o.row] {
		if o.w.mu.sought++; slices.Contains(got, want.row) {
			o.w.mu.recalled++
		}
	}
	return false, a.Err()
}}

// vectorOf gives a number's vector, of length 1: the centre of its cluster and as much noise.
func vectorOf(n int64) (v [vectorSize]float32) {
	centre, noise := rand.New(rand.NewPCG(uint64(n)%vectorClusters, 1)), rand.New(rand.NewPCG(uint64(n), 2))
	for i := range v {
		v[i] = float32(centre.NormFloat64() + noise.NormFloat64())
	}
	length := float32(math.Sqrt(dot(&v, &v)))
	for i := range v {
		v[i] /= length
	}
	return v
}

func dot(a, b *[vectorSize]float32) (sum float64) {
	for i := range a {
		sum += float64(a[i]) * float64(b[i])
	}
	return sum
}

func (o *op) addVector(n int64) {
	at := len(o.buf)
	for _, f := range vectorOf(n) {
		o.buf = binary.BigEndian.AppendUint32(o.buf, math.Float32bits(f))
	}
	o.call.values = append(o.call.values, o.buf[at:])
}

type neighbour struct {
	row    int64
	cosine float64
}

// trueNeighbours compares each query with all rows.
func trueNeighbours(rows int64) [][]neighbour {
	queries, nearest := make([][vectorSize]float32, vectorQueries), make([][]neighbour, vectorQueries)
	for q := range queries {
		queries[q] = vectorOf(int64(-1 - q))
	}
	for n := range rows {
		v := vectorOf(n)
		for q, best := range nearest {
			one := neighbour{n, dot(&v, &queries[q])}
			i, _ := slices.BinarySearchFunc(best, one, func(a, b neighbour) int { return cmp.Compare(b.cosine, a.cosine) })
			nearest[q] = slices.Insert(best, i, one)[:min(len(best)+1, neighbours)]
		}
	}
	return nearest
}
