package acceptor

import (
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/storage"
)

// stored tells of most partitions without rounds that they have none, as with each INSERT … IF NOT EXISTS that applies: the store would search all its memtables and levels.
// It is built when it is first asked, and anew when it is full.
//
// Invariant: a name is added after it was written. So the scan that fills a filter sees it, or the filter was there to take it.
type stored struct {
	mu       sync.Mutex
	filter   bloom // nil: anything may be stored
	next     bloom // being filled
	room     int   // names that may come before it is built anew
	building bool
}

// A filter has two bytes for each name that it has room for. A store with more than half of the most has none.
const (
	minStored = 1 << 14
	maxStored = 1 << 22
)

// bloom is a Bloom filter that keeps a name's bits in one word.
type bloom []uint64

func (b bloom) place(name string) (word *uint64, bits uint64) {
	h := xxhash.Sum64String(name)
	return &b[h>>32%uint64(len(b))], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
}

// add reports whether the name is new to it.
func (b bloom) add(name string) bool {
	if b == nil {
		return true
	}
	word, bits := b.place(name)
	was := *word
	*word |= bits
	return was != *word
}

func (s *stored) add(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next.add(name)
	if s.filter.add(name) {
		s.room--
	}
}

// mayBeStored is false only of partitions whose rounds the store knows nothing of.
func (a *Acceptor) mayBeStored(name string) bool {
	s := &a.known.stored
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.room <= 0 && !s.building {
		s.building = a.Enqueue(nil, a.buildStored) == nil
	}
	if s.filter == nil {
		return true
	}
	word, bits := s.filter.place(name)
	return *word&bits == bits
}

// buildStored counts the names, and fills a filter with room for several times as many.
func (a *Acceptor) buildStored() {
	s, names := &a.known.stored, 0
	err := a.Store.ScanSystemFrom(storage.TableEntries, "", func(name string, _ []byte) bool {
		if strings.HasSuffix(name, promisedEntry) {
			names++
		}
		return names <= maxStored/2
	})
	size := min(max(minStored, 8*names), maxStored)
	if err == nil && names <= maxStored/2 {
		s.mu.Lock()
		s.next = make(bloom, size/4)
		s.mu.Unlock()
		err = a.Store.ScanSystemFrom(storage.TableEntries, "", func(name string, _ []byte) bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !isMarker(name) {
				s.next.add(name[:len(name)-1])
			}
			return true
		})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.filter, s.next, s.room, s.building = s.next, nil, size-names, false; err != nil {
		s.filter = nil // who asks the store meets the error
	}
}
