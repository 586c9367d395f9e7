package migrate

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/vnodes/types"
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

func TestCompactTablesAreKnownByTheirFlags(t *testing.T) {
	for flags, compact := range map[string]bool{
		"compound": false, "compound counter": false, "": true, "counter": true, "dense": true, "compound dense": true,
	} {
		set := types.AppendCount(nil, len(strings.Fields(flags)))
		for flag := range strings.FieldsSeq(flags) {
			set = types.AppendElement(set, []byte(flag))
		}
		if hasCompactFlags(set) != compact {
			t.Errorf("{%s}: want %t", flags, compact)
		}
	}
}
