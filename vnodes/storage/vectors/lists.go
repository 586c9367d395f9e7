package vectors

import (
	"bytes"
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storage/lend"
	"github.com/nodedb/nodedb/vnodes/vector/ivf"
)

// staleExpiry replaces the expiry of an entry whose row turned out to have another vector.
const staleExpiry = math.MinInt64

// maxPostingsBytes bounds what is read of a list at a time. A longer list is not cached.
var maxPostingsBytes = sizes.Vary[int64]("vectors.maxPostingsBytes", 32<<20, 256)

// postings are entries of one list, in memory.
type postings struct {
	vectors  *ivf.List
	tokens   []vnodes.Token
	expiries []int64
	ends     []uint32 // of each entry's suffix in suffixes
	suffixes []byte
}

func (p *postings) bytes() int64 {
	return int64(p.vectors.Bytes() + 8*cap(p.tokens) + 8*cap(p.expiries) + 4*cap(p.ends) + cap(p.suffixes))
}

func (p *postings) add(suffix, value []byte) error {
	if len(suffix) < keys.TokenBytes+hashBytes || len(value) < expiryBytes || p.vectors.Add(value[expiryBytes:]) != nil {
		return fmt.Errorf("%w: %x is not a valid entry of a vector index", row.ErrCorrupt, suffix)
	}
	p.tokens = append(p.tokens, vnodes.Token(binary.BigEndian.Uint64(suffix)^keys.SignBit))
	p.expiries = append(p.expiries, int64(binary.BigEndian.Uint64(value)))
	p.suffixes = append(p.suffixes, suffix...)
	p.ends = append(p.ends, uint32(len(p.suffixes)))
	return nil
}

func (p *postings) suffix(i int) []byte {
	if i == 0 {
		return p.suffixes[:p.ends[0]]
	}
	return p.suffixes[p.ends[i-1]:p.ends[i]]
}

// clone returns a copy without spare room.
func (p *postings) clone() *postings {
	return &postings{p.vectors.Clone(), slices.Clone(p.tokens), slices.Clone(p.expiries), slices.Clone(p.ends), bytes.Clone(p.suffixes)}
}

func (p *postings) reset() {
	p.vectors.Reset()
	p.tokens, p.expiries, p.ends, p.suffixes = p.tokens[:0], p.expiries[:0], p.ends[:0], p.suffixes[:0]
}

// cachedList is a list as it was read, and the entries that were written since the read began. An entry may be in both.
type cachedList struct {
	g      *generation
	number int
	serial uint64 // tells it from other reads of the same list; never 0

	place *list.Element // nil: it is still being read. Guarded by listCache.mu, as size is
	size  int64

	mu     sync.RWMutex
	stored *postings // in the table's order
	recent postings
}

// listCache keeps the most recently searched lists of all vector indexes in memory. Searches read the others from disk.
type listCache struct {
	mu         sync.Mutex
	most, size int64     // bytes
	order      list.List // of *cachedList, the least recently used first
	serial     uint64

	hits, misses atomic.Uint64
}

// get returns a list that is cached. Otherwise it may return an empty one, which collects writes from now on, and which
// the caller must fill or remove.
func (c *listCache) get(g *generation, number int) (l *cachedList, filled bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l = g.cached[number]; l != nil && l.place != nil {
		c.order.MoveToBack(l.place)
		c.hits.Add(1)
		return l, true
	}
	c.misses.Add(1)
	if l != nil || g.retired.Load() {
		return nil, false
	}
	c.serial++
	l = &cachedList{g: g, number: number, serial: c.serial, recent: postings{vectors: g.model.NewList()}}
	g.cached[number] = l
	return l, false
}

func (c *listCache) fill(l *cachedList, stored *postings) {
	l.mu.Lock()
	l.stored = stored
	l.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.g.cached[l.number] == l {
		l.place = c.order.PushBack(l)
		c.growLocked(l, stored.bytes())
	}
}

