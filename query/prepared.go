package query

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/cql/plan"
)

// statement is a prepared statement: its text, and the newest plan of it.
type statement struct {
	text, keyspace string
	language       Language
	plan           atomic.Pointer[signedPlan]
	used           atomic.Int64 // the cache's tick when it was last asked for
	bytes          int64        // what it is taken to cost in memory

	plainID [16]byte

	write    bool        // it is CQL's INSERT, UPDATE, DELETE or BATCH, so peers may have its text
	textOnly bool        // a peer has sent it, and it has no plan
	shared   atomic.Bool // a peer is known to have had it
}

// A prepared statement is taken to cost this much memory, in bytes: its entry, plan and metadata; and a literal of two characters (`1,` in a list) is a node of
// the syntax tree and a value of the plan.
const (
	statementBytes   = 4 << 10
	statementPerByte = 64
)

// costOf is what keeping a statement of so many bytes is taken to cost.
func costOf(text int) int64 { return statementBytes + statementPerByte*int64(min(text, denseBytes)) }

// denseBytes is where costOf stops growing. A longer statement may be one large literal, so its plan's Cost decides.
const denseBytes = 1 << 20

func newStatement(text, keyspace string, p *plan.Plan) *statement {
	s := &statement{text: text, keyspace: keyspace, bytes: max(costOf(len(text)), int64(p.Cost))}
	s.plan.Store(sign(p))
	switch p.Body.(type) {
	case *plan.Write, *plan.Batch:
		s.write = true
	}
	return s
}

// cache keeps prepared statements, at most max of them that cost at most maxBytes together. Looking one up takes a read
// lock and up to two atomic operations; what is least recently used is found only when the cache is full, and then a sixteenth
// of it goes at once, so that a flood of new statements costs little each.
type cache struct {
	max      int
	maxBytes int64
	tick     atomic.Int64
	mu       struct {
		sync.RWMutex
		statements map[statementKey]*statement
		bytes      int64 // cost of all
	}
}

func newCache(max int, maxBytes int64) *cache {
	c := &cache{max: max, maxBytes: maxBytes}
	c.mu.statements = make(map[statementKey]*statement)
	return c
}

func (c *cache) get(id statementKey) (*statement, bool) {
	c.mu.RLock()
	s, ok := c.mu.statements[id]
	c.mu.RUnlock()
	if ok && s.used.Load() != c.tick.Load() { // otherwise it is the most recently used already
		s.used.Store(c.tick.Add(1))
	}
	return s, ok
}

func (c *cache) hasPlan(id statementKey) bool {
	s, ok := c.get(id)
	return ok && !s.textOnly
}

func (c *cache) all() []*statement {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Values(c.mu.statements))
}

// put keeps a statement. One without a plan replaces no other. REQUIRES: it costs at most maxBytes.
func (c *cache) put(id statementKey, s *statement) {
	s.used.Store(c.tick.Add(1))
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.mu.statements[id]; ok && s.textOnly {
		old.used.Store(s.used.Load())
		old.shared.Store(old.write)
		return
	} else if ok && old.shared.Load() {
		s.shared.Store(s.write)
	}
	c.drop(id)
	for len(c.mu.statements) >= c.max || c.mu.bytes+s.bytes > c.maxBytes {
		c.evict()
	}
	c.mu.statements[id] = s
	c.mu.bytes += s.bytes
}

// drop forgets a statement, if it is there. REQUIRES: mu is held.
func (c *cache) drop(id statementKey) {
	if s, ok := c.mu.statements[id]; ok {
		c.mu.bytes -= s.bytes
		delete(c.mu.statements, id)
	}
}

// evict drops the least recently used sixteenth, at least one. REQUIRES: mu is held, and there is one.
func (c *cache) evict() {
	type entry struct {
		id   statementKey
		used int64
	}
	list := make([]entry, 0, len(c.mu.statements))
	for id, s := range c.mu.statements {
		list = append(list, entry{id, s.used.Load()})
	}
	slices.SortFunc(list, func(a, b entry) int { return int(a.used - b.used) })
	for _, e := range list[:max(1, len(list)/16)] {
		c.drop(e.id)
	}
}
