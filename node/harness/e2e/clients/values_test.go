package clients

import (
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

var (
	valuesSeed   = flag.Uint64("values-seed", 1, "chooses the values of TestDriverValues, and the pieces of its relay")
	valuesBinary = flag.String("values-binary", "", "the nodedb that TestDriverValues runs, instead of one built from this source")
)

// The table haystack has this many rows of 1 KB in one partition. A filter keeps the last few.
const haystackRows, needles = 10_000, 10

// TestDriverValues has real drivers write rows of all types in each way that they can, directly and through a relay. The
// test reads each run back by itself, through another node. Then the drivers read in each way that they can: all values,
// a filter that drops most rows, and SELECT * while columns are added.
//
// The short form has fewer rows, and takes each way through one connection only.
func TestDriverValues(t *testing.T) {
	run, short := clientAsked("values")
	if !run {
		t.Skip("needs drivers from registries: run it with -clients values")
	}
	cluster := e2e.NewCluster(t, 3, map[string]string{"postgres-port": clientsPostgresPort, "batch-size-fail-threshold": "16MiB"})
	cluster.Binary = cmp.Or(*valuesBinary, cluster.Binary)
	e2e.Start(t, cluster, cluster.Nodes...)
	last := cluster.Nodes[2]
	e2e.Exec(t, e2e.Dial(t, last), "CREATE KEYSPACE shop"+e2e.SimpleRF3, userType, "CREATE DATABASE store")
	createHaystack(t, cqlAccess(t, last))
	createHaystack(t, postgresAccess(t, last))

	counts := &valueCounts{compared: map[[2]string][2]int{}}
	t.Cleanup(func() { t.Log("values compared:\n" + counts.String()) })
	for _, d := range valueDrivers(t) {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			d.client.prepare(t, *clientsFlag == "smoke")
			r := &driverRun{valueDriver: d, node: cluster.Nodes[0], full: !short, counts: counts}
			r.start(t, last)
			r.checkRoute(t, "direct", r.direct)
			r.checkRoute(t, "relay", r.relayed)
		})
	}
}

// ownAccess is the test's own connection, which uses no code of the driver under test to decode values.
type ownAccess struct {
	port    string
	columns []valueColumn
	filter  string // ends a query with a filter
	key     string
	// query returns the rows of a statement by the names of their columns.
	query func(t *testing.T, statement string) []map[string]any
}

func cqlAccess(t *testing.T, n *localcluster.Node) *ownAccess {
	conn := e2e.Dial(t, n)
	query := func(t *testing.T, statement string) (rows []map[string]any) {
		t.Helper()
		ctx := e2e.Deadline(t, smokeTimeout)
		pages := conn.Pages(&wire.Query{CQL: statement, Params: wire.Params{Consistency: uint16(consistency.Quorum), PageSize: 5000}})
		for pages.Next(ctx) {
			row := map[string]any{}
			for i, value := range pages.Row() {
				column := pages.Page().Columns[i]
				row[column.Name] = fromCQL(column.Type, value)
			}
			rows = append(rows, row)
		}
		if err := pages.Err(); err != nil {
			t.Fatalf("%.200s: %v", statement, err)
		}
		return rows
	}
	query(t, "USE shop")
	return &ownAccess{port: "9042", columns: cqlColumns(), filter: " ALLOW FILTERING", key: "(run, part), id", query: query}
}

