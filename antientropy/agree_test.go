package antientropy

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
)

// heldRange is a range that node 0 drives, and that is busy as during a session of the schedule.
type heldRange struct {
	*cluster
	driver *Repairer
	task   *task
	key    int // of a row in the range
}

func holdRange(t *testing.T, c *cluster) heldRange {
	r := c.nodes[0].repairer
	for n := range 100 {
		token := vnodes.PartitionToken(key(n))
		r.mu.Lock()
		var found *task
		for _, task := range r.mu.tasks {
			if task.mine && task.rng.Contains(token) {
				found = task
			}
		}
		r.mu.Unlock()
		if found != nil && r.claim(found) {
			return heldRange{c, r, found, n}
		}
	}
	t.Fatal("node 0 drives no row")
	return heldRange{}
}

// session runs the session for which the range is held.
func (h heldRange) session(ctx context.Context, trusted stream.Stamps) {
	_, _ = h.driver.drive(ctx, h.task, nil, trusted) // a case makes it fail
}

// agree calls Agree, which waits for the range. The result returns how many sessions the call then ran itself.
func (h heldRange) agree(t *testing.T) (ownSessions func() uint64) {
	ended := make(chan error, 1)
	go func() {
		_, err := h.driver.Agree(t.Context(), testTable, []vnodes.Range{h.task.rng})
		ended <- err
	}()
	synctest.Wait()
	return func() uint64 {
		before := h.driver.stats.sessions.Load()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		return h.driver.stats.sessions.Load() - before
	}
}

func TestAnAgreementUsesALaterSessionThatReadTheRange(t *testing.T) {
	settled(t, func(t *testing.T, c *cluster) {
		h := holdRange(t, c)
		ownSessions := h.agree(t)
		h.session(t.Context(), nil)
		if n := ownSessions(); n != 0 {
			t.Errorf("the range was compared in %d further sessions", n)
		}
		if !h.driver.claim(h.task) {
			t.Error("the range is still busy")
		}
	})
}

func TestAnAgreementUsesNoOtherSession(t *testing.T) {
	for name, run := range map[string]func(*testing.T, heldRange) (ownSessions func() uint64){
		"it began before the call": func(t *testing.T, h heldRange) func() uint64 {
			resume, ended := make(chan struct{}), make(chan struct{})
			h.nodes[0].onRead.Store(new(func() { <-resume }))
			go func() {
				defer close(ended)
				h.session(t.Context(), nil)
			}()
			synctest.Wait()
			ownSessions := h.agree(t)
			close(resume)
			<-ended
			return ownSessions
		},
		"it skipped the unchanged range": func(t *testing.T, h heldRange) func() uint64 {
			h.session(t.Context(), nil)
			h.driver.claim(h.task)
			ownSessions := h.agree(t)
			h.session(t.Context(), h.driver.trusted(h.task))
			return ownSessions
		},
		"it only reported a difference": func(t *testing.T, h heldRange) func() uint64 {
			h.nodes[2].write(insert(h.key, 2, 10, "only here"))
			ownSessions := h.agree(t)
			if _, err := h.driver.drive(t.Context(), h.task, func(stream.Difference) {}, nil); err != nil {
				t.Error(err)
			}
			return ownSessions
		},
		"it missed a replica": func(t *testing.T, h heldRange) func() uint64 {
			ownSessions := h.agree(t)
			h.nodes[2].pending.Store(true)
			h.session(t.Context(), nil)
			h.nodes[2].pending.Store(false)
			return ownSessions
		},
	} {
		t.Run(name, func(t *testing.T) {
			settled(t, func(t *testing.T, c *cluster) {
				if n := run(t, holdRange(t, c))(); n != 1 {
					t.Errorf("the agreement ran %d sessions, want 1", n)
				}
			})
		})
	}
}
