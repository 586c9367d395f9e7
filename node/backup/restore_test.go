package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// cluster is one node in this process, and the commands that an operator runs against it.
type cluster struct {
	*testing.T
	node *node.Node
}

func startCluster(t *testing.T, settings ...func(*config.Config)) *cluster {
	c := config.Default()
	c.Listen, c.Data = loopback.Or(fmt.Sprintf("127.0.53.%d", 101+os.Getpid()%150)), "data"
	c.NativeTransportPort, c.HTTPPort, c.StoragePort, c.GossipPort = 0, 0, 0, 0
	must(t, c.Set("num_tokens", "4"))
	for _, set := range settings {
		set(c)
	}
	n, err := node.Start(t.Context(), node.Options{
		Config:   c,
		FS:       disk.Crashable(),
		Logger:   slog.New(slog.DiscardHandler),
		Progress: func(string) {},
		Fatal:    func(err error) { t.Error(err) },
	})
	must(t, err)
	t.Cleanup(func() { _ = n.Close(context.Background()) })
	return &cluster{t, n}
}

func (c *cluster) catalog() *schema.Catalog { return c.node.MetadataState().Catalog }

func (c *cluster) query(text string) (*query.Result, error) {
	params := query.Params{Level: consistency.Quorum, PageSize: 5000, Timestamp: query.NoTimestamp}
	var rows []byte
	for count := 0; ; {
		page, err := c.node.Engine().Query(c.Context(), &query.Session{Internal: true}, text, &params)
		if err != nil {
			return nil, err
		}
		rows, count = append(rows, page.Rows...), count+page.RowCount
		if params.PageState = page.PageState; page.PageState == nil {
			all := *page
			all.Rows, all.RowCount = rows, count
			return &all, nil
		}
	}
}

func (c *cluster) exec(statements ...string) {
	c.Helper()
	for _, text := range statements {
		if _, err := c.query(text); err != nil {
			c.Fatalf("%s: %v", text, err)
		}
	}
}

// RunCommand runs a command line. command_test.go sets it: node/cli imports this package, so only an external test can
// import node/cli.
var RunCommand func(ctx context.Context, out io.Writer, args []string) error

func (c *cluster) command(args ...string) (s Summary, err error) {
	var out bytes.Buffer
	flags := []string{args[0], "--json", "--host", c.node.Endpoints().HTTP}
	if args[0] == "verify" {
		flags = []string{"backup", "verify", "--json"}
	}
	if err = RunCommand(c.Context(), &out, slices.Concat([]string{"nodedb"}, flags, args[1:])); err != nil && out.Len() == 0 {
		return s, err
	}
	must(c.T, json.Unmarshal(out.Bytes(), &s))
	return s, err
}

func (c *cluster) mustCommand(args ...string) Summary {
	c.Helper()
	s, err := c.command(args...)
	must(c.T, err)
	return s
}

// values lists all values of a table that are not null, each behind the names of its column and fields.
func (c *cluster) values(table string) (list []string) {
	c.Helper()
	result, err := c.query("SELECT JSON * FROM " + table)
	must(c.T, err)
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case nil:
		case map[string]any:
			for name, inner := range value {
				walk(path+" "+name, inner)
			}
		case []any:
			for _, inner := range value {
				walk(path, inner)
			}
		default:
			list = append(list, fmt.Sprintf("%s =%q", path, fmt.Sprint(value)))
		}
	}
	texts := eval.Decode(result.Rows, result.RowCount, []*types.Type{types.VarcharType})[0]
	for i := range result.RowCount {
		var value any
		must(c.T, json.Unmarshal([]byte(texts.Text(i)), &value))
		walk("", value)
	}
	slices.Sort(list)
	return list
}

// change runs some steps of a history, and returns the statements that succeeded.
func (c *cluster) change(h *history, steps int, withRows bool) (done []string) {
	for range steps {
		statements := h.next(c.catalog())
		for _, statement := range statements {
			if _, err := c.query(statement); err == nil {
				done = append(done, statement)
				c.Log(statement)
			}
		}
		for _, t := range tablesOf(c.catalog().Keyspaces[h.keyspace]) {
			if withRows && h.IntN(4) == 0 {
				c.exec(h.insert(t))
			}
		}
	}
	return done
}

