package measure

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

var (
	bulkRows  = flag.Int("bulk-rows", 1_000_000, "rows of BenchmarkBulkLoad")
	bulkNodes = flag.Int("bulk-nodes", 1, "nodes of BenchmarkBulkLoad")
)

// One COPY fills a plain table, a transactional one, and one with a unique index, twice in turns. The second costs at
// most 3 times the CPU of the first, and the third 5 times.
func BenchmarkBulkLoad(b *testing.B) {
	const port = "15438"
	c := e2e.NewCluster(b, *bulkNodes, map[string]string{"postgres-port": port})
	e2e.Start(b, c, c.Nodes...)
	conn, err := pgx.Connect(b.Context(), fmt.Sprintf("host=%s port=%s dbname=app user=app", c.Nodes[0].IP, port))
	if err != nil {
		b.Fatal(err)
	}
	run := func(text string) {
		if _, err := conn.Exec(b.Context(), text); err != nil {
			b.Fatal(text, err)
		}
	}
	run("CREATE SCHEMA app")
	var rows strings.Builder
	for i := range *bulkRows {
		fmt.Fprintf(&rows, "%d\t%d\t%084d\n", i, -i, i)
	}
	kinds := []struct {
		name, unique, with string
		most, cpu          float64
	}{{"plain", "", " WITH (transactional_mode = 'off')", 1, 0}, {"transactional", "", "", 3, 0}, {"unique", " UNIQUE", "", 5, 0}}
	for round := range 2 {
		for i, k := range kinds {
			table := fmt.Sprint(k.name, "_", round)
			run(fmt.Sprintf("CREATE TABLE %s (k int PRIMARY KEY, u int%s, v text)%s", table, k.unique, k.with))
			before, began := e2e.Counter(b, c, "process_cpu_seconds_total"), time.Now()
			if _, err := conn.PgConn().CopyFrom(b.Context(), strings.NewReader(rows.String()), "COPY "+table+" FROM STDIN"); err != nil {
				b.Fatal(err)
			}
			cpu := e2e.Counter(b, c, "process_cpu_seconds_total") - before
			b.Logf("%s: %.1f s, %.1f s of CPU; peak so far %d MiB", k.name, time.Since(began).Seconds(), cpu, e2e.PeakMiB(b, c.Nodes[0]))
			kinds[i].cpu += cpu
			run("DROP TABLE " + table)
		}
	}
	for _, k := range kinds[1:] {
		ratio := k.cpu / kinds[0].cpu
		if b.ReportMetric(ratio, k.name+"/plain"); ratio > k.most {
			b.Errorf("%s costs %.1f times as much as plain, want at most %.0f", k.name, ratio, k.most)
		}
	}
}