func postgresAccess(t *testing.T, n *localcluster.Node) *ownAccess {
	ctx, columns := e2e.Deadline(t, suiteTimeout), postgresColumns()
	conn, err := pgconn.Connect(ctx, "postgres://ann@"+net.JoinHostPort(n.IP, clientsPostgresPort)+"/store?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(ctx) })
	query := func(t *testing.T, statement string) (rows []map[string]any) {
		t.Helper()
		results, err := conn.Exec(ctx, statement).ReadAll()
		if err != nil {
			t.Fatalf("%.200s: %v", statement, err)
		}
		for _, values := range results[0].Rows {
			row := map[string]any{}
			for i, c := range columns { // only the table of values is read
				row[c.Name] = c.Type.fromPostgres(values[i])
			}
			rows = append(rows, row)
		}
		return rows
	}
	return &ownAccess{port: clientsPostgresPort, columns: columns, key: "run, part, id", query: query}
}

func (a *ownAccess) create(t *testing.T, table string, columns []valueColumn) {
	t.Helper()
	var definition strings.Builder
	for _, c := range columns {
		definition.WriteString(c.Name + " " + c.Declared + ", ")
	}
	a.query(t, fmt.Sprintf("CREATE TABLE %s (%sPRIMARY KEY (%s))", table, &definition, a.key))
}

func textColumn(name string) valueColumn { return valueColumn{name, anyText, "text"} }

func createHaystack(t *testing.T, a *ownAccess) {
	a.create(t, "haystack", withKey(nil, valueColumn{"bundle", anyInt, "int"}, textColumn("body")))
	a.query(t, fmt.Sprintf("INSERT INTO haystack (run, part, id, bundle, body) SELECT 'hay', 0, n, n / %d, repeat('m', 1000) "+
		"FROM generate_series(0, %d) AS g (n)", needles, haystackRows-1))
}

// driverRun is the test of one driver.
type driverRun struct {
	valueDriver
	node   *localcluster.Node // the driver's only one
	full   bool
	counts *valueCounts

	own     *ownAccess
	program *driverProgram
	relay   *relay
	random  *rand.Rand
	table   string
	columns []valueColumn

	throughRelay bool       // of the current connection
	runs         int        // so far
	written      []valueRow // by the latest run that was stored correctly
}

func (r *driverRun) start(t *testing.T, other *localcluster.Node) {
	if r.direct == nil {
		r.own, r.direct, r.relayed = postgresAccess(t, other), []string{""}, []string{""}
	} else {
		r.own = cqlAccess(t, other)
	}
	r.random = rand.New(rand.NewPCG(*valuesSeed, uint64(crc32.ChecksumIEEE([]byte(r.name)))))
	r.table = "by_" + strings.ReplaceAll(r.name, "-", "_")
	r.columns = slices.DeleteFunc(slices.Clone(r.own.columns), func(c valueColumn) bool { return slices.Contains(r.lacks, c.Name) })
	for i, c := range r.columns {
		if changed, ok := r.changes[c.Name]; ok {
			kept := *c.Type
			kept.edges = slices.DeleteFunc(slices.Clone(kept.edges), func(v any) bool { return reflect.DeepEqual(v, changed) })
			r.columns[i].Type = &kept
		}
	}
	r.own.create(t, r.table, r.columns)
	r.relay = startRelay(t, r.node.IP, r.own.port, r.random.Uint64())
	r.program = startProgram(t, &r.client)
}

// checkRoute runs the checks through a connection for each protocol. In the short form, the two routes share the ways.
func (r *driverRun) checkRoute(t *testing.T, route string, protocols []string) {
	r.throughRelay = route == "relay"
	if !r.full {
		protocols = protocols[:1]
	}
	for _, protocol := range protocols {
		each := func(check string, ways []string, f func(*testing.T, string)) {
			for i, way := range ways {
				if r.full || r.throughRelay == (i%2 == 1) {
					t.Run(strings.TrimSpace(route+" "+protocol)+"/"+check+"/"+way, func(t *testing.T) { f(t, way) })
				}
			}
		}
		r.connect(t, protocol)
		ways := r.program.ways
		each("write", ways.Write, r.write)
		each("read", slices.Concat(ways.Read, ways.First), r.read)
		each("filter", slices.Concat(ways.Read, ways.First), r.filter)
		each("alter", ways.Read, r.alter)
	}
}

func (r *driverRun) connect(t *testing.T, protocol string) {
	job := driverJob{Do: "connect", Host: r.node.IP, Port: r.relay.port}
	if !r.throughRelay {
		job.Port, _ = strconv.Atoi(r.own.port)
	}
	version, compression, _ := strings.Cut(protocol, " ")
	job.Protocol, _ = strconv.Atoi(version) // PostgreSQL's drivers have none
	job.Compression = compression
	if _, err := r.program.perform(t, job, nil); err != nil {
		t.Fatalf("connecting: %v", err)
	}
}

func columnNames(columns []valueColumn) string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return strings.Join(names, ", ")
}