// renamed applies the renames of a script to the values of a table, as long as their table or type lasted.
func renamed(values []string, table string, script []string) (list []string) {
	for _, value := range values {
		path, text, _ := strings.Cut(value, " =")
		names := strings.Fields(path)
		for _, statement := range script {
			subject, pairs, _ := strings.Cut(strings.TrimPrefix(statement, "ALTER "), " RENAME ")
			dropped := slices.Contains(script, "DROP "+subject)
			if pairs == "" || dropped || strings.HasPrefix(subject, "TABLE") && subject != "TABLE "+table {
				continue
			}
			old := slices.Clone(names)
			for pair := range strings.SplitSeq(pairs, " AND ") {
				from, to, _ := strings.Cut(pair, " TO ")
				for i := range old {
					if old[i] == from {
						names[i] = to
					}
				}
			}
		}
		list = append(list, " "+strings.Join(names, " ")+" ="+text)
	}
	slices.Sort(list)
	return list
}

// Whatever the schema goes through before and after a backup, the backup verifies, and a restore into the same keyspace gives
// each value back under its column's and field's names, or is refused without a change. Then a new keyspace takes it.
func TestRestoreAfterAnySchemaHistory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startCluster(t).node
	for seed := range testscale.Count[uint64](30, 30, 3000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c, h := &cluster{t, n}, &history{Rand: rand.New(rand.NewPCG(seed, 1)), keyspace: "ks"}
			defer c.exec("DROP KEYSPACE IF EXISTS ks", "DROP KEYSPACE IF EXISTS other")
			begin := append(h.begin(), "CREATE TABLE ks.steady (k int PRIMARY KEY)")
			t.Log(strings.Join(begin, "\n"))
			c.exec(begin...)
			c.change(h, 20, true)
			from := c.catalog().Keyspaces["ks"].Tables.Get("t")
			if from == nil {
				return
			}
			c.exec(h.insert(from))
			want, place := c.values("ks.t"), t.TempDir()
			c.mustCommand("backup", place)
			c.mustCommand("verify", place)
			t.Log("the backup is taken")
			c.exec("TRUNCATE ks.t")
			script := c.change(h, 1+h.IntN(12), false)

			epoch, into := c.catalog().Epoch, h.pick("ks.t", "ks.t", "ks.copy")
			s, err := c.command("restore", "--merge", "--as", into, place, "ks.t")
			switch {
			case err == nil && into == "ks.t":
				want = renamed(want, into, script)
			case err == nil:
				want = renamed(want, "", script)
			case !mayRefuse(script, into, err) || !strings.Contains(err.Error(), "Nothing was written") || c.catalog().Epoch != epoch:
				t.Fatal(err)
			default:
				t.Log("refused:", err)
				s, into = c.mustCommand("restore", "--as", "other", place), "other.t"
			}
			if got := c.values(into); !slices.Equal(got, want) {
				t.Errorf("%s has\n%q\nwant\n%q", into, got, want)
			}
			if s.RowCounts == nil || s.Written == 0 || s.Hidden != 0 {
				t.Errorf("counted %+v: %q", s.RowCounts, s.Notes)
			}
		})
	}
}

// mayRefuse reports whether a restore has a reason to be refused: a table or column was dropped, or a new table is needed
// and ALTER TYPE has made the type one that no new table can have.
func mayRefuse(script []string, into string, err error) bool {
	if into != "ks.t" && regexp.MustCompile("duration type is not supported|nested non-frozen").MatchString(err.Error()) {
		return true
	}
	return slices.ContainsFunc(script, regexp.MustCompile(`^DROP TABLE|^ALTER TABLE \S+ DROP`).MatchString)
}

func TestRestoreCountsHiddenRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, place := startCluster(t), t.TempDir()
	long := strings.Repeat("v", 100)
	c.exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (p int, c text, s int STATIC, v text, w int, m set<int>, PRIMARY KEY (p, c))",
		"CREATE TABLE ks.n (p int PRIMARY KEY, n counter)")
	for p := range 40 {
		c.exec(fmt.Sprintf("UPDATE ks.n SET n = n + 1 WHERE p = %d", p), fmt.Sprintf("INSERT INTO ks.t (p, c, v, m) VALUES (%d, 'a', '%s', {1})", p, long))
	}
	wide := strings.Repeat("c", 2000) // partition 100 takes several pages
	for i := range 400 {
		c.exec(fmt.Sprintf("INSERT INTO ks.t (p, c, s) VALUES (100, '%03d%s', 1)", i, wide))
	}
	c.exec("DELETE FROM ks.t WHERE p = 39")
	c.mustCommand("backup", place)

	c.exec("DELETE FROM ks.t WHERE p = 1", "DELETE m[1] FROM ks.t WHERE p = 2 AND c = 'a'",
		"UPDATE ks.t SET v = '"+long+"!' WHERE p = 3 AND c = 'a'", "UPDATE ks.t SET s = 2 WHERE p = 100",
		"DELETE FROM ks.t WHERE p = 100 AND c > '100' AND c < '300'", "DELETE FROM ks.n WHERE p = 1",
		// These hide nothing.
		"UPDATE ks.t SET v = '"+long+"', w = 1, m = m + {0} WHERE p = 4 AND c = 'a'", "UPDATE ks.n SET n = n + 1 WHERE p = 2")
	for i := range 300 {
		c.exec(fmt.Sprintf("INSERT INTO ks.t (p, c) VALUES (%d, 'new%d')", i%3*50, i), fmt.Sprintf("UPDATE ks.n SET n = n + 1 WHERE p = %d", 100+i))
	}
	s := c.mustCommand("restore", "--merge", place)
	if s.Counts["ks.t"] != (RowCounts{440, 204}) || s.Counts["ks.n"] != (RowCounts{40, 1}) || *s.RowCounts != (RowCounts{480, 205}) {
		t.Fatalf("counted %+v: %q", s.Counts, s.Notes)
	}
	if advice := "nodedb restore " + place + " --host " + c.node.Endpoints().HTTP + " ks.t --id " + s.ID + " --as ks.t_restored"; !strings.HasSuffix(s.Notes[1], advice) {
		t.Errorf("the notes are %q", s.Notes)
	}
	if s := c.mustCommand("restore", "--as", "ks.t_restored", place, "ks.t"); *s.RowCounts != (RowCounts{440, 0}) || s.Notes != nil {
		t.Errorf("beside the table: %+v: %q", s.RowCounts, s.Notes)
	}
}

// A table without a live row is not empty: its tombstones hide rows.
func TestTombstonesAloneHideRows(t *testing.T) {
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (p int, c int, PRIMARY KEY (p, c))", "INSERT INTO ks.t (p, c) VALUES (1, 1)")
	c.mustCommand("backup", place)
	for _, where := range []string{"p = 1", "p = 1 AND c = 1", "p = 1 AND c > 0"} {
		c.exec("TRUNCATE ks.t", "DELETE FROM ks.t WHERE "+where)
		if s := c.mustCommand("restore", "--merge", place); *s.RowCounts != (RowCounts{1, 1}) {
			t.Errorf("after a delete of %s: %+v", where, s.RowCounts)
		}
	}
}

func TestRestoreAroundADropWithATimestamp(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, before, dropped, added := startCluster(t), t.TempDir(), t.TempDir(), t.TempDir()
	c.exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (p int PRIMARY KEY, w int)",
		"INSERT INTO ks.t (p, w) VALUES (1, 1) USING TIMESTAMP 1000", "INSERT INTO ks.t (p, w) VALUES (2, 2) USING TIMESTAMP 3000")
	c.mustCommand("backup", before)
	c.exec("ALTER TABLE ks.t DROP w USING TIMESTAMP 2000")
	c.mustCommand("backup", dropped)
	c.exec("ALTER TABLE ks.t ADD w int")
	c.mustCommand("backup", added)

	if s := c.mustCommand("restore", "--as", "ks.d", dropped, "ks.t"); len(s.Notes) != 1 || !strings.Contains(s.Notes[0], "not restored") {
		t.Errorf("the kept values are left out with the notes %q", s.Notes)
	}
	if s := c.mustCommand("restore", "--as", "ks.a", added, "ks.t"); s.Notes != nil {
		t.Errorf("the notes are %q", s.Notes)
	}
	for w, want := range []int{0, 0, 1} {
		if res, err := c.query(fmt.Sprintf("SELECT p FROM ks.a WHERE w = %d ALLOW FILTERING", w)); err != nil || int(res.RowCount) != want {
			t.Errorf("restored rows with w = %d: %+v, %v", w, res, err)
		}
	}
	for _, table := range []string{"full", "empty"} {
		if s := c.mustCommand("restore", "--merge", before); *s.RowCounts != (RowCounts{2, 1}) {
			t.Errorf("into the %s table: %+v", table, s.RowCounts)
		}
		c.exec("TRUNCATE ks.t")
	}
}

