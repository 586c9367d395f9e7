package exec

import (
	"testing"
	"time"
)

// The node runs one change at a time, so each takes as long as all that are under way.
func TestSlowChangesShrinkTheWindowUntilTheyAreFastAgain(t *testing.T) {
	var w changeWindow
	run := func(each time.Duration) (took time.Duration) {
		for range 2 * mostChanges {
			took = time.Duration(allChanges/w.weight()) * each
			w.note(took)
		}
		return took
	}
	if took := run(30 * time.Millisecond); took > alwaysSlow {
		t.Errorf("on a busy node, a change still takes %v", took)
	}
	if took := run(time.Millisecond); took != mostChanges*time.Millisecond {
		t.Errorf("on an idle node, %d changes run at a time, want %d", took/time.Millisecond, mostChanges)
	}
}

func TestDistantReplicasDoNotShrinkTheWindow(t *testing.T) {
	var w changeWindow
	for range mostChanges {
		w.note(600 * time.Millisecond)
	}
	if got := allChanges / w.weight(); got != mostChanges {
		t.Errorf("%d changes run at a time, want %d", got, mostChanges)
	}
}
