package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// startPostgres is startCluster with a PostgreSQL port.
func startPostgres(t *testing.T) *cluster {
	return startCluster(t, func(c *config.Config) {
		c.PostgresPort, c.AutoSnapshot = loopback.Ports(), false
	})
}

// session is a connection to a database.
type session struct {
	*cluster
	database string
	conn     *pgconn.PgConn
}

func (c *cluster) connectionString(database string) string {
	return fmt.Sprintf("host=%s port=%d user=postgres sslmode=disable dbname=%s", c.node.Config.Listen, c.node.Config.PostgresPort, database)
}

func (c *cluster) connect(database string) *session {
	conn, err := pgconn.Connect(c.Context(), c.connectionString(database))
	must(c.T, err)
	c.Cleanup(func() { _ = conn.Close(context.Background()) })
	return &session{c, database, conn}
}

// try returns the values of all results.
func (s *session) try(text string) (string, error) {
	results, err := s.conn.Exec(s.Context(), text).ReadAll()
	var values []string
	for _, r := range results {
		for _, value := range slices.Concat(r.Rows...) {
			values = append(values, string(value))
		}
	}
	return strings.Join(values, " "), err
}

// do returns the values of the last statement.
func (s *session) do(statements ...string) (values string) {
	s.Helper()
	for _, text := range statements {
		var err error
		if values, err = s.try(text); err != nil {
			s.Fatalf("%s: %v", text, err)
		}
	}
	return values
}

// dump is the output of pg_dump, with the rows of each table sorted, and the positions of sequences apart. A restore
// skips the numbers that a node had reserved.
type dump struct {
	lines []string
	given map[string]int64 // the last number of each sequence that has given one
}

var setval = regexp.MustCompile(`^SELECT pg_catalog.setval\(('.*'), (-?\d+), (\w+)\);`)

func (c *cluster) dump(database string) dump {
	c.Helper()
	out, err := exec.CommandContext(c.Context(), "pg_dump", c.connectionString(database)).CombinedOutput()
	if err != nil {
		c.Fatalf("pg_dump of %s: %v: %s", database, err, out[max(0, len(out)-1000):])
	}
	d, rows := dump{given: map[string]int64{}}, 0
	for line := range strings.SplitSeq(string(out), "\n") {
		switch m := setval.FindStringSubmatch(line); {
		case m != nil:
			if line = "setval " + m[1]; m[3] == "true" {
				d.given[m[1]], _ = strconv.ParseInt(m[2], 10, 64)
			}
		case strings.HasPrefix(line, `\restrict`), strings.HasPrefix(line, `\unrestrict`): // these have a random key
			continue
		case strings.HasPrefix(line, "COPY "):
			rows = len(d.lines) + 1
		case line == `\.`:
			slices.Sort(d.lines[rows:])
		}
		d.lines = append(d.lines, line)
	}
	return d
}

// wantDump compares a restored database with its original, and drops it.
func (c *cluster) wantDump(kind, database string, want dump) {
	c.Helper()
	got, s := c.dump(database), c.connect(database)
	if !slices.Equal(got.lines, want.lines) {
		i := 0
		for i < min(len(got.lines), len(want.lines)) && got.lines[i] == want.lines[i] {
			i++
		}
		near := func(d dump) []string { return d.lines[max(0, i-2):min(len(d.lines), i+3)] }
		c.Errorf("%s, restored %s, differs:\n got %q\nwant %q", database, kind, near(got), near(want))
	}
	for name, last := range want.given { // negative sequences count down
		next, err := strconv.ParseInt(s.do("SELECT nextval("+name+")"), 10, 64)
		if err != nil || next == last || next < last != (last < 0) {
			c.Errorf("%s, restored %s: sequence %s gives %d after %d (%v)", database, kind, name, next, last, err)
		}
	}
	c.connect("system").do("DROP DATABASE " + database)
}

// Generated databases are dropped, and then restored whole, under another name, and to a time amid their migrations. One
// of each cluster is also restored to its last moment. pg_dump must print what it printed of the original.
func TestRestoredDatabasesEqualTheirDumps(t *testing.T) {
	t.Parallel()
	testscale.Require(t, testscale.CI)
	if _, err := exec.LookPath("pg_dump"); err != nil {
		t.Skip("requires pg_dump")
	}
	const perCluster = 5
	count := testscale.Count(2, 2, 200)
	if sizes.Current() != "" {
		count = 1
	}
	for first := 0; first < count; first += perCluster {
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			t.Parallel()
			restoreGenerated(startPostgres(t), first, min(count, first+perCluster))
		})
	}
}

func restoreGenerated(c *cluster, first, end int) {
	system, place := c.connect("system"), c.TempDir()
	var databases []*migrator
	for seed := first; seed < end; seed++ {
		name := fmt.Sprint("db", seed)
		system.do("CREATE DATABASE " + name)
		m := &migrator{session: c.connect(name), Rand: rand.New(rand.NewPCG(uint64(seed), 1))}
		enable := func() { m.do("ALTER DATABASE " + name + " SET point_in_time_recovery = on") }
		if databases = append(databases, m); seed%4 != 0 {
			enable()
		}
		m.begin()
		enable()
	}
	migrate := func(steps int) (dumps []dump) {
		for _, m := range databases {
			m.migrate(steps)
			dumps = append(dumps, c.dump(m.database))
		}
		return dumps
	}
	atBackup := migrate(15)
	c.mustCommand("backup", place)
	atTime, then := migrate(8), nowText()
	for _, m := range databases {
		m.migrate(4)
	}
	last, atEnd := databases[0].database, c.dump(databases[0].database)
	for _, m := range databases {
		system.do("DROP DATABASE " + m.database)
	}
	c.archive(Destination{destination.Folder(place)})

	c.mustCommand("restore", place)
	for i, m := range databases {
		c.wantDump("whole", m.database, atBackup[i])
	}
	c.mustCommand("restore", "--to", then, place)
	for i, m := range databases {
		c.wantDump("to a time", m.database, atTime[i])
		c.mustCommand("restore", "--as", m.database+"copy", place, m.database)
		c.wantDump("under another name", m.database+"copy", atBackup[i])
	}
	c.mustCommand("restore", "--to", "latest", "--as", last+"last", place, last)
	c.wantDump("to its last moment", last+"last", atEnd)
}
