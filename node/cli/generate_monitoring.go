package cli

import (
	"encoding/json"
	"fmt"

	"github.com/goccy/go-yaml"
	"github.com/urfave/cli/v2"
)

type object = map[string]any

// errorRatio is the fraction of each protocol's requests that fail with the kinds of error that a matcher selects.
func errorRatio(matcher string) string {
	return "sum without (kind) (rate(nodedb_request_errors_total{" + matcher + "}[5m]))" +
		" / sum without (operation) (rate(nodedb_requests_total[5m]))"
}

// alerts are the rules of `nodedb generate alerts`. Each summary follows the words "Node INSTANCE".
var alerts = []struct{ name, when, lasting, severity, summary string }{
	{"NodedbUnreachable", `up{job="nodedb"} == 0`, "2m", "critical",
		"cannot be scraped by Prometheus"},
	{"NodedbMemberDown", "nodedb_members_down > 0", "5m", "critical",
		"sees another node as down; run nodedb status"},
	{"NodedbDiskFull", "nodedb_storage_spare_bytes == 0", "1m", "critical",
		"refuses writes because its disk is full"},
	{"NodedbClock", "nodedb_clock_distrust > 0", "1m", "critical",
		"refuses writes because its clock differs from the other nodes' clocks"},
	{"NodedbRequestsFail", errorRatio(`kind=~"unavailable|timeout|server"`) + " > 0.01", "5m", "critical",
		"fails over 1% of its {{ $labels.protocol }} requests with unavailable, timeout or server errors; run nodedb doctor"},
	{"NodedbErrors", errorRatio(`kind!="unprepared"`) + " > 0.05", "10m", "warning",
		"answers over 5% of its {{ $labels.protocol }} requests with an error"},
	{"NodedbOverloaded",
		`sum without (kind, protocol) (rate(nodedb_request_errors_total{kind="overloaded"}[5m])) > 0`, "10m", "warning",
		"refuses requests because it is overloaded"},
	{"NodedbHighLatency",
		`histogram_quantile(0.99, rate(nodedb_request_duration_seconds_bucket{operation=~"read|write"}[5m])) > 0.5`,
		"10m", "warning",
		"has a p99 {{ $labels.operation }} latency above 500 ms over {{ $labels.protocol }}"},
	{"NodedbDiskFilling", "predict_linear(nodedb_storage_spare_bytes[6h], 86400) < 0", "1h", "warning",
		"will fill its disk within a day at the current rate"},
	{"NodedbSlowDisk", "increase(nodedb_storage_slow_disk_total[10m]) > 3", "10m", "warning",
		"has disk operations that take a second or longer"},
	{"NodedbMemberUnhealthy", "nodedb_member_unhealthy > 0", "1m", "warning",
		"avoids {{ $labels.address }}, whose disk hangs or is very slow; run nodedb doctor"},
	{"NodedbCompactionBehind", "nodedb_storage_compaction_debt_bytes > 16 * 2^30", "1h", "warning",
		"has over 16 GiB of compaction debt; reduce the write load or add nodes"},
	{"NodedbDamageNotHealed", "nodedb_damage_unhealed_files + nodedb_damage_rebuilding_ranges > 0", "1h", "critical",
		"has damaged files that it has not healed; run nodedb doctor"},
	{"NodedbConstraintsViolated", "nodedb_damage_violating_rows > 0", "10m", "warning",
		"has found rows that violate constraints after a loss of writes; run nodedb doctor"},
	{"NodedbDamageRecurs", "nodedb_damage_recent_incidents > 1", "10m", "warning",
		"has had damaged files repeatedly within a week; replace its disk"},
	{"NodedbHintsWait", "nodedb_hints_pending > 0", "1h", "warning",
		"has had undelivered hints for an hour"},
	{"NodedbDatacenterNotActive", "nodedb_datacenter_status > 0", "15m", "warning",
		"sees a datacenter that is not active after a failover; run nodedb doctor"},
	{"NodedbSplitBrain", "nodedb_members_diverged > 0", "1m", "critical",
		"sees nodes whose metadata has diverged from its own; run nodedb doctor"},
	{"NodedbLinkBroken", "nodedb_links_broken > 0", "5m", "warning",
		"cannot reach a node that is up; nodedb doctor names it"},
	{"NodedbChangeLogStalled", "nodedb_changes_outbox_age_seconds > 60", "5m", "warning",
		"has writes that do not reach their change log; every range of the table requires a quorum"},
	{"NodedbStreamingStalled",
		"nodedb_stream_pending_ranges > 0 and changes(nodedb_stream_pending_ranges[15m]) == 0" +
			" and rate(nodedb_stream_received_bytes_total[15m]) == 0", "15m", "warning",
		"has token ranges to stream but receives no data; run nodedb doctor"},
	{"NodedbRepairFails", "increase(nodedb_anti_entropy_failed_total[1h]) > 0", "6h", "warning",
		"has repair sessions that keep failing; run nodedb repair status"},
	{"NodedbRepairOverdue", "nodedb_repair_age_seconds > 2 * nodedb_repair_target_seconds", "1h", "warning",
		"has data that was not repaired within twice anti_entropy_target; run nodedb repair status"},
	{"NodedbBackupFailed", "nodedb_backup_failed > 0", "1m", "warning",
		"failed to take the last scheduled backup; its log has the reason"},
	{"NodedbLogArchiveFailed", "nodedb_backup_log_failed > 0", "15m", "warning",
		"fails to archive the change logs, so recent times cannot be restored; its log has the reason"},
	{"NodedbBackupOverdue", // backups skip some nodes, such as those without tokens, so any node's recent backup counts
		"nodedb_backup_age_seconds > 36 * 3600 unless ignoring (instance) nodedb_backup_age_seconds <= 36 * 3600",
		"10m", "warning", "has not been backed up for 36 hours"},
	{"NodedbCertificateExpires", "nodedb_certificate_expires_soon == 1", "1m", "warning",
		"uses a {{ $labels.certificate }} certificate that has expired or expires soon"},
	{"NodedbCertificateRefused", "nodedb_certificate_refused == 1", "1m", "warning",
		"refuses its certificate files; nodedb doctor says why"},
}

