package acceptor

import (
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/base/bloom"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// stateFilter is a Bloom filter of the partitions that have Paxos state. Without it, each INSERT … IF NOT EXISTS of a
// new partition would search all memtables and levels. It is built on first use, and rebuilt when it is full.
//
// Invariant: a name is added after it was written. So either the scan that fills a filter sees the name, or the filter
// already exists when the name is added.
type stateFilter struct {
	store   Store
	enqueue func(*storeapi.ReadSpec, func()) error

	mu       sync.Mutex
	filter   bloom.Filter // nil: anything may be stored
	next     bloom.Filter // being filled
	room     int          // names that may come before it is built anew
	building bool
}

// A filter has two bytes for each name that it has room for. A store with over maxStored/2 names has no filter.
var (
	minStored = sizes.Vary("acceptor.minStored", 1<<14, 4)
	maxStored = sizes.Vary("acceptor.maxStored", 1<<22, 256)
)

func (f *stateFilter) add(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hash := xxhash.Sum64String(name)
	if f.next != nil {
		f.next.Add(hash)
	}
	if f.filter == nil || f.filter.Add(hash) {
		f.room--
	}
}

// mayHave is false only for a partition without stored Paxos state.
func (f *stateFilter) mayHave(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.room <= 0 && !f.building {
		f.building = f.enqueue(nil, f.build) == nil
	}
	return f.filter == nil || f.filter.MayHave(xxhash.Sum64String(name))
}

// build counts the names, and fills a filter with room for several times as many.
func (f *stateFilter) build() {
	names := 0
	err := f.store.ScanSystemFrom(storeapi.TableEntries, "", func(name string, _ []byte) bool {
		if strings.HasSuffix(name, promisedEntry) {
			names++
		}
		return names <= maxStored/2
	})
	size := min(max(minStored, 8*names), maxStored)
	if err == nil && names <= maxStored/2 {
		f.mu.Lock()
		f.next = make(bloom.Filter, size/4)
		f.mu.Unlock()
		err = f.store.ScanSystemFrom(storeapi.TableEntries, "", func(name string, _ []byte) bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			if !isMarker(name) {
				f.next.Add(xxhash.Sum64String(name[:len(name)-1]))
			}
			return true
		})
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.filter, f.next, f.room, f.building = f.next, nil, size-names, false; err != nil {
		f.filter = nil // the lookups on disk will report the error
	}
}
