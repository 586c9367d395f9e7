package distributed

import (
	"cmp"
	"context"
	"errors"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/view"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// watchedNode is what a quietWatch looks at.
type watchedNode struct {
	view.Cluster
	WriteCounter
	writes, epoch uint64
}

func (n *watchedNode) View() *view.View              { return &view.View{Epoch: n.epoch} }
func (n *watchedNode) Writes([]row.StorageID) uint64 { return n.writes }

// emptyReads calls a function during each read.
type emptyReads struct {
	exec.Cluster
	during func()
}

func (emptyReads) Catalog() *schema.Catalog { return &schema.Catalog{} }

func (e emptyReads) Read(_ context.Context, _ *coordinator.ReadRequest, done func([]byte, error)) {
	e.during()
	done(nil, nil)
}

// A query reads two keys, and then by an index.
func TestAWatchNoticesChangesDuringEachRead(t *testing.T) {
	for name, change := range map[string]func(*watchedNode){
		"a write":      func(n *watchedNode) { n.writes++ },
		"new metadata": func(n *watchedNode) { n.epoch++ },
	} {
		for changeAt := 1; changeAt <= 4; changeAt++ {
			node, reads := &watchedNode{}, 0
			w := &wholeReads{quiet: &quietWatch{runner: &Runner{Options: Options{Cluster: node, Written: node}}}}
			w.inner = emptyReads{during: func() {
				if reads++; reads == changeAt {
					change(node)
				}
			}}
			w.Cluster = w.inner
			var failed error
			r, done := &coordinator.ReadRequest{Table: &schema.Table{}}, func(_ []byte, err error) { failed = cmp.Or(failed, err) }
			w.readUnpinned(t.Context(), r, done)
			w.readUnpinned(t.Context(), r, done)
			if w.quiet.holds() != (changeAt > 2) {
				t.Errorf("%s during read %d: after two reads, the watch holds: %t", name, changeAt, w.quiet.holds())
			}
			w.quiet.required.Store(true)
			w.readWatched(t.Context(), r, done)
			for _, err := range []error{failed, w.confirm(t.Context())} {
				if errors.Is(err, errNeedsSnapshot) != (changeAt <= 3) || reads != 3 {
					t.Errorf("%s during read %d: %v after %d reads", name, changeAt, err, reads)
				}
			}
		}
	}
}
