package clients

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
)

var flinkChange = regexp.MustCompile(`(?m)^([+-])[IUD]\[(.*)\]$`)

// rowsOfFlink adds and retracts the rows that Flink has printed.
func rowsOfFlink(output string) (rows []string) {
	counts := map[string]int{}
	for _, change := range flinkChange.FindAllStringSubmatch(output, -1) {
		counts[strings.ReplaceAll(change[2], ", ", "|")] += map[string]int{"+": 1, "-": -1}[change[1]]
	}
	for row, count := range counts {
		if count == 1 {
			rows = append(rows, row)
		} else if count != 0 {
			rows = append(rows, fmt.Sprint(row, " times ", count))
		}
	}
	return slices.Sorted(slices.Values(rows))
}

// TestFlinkKeepsACopyThroughKafka kills a node, the broker and the consumer while clients write, and alters the table
// while nothing is delivered.
func TestFlinkKeepsACopyThroughKafka(t *testing.T) {
	if !*kafkaFlag {
		t.Skip("run with -kafka")
	}
	jars := client{name: "flink", folder: "flink", tools: []string{"java", "javac", "mvn"}, pins: []string{"pom.xml"},
		install: [][]string{{"mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory={dir}/lib"}},
		build:   [][]string{{"javac", "-proc:none", "-cp", "{dir}/lib/*", "Copy.java"}}}
	jars.prepare(t, false)
	k, c := newKafkaBroker(t), e2e.StartCluster(t, 3)
	k.start(t)
	n := c.Nodes[0]
	conn := e2e.Dial(t, n)
	e2e.Exec(t, conn, "CREATE KEYSPACE k"+e2e.SimpleRF3, "CREATE TABLE k.t (p int, c int, v int, w int, PRIMARY KEY (p, c))")
	fill := func() {
		for p := range 200 {
			e2e.Exec(t, conn, fmt.Sprintf("UPDATE k.t SET w = %d WHERE p = %[1]d AND c IN (0, 3, 6, 9, 12)", p))
		}
	}
	fill()
	e2e.Exec(t, conn, "ALTER TABLE k.t WITH cdc = {'enabled': true, 'whole_rows': true}")
	follow := func() *background {
		return startBackground(t, k.dir+"/consumer", nil, e2e.Binary(), "changes", "k.t", e2e.HTTPHost(c.Nodes[2]), e2e.HTTPHost(n),
			"--to", "kafka://"+k.plain, "--encoding", "flink")
	}
	consumer := follow()
	k.copyOf(t, "k.t", 1)
	flink := startBackground(t, k.dir+"/flink", nil, "java", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"--add-opens=java.base/java.util=ALL-UNNAMED", "-cp", jars.dir(t)+":"+jars.dir(t)+"/lib/*", "Copy", k.plain, "k.t")
	wantCopy := func(after, clustering string) {
		t.Helper()
		var rows []string
		flink.await(t, func() string {
			rows = slices.Sorted(slices.Values(e2e.Ask(t, n, consistency.All, "SELECT p, "+clustering+", v, w FROM k.t")))
			copied := rowsOfFlink(flink.output())
			return e2e.Not(slices.Equal(copied, rows), fmt.Sprintf("after %s, %d rows for the table's %d; the consumer wrote:\n%s",
				after, len(copied), len(rows), consumer.output()))
		})
		t.Logf("after %s: %d rows are equal; Flink has had %d changes", after, len(rows), strings.Count(flink.output(), "]\n"))
	}
	wantCopy("the snapshot", "c")

	stop := writeChanges(c)
	defer stop()
	for i, disturb := range []func(){
		func() { e2e.Kill(t, c.Nodes[2]) }, func() { e2e.Start(t, c, c.Nodes[2]) }, k.kill, func() { k.start(t) },
		func() { consumer.kill() }, func() { consumer = follow() },
	} {
		disturb()
		for p := 20 * i; p < 20*i+20; p++ {
			e2e.Exec(t, conn, fmt.Sprintf("DELETE FROM k.t WHERE p = %d AND c > 2 AND c <= 9", p))
		}
		e2e.Pass(2 * time.Second)
	}
	stop()
	wantCopy("kills and range deletions", "c")

	consumer.kill()
	e2e.Exec(t, conn, "ALTER TABLE k.t DROP w", "ALTER TABLE k.t ADD w int", "ALTER TABLE k.t RENAME c TO d",
		"UPDATE k.t SET w = -1 WHERE p = 1 AND d = 1")
	consumer = follow()
	wantCopy("ALTER TABLE", "d")
	e2e.Exec(t, conn, "ALTER TABLE k.t RENAME d TO c", "TRUNCATE k.t")
	fill()
	wantCopy("TRUNCATE", "c")
}
