package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Each query drops 12 MB of rows, which takes many reads, before it finds its only row.
func TestFirstPageHasTheRowThatAFilterFindsLast(t *testing.T) {
	testscale.Require(t, testscale.CI)
	withHTTP := func(c *config.Config) { c.HTTPPort = 8181 }
	tellTopologyWith(t, 1, withHTTP, "a a a", 0, "'a': 2", func(s topologyStory) {
		s.play(`CREATE TABLE check.mail (p int, c int, l int, g int, n int, body text, PRIMARY KEY (p, c))
			CREATE INDEX ON check.mail (l)
			CREATE INDEX ON check.mail (g) USING 'global'
			CREATE MATERIALIZED VIEW check.by_l AS SELECT * FROM check.mail \
				WHERE l IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (l, p, c)
			CREATE TABLE check.sorted (p int PRIMARY KEY, n int, body text) WITH ordered = {'shards': 2}
			CREATE TABLE check.points (p int, at timestamp, n int, body text, PRIMARY KEY (p, at)) WITH series = {'window': '1d'}`)
		body := strings.Repeat("m", 100_000)
		for n := range 121 {
			for _, insert := range []string{
				"INSERT INTO check.mail (p, c, l, g, n, body) VALUES (1, %[1]d, 1, 1, %[1]d, '%[2]s')",
				"INSERT INTO check.sorted (p, n, body) VALUES (%[1]d, %[1]d, '%[2]s')",
				"INSERT INTO check.points (p, at, n, body) VALUES (1, %[1]d, %[1]d, '%[2]s')",
			} {
				s.must(consistency.All, fmt.Sprintf(insert, n, body))
			}
		}
		for _, text := range []string{
			"SELECT n FROM check.mail WHERE p = 1 AND n = 120 LIMIT 1",
			"SELECT n FROM check.mail WHERE p IN (0, 1, 2) AND n = 120",
			"SELECT n FROM check.mail WHERE n = 120 PER PARTITION LIMIT 1",
			"SELECT max(n) FROM check.mail WHERE n = 120 GROUP BY p",
			"SELECT n FROM check.mail WHERE l = 1 AND n = 120",
			"SELECT n FROM check.mail WHERE g = 1 AND n = 120",
			"SELECT n FROM check.by_l WHERE l = 1 AND n = 120",
			"SELECT n FROM check.sorted WHERE p >= 0 AND n = 120",
			"SELECT n FROM check.points WHERE p = 1 AND n = 120",
		} {
			text += " ALLOW FILTERING"
			for i, c := range s.clients() {
				r := c.Run(s.t.Context(), &history.Statement{CQL: text, Level: consistency.Quorum, PageSize: 10})
				if r.Err != nil || fmt.Sprint(r.Rows) != "[120]" || r.PageState != nil {
					s.t.Errorf("%s through %d: got %v, %v, and %d bytes of paging state", text, i+1, r.Rows, r.Err, len(r.PageState))
				}
			}
		}
		for _, text := range []string{
			"SELECT n FROM check.mail WHERE p = 1 AND n = 120 ALLOW FILTERING",
			"SELECT n FROM check.mail m WHERE n + length(body) = 100120",
		} {
			got := s.mustSend("http://"+ip(1)+":8181/v1/query", "Content-Type", "application/json", fmt.Sprintf(`{"cql": %q}`, text))
			if !strings.Contains(got, "120") || !strings.Contains(got, `"page_state":null`) {
				s.t.Errorf("%s over HTTP: got %s", text, got)
			}
		}
	})
}