func alertRules(*cli.App) (string, error) {
	var rules []object
	for _, a := range alerts {
		rules = append(rules, object{
			"alert": a.name, "expr": a.when, "for": a.lasting, "labels": object{"severity": a.severity},
			"annotations": object{"summary": "Node {{ $labels.instance }} " + a.summary},
		})
	}
	text, err := yaml.Marshal(object{"groups": []object{{"name": "nodedb", "rules": rules}}})
	return string(text), err
}

// selected limits a metric to the nodes that are selected in the dashboard.
func selected(metric string) string { return metric + `{instance=~"$instance"}` }

func rate(counter string) string { return "rate(" + selected(counter) + "[$__rate_interval])" }

func sumBy(labels, query string) string { return "sum by (" + labels + ") (" + query + ")" }

func latencyBy(labels string, quantile float64) string {
	return fmt.Sprintf("histogram_quantile(%v, %s)", quantile, sumBy("le, "+labels, rate("nodedb_request_duration_seconds_bucket")))
}

func topTables(query string) string { return "topk(10, " + sumBy("keyspace, table", query) + ")" }

func topOwners(counter string) string {
	return "topk(10, " + sumBy("class, owner", rate(counter)) + ")"
}

const (
	byOwner     = "{{class}} {{owner}}"
	byNode      = "{{instance}}"
	byOperation = "{{protocol}} {{operation}}"
	byTable     = "{{keyspace}}.{{table}}"
)