// formatRows returns a text for each row: its values in a format, between a prefix and a suffix.
func (r *driverRun) formatRows(rows []valueRow, format func(*valueType, any) string, prefix, between, suffix string) []string {
	var texts []string
	for _, row := range rows {
		fields := make([]string, len(row))
		for i, value := range row {
			fields[i] = format(r.columns[i].Type, value)
		}
		texts = append(texts, prefix+strings.Join(fields, between)+suffix)
	}
	return texts
}

const ofOneRun = " WHERE run = ? AND part IN (0, 1)"

func (r *driverRun) write(t *testing.T, way string) {
	r.runs++
	run := fmt.Sprint("run ", r.runs)
	rows := valueRows(r.random, run, r.columns, r.full)
	job := driverJob{Do: "write", Way: way, Table: r.table, Columns: r.columns}
	job.Statement = fmt.Sprintf("INSERT INTO %s (%s) VALUES ", r.table, columnNames(r.columns))
	switch way {
	case "literals":
		job.Texts = r.formatRows(rows, (*valueType).cqlLiteral, job.Statement+"(", ", ", ")")
	case "COPY text":
		job.Texts = r.formatRows(rows, (*valueType).copyField, "", "\t", "\n")
	default:
		job.Rows = rows
	}
	before := r.relay.sent.Load()
	if _, err := r.program.perform(t, job, nil); err != nil {
		t.Fatal(err)
	}
	if sent := r.relay.sent.Load() - before; r.throughRelay && sent < 1<<20 {
		t.Errorf("the driver sent only %d bytes through the relay", sent)
	}
	stored := r.own.query(t, "SELECT "+columnNames(r.columns)+" FROM "+r.table+strings.Replace(ofOneRun, "?", "'"+run+"'", 1))
	r.compare(t, "write: "+way, r.columns, stored, rows, len(rows))
	if !t.Failed() {
		r.written = rows
	}
}

// readRows has the driver read, and compares its rows.
func (r *driverRun) readRows(t *testing.T, label string, job driverJob, want []valueRow) {
	t.Helper()
	job.Do, job.Run = "read", want[0][0].(string)
	rows, err := r.program.perform(t, job, nil)
	if err != nil {
		t.Fatal(err)
	}
	count := len(want)
	if slices.Contains(r.program.ways.First, job.Way) {
		count = 1
	}
	r.compare(t, label, job.Columns, rows, want, count)
}

func (r *driverRun) read(t *testing.T, way string) {
	if r.written == nil {
		t.Fatal("no run was stored correctly")
	}
	statement := "SELECT " + columnNames(r.columns) + " FROM " + r.table + ofOneRun
	job := driverJob{Way: way, Statement: statement, Columns: r.columns, PageSize: 2 + r.random.IntN(9)}
	r.readRows(t, "read: "+way, job, r.written)
}

func (r *driverRun) filter(t *testing.T, way string) {
	var want []valueRow
	for id := haystackRows - needles; id < haystackRows; id++ {
		want = append(want, valueRow{"hay", "0", fmt.Sprint(id)})
	}
	const lastOnes = "SELECT run, part, id FROM haystack WHERE run = ? AND part = 0 AND bundle = "
	statement := fmt.Sprint(lastOnes, haystackRows/needles-1, r.own.filter)
	r.readRows(t, "read with a filter", driverJob{Way: way, Statement: statement, Columns: keyColumns, PageSize: 4}, want)
}

