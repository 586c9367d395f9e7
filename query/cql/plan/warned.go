package plan

import (
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// maxWarned is how many warnings a connection remembers. Beyond it, the connection may get them again.
const maxWarned = 256

// Warned remembers the warnings about statements that a connection has received. It is safe for concurrent use.
type Warned struct {
	mu   sync.Mutex
	seen map[uint64]struct{}
}

// Filter returns the warnings of an execution, without those about its statements that were sent before. Warnings about
// data stay, and so do those of WarnAlone, which Cassandra repeats. A nil Warned removes nothing.
func (w *Warned) Filter(warnings []string, plans ...*Plan) []string {
	if w == nil || len(warnings) == 0 {
		return warnings
	}
	return slices.DeleteFunc(slices.Clone(warnings), func(text string) bool {
		for _, p := range plans {
			if key, ok := p.warningKey(text); ok {
				return w.repeats(key)
			}
		}
		return false
	})
}

// warningKey identifies a warning that every execution of the plan gives. It returns false for other warnings.
func (p *Plan) warningKey(text string) (uint64, bool) {
	key := xxhash.Sum64String(text)
	for _, t := range p.Tables {
		key += xxhash.Sum64(t.ID[:])
	}
	body, isSQL := p.Body.(interface{ AlwaysWarns(text string) bool })
	always := slices.Contains(p.Warnings, Warning{WarnAlways, text}) || isSQL && body.AlwaysWarns(text)
	return key + p.Hash, always
}

// repeats records a key, and reports whether it was known.
func (w *Warned) repeats(key uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, known := w.seen[key]; known {
		return true
	}
	if w.seen == nil || len(w.seen) >= maxWarned {
		w.seen = map[uint64]struct{}{}
	}
	w.seen[key] = struct{}{}
	return false
}
