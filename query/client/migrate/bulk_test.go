package migrate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

const bulkSchema = `CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
	CREATE TABLE ks.t (k int, c int, s int static, a int %s, b text, m set<int>, PRIMARY KEY (k, c))
	WITH default_time_to_live = 90000;`

// mixedSource returns a node with 2,000 rows, of which one in ten is more than an INSERT of plain values.
func mixedSource(t *testing.T) *nodetest.Cluster {
	db := nodetest.Start(t)
	db.Exec(fmt.Sprintf(bulkSchema, ""))
	forms := []string{
		"INSERT INTO ks.t (k, c, a) VALUES (%d, %d, %d) USING TIMESTAMP %d AND TTL 0",
		"INSERT INTO ks.t (k, c, a) VALUES (%d, %d, %d) USING TIMESTAMP %d AND TTL 80000",
		"INSERT INTO ks.t (k, c, a, s) VALUES (%d, %d, %d, 7) USING TIMESTAMP %d AND TTL 0",
		"INSERT INTO ks.t (k, c, a, m) VALUES (%d, %d, %d, {1, 2}) USING TIMESTAMP %d AND TTL 0",
		"UPDATE ks.t USING TIMESTAMP %[4]d AND TTL 0 SET a = %[3]d WHERE k = %[1]d AND c = %[2]d",
		"INSERT INTO ks.t (k, c, a, b) VALUES (%d, %d, %d, 'x') USING TIMESTAMP %d AND TTL 0",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for part := range 40 {
		var batch []string
		for i := 50 * part; i < 50*(part+1); i++ {
			batch = append(batch, fmt.Sprintf(forms[min(random.IntN(50), len(forms)-1)], i/3, i%3, i, 1000+i))
		}
		db.Exec("BEGIN UNLOGGED BATCH " + strings.Join(batch, "; ") + " APPLY BATCH")
	}
	return db
}

// dump returns the rows of a query as they are at a second.
func dump(t *testing.T, db *nodetest.Cluster, query string, now int64) (rows []string) {
	t.Helper()
	s, err := session.Open(t.Context(), session.Options{Hosts: db.Hosts(), Consistency: localQuorum})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	res, err := s.Page(t.Context(), &session.Statement{CQL: query}, wire.Params{HasNow: true, NowInSeconds: int32(now)})
	if err != nil {
		t.Fatal(err)
	}
	for res.Next() {
		rows = append(rows, fmt.Sprintf("%#v", res.Row()))
	}
	return rows
}

func importInto(t *testing.T, from *nodetest.Cluster, constraint string) (*nodetest.Cluster, Summary) {
	t.Helper()
	to := nodetest.Start(t)
	to.Exec(fmt.Sprintf(bulkSchema, constraint))
	sum, err := Run(t.Context(), Options{From: session.Options{Hosts: from.Hosts()}, To: session.Options{Hosts: to.Hosts()}})
	if err != nil {
		t.Fatal(err)
	}
	return to, sum
}

func TestImportIsTheSameWithoutRepeatedInserts(t *testing.T) {
	defer fault.RepeatedInserts.Reset()
	const all = "SELECT k, c, s, writetime(s), a, writetime(a), ttl(a), b, writetime(b), ttl(b), m, writetime(m), " +
		"row_writetime(k), row_ttl(k) FROM ks.t"
	from := mixedSource(t)
	for _, on := range []bool{false, true} {
		fault.RepeatedInserts.Switch(on)
		to, _ := importInto(t, from, "")
		now := time.Now().Unix()
		if want := dump(t, from, all, now); len(want) != 2000 || !slices.Equal(dump(t, to, all, now), want) {
			t.Errorf("with the shortcut %v: the tables differ", on)
		}
	}
}

func TestWriteTimesAreTheSameWithoutRowLayouts(t *testing.T) {
	defer fault.RowLayouts.Reset()
	db, now := mixedSource(t), time.Now().Unix()
	db.Exec("SET language = 'sql'; CREATE SCHEMA s; CREATE TABLE s.altered (k int PRIMARY KEY, a int, b int)")
	for k := range 20 {
		db.Exec(fmt.Sprintf("INSERT INTO s.altered (k, a, b) VALUES (%d, 1, 2)", k))
	}
	for _, step := range []struct{ change, query string }{
		{"", "SELECT a, writetime(a), ttl(a), writetime(b), ttl(b), row_writetime(k), row_ttl(k) FROM ks.t"},
		{"", "SELECT writetime(s) FROM ks.t"},
		{"", "SELECT writetime(m) FROM ks.t"},
		{"SET language = 'sql'; ALTER TABLE s.altered ADD COLUMN d int DEFAULT 5", "SELECT writetime(d) FROM s.altered"},
		{"ALTER TABLE s.altered DROP b; ALTER TABLE s.altered ADD b int", "SELECT writetime(b) FROM s.altered"},
	} {
		if step.change != "" {
			db.Exec(step.change)
		}
		fault.RowLayouts.Switch(false)
		want := dump(t, db, step.query, now)
		fault.RowLayouts.Switch(true)
		if !slices.Equal(dump(t, db, step.query, now), want) {
			t.Errorf("%s: the answers differ", step.query)
		}
	}
}

func TestRefusedRowsOfABatchAreReportedOneByOne(t *testing.T) {
	to, sum := importInto(t, mixedSource(t), "CHECK a != 4 AND a != 5 AND a != 1000")
	var names []string
	for _, r := range sum.Rejections {
		names = append(names, r.Row)
	}
	slices.Sort(names)
	if want := []string{"k = 1, c = 1", "k = 1, c = 2", "k = 333, c = 1"}; !slices.Equal(names, want) {
		t.Errorf("the rejected rows are %q, want %q", names, want)
	}
	if rows := dump(t, to, "SELECT a FROM ks.t", time.Now().Unix()); len(rows) != 1997 {
		t.Errorf("%d rows were written", len(rows))
	}
}
