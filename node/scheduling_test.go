package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestProtocolsScheduleByRole(t *testing.T) {
	testscale.Require(t, testscale.CI)
	r := newRights(t, "127.46.72.9")
	driver := r.ann("SELECT ON system_auth.roles")
	const long = "SELECT count(*) FROM generate_series(1, 3000000) n WHERE n % 3 = 0"
	for protocol, run := range map[string]func(){
		"CQL":        func() { r.text(driver, long) },
		"PostgreSQL": func() { r.wantSQL(r.sqlAs("ann", "ann"), long, "1000000") },
		"HTTP":       func() { r.post("/v1/query", strings.NewReader(fmt.Sprintf(`{"cql": %q}`, long))) },
	} {
		before := r.scrape()
		run()
		after := r.scrape()
		for _, class := range []string{"short", "bulk"} {
			if series := fmt.Sprintf(`nodedb_scheduler_cpu_seconds_total{class=%q,owner="ann"}`, class); after[series] <= before[series] {
				t.Errorf("%s: %s stayed at %v", protocol, series, after[series])
			}
		}
	}
}
