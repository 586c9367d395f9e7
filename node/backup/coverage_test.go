package backup

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestCoverageErrorMentionsAReplacement(t *testing.T) {
	m := &manifest{state: &metalog.State{Ring: vnodes.NewRing(1, []vnodes.Node{
		{ID: vnodes.HostID{1}, DC: "east", State: vnodes.StateRemoving, Tokens: []vnodes.Token{1}},
		{ID: vnodes.HostID{2}, DC: "west", State: vnodes.StateNormal, Tokens: []vnodes.Token{2}},
	})}}
	for dc, replacing := range map[string]bool{"east": true, "west": false} {
		text := m.coverageError(&schema.Table{Keyspace: "ks"}, dc).Error()
		if strings.Contains(text, "being replaced") != replacing || !strings.Contains(text, "--exclude-datacenter "+dc) {
			t.Errorf("%s: %s", dc, text)
		}
	}
}
