package integration

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/sched"
)

func TestRoleAndClassTravelToReplicas(t *testing.T) {
	nodes := startSQL(t, 3, 1)
	c := nodes[0]
	c.fill(30_000, 100)
	for role, text := range map[string]string{
		"cql": "SELECT k FROM t WHERE v = -1 ALLOW FILTERING", "sql": "SELECT count(DISTINCT v) FROM t",
	} {
		params := c.params
		params.PageSize = 0
		_, err := c.Engine().Query(c.Engine().Scheduler().ForClient(t.Context(), role, ""), &c.session, text, &params)
		c.noError(err)
		for i, n := range nodes {
			usage := n.Engine().Scheduler().Usage()
			if !slices.ContainsFunc(usage, func(u sched.Usage) bool { return u.Class == sched.Bulk && u.Owner == role }) {
				t.Errorf("node %d has done no bulk work for %s: %+v", i+1, role, usage)
			}
		}
	}
}
