package ivf

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

const (
	// maxCentroidValues bounds lists times width, and with it the cost of assigning a written vector to its list.
	maxCentroidValues = 1 << 21
	// samplesPerList is how many vectors are sampled for each centroid, if memory allows.
	samplesPerList = 40
	// minSamplesPerList is the fewest from which a centroid is computed.
	minSamplesPerList = 8
	// centreSamples is the number of vectors from which the centre is computed.
	centreSamples = 256
	iterations    = 7
	// pauseEvery is the number of samples between two calls of a training's pause function.
	pauseEvery = 8
)

// Trainer computes a model by k-means, from a sample of the vectors that it is shown.
type Trainer struct {
	space
	lists, samples int
	rng            *rand.Rand
	first          [][]byte // the vectors from before the centre is known
	hasCentre      bool
	seen           int
	point          []float32
	steps          []float32 // of each sampled point
	codes          []int8
}

// NewTrainer prepares for about so many vectors. The sample takes at most about sampleBytes.
func NewTrainer(measure sketch.Measure, dimensions, vectors, sampleBytes int) *Trainer {
	t := &Trainer{space: newSpace(measure, make([]float32, dimensions)), rng: rand.New(rand.NewPCG(1, 2))}
	t.lists = max(1, min(int(2*math.Sqrt(float64(vectors))), maxCentroidValues/t.width))
	t.samples = max(1, min(t.lists*samplesPerList, sampleBytes/t.width))
	t.point, t.codes = make([]float32, t.width), make([]int8, 0, min(t.samples, vectors)*t.width)
	return t
}

// Add shows the trainer a vector of big-endian floats.
func (t *Trainer) Add(vector []byte) {
	if t.hasCentre {
		t.sample(vector)
		return
	}
	if decode(t.measure, t.point[:len(t.centre)], vector) == ordinary {
		t.first = append(t.first, slices.Clone(vector))
	}
	if len(t.first) == centreSamples {
		t.findCentre()
	}
}

// findCentre takes the median of each dimension, which a few extreme vectors can't move.
func (t *Trainer) findCentre() {
	t.hasCentre = true
	n := len(t.first)
	if n == 0 {
		return
	}
	columns := make([]float32, n*len(t.centre))
	for i, vector := range t.first {
		decode(t.measure, t.point[:len(t.centre)], vector)
		for d := range t.centre {
			columns[d*n+i] = t.point[d]
		}
	}
	for d := range t.centre {
		t.centre[d] = median(columns[d*n:][:n])
	}
	lengths := make([]float32, n)
	for i, vector := range t.first {
		t.project(t.point, vector, true)
		_, square := extent(t.point)
		lengths[i] = sqrt(square)
		t.sample(vector)
	}
	if radius := median(lengths); radius > 0 {
		t.radius = radius
	}
	t.first = nil
}

func median(values []float32) float32 {
	slices.Sort(values)
	return values[len(values)/2]
}

// sample keeps each vector with the same probability (reservoir sampling).
func (t *Trainer) sample(vector []byte) {
	t.seen++
	at := len(t.steps)
	if at == t.samples {
		at = t.rng.IntN(t.seen)
	}
	if at >= t.samples || t.project(t.point, vector, true) != ordinary {
		return
	}
	if at == len(t.steps) {
		t.steps, t.codes = append(t.steps, 0), append(t.codes, make([]int8, t.width)...)
	}
	largest, _ := extent(t.point)
	t.steps[at] = stepFor(largest, math.MaxInt8)
	codes, perStep := t.codes[at*t.width:][:t.width], 1/t.steps[at]
	for i, x := range t.point {
		codes[i] = int8(nearestInt(x * perStep))
	}
}

// load fills point with a sample.
func (t *Trainer) load(point []float32, sample int) {
	step := t.steps[sample]
	for i, code := range t.codes[sample*t.width:][:len(point)] {
		point[i] = float32(code) * step
	}
}

// Train returns the model. It calls pause between short steps, and ends with the first error that pause returns.
func (t *Trainer) Train(pause func(done float64) error) (*Model, error) {
	if !t.hasCentre {
		t.findCentre()
	}
	lists := max(1, min(t.lists, len(t.steps)/minSamplesPerList))
	centroids := make([]float32, lists*t.width)
	if len(t.steps) == 0 {
		return newModel(t.space, centroids), nil
	}
	for list, sample := range t.rng.Perm(len(t.steps))[:lists] {
		t.load(centroids[list*t.width:][:t.width], sample)
	}
	members := make([][]int, lists)
	for iteration := range iterations {
		s := newModel(t.space, centroids).search()
		for list := range members {
			members[list] = members[list][:0]
		}
		for sample := range t.steps {
			if sample%pauseEvery == 0 {
				if err := pause((float64(iteration) + float64(sample)/float64(len(t.steps))) / iterations); err != nil {
					return nil, err
				}
			}
			t.load(s.point, sample)
			list := s.route() - 1
			members[list] = append(members[list], sample)
		}
		t.balance(members, iteration < iterations-2)
		for list, samples := range members {
			t.average(centroids[list*t.width:][:t.width], samples)
			if err := pause(float64(iteration+1) / iterations); err != nil {
				return nil, err
			}
		}
	}
	return newModel(t.space, centroids), nil
}

// balance gives each empty cluster half of the largest one. With early, it also gives up the tiny clusters for that.
func (t *Trainer) balance(members [][]int, early bool) {
	mean := len(t.steps) / len(members)
	for list, samples := range members {
		if len(samples) > 0 && (!early || len(samples) > mean/5) {
			continue
		}
		largest := 0
		for other := range members {
			if len(members[other]) > len(members[largest]) {
				largest = other
			}
		}
		if all := members[largest]; len(all) > mean {
			t.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			members[largest], members[list] = all[:len(all)/2], append(samples[:0], all[len(all)/2:]...)
		}
	}
}

// average moves a centroid to the mean of some samples.
func (t *Trainer) average(centroid []float32, samples []int) {
	if len(samples) == 0 {
		return
	}
	clear(centroid)
	for _, sample := range samples {
		step := t.steps[sample] / float32(len(samples))
		for i, code := range t.codes[sample*t.width:][:len(centroid)] {
			centroid[i] += float32(code) * step
		}
	}
}
