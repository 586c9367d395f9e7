package integration

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files")

// namespace is the name of a keyspace of each kind.
type namespace string

const (
	inKeyspace namespace = "ks"
	inSchema   namespace = "sc"
	inDatabase namespace = "db"
)

// route is one way into or out of a table.
type route struct {
	name string
	run  func(*trial)
}

// fixture is a namespace with the table source, which a CQL driver has filled with the samples.
type fixture struct {
	*nodetest.Cluster
	in       namespace
	columns  []*column
	samples  []*sample
	driver   *wire.Client
	postgres *pgconn.PgConn
	warnings []string // since the last write
	filled   string   // the time after the last write to source
}

// trial is one route in one namespace.
type trial struct {
	*testing.T
	*fixture
	route   string
	refused map[*sample]bool
	becomes map[string]string // the literals that the route reads as other ones
}

// TestEveryTypeThroughEveryInterface uses edge values, in a keyspace, a schema and a database.
//
// Every writer has to store the bytes that a CQL driver stores, and every reader has to give those bytes back. So each
// writer agrees with each reader, without a run for each pair. An interface may refuse a value, or warn, only if
// testdata/refusals.golden lists that. After a deliberate change, run the test with -rewrite and review the difference.
func TestEveryTypeThroughEveryInterface(t *testing.T) {
	port := strconv.Itoa(loopback.Ports())
	cluster := nodetest.Start(t, nodetest.Setting("postgres_port", port))
	cluster.Exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	for _, statement := range []string{"CREATE SCHEMA sc", "CREATE DATABASE db"} {
		must(t, (&fixture{in: inKeyspace}).connectPostgres(t, port).Exec(t.Context(), statement).Close())
	}
	namespaces := []namespace{inKeyspace, inSchema, inDatabase}
	refusals, unfinished := map[string]string{}, 0
	if testscale.IsQuick() { // a database has all routes
		namespaces, unfinished = []namespace{inDatabase}, 1
	}
	for _, in := range namespaces {
		f := newFixture(t, cluster, port, in)
		for _, r := range routes(in) {
			unfinished++
			t.Run(string(in)+"/"+r.name, func(t *testing.T) {
				tr := &trial{T: t, fixture: f, route: r.name, refused: map[*sample]bool{}}
				r.run(tr)
				for s := range tr.refused {
					refusals[fmt.Sprintf("%s %s:", in, s)] += " " + r.name
				}
				unfinished--
			})
		}
	}
	if unfinished == 0 { // no route was left out
		var lines []string
		for _, value := range slices.Sorted(maps.Keys(refusals)) {
			lines = append(lines, value+refusals[value])
		}
		expectGolden(t, "refusals", lines)
	}
}

func routes(in namespace) []route {
	all := slices.Concat(cqlRoutes, postgresRoutes(), fileRoutes(), changeRoutes)
	if in == inDatabase {
		all = append(all, enteredRoutes...)
	}
	return all
}

func newFixture(t *testing.T, cluster *nodetest.Cluster, port string, in namespace) *fixture {
	g := generator{t: t}
	g.generate(in)
	f := &fixture{Cluster: cluster, in: in, columns: g.columns, samples: g.samples, driver: connectDriver(t, cluster)}
	f.postgres = f.connectPostgres(t, port)
	cluster.Exec("CREATE TYPE " + string(in) + ".pair (a blob, b timestamp)")
	tr := &trial{T: t, fixture: f, route: "source"}
	tr.create(" WITH cdc = {'enabled': true, 'whole_rows': true}")
	tr.fill(f.source(), f.samples)
	f.filled = time.Now().UTC().Format(time.RFC3339Nano)
	return f
}

