package distributed

import (
	"slices"
	"sync"

	"github.com/nodedb/nodedb/query/cql/exec"
)

// maxWarnings bounds the warnings of one query. An INSERT may cause one for each row. The warning that a query has
// no snapshot is never left out.
const maxWarnings = 16

// warnings collects the distinct guardrail warnings of a query. Safe for concurrent use.
type warnings struct {
	mu   sync.Mutex
	all  []string
	sent int // how many of them an earlier page has carried
}

func (w *warnings) add(list []string) {
	if len(list) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, text := range list {
		if (len(w.all) < maxWarnings || text == exec.NoSnapshot) && !slices.Contains(w.all, text) {
			w.all = append(w.all, text)
		}
	}
}

// take returns the warnings that were added since its last call.
func (w *warnings) take() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	fresh := append([]string(nil), w.all[w.sent:]...)
	w.sent = len(w.all)
	return fresh
}
