package replica

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/gossip/wake"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// pickyStore refuses every batch with the key "bad" in it, and holds the first batch until gate is closed.
type pickyStore struct {
	entered, gate chan struct{}
	held          bool
}

func (s *pickyStore) Apply(ms []row.Mutation, done func(error)) {
	if !s.held {
		s.held = true
		close(s.entered)
		<-s.gate
	}
	for i := range ms {
		if string(ms[i].Key) == "bad" {
			done(storeapi.ErrTooLarge)
			return
		}
	}
	done(nil)
}

func (s *pickyStore) ApplyWith([]row.Mutation, []storeapi.Pair, func(error)) {
	panic("this test writes to no logged table")
}

func (s *pickyStore) Read(context.Context, *storeapi.ReadSpec, []byte) ([]byte, error) {
	return nil, nil
}

func (s *pickyStore) ReadCached(*storeapi.ReadSpec, []byte) ([]byte, bool) { return nil, false }

// Messages that wait for the store are written as one batch; the one that the store refuses doesn't take the others with it.
func TestARefusedMessageTakesNoOtherWithIt(t *testing.T) {
	s := &pickyStore{entered: make(chan struct{}), gate: make(chan struct{})}
	w := newWriter(s, nil, nil)
	defer w.close()
	keys := []string{"held", "good", "bad", "fine"}
	answers := make([]chan error, len(keys))
	for i, key := range keys {
		answers[i] = make(chan error, 1)
		w.add(queued{ms: []row.Mutation{{Storage: testStorage, Key: []byte(key)}}, done: func(err error) { answers[i] <- err }})
		if i == 0 {
			<-s.entered // the others wait together behind the first
		}
	}
	close(s.gate)
	for i, key := range keys {
		err, refused := <-answers[i], (*rpc.RemoteError)(nil)
		if errors.As(err, &refused) != (key == "bad") || refused != nil && refused.Code != rpc.CodeInvalid {
			t.Errorf("%s: %v", key, err)
		}
	}
}

// gatedStore holds every batch until gate is closed.
type gatedStore struct {
	pickyStore
	applying, written atomic.Int32
}

func (s *gatedStore) Apply(ms []row.Mutation, done func(error)) {
	s.applying.Add(1)
	<-s.gate
	s.written.Add(int32(len(ms)))
	s.applying.Add(-1)
	done(nil)
}

func TestAssistantsWriteOnlyWhileTheWriterIsBehind(t *testing.T) {
	for _, c := range []struct{ messages, atOnce int }{{2*maxBurst - 1, 1}, {2 * maxBurst, 2}, {50 * maxBurst, 4}} {
		synctest.Test(t, func(t *testing.T) {
			s, cork := &gatedStore{pickyStore: pickyStore{gate: make(chan struct{})}}, &wake.Cork{}
			w := newWriter(s, cork, nil)
			synctest.Wait()
			w.assistants, w.handOff = 3, math.MaxInt
			var answered atomic.Int32
			cork.Hold()
			for range c.messages {
				w.add(queued{ms: []row.Mutation{{Storage: testStorage}}, done: func(err error) {
					if err == nil {
						answered.Add(1)
					}
				}})
			}
			cork.Release()
			synctest.Wait()
			if got := int(s.applying.Load()); got != c.atOnce {
				t.Errorf("%d messages: %d batches are written at once, want %d", c.messages, got, c.atOnce)
			}
			close(s.gate)
			w.close()
			if int(s.written.Load()) != c.messages || int(answered.Load()) != c.messages {
				t.Errorf("of %d messages, %d were written and %d answered", c.messages, s.written.Load(), answered.Load())
			}
		})
	}
}

func TestWithManyCoresFewMessagesStartAnAssistant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &gatedStore{pickyStore: pickyStore{gate: make(chan struct{})}}
		w := newWriter(s, nil, nil)
		defer w.close()
		defer close(s.gate)
		w.assistants, w.handOff = 3, minHandOff
		for range 5 * minHandOff {
			w.add(queued{ms: []row.Mutation{{Storage: testStorage}}, done: func(error) {}})
			synctest.Wait()
		}
		if got := s.applying.Load(); got != 4 {
			t.Errorf("%d batches are written at once, want 4", got)
		}
	})
}

func TestAMessageThatReadsHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &pickyStore{entered: make(chan struct{}), gate: make(chan struct{})}
		w := newWriter(s, nil, nil)
		w.reads = func(ms []row.Mutation) bool { return string(ms[0].Key) == "reads" }
		var answered atomic.Int32
		for _, key := range []string{"reads", "blind", "reads"} {
			w.add(queued{ms: []row.Mutation{{Storage: testStorage, Key: []byte(key)}}, done: func(error) { answered.Add(1) }})
			synctest.Wait()
		}
		early := answered.Load()
		close(s.gate)
		if w.close(); early != 2 || answered.Load() != 3 || w.mu.apartBytes != 0 {
			t.Errorf("%d were answered during the read and %d in all; %d bytes are left", early, answered.Load(), w.mu.apartBytes)
		}
	})
}
