package backup

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

func TestAuditOfADatabaseCoversAllSchemas(t *testing.T) {
	live := &liveLogs{catalog: &schema.Catalog{Keyspaces: map[string]*schema.Keyspace{
		"d":        {Name: "d", Place: schema.Place{Database: "d", Schema: "public"}},
		"d__s":     {Name: "d__s", Place: schema.Place{Database: "d", Schema: "s"}},
		"d__plain": {Name: "d__plain"},
	}}}
	for table, covered := range map[string]bool{"d__s.t": true, "d__dropped.t": true, "d__plain.t": false} {
		o := AuditOptions{Tables: []string{"d"}, Digest: &Digest{Logs: []LogDigest{{Table: "d.t"}, {Table: table}}}}
		if chosen, err := new(Audit).choose(o, live); err != nil || (len(chosen) == 2) != covered {
			t.Errorf("%s: chose %v, %v", table, chosen, err)
		}
	}
}
