package transaction

import (
	"hash/maphash"

	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

const (
	// Each part of a rowFilter is four times as large as the one before, from minFilterWords up to maxFilterWords.
	minFilterWords, maxFilterWords = 1 << 14, 1 << 22
	// rowsPerWord is how many rows a part takes before the next one is added.
	rowsPerWord = 2
)

// rowFilter is a Bloom filter of the rows of a table. It takes at most 43 MiB, and beyond ten million rows is mistaken
// more and more often. It is not safe for concurrent use.
type rowFilter struct {
	parts   [][]uint64
	room    int  // for rows, in the last part
	headers bool // a partition has static values or deletions
}

var filterSeed = maphash.MakeSeed()

// headerOfPartition stands for the clustering key of a partition's header.
const headerOfPartition = 1

func hashOfRow(key, clustering []byte) uint64 {
	return maphash.Bytes(filterSeed, key) + 31*maphash.Bytes(filterSeed, clustering)
}

// place returns the word of a hash, and its bits there.
func place(part []uint64, hash uint64) (word *uint64, bits uint64) {
	return &part[hash>>30%uint64(len(part))], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63) | 1<<(hash>>24&63)
}

// add returns by how many bytes the filter has grown.
func (f *rowFilter) add(m *row.Mutation) (bytes int) {
	if words := minFilterWords << (2 * len(f.parts)); f.room <= 0 && words <= maxFilterWords {
		f.parts, f.room, bytes = append(f.parts, make([]uint64, words)), rowsPerWord*words, 8*words
	}
	set := func(hash uint64) {
		word, bits := place(f.parts[len(f.parts)-1], hash)
		*word |= bits
		f.room--
	}
	if m.Header != nil {
		set(hashOfRow(m.Key, nil) + headerOfPartition)
		f.headers = true
	}
	for _, e := range m.Rows {
		set(hashOfRow(m.Key, e.Clustering))
	}
	return bytes
}

func (f *rowFilter) has(hash uint64) bool {
	for _, part := range f.parts {
		if word, bits := place(part, hash); *word&bits == bits {
			return true
		}
	}
	return false
}

// mayMeet is false only if a read finds nothing of what was added.
func (f *rowFilter) mayMeet(spec *storage.ReadSpec) bool {
	if len(f.parts) == 0 {
		return false
	}
	if spec.Key == nil || len(spec.Slices) == 0 || f.headers && f.has(hashOfRow(spec.Key, nil)+headerOfPartition) {
		return true
	}
	for i := range spec.Slices {
		if clustering, point := window(spec.Slices[i : i+1]).point(); !point || f.has(hashOfRow(spec.Key, clustering)) {
			return true
		}
	}
	return false
}
