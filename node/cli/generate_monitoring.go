package cli

import (
	"encoding/json"

	"github.com/goccy/go-yaml"
	"github.com/urfave/cli/v2"
)

type object = map[string]any

var alerts = []struct{ name, when, lasting, severity, summary string }{
	{"NodedbUnreachable", `up{job="nodedb"} == 0`, "2m", "critical", "does not answer Prometheus"},
	{"NodedbMemberDown", "nodedb_members_down > 0", "5m", "critical", "believes a member down; nodedb doctor says which"},
	{"NodedbDiskFull", "nodedb_storage_spare_bytes == 0", "1m", "critical", "refuses writes: its disk is full"},
	{"NodedbDiskFilling", "predict_linear(nodedb_storage_spare_bytes[6h], 86400) < 0", "1h", "warning", "fills its disk within a day"},
	{"NodedbClock", "nodedb_clock_distrust > 0", "1m", "critical", "refuses writes: its clock differs from the others'"},
	{"NodedbOverloaded", "rate(nodedb_cql_overloaded_total[5m]) + rate(nodedb_coordinator_shed_total[5m]) > 0", "10m", "warning", "sheds requests"},
	{"NodedbErrors", "rate(nodedb_cql_errors_total[5m]) / rate(nodedb_cql_requests_total[5m]) > 0.05", "10m", "warning", "answers over 5% of requests with an error"},
	{"NodedbSlowDisk", "increase(nodedb_storage_slow_disk_total[10m]) > 3", "10m", "warning", "waits for its disk for seconds"},
	{"NodedbHintsWait", "nodedb_hints_pending > 0", "1h", "warning", "keeps writes that another node has missed"},
	{"NodedbBackupFailed", "nodedb_backup_failed > 0", "1m", "warning", "could not take its last backup; its log says why"},
	{"NodedbRepairFails", "increase(nodedb_anti_entropy_failed_total[1h]) > 0", "6h", "warning", "can't compare replicas; see nodedb repair status"},
}

func alertRules(*cli.App) (string, error) {
	var rules []object
	for _, a := range alerts {
		rules = append(rules, object{"alert": a.name, "expr": a.when, "for": a.lasting, "labels": object{"severity": a.severity},
			"annotations": object{"summary": "Node {{ $labels.instance }} " + a.summary}})
	}
	text, err := yaml.Marshal(object{"groups": []object{{"name": "nodedb", "rules": rules}}})
	return string(text), err
}

func rate(counter string) string { return "rate(" + counter + "[$__rate_interval])" }

var panels = []struct{ title, unit, query string }{
	{"Reads", "reqps", rate("nodedb_coordinator_reads_total")},
	{"Writes", "reqps", rate("nodedb_coordinator_writes_total")},
	{"Mean latency", "s", rate("nodedb_coordinator_answered_seconds_total") + " / " + rate("nodedb_coordinator_answered_total")},
	{"Errors", "reqps", rate("nodedb_cql_errors_total")},
	{"Connections", "short", "nodedb_cql_connections"},
	{"Members believed down", "short", "nodedb_members_down"},
	{"On disk", "bytes", "nodedb_storage_disk_bytes"},
	{"Room on disk", "bytes", "nodedb_storage_spare_bytes"},
	{"Compactions behind", "bytes", "nodedb_storage_compaction_debt_bytes"},
	{"Hints waiting", "short", "nodedb_hints_pending"},
	{"Rows repaired", "rowsps", rate("nodedb_anti_entropy_rows_total")},
	{"Ranges taken over", "Bps", rate("nodedb_stream_received_bytes_total")},
}

func dashboard(*cli.App) (string, error) {
	var all []object
	for i, p := range panels {
		all = append(all, object{
			"id": i + 1, "type": "timeseries", "title": p.title, "gridPos": object{"x": i % 3 * 8, "y": i / 3 * 8, "w": 8, "h": 8},
			"datasource": object{"type": "prometheus", "uid": "${source}"}, "fieldConfig": object{"defaults": object{"unit": p.unit, "min": 0}, "overrides": []object{}},
			"targets": []object{{"refId": "A", "expr": p.query, "legendFormat": "{{instance}}"}},
		})
	}
	text, err := json.MarshalIndent(object{
		"uid": "nodedb", "title": "nodedb", "schemaVersion": 39, "refresh": "30s", "time": object{"from": "now-3h", "to": "now"}, "panels": all,
		"templating": object{"list": []object{{"name": "source", "type": "datasource", "query": "prometheus"}}},
	}, "", "  ")
	return string(text), err
}
