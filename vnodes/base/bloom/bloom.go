// Package bloom has the Bloom filter for sets that stay in one process's memory. Its bits are never stored or sent, so
// their layout may change. Start reading at Filter.
package bloom

// Filter is a blocked Bloom filter of 64-bit hashes. A hash sets five bits of one word, so a lookup costs one cache miss.
// With four hashes for each word, about 0.5% of the other hashes pass. A Filter must have at least one word.
type Filter []uint64

func (f Filter) place(h uint64) (word *uint64, bits uint64) {
	return &f[h>>30%uint64(len(f))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63) | 1<<(h>>24&63)
}

// Add adds a hash, and reports whether the filter has changed.
func (f Filter) Add(hash uint64) bool {
	word, bits := f.place(hash)
	was := *word
	*word |= bits
	return was != *word
}

// MayHave is false only for a hash that was never added.
func (f Filter) MayHave(hash uint64) bool {
	word, bits := f.place(hash)
	return *word&bits == bits
}
