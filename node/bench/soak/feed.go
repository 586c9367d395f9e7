package soak

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/nodedb/nodedb/node/consumer"
)

// feed is the sink of the change consumer. It checks that every write arrives, in any order and at least once.
type feed struct {
	model model

	mu      sync.Mutex
	through progress // all changes up to these ids have arrived
	// ahead has the changes beyond a gap. It is bounded, because a gap fails the run when patience has passed.
	ahead map[change]bool
	wrong error
}

type change struct {
	id    int
	stage stage
}

func newFeed(m model) *feed {
	return &feed{model: m, through: progress{deleted: m.permanent}, ahead: map[change]bool{}}
}

func (*feed) String() string { return "the soak test" }

// Close implements consumer.Sink.
func (*feed) Close() {}

// Send implements consumer.Sink. It leaves a wrong event to check, because the consumer would only send it again.
func (f *feed) Send(_ context.Context, events []consumer.Event) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range events {
		c, ok := f.decode(&events[i])
		if !ok {
			f.wrong = fmt.Errorf("%w: the consumer got a change that was never made: %s", errWrong, events[i].JSON)
			continue
		}
		if c.id > f.through[c.stage] {
			f.ahead[c] = true
		}
		for c.id = f.through[c.stage] + 1; f.ahead[c]; c.id++ {
			delete(f.ahead, c)
			f.through[c.stage] = c.id
		}
	}
	return nil
}

func (f *feed) decode(e *consumer.Event) (c change, ok bool) {
	var body struct {
		Key   struct{ ID int }
		After struct{ V string }
	}
	s, known := map[string]stage{"c": inserted, "u": updated, "d": deleted}[e.Op]
	if !known || json.Unmarshal(e.JSON, &body) != nil {
		return c, false
	}
	id := body.Key.ID
	return change{id, s}, f.model.gets(id, s) && (s == deleted || body.After.V == f.model.value(id, s))
}

// check requires the changes of all steps up to the given one.
func (f *feed) check(step int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wrong != nil {
		return f.wrong
	}
	for s, id := range f.model.after(step) {
		if f.through[s] < id {
			return fmt.Errorf("%w, or is over %s late: the consumer lacks the %s of row %d", errLost, patience, stage(s), f.through[s]+1)
		}
	}
	return nil
}
