package topology

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestOnlyAFormerReplicaRegainsARange(t *testing.T) {
	self, other := []*vnodes.Node{{ID: vnodes.HostID{1}}}, []*vnodes.Node{{ID: vnodes.HostID{2}}}
	var (
		mine, foreign     = &vnodes.Replicas{Old: self, New: self}, &vnodes.Replicas{Old: other, New: other}
		leaving, arriving = &vnodes.Replicas{Old: self, New: other}, &vnodes.Replicas{Old: other, New: self}
	)
	for name, c := range map[string]struct {
		before, after *vnodes.Replicas
		lacks, want   bool
	}{
		"a move begins":                         {foreign, arriving, false, true},
		"a move has ended without the node":     {foreign, mine, true, true},
		"a move goes on":                        {arriving, arriving, false, false},
		"a move ends":                           {arriving, mine, false, false},
		"the range has left and comes back":     {mine, arriving, false, false},
		"the range was leaving, and comes back": {leaving, arriving, false, false},
	} {
		if got := regains(self[0].ID, c.before, c.after, c.lacks); got != c.want {
			t.Errorf("%s: regains is %t", name, got)
		}
	}
}
