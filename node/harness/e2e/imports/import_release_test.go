package imports

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

// releaseShortTTL is in seconds. It must outlast an import, a verification and a comparison.
const releaseShortTTL = 40

// releaseColumns have a type, a value, and the value after an update. Those of importValues are added.
var releaseColumns = map[string][3]string{
	"list1":        {"list<int>", "[3, 1, 2]", "[3, 7]"},
	"set1":         {"set<text>", "{'b', 'a'}", "{'a', 'c'}"},
	"map1":         {"map<text, double>", "{'x': 1.5, 'a': 2.5}", "{'x': 0.5}"},
	"nested":       {"map<int, frozen<set<int>>>", "{1: {2, 3}}", "{1: {2}}"},
	"place1":       {"place", "{street: 'York', zip: 7}", "{street: 'Bath'}"},
	"frozen_list":  {"frozen<list<int>>", "[3, 4]", "[1]"},
	"frozen_set":   {"frozen<set<text>>", "{'z'}", "{}"},
	"frozen_map":   {"frozen<map<int, text>>", "{2: 'b'}", "{1: 'a'}"},
	"frozen_place": {"frozen<place>", "{street: 'York', zip: 7}", "{zip: 1}"},
	"tuple1":       {"tuple<int, text>", "(2, 'a')", "(1, null)"},
	"vector1":      {"vector<float, 3>", "[1, 2, 3]", "[0, 0, 1]"},
	"static_int":   {"int static", "2", "1"},
	"static_set":   {"set<int> static", "{1, 2}", "{2, 3}"},
	"static_list":  {"frozen<list<int>> static", "[2]", "[1]"},
}

// releaseTables are the tables beside releases.every, with their rows.
var releaseTables = []string{
	"CREATE TABLE releases.hits (k int, c int, n counter, s counter static, PRIMARY KEY (k, c))",
	"UPDATE releases.hits SET n = n + 3, s = s - 1 WHERE k = 1 AND c = 1",
	"CREATE TABLE releases.keys (k int, c text, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC)",
	"INSERT INTO releases.keys (k, c) VALUES (1, 'a')",
	"INSERT INTO releases.keys (k, c) VALUES (1, '')",
	"CREATE TABLE releases.sessions (k int PRIMARY KEY, v int, tags set<int>) WITH default_time_to_live = 9000",
	"INSERT INTO releases.sessions (k, v, tags) VALUES (1, 1, {1})",
	"UPDATE releases.sessions USING TTL 0 SET tags = {2} WHERE k = 2",
	"CREATE TABLE releases.compact_static (k int PRIMARY KEY, a text, b int) WITH COMPACT STORAGE",
	"INSERT INTO releases.compact_static (k, a, b) VALUES (1, 'a', 1)",
	"INSERT INTO releases.compact_static (k, b) VALUES (2, 2) USING TTL 9000",
	"CREATE TABLE releases.compact_dense (k int, c int, d int, v text, PRIMARY KEY (k, c, d)) WITH COMPACT STORAGE " +
		"AND CLUSTERING ORDER BY (c ASC, d DESC)",
	"INSERT INTO releases.compact_dense (k, c, d, v) VALUES (1, 1, 1, 'a') USING TTL 9000",
	"CREATE TABLE releases.compact_keys (k int, c int, PRIMARY KEY (k, c)) WITH COMPACT STORAGE",
	"INSERT INTO releases.compact_keys (k, c) VALUES (1, 1)",
	"CREATE TABLE releases.compact_hits (k int PRIMARY KEY, n counter) WITH COMPACT STORAGE",
	"UPDATE releases.compact_hits SET n = n + 5 WHERE k = 1",
}

// releaseImport is an import of the keyspace releases from a real Cassandra.
type releaseImport struct {
	*testing.T
	from, to *session.Session
	args     []string
	columns  map[string][3]string // of releases.every
	hidden   []string             // the columns that the import has reported
}

