package migrate

import (
	"testing"

	"github.com/nodedb/nodedb/query/client/cells"
)

func TestOnlyAPlainCopyRenewsAGuessedTTL(t *testing.T) {
	w := cells.NewWriter(&cells.Table{})
	copied := &cells.Row{Marker: cells.Marker{Known: true, There: true, Time: 1, End: 1100}}
	for o, renews := range map[*Options]bool{{}: true, {Verify: true}: false, {DualWrites: true}: false} {
		if later := o.keyMarker(1150); later.End != 1150 || w.Same(&cells.Row{Marker: later}, copied) == renews {
			t.Errorf("verify %t, dual writes %t: %+v", o.Verify, o.DualWrites, later)
		}
		if w.Same(&cells.Row{Marker: o.keyMarker(0)}, copied) {
			t.Errorf("verify %t, dual writes %t: a row that expires only here is equal", o.Verify, o.DualWrites)
		}
	}
}
