package transaction

import (
	"hash/maphash"
	"slices"

	"github.com/nodedb/nodedb/vnodes/base/bloom"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// minFilterShift is the binary logarithm of the words in the first part of a rowFilter.
var minFilterShift = sizes.Vary("transaction.minFilterShift", 14, 1)

const (
	// Each part of a rowFilter is four times as large as the one before, up to maxFilterWords.
	maxFilterWords = 1 << 22
	// rowsPerWord is how many rows a part takes before the next one is added.
	rowsPerWord = 2
)

// rowFilter is a Bloom filter of the rows of a table. It takes at most 43 MiB, and beyond ten million rows is mistaken
// more and more often. It is not safe for concurrent use.
type rowFilter struct {
	parts   []bloom.Filter
	room    int  // for rows, in the last part
	headers bool // a partition has static values or deletions
}

var filterSeed = maphash.MakeSeed()

// headerOfPartition stands for the clustering key of a partition's header.
const headerOfPartition = 1

func hashOfRow(key, clustering []byte) uint64 {
	return maphash.Bytes(filterSeed, key) + 31*maphash.Bytes(filterSeed, clustering)
}

// add returns by how many bytes the filter has grown.
func (f *rowFilter) add(m *row.Mutation) (bytes int) {
	if words := 1 << (minFilterShift + 2*len(f.parts)); f.room <= 0 && words <= maxFilterWords {
		f.parts, f.room, bytes = append(f.parts, make(bloom.Filter, words)), rowsPerWord*words, 8*words
	}
	set := func(hash uint64) {
		f.parts[len(f.parts)-1].Add(hash)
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
	return slices.ContainsFunc(f.parts, func(part bloom.Filter) bool { return part.MayHave(hash) })
}

// mayHave is false only if nothing that was added is about one of a mutation's rows.
func (f *rowFilter) mayHave(m *row.Mutation) bool {
	return f.headers && f.has(hashOfRow(m.Key, nil)+headerOfPartition) ||
		slices.ContainsFunc(m.Rows, func(e row.Entry) bool { return f.has(hashOfRow(m.Key, e.Clustering)) })
}

// mayMeet is false only if a read finds nothing of what was added.
func (f *rowFilter) mayMeet(spec *storeapi.ReadSpec) bool {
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