func (c *listCache) growLocked(l *cachedList, by int64) {
	l.size += by
	for c.size += by; c.size > c.most && c.order.Len() > 0; {
		c.removeLocked(c.order.Front().Value.(*cachedList))
	}
}

func (c *listCache) remove(l *cachedList) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(l)
}

func (c *listCache) removeLocked(l *cachedList) {
	if l == nil || l.g.cached[l.number] != l {
		return
	}
	l.g.cached[l.number] = nil
	c.size -= l.size
	if l.place != nil {
		c.order.Remove(l.place)
	}
}

func (c *listCache) peek(g *generation, number int) *cachedList {
	c.mu.Lock()
	defer c.mu.Unlock()
	return g.cached[number]
}

// follow adds a visible entry to its list, if that is cached. A list that has grown by a quarter is dropped instead:
// reading it again puts it in order, without the entries that were swept.
func (c *listCache) follow(entry *vectorEntry) {
	l := c.peek(entry.g, entry.list)
	if l == nil {
		return
	}
	l.mu.Lock()
	before, room := l.recent.bytes(), 32
	if l.stored != nil {
		room += len(l.stored.tokens) / 4
	}
	added := len(l.recent.tokens) < room && l.recent.add(entry.suffix, entry.value) == nil
	grown := l.recent.bytes() - before
	l.mu.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()
	if !added {
		c.removeLocked(l)
	} else if l.g.cached[l.number] == l {
		c.growLocked(l, grown)
	}
}

// retire drops the lists of a generation for good.
func (c *listCache) retire(g *generation) {
	if g == nil {
		return
	}
	g.retired.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range g.cached {
		c.removeLocked(l)
	}
}

func (c *listCache) bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// listPart says where some postings are from.
type listPart struct {
	number int
	serial uint64 // of the cachedList; 0: none
	recent bool   // its recent entries, which are in no order
}

// markStale keeps later searches from offering an entry, while its list stays cached.
func (c *listCache) markStale(g *generation, part listPart, i int) {
	l := c.peek(g, part.number)
	if l == nil || l.serial != part.serial {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if part.recent {
		l.recent.expiries[i] = staleExpiry
	} else {
		l.stored.expiries[i] = staleExpiry
	}
}

// listReader reads lists of one generation, from the cache or from disk.
type listReader struct {
	owner   *Searcher
	g       *generation
	scratch postings
}

// read shows visit all entries of a list that were acknowledged before. The postings are valid during the call.
// REQUIRES: Store.Enter.
func (r *listReader) read(number int, visit func(*postings, listPart)) error {
	cache := &r.owner.lists
	l, filled := cache.get(r.g, number)
	if !filled {
		whole, err := r.load(number, visit)
		if err != nil || !whole || l == nil {
			cache.remove(l)
			if err == nil {
				visit(&r.scratch, listPart{number: number})
			}
			return err
		}
		cache.fill(l, r.scratch.clone())
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	visit(l.stored, listPart{number, l.serial, false})
	if len(l.recent.tokens) > 0 {
		visit(&l.recent, listPart{number, l.serial, true})
	}
	return nil
}

// load reads a list into r.scratch. Of a list that is too long for that, it passes all parts but the last to visit.
func (r *listReader) load(number int, visit func(*postings, listPart)) (whole bool, err error) {
	p := &r.scratch
	if p.vectors == nil {
		p.vectors = r.g.model.NewList()
	}
	p.reset()
	lower := r.g.appendList(nil, number)
	it, err := lend.Iter(r.owner.store.DB().NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: keys.AppendPrefixEnd(nil, lower)}))
	if err != nil {
		return false, err
	}
	whole = true
	size, most := 0, int(min(maxPostingsBytes, r.owner.lists.most/4))
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		if size > most {
			visit(p, listPart{number: number})
			p.reset()
			size, whole = 0, false
		}
		value := it.Value()
		size += len(it.Key()) + len(value)
		err = p.add(it.Key()[len(lower):], value)
	}
	if closed := errors.Join(it.Error(), it.Close()); closed != nil {
		err = closed
	}
	return whole, err
}
