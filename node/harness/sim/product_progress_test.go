package sim

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// writeAloneAction is in each script of slow nodes.
var writeAloneAction = productAction{
	name: "write-alone", run: (*productRun).writeAlone,
	args: "rows=1|20|200|1000 mode=full|full|mixed_reads|off log=none|cdc|history|recovery " +
		"index=none|none|local|global|unique" + argNode,
}

// writeAlone writes to a table of some kind in every way, without a fault and without another client. However slow the
// nodes are, each statement has to succeed when it is first sent, and none may count a conflict.
func (r *productRun) writeAlone(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	if r.app != nil {
		r.app.awaitClients()
	}
	r.createAloneTable(s)
	via, rows := r.coordinator(s), s.number("rows")
	c := &appClient{node: r.nodes.all[via], database: "alone"}
	defer c.disconnect()
	sql := func(format string, args ...any) {
		r.wantNoConflict(via, fmt.Sprintf(format, args...), func(text string) error { return c.run("%s", text).err })
	}
	cql := func(text string) {
		r.wantNoConflict(via, text, func(text string) error {
			_, err := r.send(via, history.Statement{CQL: text, Level: consistency.Quorum})
			return err
		})
	}
	sql("INSERT INTO t SELECT g, g, 0 FROM generate_series(1, %d) g", rows)
	sql("UPDATE t SET n = n + 1")
	cql("UPDATE alone.t SET n = 2 WHERE id = 1 IF n = 1")
	cql("INSERT INTO alone.t (id, u, n) VALUES (0, 0, 1) IF NOT EXISTS")
	sum := rows + 2
	if s.text("mode") != "off" {
		sum++
		sql("BEGIN; SELECT n FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET n = n + 1 WHERE id = 1; COMMIT")
		cql("BEGIN TRANSACTION UPDATE alone.t SET n -= 1 WHERE id = 0; UPDATE alone.t SET n += 1 WHERE id = 1; COMMIT TRANSACTION")
	}
	want := []string{fmt.Sprintf("%d|%d", rows+1, sum)}
	if got := r.readIn("alone", via, "SELECT count(*), sum(n) FROM t"); !slices.Equal(got, want) {
		r.failf("wrong rows", "alone.t has the count and the sum %q, want %q", got, want)
	}
	if s.text("log") == "cdc" { // this waits until the log has all writes
		_, err := r.command("changes digest", "--host", ip(via), "alone")
		r.judge(model.Accept, "the digest of alone.t", err)
	}
	return r.ddl(model.Accept, "DROP KEYSPACE alone")
}

func (r *productRun) createAloneTable(s productStep) {
	r.ddl(model.Accept, "CREATE SCHEMA alone")
	if s.text("log") == "recovery" {
		r.ddl(model.Accept, "ALTER KEYSPACE alone WITH point_in_time_recovery = true")
	}
	log := map[string]string{"cdc": " AND cdc = {'enabled': true, 'streams': 2}", "history": " AND history = '1h'"}
	r.ddl(model.Accept, "CREATE TABLE alone.t (id int PRIMARY KEY, u int, n int) WITH transactional_mode = '%s'%s",
		s.text("mode"), log[s.text("log")])
	switch index := s.text("index"); {
	case index == "local":
		r.ddl(model.Accept, "CREATE INDEX ON alone.t (n)")
	case index == "global":
		r.ddl(model.Accept, "CREATE INDEX ON alone.t (n) USING 'global'")
	case index == "unique" && s.text("mode") != "off":
		r.ddl(model.Accept, "CREATE UNIQUE INDEX ON alone.t (u)")
	}
}

// wantNoConflict sends a statement once.
func (r *productRun) wantNoConflict(via int, text string, send func(string) error) {
	count := func(name string) int {
		n, ok := r.w.metricOf(via, name)
		if !ok {
			r.failf("unavailable", "node %d has no metric %s", via, name)
		}
		return n
	}
	const conflicts = "transactions_conflicts_total"
	before := count(conflicts)
	if err := send(text); err != nil {
		r.failf("no progress", "%s: %v", text, err)
	}
	if n := count(conflicts) - before; n > 0 {
		r.failf("conflict", "%s counts %d conflicts, although no other client writes", text, n)
	}
}
