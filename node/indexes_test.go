package node

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// watched is a cluster that notes the reads of one statement.
type watched struct {
	*cluster
	reads []storeapi.ReadSpec
}

func (w *watched) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	w.reads = append(w.reads, r.Spec)
	w.cluster.Read(ctx, r, done)
}

func (w *watched) query(t *testing.T, cql string) *query.Result {
	t.Helper()
	w.reads = nil
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var o query.Options
	o.Exec.Guardrails = new(config.Default().Guardrails)
	res, err := query.NewEngine(w, o).Query(ctx, &query.Session{}, cql, &query.Params{Level: consistency.One})
	if err != nil {
		t.Fatalf("%s: %v", cql, err)
	}
	return res
}

func TestTheNarrowestIndexLeads(t *testing.T) {
	n := startAlone(t)
	ask, w := asker(t, n), &watched{cluster: n.cluster}
	ask("CREATE TABLE k.t (p int PRIMARY KEY, half int, sixth int, own int)")
	for _, name := range []string{"half", "sixth", "own"} {
		ask(fmt.Sprintf("CREATE INDEX %s ON k.t (%[1]s) USING 'sai'", name))
	}
	for p := range 600 {
		ask(fmt.Sprintf("INSERT INTO k.t (p, half, sixth, own) VALUES (%d, %d, %d, %d)", p, p%2, p%6, p))
	}
	for _, c := range []struct {
		where, index string
		rows         int
	}{
		{"half = 1 AND sixth = 1", "sixth", 100}, {"sixth = 1 AND half = 1", "sixth", 100}, {"half = 1 AND own = 7", "own", 1}, {"own = 7 AND half = 5", "own", 0},
		{"sixth = 1 AND half = 5", "half", 0}, {"own >= 10 AND half = 1 AND own < 20", "own", 5}, {"own > 1 AND sixth = 1", "sixth", 99},
		{"half > 0 AND own < 10", "own", 5}, {"half = 1 AND own > 9 AND own < 3", "own", 0},
	} {
		res := w.query(t, "SELECT p FROM k.t WHERE "+c.where)
		if _, x := w.Catalog().Keyspaces["k"].Index(c.index); w.reads[0].Match.Index != x.Storage || res.RowCount != c.rows {
			t.Errorf("%+v: %d rows by index %d", c, res.RowCount, w.reads[0].Match.Index)
		}
	}
}

func TestIndexesAskTheRingInOneRead(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startThree(t)[0]
	ask, w := asker(t, n), &watched{cluster: n.cluster}
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE k.t (p int PRIMARY KEY, v int)", "CREATE INDEX ON k.t (v)")
	for p := range 100 {
		ask(fmt.Sprintf("INSERT INTO k.t (p, v) VALUES (%d, 1)", p))
	}
	all := w.query(t, "SELECT p FROM k.t")
	if got := w.query(t, "SELECT p FROM k.t WHERE v = 1"); !bytes.Equal(got.Rows, all.Rows) || len(w.reads) != 1 {
		t.Errorf("%d rows by %d reads, want %d by 1", got.RowCount, len(w.reads), all.RowCount)
	}
	if got := w.query(t, "SELECT p FROM k.t WHERE v = 1 LIMIT 5"); got.RowCount != 5 || !bytes.HasPrefix(all.Rows, got.Rows) || len(w.reads) > 5 {
		t.Errorf("%d rows by %d reads", got.RowCount, len(w.reads))
	}
	if ask("SELECT * FROM system_views.index_builds WHERE built = true AND percent = 100 ALLOW FILTERING") != 1 {
		t.Error("the index isn't shown as built")
	}
}
