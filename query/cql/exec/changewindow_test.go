package exec

import (
	"testing"
	"time"
)

// The node runs one change at a time, so each takes as long as all that are under way.
func TestChangesDoNotQueueUpToTheirTimeout(t *testing.T) {
	const timeout = 2 * time.Second
	for _, each := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond} {
		var w changeWindow
		w.weight()
		w.note(each)
		for range 1000 {
			took := time.Duration(allChanges/w.weight()) * each
			if took >= timeout {
				t.Fatalf("at %v for each change, one has waited %v", each, took)
			}
			w.note(took)
		}
	}
}

func TestDistantReplicasDoNotShrinkTheWindow(t *testing.T) {
	var w changeWindow
	for range mostChanges {
		w.weight()
		w.note(600 * time.Millisecond)
	}
	if got := allChanges / w.weight(); got != mostChanges {
		t.Errorf("%d changes run at a time, want %d", got, mostChanges)
	}
}
