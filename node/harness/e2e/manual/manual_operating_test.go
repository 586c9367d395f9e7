package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// events are a scene's before.
type events = map[string]func(*typist)

func ringOf(up int) func(*typist) { return func(p *typist) { p.untilRing(up) } }

func init() {
	scenes["docs/getting-started/tutorial.md"] = scene{empty: true, before: events{
		"--data node2":       (*typist).awaitStarts,
		"nodedb status":      ringOf(3),
		"CONSISTENCY QUORUM": func(p *typist) { p.kill("3") },
		"--verify":           func(p *typist) { p.until("nodedb repair shop.orders --verify") },
	}}
	scenes["docs/getting-started/three-machines.md"] = scene{empty: true, before: events{"nodedb status": ringOf(3)}}
	scenes["docs/getting-started/from-postgresql.md"] = scene{empty: true, needs: []string{"psql"}, setup: func(p *typist) {
		p.write("customers.csv", "id,name,since\n1,Ada,2026-03-01 10:00:00+00\n2,\"\",\n")
	}}
	snapshot, _ := filepath.Abs(repository + "/query/client/sstable/testdata/snapshot") // the page's command fails without it
	scenes["docs/getting-started/from-cassandra.md"] = scene{
		empty:   true,
		replace: []string{"10.1.0.5", "10.0.0.9", "/backup/monday", snapshot},
		setup: func(p *typist) { // another nodedb cluster plays Cassandra
			p.enter("nodedb start --listen 10.0.0.1 --data 1", "nodedb start --listen 10.0.0.9 --data 9",
				`nodedb shell 10.0.0.9 -e "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
				CREATE TABLE shop.orders (id int PRIMARY KEY, what text); INSERT INTO shop.orders (id, what) VALUES (1, 'tea');
				CREATE TABLE shop.hits (id int PRIMARY KEY, n counter); UPDATE shop.hits SET n = n + 2 WHERE id = 1"`)
		},
	}

	scenes["docs/operating/tablespaces.md"] = scene{empty: true, replace: []string{"/mnt/cold/nodedb", "$PWD/cold", "/var/lib/nodedb", "1"}}
	scenes["docs/operating/networking.md"] = scene{before: events{"nodedb status": ringOf(2)}}
	scenes["docs/operating/datacenters.md"] = scene{empty: true, before: events{
		"nodedb status": ringOf(2),
		"CONSISTENCY LOCAL_QUORUM": func(p *typist) {
			p.until(`nodedb shell 10.0.0.2 -e "CONSISTENCY LOCAL_QUORUM; SELECT * FROM shop.items"`)
		},
	}}
	scenes["docs/operating/security.md"] = scene{
		empty:   true,
		needs:   []string{"openssl"},
		replace: []string{"'the printed password'", `$(sed -n 's/.*the password //p' ?.log)`, "--data encrypted", "--listen 10.0.0.4 --data 4"},
		before: events{
			"export NODEDB_TLS_CA": func(p *typist) { p.until("grep 'the password' ?.log") },
			"CREATE KEYSPACE":      ringOf(3),
			"openssl":              func(p *typist) { p.exports = "" },
		},
	}
	scenes["docs/operating/troubleshooting.md"] = scene{
		replace: []string{"/var/lib/nodedb", "1"},
		before:  events{"--repair": func(p *typist) { p.kill("1") }},
	}
	join := func(p *typist, names ...string) {
		for _, n := range names {
			p.enter("nodedb start --listen 10.0.0." + n + " --data " + n + " --join 10.0.0.1")
		}
	}
	gone := func(p *typist, n string) { p.until("nodedb nodetool status >ring; ! grep -F 10.0.0." + n + " ring") }
	scenes["docs/operating/topology.md"] = scene{
		replace: []string{"recover 10.0.0.1", "recover 10.0.0.1 --yes", "'datacenter1': 3", "'datacenter1': 1", "shop.t ", "shop.people "},
		before: events{
			"decommission":  ringOf(2),
			"--replace":     func(p *typist) { gone(p, "2"); join(p, "3", "4"); p.untilRing(3); p.kill("3"); p.untilRing(2) },
			"nodedb remove": func(p *typist) { p.untilRing(3); gone(p, "3"); p.kill("4"); p.untilRing(2) },
			"recover": func(p *typist) {
				gone(p, "4")
				join(p, "6")
				p.untilRing(3)
				p.kill("5")
				p.kill("6")
				p.untilRing(1)
			},
			"listsnapshots": func(p *typist) { gone(p, "5"); gone(p, "6"); p.enter("nodedb snapshot -t moved-42") },
		},
	}
}

// TestManualNamesRealMetrics checks each name that begins like a metric's against the generated list.
func TestManualNamesRealMetrics(t *testing.T) {
	reference, err := os.ReadFile(repository + "/docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, _ := filepath.Glob(repository + "/docs/*/*.md") // the pattern is valid
	metric := regexp.MustCompile("`(nodedb_[a-z_]+)`")
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range metric.FindAllStringSubmatch(string(text), -1) {
			isKeyspace := schema.IsInternalKeyspace(name[1]) || name[1] == "nodedb_bench"
			isInSchema := name[1] == "nodedb_rowid" || name[1] == "nodedb_consumers" || name[1] == "nodedb_sequences"
			if !isKeyspace && !isInSchema && !strings.Contains(string(reference), name[0]) {
				t.Errorf("%s names the metric %s, which doesn't exist", page, name[1])
			}
		}
	}
}
