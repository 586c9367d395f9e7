package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
)

// oldGocql runs a prepared statement as gocql 1.x does: it decodes rows by the columns of its last PREPARE.
type oldGocql struct {
	t        *testing.T
	client   *wire.Client
	text     string
	prepared *wire.Prepared
}

func prepareAsOldGocql(t *testing.T, host string, version wire.Version, text string) *oldGocql {
	client := eval.Must(wire.Dial(t.Context(), host, wire.ClientOptions{Version: version, Driver: "github.com/gocql/gocql"}))
	t.Cleanup(func() { _ = client.Close() })
	return &oldGocql{t, client, text, eval.Must(client.Prepare(t.Context(), text))}
}

// page returns the values of a page of one row, as name=value.
func (g *oldGocql) page(state []byte) (values string, next []byte, err error) {
	params := &wire.Params{Consistency: wire.DefaultConsistency, SkipMetadata: true, PageSize: 1, PageState: state}
	res, err := g.client.Execute(g.t.Context(), g.prepared, params)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeUnprepared {
		g.prepared = eval.Must(g.client.Prepare(g.t.Context(), g.text))
		res, err = g.client.Execute(g.t.Context(), g.prepared, params)
	}
	if err != nil || !res.Next() {
		return "", nil, err
	}
	if len(res.Row()) != len(g.prepared.Columns) {
		return fmt.Sprintf("%d values for %d columns", len(res.Row()), len(g.prepared.Columns)), nil, nil
	}
	var list []string
	for i, c := range g.prepared.Columns {
		if value := res.Row()[i]; value != nil {
			list = append(list, c.Name+"="+string(c.Type.AppendText(nil, value)))
		}
	}
	slices.Sort(list)
	return strings.Join(list, " "), res.PageState, nil
}

func TestOldGocqlNeverReadsShiftedColumns(t *testing.T) {
	db := nodetest.Start(t)
	const fill = "INSERT INTO ks.t (k, c, m, n) VALUES (1, 1, 5, 7); INSERT INTO ks.t (k, c, m, n) VALUES (1, 2, 6, 8);"
	const view = "CREATE MATERIALIZED VIEW ks.v AS SELECT * FROM ks.t WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (c, k)"
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (k int, c int, m int, n int, PRIMARY KEY (k, c));" + view + ";" + fill)
	var clients []*oldGocql
	for _, version := range []wire.Version{wire.V3, wire.V4} {
		for _, text := range []string{
			"SELECT * FROM ks.v WHERE c = 1", "SELECT * FROM ks.t WHERE k = 1", "SELECT * FROM ks.t x ORDER BY k + 1, 2",
		} {
			clients = append(clients, prepareAsOldGocql(t, db.Hosts()[0], version, text))
		}
	}
	for _, step := range [][2]string{
		{"ALTER TABLE ks.t WITH comment = 'the same columns'", "c=1 k=1 m=5 n=7"},
		{"ALTER TABLE ks.t ADD a int", "c=1 k=1 m=5 n=7"},
		{"DROP MATERIALIZED VIEW ks.v; DROP TABLE ks.t; CREATE TABLE ks.t (k int, c int, m float, n int, z int, PRIMARY KEY (k, c));" +
			view + ";" + fill, "c=1 k=1 m=5 n=7"},
	} {
		db.Exec(step[0])
		for _, g := range clients {
			if got, _, err := g.page(nil); strings.ReplaceAll(got, ".0", "") != step[1] {
				t.Errorf("%s after %s: got %s, %v", g.text, step[0], got, err)
			}
		}
	}

	// A later page of SQL has the columns of its first page, which the statement no longer has.
	g := clients[len(clients)-1]
	_, state, err := g.page(nil)
	eval.Check(err)
	db.Exec("ALTER TABLE ks.t ADD b int")
	if got, _, err := g.page(state); err == nil || !strings.Contains(err.Error(), "run the query again") {
		t.Errorf("the second page: got %s, %v", got, err)
	}
}

func TestOldGocqlNeverReadsShiftedColumnsOfThePast(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE ks; CREATE TABLE ks.t (k int, c int, a int, m int, PRIMARY KEY (k, c)) WITH history = '1d';" +
		"INSERT INTO ks.t (k, c, a, m) VALUES (1, 1, 5, 7); INSERT INTO ks.t (k, c, a, m) VALUES (1, 2, 6, 8)")
	g := prepareAsOldGocql(t, db.Hosts()[0], wire.V4, "SELECT * FROM ks.t AS OF SYSTEM TIME '-1us' WHERE k = 1")
	_, state, err := g.page(nil)
	eval.Check(err)
	if got, _, err := g.page(state); got != "a=6 c=2 k=1 m=8" {
		t.Fatalf("the second page: got %s, %v", got, err)
	}
	db.Exec("ALTER TABLE ks.t DROP a; ALTER TABLE ks.t ADD z int")
	if got, _, err := g.page(state); err == nil || !strings.Contains(err.Error(), "run the query again") {
		t.Errorf("the second page after the change: got %s, %v", got, err)
	}
}

func TestPostgreSQLPortRefusesOtherResultTypes(t *testing.T) {
	c := open(t)
	says(t, c, "CREATE TABLE r (k int PRIMARY KEY, m int, n int)", "CREATE TABLE")
	for i, change := range []string{
		"ALTER TABLE r ADD a int", "ALTER TABLE r DROP m", "ALTER TABLE r RENAME k TO j",
		"DROP TABLE r; CREATE TABLE r (j int PRIMARY KEY, n real, a int)",
	} {
		name := fmt.Sprint("s", i)
		eval.Must(c.PgConn().Prepare(t.Context(), name, "SELECT * FROM r", nil))
		eval.Must(c.PgConn().Exec(t.Context(), change).ReadAll())
		err := c.PgConn().ExecPrepared(t.Context(), name, nil, nil, nil).Read().Err
		if stateOf(err) != "0A000" || !strings.Contains(err.Error(), "cached plan must not change result type") {
			t.Errorf("after %s: %v", change, err)
		}
	}
}