func connectDriver(t *testing.T, cluster *nodetest.Cluster) *wire.Client {
	c, err := wire.Dial(t.Context(), cluster.Hosts()[0], wire.ClientOptions{})
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (f *fixture) connectPostgres(t *testing.T, port string) *pgconn.PgConn {
	config, err := pgconn.ParseConfig(
		"host=127.0.0.1 user=any sslmode=disable port=" + port + " dbname=" + string(f.in))
	must(t, err)
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { f.warnings = append(f.warnings, n.Message) }
	c, err := pgconn.ConnectConfig(t.Context(), config)
	must(t, err)
	t.Cleanup(func() { _ = c.Conn().Close() })
	return c
}

func (f *fixture) source() string { return string(f.in) + ".source" }

// bare returns a table's name without its keyspace.
func bare(table string) string { return table[strings.IndexByte(table, '.')+1:] }

func insert(table string, s *sample, term string) string {
	return fmt.Sprintf("INSERT INTO %s (id, %s) VALUES (%d, %s)", table, s.name, s.id, term)
}

func selection(table string, s *sample) string {
	return fmt.Sprintf("SELECT %s FROM %s WHERE id = %d", s.name, table, s.id)
}

// create creates the route's own table, and returns its name with the keyspace.
func (t *trial) create(options string) string {
	columns := []string{"id int PRIMARY KEY"}
	for _, c := range t.columns {
		columns = append(columns, c.name+" "+c.declared)
	}
	statement := fmt.Sprintf("CREATE TABLE %s (%s)%s", t.route, strings.Join(columns, ", "), options)
	must(t.T, t.postgres.Exec(t.Context(), statement).Close())
	return string(t.in) + "." + t.route
}

// fill writes samples as a CQL driver does.
func (t *trial) fill(table string, samples []*sample) {
	for _, s := range samples {
		_, err := t.cql(insert(table, s, "?"), s.of.AppendForDriver([]byte{}, s.value))
		must(t.T, err)
	}
	t.expectTable(t.driver, table, samples)
}

func (t *trial) cql(statement string, values ...[]byte) ([][][]byte, error) {
	result, err := t.driver.Query(t.Context(), statement, &wire.Params{Consistency: 1, Values: values})
	if err != nil {
		return nil, err
	}
	return result.All()
}

// accepts notes a refusal if there is an error.
func (t *trial) accepts(s *sample, err error) bool {
	if err != nil {
		t.Logf("%s is refused: %v", s, err)
		t.refused[s] = true
	}
	return err == nil
}

// orWarning makes a refusal of a read that has warned, so that the golden file lists it too.
func (t *trial) orWarning(err error) error {
	if err == nil && t.warnings != nil {
		return errors.New(t.warnings[0])
	}
	return err
}

// writeEach writes samples one by one to a new table, and checks it.
func (t *trial) writeEach(samples []*sample, write func(table string, s *sample) error) {
	table := t.create("")
	for _, s := range samples {
		t.warnings = nil
		t.accepts(s, write(table, s))
	}
	t.expectTable(t.driver, table, samples)
}

// expectTable checks that a table has exactly the samples that were not refused.
func (t *trial) expectTable(driver *wire.Client, table string, samples []*sample) {
	result, err := driver.Query(t.Context(), "SELECT * FROM "+table, &wire.Params{Consistency: 1})
	must(t.T, err)
	stored := map[*sample][]byte{}
	for result.Next() {
		s := t.samples[types.Int32(result.Row()[0])]
		stored[s] = nil
		for i, v := range result.Row() {
			if name := result.Columns[i].Name; name == s.name {
				stored[s] = bytes.Clone(v)
			} else if i > 0 && v != nil {
				t.Fatalf("a null of %s has become %q", name, v)
			}
		}
	}
	must(t.T, result.Err())
	for _, s := range samples {
		if v, found := stored[s]; !t.refused[s] {
			v, err := s.of.FromDriver(v)
			t.expect(s, v, err)
		} else if found {
			t.Errorf("%s was refused, but its row exists", s)
		}
	}
}

// expect compares a decoded value with its sample. It compares literals, since NaN has several encodings.
func (t *trial) expect(s *sample, value []byte, err error) {
	got, want := s.of.AppendLiteral(nil, value), s.of.AppendLiteral(nil, s.value)
	if other, ok := t.becomes[string(want)]; ok {
		want = []byte(other)
	}
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has become %q (%v), want %q", s, got, err, want)
	}
}

func expectGolden(t *testing.T, name string, lines []string) {
	file := "testdata/" + name + ".golden"
	if *rewrite {
		must(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	}
	text, err := os.ReadFile(file)
	must(t, err)
	want := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	for _, line := range slices.Concat(lines, want) {
		if !slices.Contains(want, line) {
			t.Errorf("%s lacks: %s", file, line)
		} else if !slices.Contains(lines, line) {
			t.Errorf("%s expects: %s", file, line)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
