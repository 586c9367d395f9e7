package doctor

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes"
)

func TestAdviceFitsTheCluster(t *testing.T) {
	for voters, want := range map[int]string{2: "nodedb recover", 3: "--replace"} {
		c := Cluster{Voters: make([]vnodes.HostID, voters)}
		if got := c.lostAdvice(&Member{Voter: true}); !strings.Contains(got, want) {
			t.Errorf("with %d voters: %s", voters, got)
		}
	}
	for why, want := range map[string]bool{"10.0.0.2 is down": false, "use --accept-data-loss": true} {
		v := Damage{RebuildWaits: why, GiveUp: "the command"}
		if strings.Contains(v.rebuildFix(), v.GiveUp) != want {
			t.Errorf("%s: %s", why, v.rebuildFix())
		}
	}
}