// alter adds a column after the first row of a prepared SELECT *, and runs that statement again. In CQL the new column comes
// before the others. All have one type, so a driver would take one's value for another's without an error.
func (r *driverRun) alter(t *testing.T, way string) {
	r.runs++
	table := fmt.Sprint(r.table, "_", r.runs)
	before := withKey(nil, textColumn("m"), textColumn("n"))
	after := append(slices.Clone(before), textColumn("a"))
	r.own.create(t, table, before)
	var rows []valueRow
	for id := range 7 {
		rows = append(rows, valueRow{"altered", "0", fmt.Sprint(id), fmt.Sprint("m", id), fmt.Sprint("n", id), nil})
		r.own.query(t, fmt.Sprintf("INSERT INTO %s (run, part, id, m, n) VALUES ('altered', 0, %d, 'm%[2]d', 'n%[2]d')", table, id))
	}
	const label = "read across ALTER TABLE"
	job := driverJob{Do: "read", Way: way, Statement: "SELECT * FROM " + table + ofOneRun, Run: "altered", Columns: after, PageSize: 2}
	paused := job
	paused.Pause = true
	got, err := r.program.perform(t, paused, func() { r.own.query(t, "ALTER TABLE "+table+" ADD a text") })
	count := len(rows)
	if err != nil && r.refusal != "" && strings.Contains(err.Error(), r.refusal) {
		count = len(got)
	} else if err != nil {
		t.Fatalf("between pages: %v", err)
	}
	r.compare(t, label, before, got, rows, count)

	r.own.query(t, "UPDATE "+table+" SET a = 'added' WHERE run = 'altered' AND part = 0 AND id = 5")
	rows[5][len(before)] = "added"
	got, err = r.program.perform(t, job, nil)
	if err != nil && len(got) == 0 && stalePlan.MatchString(err.Error()) {
		job.Statement += " AND id >= 0" // the application must prepare a new statement
		got, err = r.program.perform(t, job, nil)
	}
	if err != nil {
		t.Fatalf("after the change: %v", err)
	}
	r.compare(t, label, after, got, rows, len(rows))
}

// stalePlan matches PostgreSQL's error for a prepared statement whose columns have changed, and asyncpg's wording of it.
var stalePlan = regexp.MustCompile(`cached plan must not change result type|InvalidCachedStatementError`)

// compare requires count different rows, each of which is one of want.
func (r *driverRun) compare(t *testing.T, label string, columns []valueColumn, got []map[string]any, want []valueRow, count int) {
	t.Helper()
	unseen := map[string]valueRow{}
	for _, row := range want {
		unseen[row[2].(string)] = row
	}
	var differences []string
	for _, row := range got {
		id := fmt.Sprint(row["id"])
		written, ok := unseen[id]
		if !ok {
			differences = append(differences, fmt.Sprintf("row %.40q was not written, or was read twice", id))
			continue
		}
		delete(unseen, id)
		for i, c := range columns {
			if value, ok := row[c.Name]; !ok {
				differences = append(differences, "row "+id+" lacks "+c.Name)
			} else if d := c.difference(value, written[i]); d != "" {
				differences = append(differences, "row "+id+", "+d)
			}
		}
		r.counts.add(r.name, label, r.throughRelay, len(columns))
	}
	if len(got) != count {
		t.Errorf("read %d rows, want %d", len(got), count)
	}
	if len(differences) > 0 {
		t.Errorf("%d differences:\n%s", len(differences), strings.Join(differences[:min(5, len(differences))], "\n"))
	}
}

// valueCounts counts the values that were compared.
type valueCounts struct {
	mu       sync.Mutex
	compared map[[2]string][2]int // by driver and way: directly, and through the relay
}

func (c *valueCounts) add(driver, way string, relayed bool, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := [2]string{driver, way}
	counts := c.compared[key]
	if relayed {
		counts[1] += n
	} else {
		counts[0] += n
	}
	c.compared[key] = counts
}

func (c *valueCounts) String() string {
	var text strings.Builder
	lines := []string{"driver\tway\tdirect\trelay"}
	var sum [2]int
	for _, key := range slices.SortedFunc(maps.Keys(c.compared), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		n := c.compared[key]
		lines = append(lines, fmt.Sprintf("%s\t%s\t%d\t%d", key[0], key[1], n[0], n[1]))
		sum = [2]int{sum[0] + n[0], sum[1] + n[1]}
	}
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintf(table, "%s\nall\t\t%d\t%d\n", strings.Join(lines, "\n"), sum[0], sum[1]) // a Builder doesn't fail
	_ = table.Flush()
	return text.String()
}
