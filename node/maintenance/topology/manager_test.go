package topology

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestWaitingForLiveNodesIsNoFailure(t *testing.T) {
	st := clusterOf(1, vnodes.StateNormal, vnodes.StateJoining, vnodes.StateRemoving)
	waiting := fmt.Errorf("%w for a node", errWaiting)
	for name, c := range map[string]struct {
		err  error
		down int // a member's place
		want bool
	}{
		"only a removed node is down": {errors.Join(nil, waiting), 2, true},
		"the joining node is down":    {errors.Join(nil, waiting), 1, false},
		"beside an error":             {errors.Join(errors.New("refused"), waiting), 2, false},
		"no wait":                     {nil, 2, false},
	} {
		up := func(id vnodes.HostID) bool { return id != st.Members[c.down].ID }
		if got := isUsualWait(c.err, st, up); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
