package manual

import "github.com/nodedb/nodedb/node/harness/e2e"

func init() {
	scenes["docs/concepts/replication.md"] = scene{empty: true, setup: func(p *e2e.Typist) {
		p.Enter("nodedb start --listen 10.0.0.1 --data 1 --join 10.0.0.1,10.0.0.2",
			"nodedb start --listen 10.0.0.2 --data 2 --join 10.0.0.1,10.0.0.2")
		p.UntilRing(2)
	}}
	scenes["docs/concepts/choosing-a-table.md"] = scene{
		empty: true,
		setup: func(p *e2e.Typist) { p.Write("cat.jpg", "not really a cat") },
		before: events{
			"FROM app.ranking": func(p *e2e.Typist) { p.Until(`nodedb shell -e "SELECT * FROM app.ranking"`) }, // the view is built
		},
	}
	scenes["docs/concepts/choosing-a-protocol.md"] = scene{empty: true}
	scenes["docs/developing/postgresql-clients.md"] = scene{empty: true}
	scenes["docs/developing/large-table-migrations.md"] = scene{empty: true}
	scenes["docs/developing/s3.md"] = scene{empty: true}
	scenes["docs/developing/dynamodb.md"] = scene{empty: true}
	scenes["docs/reference/sql-writes.md"] = scene{empty: true}
	scenes["docs/developing/views.md"] = scene{before: events{
		"FROM best": func(p *e2e.Typist) { p.Until(`nodedb shell -e "SELECT * FROM ks.best"`) }, // the view is built
	}}
	scenes["docs/developing/history.md"] = scene{replace: []string{ // the table is only seconds old
		"'-10m'", "'-0s'", "now() - interval '1 hour'", "now() - interval '1 millisecond'",
		"1769853600000000-5e0f3a71", `$(nodedb undo ks.orders --json | grep -m1 '"name"' | cut -d'"' -f4)`,
		"2026-01-31T10:00:00Z --deletions", `$(nodedb undo ks.orders --json | grep -m1 '"time"' | cut -d'"' -f4) --deletions`,
	}}
	scenes["docs/developing/load-and-unload.md"] = scene{
		replace: []string{`mysql -B -e "SELECT * FROM people" shop`, `tr , '\t' <people.csv`},
	}
}
