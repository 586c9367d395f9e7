package locks

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestWhichVotersALockRequires(t *testing.T) {
	east := &vnodes.Node{ID: vnodes.HostID{1}, DC: "east", Tokens: []vnodes.Token{1}}
	west := &vnodes.Node{ID: vnodes.HostID{2}, DC: "west", Tokens: []vnodes.Token{2}}
	tieBreaker := &vnodes.Node{ID: vnodes.HostID{3}, DC: "third"}
	type nodes = []*vnodes.Node
	for name, c := range map[string]struct {
		all, want nodes
		voters    []vnodes.HostID
	}{
		"some are withdrawn":   {nodes{east, west}, nodes{east}, []vnodes.HostID{east.ID, west.ID}},
		"all are withdrawn":    {nodes{east, west}, nodes{west}, []vnodes.HostID{west.ID}},
		"nowhere to fail over": {nodes{east, tieBreaker}, nil, []vnodes.HostID{east.ID, tieBreaker.ID}},
	} {
		got := votersAmong(c.all, c.voters, func(n *vnodes.Node) bool { return n != west })
		if !slices.Equal(got, c.want) || (got == nil) != (c.want == nil) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
