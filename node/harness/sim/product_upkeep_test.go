package sim

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// restart restarts a node, with one setting switched on or off.
func (r *productRun) restart(s productStep) stepOutcome {
	r.heal()
	i := chooseNode(s, "node", r.joined())
	if r.givenUp(i) || r.moves.wish != 0 {
		r.withdrawWish()
	}
	n := r.nodes.all[i]
	switch s.text("set") {
	case "auto_snapshot":
		n.autoSnapshot = !n.autoSnapshot
	case "purge":
		n.purgeOff = !n.purgeOff
	case "accept_outdated_data":
		n.acceptsOutdated = !n.acceptsOutdated
	}
	if s.is("drain") {
		l := n.alive()
		n.expect(l, disk.Cut{Keep: 100}) // the process ends by itself
		r.admin(i, "POST /v1/drain")
		r.await("stop", startBound, func() string {
			if n.alive() == l {
				return "the process has not ended after a drain"
			}
			return ""
		})
	}
	r.reboot(i)
	return stepRan
}

// lastLine decodes the last line of a route that reports its progress.
func (r *productRun) lastLine(body string, into any) {
	lines := strings.Split(strings.TrimSpace(body), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), into); err != nil {
		r.failf("answer", "%v: %s", err, body)
	}
}

// repair repairs a table, or with "?verify=true" only compares its replicas. Either has to succeed.
func (r *productRun) repair(via int, t *model.Table, query string) (progress api.RepairProgress) {
	r.await("repair", retryBound, func() string {
		progress = api.RepairProgress{}
		r.lastLine(r.admin(via, "POST /v1/repair/%s/%s%s", t.Keyspace, t.Name, query), &progress)
		return strings.Join(progress.Problems, "; ")
	})
	return progress
}

func (r *productRun) repairStep(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		r.settle()
		r.repair(r.coordinator(s), t, "")
		return stepRan
	})
}

// repairAll leaves all replicas equal, with no write on its way.
func (r *productRun) repairAll() {
	r.withdrawWish()
	r.settle()
	r.awaitNoHints()
	for _, t := range append(r.db.Tables(), r.seriesTables()...) {
		r.repair(r.usable()[0], t, "")
	}
	r.moves.destroyed, r.fault.hinted = false, false
}

// checkStatistics checks that a node's system tables list every table, and that its figures are consistent.
func (r *productRun) checkStatistics(via int) {
	for _, t := range r.db.Tables() {
		where := fmt.Sprintf(" WHERE keyspace_name = '%s' AND table_name = '%s'", t.Keyspace, t.Name)
		for _, view := range []string{"disk_usage", "max_partition_size", "tombstones_per_read"} {
			if rows := r.local(via, "SELECT table_name FROM system_views."+view+where); len(rows) != 1 {
				r.failf("statistics", "node %d: %s has %d rows for %s", via, view, len(rows), t.FullName())
			}
		}
		r.local(via, "SELECT top_type FROM system.top_partitions"+where)
		r.admin(via, "GET /v1/rows?table=%s", url.QueryEscape(t.Keyspace+"."+t.Name))
	}
	var all api.TableStats
	if err := json.Unmarshal([]byte(r.admin(via, "GET /v1/node/tables")), &all); err != nil {
		r.failf("answer", "%v", err)
	}
	for _, t := range all.Tables {
		if min(t.LiveBytes, t.DeadBytes) < 0 || t.MaxBytes > t.LiveBytes+t.DeadBytes {
			r.failf("statistics", "node %d: %+v", via, t)
		}
	}
}

// maintain runs an operator's command that must not change what a query returns.
func (r *productRun) maintain(s productStep) stepOutcome {
	via := r.coordinator(s)
	switch what := s.text("what"); what {
	case "scrub":
		var scrub api.Scrub
		if r.lastLine(r.admin(via, "POST /v1/scrub"), &scrub); !scrub.Ended || len(scrub.Damaged) > 0 {
			r.failf("scrub", "node %d: %+v", via, scrub)
		}
	case "setting":
		r.admin(via, "POST /v1/settings/auto_snapshot?value=true")
		r.admin(via, "GET /v1/settings")
	case "statistics":
		r.checkStatistics(via)
	case "inspect":
		for _, path := range strings.Fields("ring schema tables repair node node/tables node/histograms queries locks slow jobs history") {
			r.admin(via, "GET /v1/%s", path)
		}
		r.checkStatements(via)
		for _, t := range r.db.Tables() {
			r.admin(via, "GET /v1/endpoints/%s/%s?key=0", t.Keyspace, t.Name)
			r.admin(via, "GET /v1/history?last=24h&table=%s.%s", t.Keyspace, t.Name)
			r.local(via, "DESCRIBE TABLE "+t.FullName())
		}
	default:
		r.admin(via, "POST /v1/%s", what)
	}
	return stepRan
}
