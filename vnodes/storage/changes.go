package storage

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/fault"
	"github.com/nodedb/nodedb/vnodes/row"
)

// maxChanges is how many of a table's last writes are known at least.
const maxChanges = 1 << 15

// changes are the tokens that were last written to, for who keeps copies of rows. A write is noted once it is visible, and before it is acknowledged.
type changes struct {
	sync.Mutex
	first  uint64         // the version before tokens[0]
	tokens []vnodes.Token // only appended to: readers look at them without the lock
}

// Changed gives the tokens of a range that were written to since a version, in order and each once, and the version now. known is false where that is
// forgotten, as it is of version 0. A table's writes are noted from the first call on.
func (e *Engine) Changed(id row.StorageID, since uint64, in vnodes.Range) (tokens []vnodes.Token, now uint64, known bool) {
	t, err := e.tables.Load().find(id)
	if err != nil || e.failed.Load() != nil {
		return nil, 0, false
	}
	t.changes.CompareAndSwap(nil, &changes{first: 1})
	c := t.changes.Load()
	c.Lock()
	first, all := c.first, c.tokens
	c.Unlock()
	if now = first + uint64(len(all)); since < first || since > now {
		return nil, now, false
	}
	for _, token := range all[since-first:] {
		if in.Contains(token) {
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)
	return slices.Compact(tokens), now, true
}

func (s *tableSet) noteChanges(ms []row.Mutation) {
	for i := range ms {
		t := s.kinds[ms[i].Storage]
		t.version.raise(ms[i].Token)
		if c := t.changes.Load(); c != nil {
			c.Lock()
			if len(c.tokens) == 2*maxChanges {
				c.first, c.tokens = c.first+maxChanges, c.tokens[maxChanges:]
			}
			c.tokens = append(c.tokens, ms[i].Token)
			c.Unlock()
		}
	}
}

// forgetChanges follows whatever changes live rows otherwise than by mutations.
func (t *table) forgetChanges() {
	if !fault.Planted("storage/version-misses-files") {
		t.version.raiseAll()
	}
	if c := t.changes.Load(); c != nil {
		c.Lock()
		defer c.Unlock()
		c.first, c.tokens = c.first+uint64(len(c.tokens))+1, nil
	}
}