// TestImportFromRelease imports every type from the Cassandra at -import-source, which must accept the login
// cassandra. Each cell's value is equal afterwards. So are its write time and TTL, or else its column is reported, and
// the cell does not expire. The comparison uses plain queries.
func TestImportFromRelease(t *testing.T) {
	if *importSource == "" {
		t.Skip("run it with -import-source ADDRESS")
	}
	r := startReleaseImport(t)
	r.createEvery()
	r.exec(releaseTables...)
	r.exec("CREATE ROLE release_readers", "CREATE ROLE release_app WITH LOGIN = true AND PASSWORD = 'secret'",
		"GRANT SELECT ON releases.every TO release_readers", "GRANT MODIFY ON KEYSPACE releases TO release_app",
		"GRANT release_readers TO release_app")
	r.hidden = texts(r.run(0, "--check", "--roles")["hidden_columns"])
	t.Logf("write times and TTLs are hidden, and reported, for %q", r.hidden)
	notes := fmt.Sprint(r.run(0, "--schema-only", "--roles")["notes"])
	if got := strings.Count(notes, "skipped COMPACT STORAGE"); got != 4 {
		t.Errorf("%d of 4 compact tables are reported", got)
	}
	r.compareRoles()

	short := fmt.Sprint("USING TTL ", releaseShortTTL)
	for k, using := range [][2]string{{"", ""}, {"USING TTL 9000", ""}, {"", short}, {short, ""}, {short, short}} {
		r.setEvery(k, using[0], 1)
		r.exec(fmt.Sprintf("UPDATE releases.every %s SET code = 1 WHERE k = %d AND c = 0", using[1], k))
	}
	expired := time.Now().Add((releaseShortTTL + 1) * time.Second)
	r.setEvery(5, "", 1)
	for _, flags := range [][]string{nil, {"--verify"}} {
		if got := texts(r.run(0, flags...)["hidden_columns"]); !slices.Equal(got, r.hidden) {
			t.Errorf("import %s reports the columns %q, and --check %q", flags, got, r.hidden)
		}
	}
	r.compare(false)

	e2e.Pass(time.Until(expired))
	e2e.Eventually(t, func() string { // Without protocol 5, a copy may expire some seconds later.
		return e2e.Not(len(r.rows(r.to, "SELECT k FROM releases.every WHERE code = 1 ALLOW FILTERING")) == 3 &&
			r.rows(r.to, "SELECT int1 FROM releases.every WHERE k = 3")[0][0] == nil, "the short TTLs in nodedb")
	})
	r.compare(true)

	for _, value := range []int{2, 1} { // Only hidden columns change in row 5, so no other cell shows that.
		r.setEvery(0, "", value)
		for name, c := range r.columns {
			if slices.Contains(r.hidden, "releases.every."+name) {
				r.set(5, "", name, c[value])
			}
		}
		r.run(0)
		r.compare(false)
	}
	r.run(0, "--verify")
	r.decideHiddenTTL()
	r.rejectShortRows()
}

