package backup

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestAMergeWithoutANodeSaysThatItsCountIsPartial(t *testing.T) {
	var ring api.Status
	if err := json.Unmarshal([]byte(`{"nodes": [{"state": "up"}, {"state": "up"}, {"state": "down"}]}`), &ring); err != nil {
		t.Fatal(err)
	}
	for _, merges := range []bool{false, true} {
		table := &schema.Table{}
		r := restoring{restorePlan: &restorePlan{targets: map[*schema.Table]*target{table: {incomplete: !merges}}}}
		r.tables = []*schema.Table{table}
		if err := r.checkDown(&ring); err != nil || merges != strings.Contains(strings.Join(r.notes, " "), "hidden") {
			t.Errorf("merge %t: notes %q, error %v", merges, r.notes, err)
		}
	}
}
