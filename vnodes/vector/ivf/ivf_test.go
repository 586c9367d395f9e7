package ivf

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

func encode(vector []float64) (b []byte) {
	for _, x := range vector {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(float32(x)))
	}
	return b
}

// generate returns vectors of various lengths, which are far from the origin and vary in eight directions and by noise.
func generate(n, dimensions int) [][]float64 {
	rng := rand.New(rand.NewPCG(1, 1))
	mix := make([]float64, 8*dimensions)
	for i := range mix {
		mix[i] = rng.NormFloat64()
	}
	vectors := make([][]float64, n)
	for i := range vectors {
		vectors[i] = make([]float64, dimensions)
		for factor := range 8 {
			weight := rng.NormFloat64()
			for d := range dimensions {
				vectors[i][d] += weight*mix[factor*dimensions+d] + 1 + rng.Float64()
			}
		}
	}
	return vectors
}

func trueScore(measure sketch.Measure, q, x []float64) float64 {
	var qx, xx float64
	for i := range q {
		qx, xx = qx+q[i]*x[i], xx+x[i]*x[i]
	}
	return [...]float64{sketch.Cosine: qx / math.Sqrt(xx), sketch.DotProduct: qx, sketch.Euclidean: qx - xx/2}[measure]
}

type testIndex struct {
	*Model
	lists   []*List
	numbers [][]int // of the vectors in each list
}

func build(t *testing.T, measure sketch.Measure, vectors [][]byte) *testIndex {
	trainer := NewTrainer(measure, len(vectors[0])/4, len(vectors), 1<<20)
	for _, vector := range vectors {
		trainer.Add(vector)
	}
	trained, err := trainer.Train(func(float64) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	m, err := DecodeModel(trained.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	x := &testIndex{Model: m, numbers: make([][]int, m.Lists())}
	for range m.Lists() {
		x.lists = append(x.lists, m.NewList())
	}
	for n, vector := range vectors {
		if entry, list, ok := trained.Encode(nil, vector); ok {
			x.lists[list].add(entry)
			x.numbers[list] = append(x.numbers[list], n)
		}
	}
	return x
}

// search returns the candidates in some lists, and how many entries were scored by their codes.
func (x *testIndex) search(vector []byte, rows, probes int) (found []int, scored int) {
	s := x.NewSearch(vector, rows)
	defer s.Release()
	bounds := map[int]float32{}
	for range probes {
		list, _ := s.Next()
		s.Scan(list, x.lists[list], 0, x.lists[list].Len(), func(i int, _, most float32) bool {
			bounds[x.numbers[list][i]] = most
			return true
		})
	}
	for n, most := range bounds {
		if most >= s.Bar() {
			found = append(found, n)
		}
	}
	return found, s.scored
}

func TestTunedSearchesFindTheNeighbours(t *testing.T) {
	const queries, rows = 40, 4000
	for measure, dimensions := range map[sketch.Measure]int{sketch.Cosine: 100, sketch.DotProduct: 48, sketch.Euclidean: 3} {
		all := generate(queries+rows, dimensions)
		var vectors [][]byte
		for _, vector := range all[queries:] {
			vectors = append(vectors, encode(vector))
		}
		x := build(t, measure, vectors)
		tuner := x.NewTuner(vectors[:TuningQueries])
		for list, l := range x.lists {
			tuner.Add(list, l)
		}
		probes, recalled, candidates, scored := tuner.Probes(), 0, 0, 0
		for _, q := range all[:queries] {
			scores := make([]float64, rows)
			for n := range scores {
				scores[n] = trueScore(measure, q, all[queries+n])
			}
			tenth := slices.SortedFunc(slices.Values(scores), func(a, b float64) int { return cmp.Compare(b, a) })[9]
			found, _ := x.search(encode(q), 10, probes)
			for _, n := range found {
				if scores[n] >= tenth {
					recalled++
				}
			}
			_, inAllLists := x.search(encode(q), 10, x.Lists())
			candidates, scored = candidates+len(found), scored+inAllLists
		}
		if recalled < queries*10*95/100 || probes > x.Lists()/3 || candidates > queries*30 || scored > queries*rows/4 {
			t.Errorf("measure %d: %d of %d lists gave %d candidates with %d of %d neighbours; %d entries were scored",
				measure, probes, x.Lists(), candidates, recalled, queries*10, scored)
		}
	}
}

func TestExtremeVectors(t *testing.T) {
	var vectors [][]byte
	for _, x := range []float64{math.NaN(), math.Inf(1), 3e38, 0, 1e-40, 1, 1, 1, -2} {
		vectors = append(vectors, encode([]float64{x, 0}))
	}
	for measure, want := range map[sketch.Measure][]int{
		sketch.Cosine: {2, 4, 5, 6, 7}, sketch.DotProduct: {2, 5, 6, 7}, sketch.Euclidean: {2, 5, 6, 7},
	} {
		x := build(t, measure, vectors)
		found, _ := x.search(vectors[5], 1, x.Lists())
		if slices.Sort(found); !slices.Equal(found, want) || x.NewSearch(vectors[0], 1) != nil {
			t.Errorf("measure %d: found %d, want %d", measure, found, want)
		}
	}
}

// Stored entries are only valid as long as the same model gives a vector the same codes.
func TestStoredFormat(t *testing.T) {
	text, err := os.ReadFile("testdata/version1.txt")
	if err != nil {
		t.Fatal(err)
	}
	var parts [][]byte // a model, and the entry of a vector
	for _, line := range strings.Fields(string(text)) {
		part, err := hex.DecodeString(line)
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, part)
	}
	m, err := DecodeModel(parts[0])
	if err != nil || !bytes.Equal(m.Append(nil), parts[0]) {
		t.Fatalf("the model changed: %v", err)
	}
	entry, _, _ := m.Encode(nil, encode(generate(1, 40)[0]))
	for i := range entryHeader / 4 { // processors may round differently
		if got, want := floatAt(entry, i), floatAt(parts[1], i); abs(got-want) > abs(want)/1000 {
			t.Errorf("float %d of the entry is %v, want %v", i, got, want)
		}
	}
	if !bytes.Equal(entry[entryHeader:], parts[1][entryHeader:]) {
		t.Errorf("the entry is %x", entry)
	}
	for n := range modelHeader + 4*40 + 4*48 {
		if _, err := DecodeModel(parts[0][:n]); err == nil {
			t.Errorf("%d bytes are a model", n)
		}
	}
}
