package manual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func ringOf(up int) func(*e2e.Typist) { return func(p *e2e.Typist) { p.UntilRing(up) } }

func init() {
	scenes["README.md"] = scene{
		setup: func(p *e2e.Typist) { // an empty node plays the demo
			p.Enter(startEmptyNode)
			p.Write("people.csv", "id,name,born\n2,bo,1990-01-31\n")
		},
		before: events{"ALTER ROLE": func(p *e2e.Typist) {
			p.Until("nodedb nodetool -h 10.0.0.5 status --ca-key certs/ca.key >ring; cat ring; test $(grep -c ^UN ring) = 3")
		}},
	}
	scenes["docs/getting-started/three-machines.md"] = scene{before: events{
		"nodedb status": ringOf(3),
		"cocoa":         func(p *e2e.Typist) { p.Kill("3") },
		"--verify":      func(p *e2e.Typist) { p.Until("nodedb repair shop.stock --verify") },
	}}
	scenes["docs/getting-started/from-postgresql.md"] = scene{setup: func(p *e2e.Typist) {
		p.Write("customers.csv", "id,name,since\n1,Ada,2026-03-01 10:00:00+00\n2,\"\",\n")
	}}
	snapshot, _ := filepath.Abs(e2e.Repository + "/query/client/sstable/testdata/snapshot") // the page's command fails without it
	scenes["docs/getting-started/from-cassandra.md"] = scene{
		setup: func(p *e2e.Typist) { // another nodedb cluster plays Cassandra
			p.Enter("nodedb start --listen 10.1.0.5 --data /var/lib/nodedb", "mkdir -p /mnt/backup; ln -s '"+snapshot+"' /mnt/backup/monday",
				`nodedb shell 10.1.0.5 -e "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
				CREATE TABLE shop.orders (id int PRIMARY KEY, what text); INSERT INTO shop.orders (id, what) VALUES (1, 'tea');
				CREATE TABLE shop.hits (id int PRIMARY KEY, n counter); UPDATE shop.hits SET n = n + 2 WHERE id = 1"`)
		},
	}
	scenes["docs/getting-started/live-migration.md"] = scenes["docs/getting-started/from-cassandra.md"]

	scenes["docs/operating/networking.md"] = scene{before: events{
		"--data second": (*e2e.Typist).AwaitStarts,
		"nodedb status": ringOf(2),
	}}
	scenes["docs/operating/datacenters.md"] = scene{before: events{
		"nodedb status 10.0.0.1": ringOf(2),
		"CONSISTENCY LOCAL_QUORUM": func(p *e2e.Typist) {
			p.Until(`nodedb shell 10.0.0.2 -e "CONSISTENCY LOCAL_QUORUM; SELECT * FROM shop.items"`)
		},
		"--dry-run": func(p *e2e.Typist) {
			p.Until(`test "$(nodedb status 10.0.0.1 --json | grep -c '"voter": *true')" = 2`)
			p.Kill("2")
		},
		"--from west": func(p *e2e.Typist) { p.Until("nodedb status 10.0.0.1 | grep -x 'Datacenter west'") },
	}}
	scenes["docs/operating/disk-failures.md"] = scene{before: events{"--repair": func(p *e2e.Typist) { p.Kill("1") }}}
	join := func(p *e2e.Typist, names ...string) {
		for _, n := range names {
			p.Enter("nodedb start --listen 10.0.0." + n + " --data " + n + " --join 10.0.0.1")
		}
	}
	gone := func(p *e2e.Typist, n string) {
		p.Until("nodedb nodetool status >ring; ! grep -F 10.0.0." + n + " ring")
	}
	scenes["docs/operating/topology.md"] = scene{
		before: events{
			"--listen 10.0.0.2": (*e2e.Typist).AwaitStarts,
			"decommission":      ringOf(2),
			"--replace":         func(p *e2e.Typist) { gone(p, "2"); join(p, "3", "4"); p.UntilRing(3); p.Kill("3"); p.UntilRing(2) },
			"nodedb remove":     func(p *e2e.Typist) { p.UntilRing(3); gone(p, "3"); p.Kill("4"); p.UntilRing(2) },
			"recover": func(p *e2e.Typist) {
				gone(p, "4")
				join(p, "6")
				p.UntilRing(3)
				p.Kill("5")
				p.Kill("6")
				p.UntilRing(1)
			},
			"CREATE KEYSPACE": func(p *e2e.Typist) { gone(p, "5"); gone(p, "6") },
		},
	}
}

// TestManualNamesRealMetrics checks each name that begins like a metric's against the generated list.
func TestManualNamesRealMetrics(t *testing.T) {
	testscale.Require(t, testscale.CI)
	reference, err := os.ReadFile(e2e.Repository + "/docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, _ := filepath.Glob(e2e.Repository + "/docs/*/*.md") // the pattern is valid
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
