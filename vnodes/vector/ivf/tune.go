package ivf

import (
	"math"
	"slices"
)

const (
	// TuningQueries is how many vectors a Tuner should be given.
	TuningQueries = 256
	// tuningRows is the number of neighbours for which recall is measured, and tuningRecall the share that must be found.
	tuningRows   = 10
	tuningRecall = 0.975
	// minProbeShare bounds the share of the lists that a search reads from below. A table of near duplicates has
	// neighbours that are easier to find than those of new vectors.
	minProbeShare = 1.0 / 64
	// minScanned is the fewest entries that a search reads, if there are so many.
	minScanned = 4096
)

// Tuner measures how many lists a search must read, by finding the neighbours of some indexed vectors in all lists.
type Tuner struct {
	m        *Model
	searches []*Search
	found    []heap // for each search: the best scores, with their lists
}

// NewTuner takes vectors that are in the index.
func (m *Model) NewTuner(vectors [][]byte) *Tuner {
	t := &Tuner{m: m}
	for _, vector := range vectors {
		if s := m.NewSearch(vector, tuningRows+1); s != nil {
			t.searches = append(t.searches, s)
		}
	}
	t.found = make([]heap, len(t.searches))
	return t
}

// Add shows the tuner entries of a list.
func (t *Tuner) Add(list int, l *List) {
	if list == outlierList {
		return
	}
	for q, s := range t.searches {
		s.Scan(list, l, 0, l.Len(), func(_ int, least, most float32) bool {
			t.found[q].keepHighest(item{(least + most) / 2, int32(list)}, tuningRows+1)
			return true
		})
	}
}

// Probes returns the number of lists that hold enough of the neighbours. It ends the use of the tuner.
func (t *Tuner) Probes() int {
	var needed []int
	rank := make([]int, t.m.Lists())
	for q, s := range t.searches {
		for n := range rank {
			list, _ := s.Next()
			rank[list] = n + 1
		}
		for found := t.found[q]; len(found) > 1; { // the best is the vector itself
			needed = append(needed, rank[found.pop().number])
		}
	}
	if len(needed) == 0 {
		return len(rank)
	}
	slices.Sort(needed)
	return max(needed[int(tuningRecall*float64(len(needed)))], 1+int(minProbeShare*float64(len(rank))))
}

// Progress counts what a search has read.
type Progress struct {
	Lists   int
	Entries int // in those lists
	Scanned int // those of them that the search may return: live, and in the searched part of the table
}

// Enough reports whether a search for some rows has read enough lists. probes is a Tuner's result.
//
// More rows reach further, and so do the rows of a part of the table. The lists that they need grow with about the cube
// root of their rank in the whole table.
func (p Progress) Enough(probes, rows int) bool {
	if p.Lists < probes || p.Scanned < minScanned {
		return false
	}
	rank := float64(max(rows, tuningRows)) * float64(p.Entries) / float64(p.Scanned)
	return float64(p.Lists) >= float64(probes)*math.Cbrt(rank/tuningRows)
}