// What holds no rows of its own is no reason to refuse a restore.
func TestRestoreReportsWhatItLeavesOut(t *testing.T) {
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TABLE ks.t (k int PRIMARY KEY, v int, x int)", "CREATE INDEX i ON ks.t (v)",
		"CREATE VIEW ks.reads_x AS SELECT x FROM ks.t", "ALTER TABLE ks.t DROP x",
		"CREATE MATERIALIZED VIEW ks.m AS SELECT * FROM ks.t WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)",
		"INSERT INTO ks.t (k, v) VALUES (1, 1)")
	c.mustCommand("backup", place)
	if notes := c.mustCommand("verify", place).Notes; len(notes) != 1 || !strings.Contains(notes[0], "VIEW ks.reads_x") {
		t.Errorf("verify noted %q", notes)
	}
	c.exec("DROP VIEW ks.reads_x", "DROP MATERIALIZED VIEW ks.m", "DROP TABLE ks.t",
		"CREATE TABLE ks.m (k int PRIMARY KEY, v int)", "CREATE INDEX i ON ks.m (v)")
	s, err := c.command("restore", place)
	wantError(t, err, "the restore is incomplete", "index ks.i", "materialized view ks.m")
	if len(s.Missing) != 2 { // the SQL view did not work in the backup either
		t.Errorf("missing: %q", s.Missing)
	}
	for _, statement := range []string{"CREATE INDEX i ", "CREATE MATERIALIZED VIEW ks.m ", "CREATE VIEW ks.reads_x "} {
		if !strings.Contains(strings.Join(s.Notes, "\n"), statement) {
			t.Errorf("%s is not in the notes %q", statement, s.Notes)
		}
	}
	if got := c.values("ks.t"); len(got) != 2 {
		t.Errorf("restored %q", got)
	}
}

// A row counts once however many replicas have it, and not at all if one of them knows that it was deleted. Three tables
// stand for replicas that each got some of the writes, and a fourth gets all of them.
func TestRowsOfReplicasAreMergedBeforeTheyCount(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c, place := startCluster(t), t.TempDir()
	c.exec("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	for _, name := range []string{"merged", "r0", "r1", "r2"} {
		c.exec("CREATE TABLE ks." + name + " (p int, c text, s int STATIC, PRIMARY KEY (p, c))")
	}
	random, wide := rand.New(rand.NewPCG(1, 1)), strings.Repeat("c", 8000) // a partition takes several pages
	for i := range 500 {
		p, at := random.IntN(4)*random.IntN(3), random.IntN(200)
		write := fmt.Sprintf("INSERT INTO $t (p, c, s) VALUES (%d, '%03d%s', 1) USING TIMESTAMP %d", p, at, wide, random.IntN(1000))
		if i%20 == 0 {
			where := []string{"", fmt.Sprintf("AND c = '%03d%s'", at, wide), fmt.Sprintf("AND c > '%03d' AND c < '%03d'", at, at+20)}
			write = fmt.Sprintf("DELETE FROM $t USING TIMESTAMP %d WHERE p = %d %s", random.IntN(400), p, where[random.IntN(3)])
		}
		for _, name := range []string{"merged", fmt.Sprint("r", random.IntN(3)), fmt.Sprint("r", random.IntN(3))} {
			c.exec(strings.Replace(write, "$t", "ks."+name, 1))
		}
	}
	c.mustCommand("backup", place)
	want := int64(0)
	for _, value := range c.values("ks.merged") {
		if strings.HasPrefix(value, " c ") {
			want++
		}
	}
	statics, err := c.query("SELECT DISTINCT p, s FROM ks.merged")
	must(t, err)
	want += int64(statics.RowCount)

	var r reading
	_, err = r.open(t.Context(), destination.Folder(place), ReadOptions{})
	must(t, err)
	tables := tablesOf(r.state.Catalog.Keyspaces["ks"])
	for _, replicas := range [][]*schema.Table{tables[:1], tables[1:]} {
		counter, parts, seed := newRowCounter(t.TempDir()), make([]part, len(replicas)), maphash.MakeSeed()
		defer counter.close()
		r.tables = replicas
		r.each = func(from source, page []byte) error {
			replica := source{tables[0], from.span, &parts[slices.Index(replicas, from.table)], len(replicas) > 1}
			counter.add(replica, page, pageDigest{maphash.Bytes(seed, page)}, false)
			return row.CheckPage(page)
		}
		must(t, r.run(t.Context()))
		if counts, err := counter.count(t.Context(), remote.Node{}, tables[0], &target{}); err != nil || counts.Written != want {
			t.Errorf("%d replicas: counted %+v, %v; want %d rows", len(replicas), counts, err, want)
		}
		if len(replicas) == 1 && counter.size > 0 {
			t.Errorf("counting one replica for a new table took %d bytes of scratch space", counter.size)
		}
	}
}