func startReleaseImport(t *testing.T) *releaseImport {
	t.Helper()
	target := e2e.StartCluster(t, 1).Nodes[0]
	r := &releaseImport{T: t, to: corpusSession(t, target.CQL())}
	e2e.Eventually(t, func() string { // Cassandra creates its superuser some seconds after it starts.
		var err error
		r.from, err = session.Open(t.Context(), session.Options{Hosts: []string{*importSource}, Consistency: 1,
			Connect: wire.ClientOptions{Stranger: true, User: "cassandra", Password: "cassandra"}})
		return e2e.Not(err == nil, fmt.Sprint("a login: ", err))
	})
	t.Cleanup(r.from.Close)
	t.Logf("Cassandra %s", r.rows(r.from, "SELECT release_version FROM system.local")[0][0])
	r.args = []string{*importSource, e2e.CQLHost(target), "--source-user", "cassandra", "--source-password", "cassandra"}
	if _, port, err := net.SplitHostPort(e2e.HTTPHost(target)); err == nil {
		r.args = append(r.args, "--http-port", port)
	}
	e2e.Eventually(t, func() string { // After a restart, it accepts logins before it can manage roles.
		_, err := r.from.Exec(t.Context(), "DROP ROLE IF EXISTS release_app")
		return e2e.Not(err == nil, fmt.Sprint("the role manager: ", err))
	})
	r.exec("DROP KEYSPACE IF EXISTS releases", "DROP ROLE IF EXISTS release_readers",
		"CREATE KEYSPACE releases WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		"CREATE TYPE releases.place (street text, zip int)")
	return r
}

func (r *releaseImport) exec(statements ...string) {
	r.Helper()
	for _, cql := range statements {
		if _, err := r.from.Exec(r.Context(), cql); err != nil {
			r.Fatalf("%s: %v", cql, err)
		}
	}
}

func (r *releaseImport) rows(s *session.Session, cql string) [][][]byte {
	r.Helper()
	rows, err := s.Rows(r.Context(), cql)
	if err != nil {
		r.Fatal(err)
	}
	return rows
}

func (r *releaseImport) run(status int, flags ...string) map[string]any {
	r.Helper()
	if !slices.Contains(flags, "--only") {
		flags = append(flags, "--only", "releases")
	}
	summary, got := importRun(r.T, nil, slices.Concat(r.args, flags)...)
	if got != status {
		r.Fatalf("import %s: status %d, want %d: %v", flags, got, status, summary)
	}
	return summary
}

func texts(list any) (all []string) {
	elements, _ := list.([]any)
	for _, e := range elements {
		all = append(all, fmt.Sprint(e))
	}
	return all
}

// createEvery creates a table with a column of each type that the source has.
func (r *releaseImport) createEvery() {
	r.columns = maps.Clone(releaseColumns)
	for _, scalar := range strings.Fields("ascii bigint blob boolean date decimal double duration float inet int " +
		"smallint text time timestamp timeuuid tinyint uuid varint") {
		values := importValues[scalar+"1"]
		r.columns[scalar+"1"] = [3]string{scalar, values[0], values[len(values)-1]}
	}
	if _, err := r.from.Exec(r.Context(), "CREATE TYPE releases.probe (v vector<float, 3>)"); err != nil {
		r.Log("the source has no vectors:", err)
		delete(r.columns, "vector1")
	}
	definitions := ""
	for name, c := range r.columns {
		definitions += name + " " + c[0] + ", "
	}
	r.exec("CREATE TABLE releases.every (k int, c int, code int, " + definitions + "PRIMARY KEY (k, c))")
}

// setEvery writes a row, with another timestamp for each column.
func (r *releaseImport) setEvery(k int, using string, value int) {
	for _, name := range slices.Sorted(maps.Keys(r.columns)) {
		r.set(k, using, name, r.columns[name][value])
	}
}

func (r *releaseImport) set(k int, using, column, value string) {
	cql := fmt.Sprintf("UPDATE releases.every %s SET %s = %s WHERE k = %d", using, column, value, k)
	if !strings.HasPrefix(column, "static") {
		cql += " AND c = 0"
	}
	r.exec(cql)
}

func (r *releaseImport) compareRoles() {
	for _, cql := range []string{
		"SELECT salted_hash, can_login, is_superuser, member_of FROM system_auth.roles WHERE role = 'release_app'",
		"SELECT resource, permissions FROM system_auth.role_permissions WHERE role = 'release_app'",
		"SELECT resource, permissions FROM system_auth.role_permissions WHERE role = 'release_readers'",
	} {
		want, got := fmt.Sprintf("%q", r.rows(r.from, cql)), fmt.Sprintf("%q", r.rows(r.to, cql))
		if got != want || want == "[]" {
			r.Errorf("%s: %s, and in the source %s", cql, got, want)
		}
	}
}

// releaseCell is a column's value in one row, with the write times and expiry times of its elements.
type releaseCell struct {
	value       string
	times, ends []int64
}

// read returns the values of a column by primary key.
func (r *releaseImport) read(s *session.Session, t *cells.Table, c cells.Column, timed bool) map[string]releaseCell {
	selectors := []string{c.Name}
	if timed {
		selectors = append(selectors, "writetime("+c.Name+")", "ttl("+c.Name+")")
	}
	key := len(selectors)
	for _, k := range t.Key(c.Kind != cells.Static) {
		selectors = append(selectors, k.Name)
	}
	all, many, now := map[string]releaseCell{}, c.Type.IsMultiCell(), time.Now().Unix()
	for _, row := range r.rows(s, "SELECT "+strings.Join(selectors, ", ")+" FROM "+t.String()) {
		if row[0] == nil {
			continue
		}
		cell := releaseCell{value: string(c.Type.AppendLiteral(nil, row[0]))}
		if timed {
			cell.times, cell.ends = cells.Times(nil, many, row[1]), cells.Times(nil, many, cells.Ends(many, row[2], now))
			cell.ends = slices.DeleteFunc(cell.ends, func(end int64) bool { return end == 0 })
		}
		all[fmt.Sprintf("%x", row[key:])] = cell
	}
	return all
}

// compare compares all cells. expired allows hidden columns, and the keys of their rows, to outlive the source's.
func (r *releaseImport) compare(expired bool) {
	r.Helper()
	tables, err := cells.Tables(r.Context(), r.from, "releases", "")
	if err != nil {
		r.Fatal(err)
	}
	const slack = 5 // seconds
	near := func(a, b int64) bool { return max(a-b, b-a) <= slack }
	compared := 0
	for _, t := range tables {
		for _, c := range t.Columns {
			name := t.String() + "." + c.Name
			hidden, timed := slices.Contains(r.hidden, name), c.Kind >= cells.Static && !t.Counter
			if hidden && len(c.Type.Elems) == 0 {
				r.Errorf("%s is reported, but every release shows the times of a %s", name, c.Type)
			}
			want, got := r.read(r.from, t, c, timed && !hidden), r.read(r.to, t, c, timed)
			mayOutlive := expired && (hidden || t.Name == "every" && c.Kind < cells.Static)
			if len(want) == 0 || len(got) != len(want) && !mayOutlive {
				r.Errorf("%s has %d values, and %d in the source", name, len(got), len(want))
			}
			for key, w := range want {
				g := got[key]
				equal := slices.Equal(g.times, w.times) && slices.EqualFunc(g.ends, w.ends, near)
				if hidden {
					equal = len(g.ends) == 0 && len(g.times) > 0 && g.times[0] > 0
				}
				if compared++; g.value != w.value || !equal {
					r.Errorf("%s, row %s: %v, and in the source %v", name, key, g, w)
				}
			}
		}
	}
	r.Logf("%d values compared", compared)
}

// decideHiddenTTL imports a table that has a default TTL, and only a collection.
func (r *releaseImport) decideHiddenTTL() {
	r.exec("CREATE TABLE releases.visits (k int PRIMARY KEY, pages list<int>) WITH default_time_to_live = 9000",
		"INSERT INTO releases.visits (k, pages) VALUES (1, [1])")
	if len(r.hidden) > 0 {
		e2e.Operate(r, 1, "--hidden-ttl is required", append([]string{"import", "--only", "releases"}, r.args...)...)
	}
	flags := []string{"--only", "releases.visits", "--hidden-ttl", "row"}
	r.run(0, flags...)
	r.run(0, append(flags, "--verify")...)
	ttls := r.rows(r.to, "SELECT ttl(pages) FROM releases.visits")[0][0]
	if left := cells.Times(nil, true, cells.Ends(true, ttls, 0)); len(left) != 1 || left[0] < 8900 {
		r.Errorf("with --hidden-ttl row, the list expires in %v s", left)
	}
}

// rejectShortRows imports a compact table with a row that has only a prefix of its clustering key.
func (r *releaseImport) rejectShortRows() {
	r.exec("INSERT INTO releases.compact_dense (k, c, v) VALUES (1, 1, 'short')",
		"INSERT INTO releases.compact_dense (k, c, d, v) VALUES (1, 2, 2, 'b')")
	only := []string{"--only", "releases.compact_dense"}
	if summary := r.run(2, only...); summary["rejected"] != 1.0 || summary["written"] != 1.0 {
		r.Errorf("want one row rejected and one written: %v", summary)
	}
	if summary := r.run(3, append(only, "--verify", "--write-delay=0")...); summary["different"] != 1.0 {
		r.Errorf("want one row that differs: %v", summary)
	}
}
