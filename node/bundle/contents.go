package bundle

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/config"
)

// This file lists all that a bundle contains. Addresses, and the names of schema objects, are allowed. Never list
// text that can hold an error, a statement, an expression, a key, a token, a comment or the name of a role.

// readiness is the only route whose error is kept: it needs no login, so its messages are public.
const readiness = "/readyz"

const memberText = "host_id address dc rack state release peer_address cql_address http_address"

// clusterParts are the files that one node provides for the whole cluster.
func clusterParts() []part {
	timeline := allowList{
		"": {}, "series": {}, "nodes": {text: "host_id address status"}, "nodes.series": {},
		"events": {text: "time kind", also: eventText},
	}
	indexes := document("indexes.json", "/v1/query", allowList{
		"": {}, "rows": {text: "keyspace_name table_name index_name kind"},
	})
	indexes.statement = "SELECT keyspace_name, table_name, index_name, kind FROM system_schema.indexes"
	return []part{
		document("status.json", "/v1/ring", allowList{
			"": {text: "cluster self unreplicated_keyspaces"}, "nodes": {text: memberText}, "losses": {text: "name"},
			"datacenters": {text: "name status blocking_keyspaces"}, "datacenters.links": {text: "to"},
			"broken_links":    {text: "from to"},
			"fault_tolerance": {text: "limiting_keyspaces summary"},
		}),
		document("doctor.json", "/v1/doctor", allowList{
			"": {text: "checks"}, "findings": {text: "check severity subject full_subject", also: findingText},
			"exposures": {text: "keyspaces"}, "exposures.outages": {text: "datacenters racks levels failover summary"},
		}),
		document("schema.json", "/v1/schema", allowList{
			"":                         {text: "version"},
			"keyspaces":                {text: "name database schema"},
			"keyspaces.replication":    {text: "class", also: replicationFactor},
			"keyspaces.tables":         {text: "name id kind holds part_of partition_key clustering_key declared_order", also: plainOption},
			"keyspaces.tables.columns": {text: "name type kind clustering_order declared_type"},
			"keyspaces.types":          {text: "name"},
			"keyspaces.types.fields":   {text: "name type"},

			"keyspaces.tables.hidden_tables": {text: "name holds"},
		}),
		indexes,
		document("tombstones.json", "/v1/tables", allowList{
			"": {text: "now"}, "tables": {text: "keyspace table purged closed unreported"},
			"tables.nodes": {text: "address counted"}, // not tables.ranges, whose sizes can reveal the bounds of spans
		}),
		document("repair.json", "/v1/repair", allowList{
			"": {text: "now anti_entropy_target"}, "ranges": {text: "keyspace table agreed_at compared_at read_at"},
		}),
		document("tablespaces.json", "/v1/tablespaces", allowList{
			"": {text: "unheard"}, "tablespaces": {text: "node name state tables"},
		}),
		document("timeline-15m.json", "/v1/history?last=15m", timeline),
		document("timeline-24h.json", "/v1/history?last=24h", timeline),
	}
}

// nodeParts are the files that each node provides at once.
func nodeParts(labels *pseudonyms) []part {
	return []part{
		document("node.json", "/v1/node?local=true", allowList{
			"": {text: "cluster host_id release compatible started"}, "members": {text: memberText + " schema_version"},
			"read_micros": {}, "write_micros": {},
		}),
		document("health.json", readiness, allowList{"": {text: "status"}}),
		document("settings.json", "/v1/settings", allowList{
			"": {}, "settings": {text: "name source", also: settingValue},
		}),
		document("jobs.json", "/v1/jobs", allowList{"": {}, "jobs": {text: "name state unit last_run last_error_at"}}),
		document("tables.json", "/v1/node/tables", allowList{
			"": {}, "tables": {text: "keyspace table counted"}, "tables.tombstones_per_read": {},
		}),
		document("usage.json", "/v1/usage", allowList{
			"": {}, "classes": {text: "class"}, "owners": {text: "class", also: jobName},
		}),
		{file: "metrics.txt", route: "/metrics", filter: labels.filterMetrics},
		profileOf("goroutine"),
		profileOf("heap"), // it has the samples of allocs too
	}
}

func timedProfiles(d time.Duration) (parts []part) {
	for _, kind := range []string{"cpu", "mutex", "block"} {
		p := profileOf(kind)
		p.route += fmt.Sprint("?seconds=", d.Seconds())
		p.takes = d
		parts = append(parts, p)
	}
	return parts
}

func document(file, route string, allowed allowList) part {
	return part{file: file, route: route, filter: allowed.filter}
}

func profileOf(kind string) part {
	return part{file: kind + ".pprof", route: "/v1/profile/" + kind, filter: filterProfile}
}

// plainLabels are the labels of metrics whose values are kept.
const plainLabels = `action address certificate change class code datacenter keyspace kind method name operation
	peer_datacenter protocol table tablespace version`

// plainChecks are doctor's checks whose sentences consist of fixed words, numbers, addresses and names.
const plainChecks = `absent ascending-keys balance certificate clock clock-refused compaction damage-recent datacenter
	dead-data disk disk-full disk-stalled down file-system growing-partition hints hot-partition lag link memory moved
	one-copy open open-files plain-passwords provisional-index quorum racks release schema scrub-overdue settings silent
	split-brain swap tablespace-disk tablespace-full tablespace-missing timestamps-ahead too-few-nodes upgrade-held
	voters large-partition tombstones-per-read too-small throttled replication cut-off`

func findingText(finding object, member, _ string) bool {
	return listed("problem fix", member) && listed(plainChecks, finding["check"])
}

// jobName allows the owners of maintenance. The owners of other classes are roles.
func jobName(usage object, member, _ string) bool {
	return member == "owner" && usage["class"] == "maintenance"
}

func eventText(event object, member, _ string) bool {
	return listed("subject detail", member) &&
		listed("down up start restart join leave schema datacenter damage healed", event["kind"])
}

// plainSettings are the settings of free text whose values are kept. Paths, URLs and commands can contain secrets.
const plainSettings = `advertise advertise_client advertise_http audit_categories backup_at cluster_name datacenter
	ignore_dead_nodes join listen rack replace weight`

func settingValue(setting object, member, value string) bool {
	name, _ := setting["name"].(string)
	key := config.Key{Name: name}
	return listed("value at_start cluster", member) && (listed(plainSettings, name) ||
		listed("number size duration boolean", key.Type()) || slices.Contains(key.Choices(), value))
}

func replicationFactor(_ object, _, value string) bool {
	return strings.Trim(value, "0123456789") == ""
}

// scalarOption matches a table option that is a number or a switch.
var scalarOption = regexp.MustCompile(`^\w+ = (true|false|[\d.]+)$`)

func plainOption(_ object, member, value string) bool {
	return member == "options" && scalarOption.MatchString(value)
}
