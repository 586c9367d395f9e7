package antientropy

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// smallSystem takes so many entries at once, as the store takes so many bytes, and none while it fails.
type smallSystem struct {
	most int
	fail error
	held map[string][]byte
}

func (s *smallSystem) PutSystem(pairs ...storeapi.Pair) error {
	if s.fail != nil {
		return s.fail
	}
	if len(pairs) > s.most {
		return fmt.Errorf("%w: %d entries", storeapi.ErrTooLarge, len(pairs))
	}
	for _, p := range pairs {
		if s.held[p.Key] = p.Value; p.Value == nil {
			delete(s.held, p.Key)
		}
	}
	return nil
}

func (s *smallSystem) ScanSystem(string, func(string, []byte) bool) error { return nil }

// Records that could not be stored are stored the next time, however many there are.
func TestRecordsAreStoredAtLast(t *testing.T) {
	c := &cluster{t: t}
	c.setView(3, members(3, vnodes.StateNormal), 0)
	system := &smallSystem{most: storedAtOnce, held: map[string][]byte{}, fail: errors.New("not now")}
	r, err := New(Options{Self: nodeID(0), View: func() stream.View { return *c.view.Load() }, Alive: func(vnodes.HostID) bool { return true }, System: system, Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	r.refresh()
	owned := len(r.mu.tasks)
	for k := range r.mu.tasks {
		r.mu.dirty[k] = true
	}
	for i := range 2 * storedAtOnce { // of a table that was dropped
		k := taskKey{99, vnodes.Boundary{Token: vnodes.Token(i)}}
		r.mu.dirty[k], system.held[k.name()] = true, []byte{1}
	}
	r.store()
	if len(system.held) != 2*storedAtOnce || len(r.mu.dirty) != 2*storedAtOnce+owned {
		t.Fatalf("%d entries, %d records to be stored after a failure", len(system.held), len(r.mu.dirty))
	}
	system.fail = nil
	r.store()
	if len(system.held) != owned || len(r.mu.dirty) != 0 || owned == 0 {
		t.Errorf("%d entries, want %d; %d records still to be stored", len(system.held), owned, len(r.mu.dirty))
	}
	for _, value := range system.held {
		if rec, err := DecodeRecord(value); err != nil || !slices.Contains(r.Records(), rec) {
			t.Errorf("%+v: %v", rec, err)
		}
	}
}

func TestStatusesOfOneTokenHaveOneOrder(t *testing.T) {
	first := Status{Record: Record{Range: vnodes.Range{Start: 4, End: 5, After: "a", Through: "b"}}}
	second := Status{Record: Record{Range: vnodes.Range{Start: 4, End: 5, After: "b", Through: "c"}}}
	for _, all := range [][]Status{{first, second}, {second, first}} {
		if sortStatuses(all); all[0].Range != first.Range {
			t.Errorf("%v is sorted before %v", all[0].Range, all[1].Range)
		}
	}
}
