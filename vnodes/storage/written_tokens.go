package storage

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// The limits of writtenTokens. Beyond them, its oldest versions become unknown.
const (
	maxEras = 256
	maxCuts = 1024
)

// maxChanges is how many writes are known at least. At most twice as many are.
var maxChanges = sizes.Vary("storage.maxChanges", 1<<15, 2)

// writtenTokens is a log of the tokens that a table was last written to, for code that keeps copies of rows. A write is
// noted once it is visible, and before it is acknowledged. written_tokens_saved.go keeps the log across restarts.
//
// A position counts the entries before it. A version names a position, and no other state of any table, process or copy
// of the data directory: each process that appends to the log begins an era, whose versions start at a random number.
type writtenTokens struct {
	sealed atomic.Bool // the store holds this log as it is now

	sync.Mutex
	first    uint64         // the position before tokens[0]
	tokens   []vnodes.Token // only appended to: readers look at them without the lock
	eras     []era          // at least one
	cuts     []cut
	borrowed bool // the last era is an earlier process's
}

// era gives the positions from at on the versions from version on.
type era struct{ at, version uint64 }

// cut is an entry that may have changed any row of a range that doesn't wrap.
type cut struct {
	at     uint64 // the position before it
	tokens vnodes.Range
}

func newEra(at uint64) era { return era{at, 1<<62 | rand.Uint64()>>2} }

// The methods of changes require its lock.

func (c *writtenTokens) end() uint64 { return c.first + uint64(len(c.tokens)) }

func (c *writtenTokens) version() uint64 {
	last := c.eras[len(c.eras)-1]
	return last.version + c.end() - last.at
}

func (c *writtenTokens) positionOf(version uint64) (position uint64, known bool) {
	end := c.end()
	for _, e := range slices.Backward(c.eras) {
		if offset := version - e.version; offset <= end-e.at {
			return e.at + offset, e.at+offset >= c.first
		}
		end = e.at
	}
	return 0, false
}

func (c *writtenTokens) add(token vnodes.Token) {
	if c.borrowed { // a copy of the data directory may have gone on in that era, with other writes
		c.borrowed, c.eras = false, append(c.eras[max(0, len(c.eras)+1-maxEras):], newEra(c.end()))
	}
	if len(c.tokens) >= 2*maxChanges {
		c.forgetBefore(c.first + uint64(maxChanges))
	}
	c.tokens = append(c.tokens, token)
}

func (c *writtenTokens) addCut(r vnodes.Range) {
	if len(c.cuts) == maxCuts {
		c.forgetBefore(c.cuts[0].at + 1)
	}
	c.cuts = append(c.cuts, cut{c.end(), r})
	c.add(r.End)
}

func (c *writtenTokens) forgetBefore(position uint64) {
	c.first, c.tokens = position, c.tokens[position-c.first:]
	c.cuts = slices.DeleteFunc(c.cuts, func(k cut) bool { return k.at < position })
}

// since returns the entries after a version, of all ranges. known is false if they don't say what changed in a range.
func (c *writtenTokens) since(version uint64, in vnodes.Range) (tokens []vnodes.Token, known bool) {
	position, known := c.positionOf(version)
	if !known {
		return nil, false
	}
	for _, k := range c.cuts {
		if k.at >= position && overlap(k.tokens, in) {
			return nil, false
		}
	}
	return c.tokens[position-c.first:], true
}

func overlap(a, b vnodes.Range) bool {
	return slices.ContainsFunc(unwrap(a), func(x vnodes.Range) bool {
		return slices.ContainsFunc(unwrap(b), func(y vnodes.Range) bool { return x.Start < y.End && y.Start < x.End })
	})
}

// Changed returns the tokens of a range that were written to since a version, in order and each once, and the current
// version. known is false if the log cannot tell, as for version 0. A table's writes are noted from the first call on.
//
// Versions are opaque. They stay known across a restart if the table was sealed (written_tokens_saved.go).
func (e *Engine) Changed(id row.StorageID, since uint64, in vnodes.Range) (tokens []vnodes.Token, now uint64, known bool) {
	t, err := e.tables.Load().find(id)
	if err != nil || e.failed.Load() != nil {
		return nil, 0, false
	}
	e.seals.noteWrites(t)
	c := t.written.Load()
	c.Lock()
	all, known := c.since(since, in)
	now = c.version()
	known = known && !slices.ContainsFunc(t.beingReplaced(), func(r vnodes.Range) bool { return overlap(r, in) })
	c.Unlock()
	if !known {
		return nil, now, false
	}
	for _, token := range all {
		if in.Contains(token) {
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)
	return slices.Compact(tokens), now, true
}

// noteWrites gives a table a log of its written tokens, unless it has one.
func (s *seals) noteWrites(t *table) {
	if t.written.Load() == nil && t.written.CompareAndSwap(nil, &writtenTokens{eras: []era{newEra(0)}}) {
		s.wake()
	}
}

func (s *tableSet) noteChanges(ms []row.Mutation) {
	for i := range ms {
		t := s.kinds.get(ms[i].Storage)
		t.version.raise(ms[i].Token)
		t.zones.note(&ms[i])
		if c := t.written.Load(); c != nil {
			c.Lock()
			c.add(ms[i].Token)
			c.Unlock()
		}
	}
}

// beginReplacing precedes whatever changes the live rows of a range otherwise than by mutations. The caller calls end
// when the change is visible, or has failed.
func (s *seals) beginReplacing(t *table, r vnodes.Range) (end func()) {
	resume := s.dead.suspend(t.id)
	s.Lock()
	t.replacing.Store(new(append(slices.Clone(t.beingReplaced()), r)))
	s.breakSeal(t.id)
	s.Unlock()
	return func() {
		resume()
		t.version.raiseAll()
		if c := t.written.Load(); c != nil {
			c.Lock()
			for _, part := range unwrap(r) {
				c.addCut(part)
			}
			c.Unlock()
		}
		if t.series == nil { // or each expired window would cost a count of the table
			t.zones.forget(t.id, r)
		}
		s.Lock()
		defer s.Unlock()
		all := slices.Clone(t.beingReplaced())
		i := slices.Index(all, r)
		t.replacing.Store(new(slices.Delete(all, i, i+1)))
	}
}

func (t *table) beingReplaced() []vnodes.Range {
	if ranges := t.replacing.Load(); ranges != nil {
		return *ranges
	}
	return nil
}
