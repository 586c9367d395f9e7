package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func setLive(t *testing.T, n *localcluster.Node, settings ...string) {
	t.Helper()
	for _, s := range settings {
		e2e.Operate(t, 0, "until the node restarts", "settings", "--local", s, e2e.HTTPHost(n))
	}
}

func TestSettingsAreSpelled(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.StartCluster(t, 1)
	n := c.Nodes[0]
	for _, v := range []struct {
		line   string
		status int
		says   string
	}{
		{"settings cache_size=1GiB", 1, "needs a restart"},
		{"settings log_levl=warn", 1, `did you mean "log_level"`},
		{"settings log_levl", 1, `did you mean "log_level"`},
		{"settings max_hint_window=3", 1, "expected a duration"},
		{"settings batch_size_fail_threshold=1GiB", 1, "expected 1B to 16MiB"},
		{"settings batch_size_fail_threshold", 0, "^16MiB\n$"},
		{"settings log_level debug", 64, "NAME=VALUE"},
		{"nodetool settimeout read 7500", 0, "^$"},
		{"nodetool settimeout read", 64, "MILLISECONDS"},
		{"nodetool gettimeout read", 0, "type read: 7500 ms"},
		{"nodetool gettimeout misc", 64, "read, range or write"},
		{"nodetool setmaxhintwindow 60000", 0, "^$"},
		{"nodetool sethintedhandoffthrottlekb 2048", 0, "^$"},
		{"nodetool setbatchlogreplaythrottle 0", 0, "^$"},
		{"nodetool setstreamthroughput 200", 0, "^$"},
		{"nodetool getstreamthroughput", 0, ": 200 Mb/s"},
		{"settings", 0, `(?s)7.5s +this node +live; started with 5s.*window +1m0s.*throttle +2MiB.*outbound +25000000.*throttle +1024GiB`},
		{"nodetool setlogginglevel ROOT TRACE", 0, "^$"},
		{"nodetool getlogginglevels", 0, "ROOT +DEBUG"},
		{"nodetool setlogginglevel", 0, "^$"},
		{"nodetool getlogginglevels", 0, "ROOT +INFO"},
		{"nodetool setguardrailsconfig tombstone_warn_threshold -1", 0, "^$"},
		{"nodetool getguardrailsconfig tombstone_warn_threshold", 0, `^\w+ +-1\n$`},
		{"settings listen=::1", 1, "each node's own"},
		{"settings --reset backup_keep=1", 64, "without a value"},
		{"settings backup_keep=30", 0, "^backup_keep is 30 for the cluster.\n$"},
		{"settings max_hint_window=5h", 0, "has 1m0s, and does not use the cluster's value"},
		{"settings --local --reset max_hint_window", 0, `is 5h0m0s on .* \(cluster\)`},
		{"settings --reset max_hint_window", 0, `is 3h0m0s on .* \(default\)`},
	} {
		e2e.Operate(t, v.status, v.says, append(strings.Fields(v.line), e2e.HostFlag(n))...)
	}
	const shown = "SELECT value FROM system_views.settings WHERE name = 'read_request_timeout'"
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, shown), []string{"7.5s"})
	e2e.Kill(t, n)
	e2e.Start(t, c, n)
	e2e.WantRows(t, e2e.Ask(t, n, consistency.One, shown), []string{"5s"})
	e2e.Operate(t, 0, `backup_keep +30 +cluster`, "settings", e2e.HostFlag(n))
}

func TestSettingsTakeEffect(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 2, map[string]string{"read-request-timeout": "1m", "range-request-timeout": "1m", "write-request-timeout": "1m"})
	e2e.Start(t, c, c.Nodes...)
	n := c.Nodes[0]
	e2e.StockShop(t, n, 2)
	const write = "UPDATE shop.t SET a = 1 WHERE p = 0 AND c = 0"
	for _, v := range []struct{ name, strict, lax, cql, says string }{
		{"allow_filtering_enabled", "false", "true", "SELECT * FROM shop.t WHERE c = 1 ALLOW FILTERING", "allow_filtering"},
		{"group_by_enabled", "false", "true", "SELECT a, count(*) FROM shop.t GROUP BY a HAVING count(*) > 1", "group_by"},
		{"write_consistency_levels_disallowed", "ALL,ANY", "", write, "Guardrail"},
		{"read_request_timeout", "1ns", "1m", "SELECT * FROM shop.t WHERE p = 0", "time"},
		{"range_request_timeout", "1ns", "1m", "SELECT * FROM shop.t", "time"},
		{"write_request_timeout", "1ns", "1m", write, "time"},
	} {
		setLive(t, n, v.name+"="+v.strict)
		e2e.Eventually(t, func() string { // an answer may beat the timer
			_, err := e2e.TryAsk(t, n, consistency.All, v.cql)
			return e2e.Not(strings.Contains(fmt.Sprint(err), v.says), fmt.Sprint(v.name, " refuses; got ", err))
		})
		setLive(t, n, v.name+"="+v.lax)
		e2e.Ask(t, n, consistency.All, v.cql)
	}

	setLive(t, n, "log_level=error", "auto_snapshot=true", "log_level=info", "auto_snapshot_ttl=1h")
	if log := e2e.ReadLog(t, n); strings.Contains(log, "name=auto_snapshot ") || !strings.Contains(log, "name=auto_snapshot_ttl ") {
		t.Error("the log doesn't go by log_level")
	}
	e2e.Exec(t, e2e.Dial(t, n), "TRUNCATE shop.n")
	if all := e2e.AnswerAt[api.Snapshots](t, n, "/v1/snapshots").Snapshots; len(all) != 1 || time.Until(all[0].Expires) > time.Hour {
		t.Errorf("%d snapshots, want one for an hour", len(all))
	}

	e2e.Kill(t, c.Nodes[1])
	e2e.Ask(t, n, consistency.One, write)
	hinted := func() bool {
		ring := e2e.AnswerAt[api.Status](t, n, "/v1/ring").Nodes
		return ring[0].PendingHints+ring[1].PendingHints > 0
	}
	e2e.Eventually(t, func() string { return e2e.Not(hinted(), "a hint waits") })
	setLive(t, n, "max_hint_window=1ms")
	e2e.Eventually(t, func() string { return e2e.Not(!hinted(), "it is too old") })
}
