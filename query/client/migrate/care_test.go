package migrate

import (
	"testing"

	"github.com/nodedb/nodedb/query/client/cells"
)

func TestOnlyAPlainCopyRenewsAGuessedTTL(t *testing.T) {
	table := &cells.Table{}
	copied := &cells.Row{Marker: cells.Marker{Known: true, There: true, Time: 1, End: 1100}}
	for o, renews := range map[*Options]bool{{}: true, {Verify: true}: false, {DualWrites: true}: false} {
		m, w, later := &migration{o: o}, cells.NewWriter(table), &cells.Row{Read: 1050}
		m.withKeyTTL(table, 100, w.Adopt)(later)
		if later.Marker.End != 1150 || w.Same(later, copied) == renews {
			t.Errorf("verify %t, dual writes %t: %+v", o.Verify, o.DualWrites, later.Marker)
		}
	}
}
