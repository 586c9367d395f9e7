package measure

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
)

const (
	manyTables = 10_000
	timedRuns  = 200 // CPU time is counted in ticks of 10 ms
)

// The server's CPU time for CREATE TABLE with few tables and with 10,000, and for other statements on one of so many. Then
// that of an idle node whose tables have three rows each, and that of a restart.
func BenchmarkManyTables(b *testing.B) {
	for _, language := range []string{"cql", "sql"} {
		for _, perKeyspace := range []int{manyTables, 10} {
			b.Run(fmt.Sprintf("%s/%d-a-keyspace", language, perKeyspace), func(b *testing.B) {
				c := e2e.NewCluster(b, 1, map[string]string{"postgres-port": "5432"})
				e2e.Start(b, c, c.Nodes...)
				m := &tableMaker{b: b, cluster: c, perKeyspace: perKeyspace}
				m.connect(language)
				m.measure()
			})
		}
	}
}

// tableMaker runs statements on numbered tables.
type tableMaker struct {
	b           *testing.B
	cluster     *localcluster.Cluster
	perKeyspace int

	exec           func(statement string)
	createKeyspace string
}

func (m *tableMaker) connect(language string) {
	n := m.cluster.Nodes[0]
	if language == "cql" {
		client := e2e.Dial(m.b, n)
		m.exec = func(statement string) { e2e.Exec(m.b, client, statement) }
		m.createKeyspace = "CREATE KEYSPACE $keyspace WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
		return
	}
	conn, err := pgconn.Connect(m.b.Context(), "user=bench sslmode=disable port=5432 host="+n.IP)
	if err != nil {
		m.b.Fatal(err)
	}
	m.b.Cleanup(func() { _ = conn.Conn().Close() }) // the node has restarted since
	m.createKeyspace = "CREATE SCHEMA $keyspace"
	m.exec = func(statement string) {
		if _, err := conn.Exec(m.b.Context(), statement).ReadAll(); err != nil {
			m.b.Fatalf("%s: %v", statement, err)
		}
	}
}

func (m *tableMaker) run(statement string, table int) {
	m.exec(strings.NewReplacer("$keyspace", fmt.Sprint("k", table/m.perKeyspace), "$table", fmt.Sprint("t", table)).Replace(statement))
}

func (m *tableMaker) create(table int) {
	if table%m.perKeyspace == 0 {
		m.run(m.createKeyspace, table)
	}
	m.run("CREATE TABLE $keyspace.$table (id int PRIMARY KEY, name text, total bigint)", table)
}

// cost returns the mean CPU time in milliseconds of a step for each of some tables.
func (m *tableMaker) cost(from, to int, step func(table int)) float64 {
	before := cpuOf(m.b, m.cluster)
	for table := from; table < to; table++ {
		step(table)
	}
	return e2e.Millis(cpuOf(m.b, m.cluster)-before) / float64(to-from)
}

func (m *tableMaker) measure() {
	b := m.b
	first := m.cost(0, timedRuns, m.create)
	m.cost(timedRuns, manyTables-timedRuns, m.create)
	last := m.cost(manyTables-timedRuns, manyTables, m.create)
	m.cost(0, manyTables, func(table int) {
		for id := range 3 {
			m.run(fmt.Sprintf("INSERT INTO $keyspace.$table (id, name) VALUES (%d, 'name')", id), table)
		}
	})
	e2e.Pass(2 * time.Minute) // new tables are counted once for the purge of tombstones
	idle := 100 * m.cost(0, 1, func(int) { e2e.Pass(2 * time.Minute) }) / e2e.Millis(2*time.Minute)
	for _, other := range [][2]string{
		{"ms/refresh", "SELECT * FROM system_schema.columns WHERE keyspace_name = '$keyspace' AND table_name = '$table'"},
		{"ms/alter", "ALTER TABLE $keyspace.$table ADD more int"},
		{"ms/drop", "DROP TABLE $keyspace.$table"},
	} {
		b.ReportMetric(m.cost(0, timedRuns, func(table int) { m.run(other[1], table) }), other[0])
	}
	if err := m.cluster.Stop(); err != nil {
		b.Fatal(err)
	}
	e2e.Start(b, m.cluster, m.cluster.Nodes...)
	b.ReportMetric(e2e.Millis(cpuOf(b, m.cluster)), "ms/restart")
	b.ReportMetric(first, "ms/first-create")
	b.ReportMetric(last, "ms/last-create")
	b.ReportMetric(idle, "%-of-a-core")
	if last > 3*first || idle >= 2 {
		b.Errorf("CREATE TABLE grows from %.2f to %.2f ms, and an idle node takes %.2f%% of a core; "+
			"the targets are three times and 2%%", first, last, idle)
	}
}