// panels are the graphs of `nodedb generate dashboard`, three in a row.
var panels = []struct{ title, unit, query, legend string }{
	{"Requests", "reqps", sumBy("protocol, operation", rate("nodedb_requests_total")) + " > 0", byOperation},
	{"Errors", "reqps", sumBy("protocol, kind", rate("nodedb_request_errors_total")) + " > 0", "{{protocol}} {{kind}}"},
	{"Requests by node", "reqps", sumBy("instance", rate("nodedb_requests_total")), byNode},

	{"Latency, p50", "s", latencyBy("protocol, operation", 0.5), byOperation},
	{"Latency, p99", "s", latencyBy("protocol, operation", 0.99), byOperation},
	{"Latency by node, p99", "s", latencyBy("instance", 0.99), byNode},

	{"Reads, top tables", "reqps", topTables(rate("nodedb_table_reads_total")), byTable},
	{"Writes, top tables", "reqps", topTables(rate("nodedb_table_writes_total")), byTable},
	{"Size of all replicas, top tables", "bytes", topTables(selected("nodedb_table_size_bytes")), byTable},

	{"CPU cores used", "short", rate("process_cpu_seconds_total"), byNode},
	{"Memory", "bytes", selected("process_resident_memory_bytes"), byNode},
	{"CQL connections", "short", selected("nodedb_cql_connections"), byNode},

	{"CPU cores by class", "short", sumBy("class", rate("nodedb_scheduler_cpu_seconds_total")), "{{class}}"},
	{"CPU cores, top roles and jobs", "short", topOwners("nodedb_scheduler_cpu_seconds_total"), byOwner},
	{"Waiting tasks, top roles and jobs", "short", topOwners("nodedb_scheduler_wait_seconds_total"), byOwner},

	{"Data on disk", "bytes", selected("nodedb_storage_data_bytes"), byNode},
	{"Commit log", "bytes", selected("nodedb_storage_commit_log_bytes"), byNode},
	{"Disk space left for writes", "bytes", selected("nodedb_storage_spare_bytes"), byNode},

	{"Compaction debt", "bytes", selected("nodedb_storage_compaction_debt_bytes"), byNode},
	{"Streaming, received", "Bps", rate("nodedb_stream_received_bytes_total"), byNode},
	{"Streaming, ranges left", "short", selected("nodedb_stream_pending_ranges"), byNode},

	{"Nodes seen as down", "short", selected("nodedb_members_down"), byNode},
	{"Pending hints", "short", selected("nodedb_hints_pending"), byNode},
	{"Rows repaired", "rowsps", rate("nodedb_anti_entropy_rows_total"), byNode},

	{"Age of the oldest repair", "s", selected("nodedb_repair_age_seconds"), byNode},
	{"Age of the last backup", "s", selected("nodedb_backup_age_seconds"), byNode},
	{"Time until certificates expire", "s", selected("nodedb_certificate_expiry_timestamp_seconds") + " - time()",
		"{{instance}} {{certificate}}"},
}

func dashboard(*cli.App) (string, error) {
	source := object{"type": "prometheus", "uid": "${source}"}
	var all []object
	for i, p := range panels {
		all = append(all, object{
			"id": i + 1, "type": "timeseries", "title": p.title, "datasource": source,
			"gridPos":     object{"x": i % 3 * 8, "y": i / 3 * 8, "w": 8, "h": 8},
			"fieldConfig": object{"defaults": object{"unit": p.unit, "min": 0}, "overrides": []object{}},
			"targets":     []object{{"refId": "A", "expr": p.query, "legendFormat": p.legend}},
		})
	}
	const onTimeRangeChange = 2
	variables := []object{
		{"name": "source", "label": "Data source", "type": "datasource", "query": "prometheus"},
		{
			"name": "instance", "label": "Nodes", "type": "query", "datasource": source, "refresh": onTimeRangeChange,
			"query": "label_values(nodedb_protocol_version, instance)", "multi": true, "includeAll": true,
			"current": object{"text": "All", "value": "$__all"},
		},
	}
	text, err := json.MarshalIndent(object{
		"uid": "nodedb", "title": "nodedb", "schemaVersion": 39, "refresh": "30s", "panels": all,
		"time": object{"from": "now-3h", "to": "now"}, "templating": object{"list": variables},
	}, "", "  ")
	return string(text), err
}
