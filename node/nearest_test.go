package node

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/types"
)

// searched is a cluster that counts the bytes of its pages.
type searched struct {
	*cluster
	scans bool // its replicas skip no row
	bytes atomic.Int64
}

func (s *searched) Read(ctx context.Context, r *coordinator.ReadRequest, done func([]byte, error)) {
	if s.scans {
		r.Spec.Nearest = nil
	}
	s.cluster.Read(ctx, r, func(page []byte, err error) { s.bytes.Add(int64(len(page))); done(page, err) })
}

func (s *searched) rows(t *testing.T, format string, values ...any) []byte {
	t.Helper()
	var o query.Options
	o.Exec.Guardrails = new(config.Default().Guardrails)
	res, err := query.NewEngine(s, o).Query(t.Context(), &query.Session{}, fmt.Sprintf(format, values...), &query.Params{Level: consistency.All})
	if err != nil {
		t.Fatalf("%s: %v", format, err)
	}
	return res.Rows
}

// Under writes and deletes of every kind, a search gives what comparing all rows gives, and reads few.
func TestNearestEqualsAScan(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n, rng := startThree(t)[0], rand.New(rand.NewPCG(1, 2))
	vector := func() string {
		return fmt.Sprintf("[%f, %f, %f]", rng.NormFloat64(), rng.NormFloat64(), rng.NormFloat64())
	}
	for i, measure := range []string{"cosine", "euclidean", "dot_product"} {
		search, scan, copies := &searched{cluster: n.cluster}, &searched{cluster: n.cluster, scans: true}, 3-i
		scan.rows(t, "CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}", measure, copies)
		scan.rows(t, "CREATE TABLE %s.t (p int, c int, v vector<float, 3>, PRIMARY KEY (p, c))", measure)
		scan.rows(t, "CREATE INDEX ON %s.t (v) USING 'sai' WITH OPTIONS = {'similarity_function': '%[1]s'}", measure)
		for step := range 600 {
			if p, c := rng.IntN(40), rng.IntN(8); step%5 != 4 {
				scan.rows(t, "INSERT INTO %s.t (p, c, v) VALUES (%d, %d, %s)", measure, p, c, vector())
			} else {
				scan.rows(t, []string{"DELETE FROM %s.t WHERE p = %d AND c = %d", "DELETE FROM %s.t WHERE p = %d AND c > %d", "DELETE v FROM %s.t WHERE p = %d AND c = %d"}[step%3], measure, p, c)
				cql := fmt.Sprintf("SELECT * FROM %s.t ORDER BY v ANN OF %s LIMIT %d", measure, vector(), 1+rng.IntN(5))
				if !bytes.Equal(search.rows(t, "%s", cql), scan.rows(t, "%s", cql)) {
					t.Fatalf("step %d: %s differs from a scan", step, cql)
				}
			}
		}
		if got, all := search.bytes.Load(), scan.bytes.Load(); got >= all || copies == 3 && got > all/10 {
			t.Errorf("%s: searches read %d bytes, scans %d", measure, got, all)
		}
	}
}

// Each replica's nearest row is one that another has deleted.
func TestNearestOfReplicasThatDiffer(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t)
	s := &searched{cluster: nodes[0].cluster}
	s.rows(t, "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}")
	s.rows(t, "CREATE TABLE k.t (p int PRIMARY KEY, v vector<float, 2>)")
	s.rows(t, "CREATE INDEX ON k.t (v) USING 'sai'")
	for p := range 5 {
		s.rows(t, "INSERT INTO k.t (p, v) VALUES (%d, [1, %[1]d]) USING TIMESTAMP 1", p)
	}
	table, _ := s.Catalog().Table("k", "t")
	for p, n := range nodes {
		var b row.Builder
		b.Reset()
		b.Delete(2)
		key, done := types.AppendInt32(nil, int32(p)), make(chan error, 1)
		n.engine.Apply([]row.Mutation{{Storage: table.Storage, Token: vnodes.PartitionToken(key), Key: key, Rows: []row.Entry{{Fragment: b.Append(nil)}}}}, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if got := s.rows(t, "SELECT p FROM k.t ORDER BY v ANN OF [1, 0] LIMIT 1"); !bytes.Equal(got, s.rows(t, "SELECT p FROM k.t WHERE p = 3")) {
		t.Errorf("got %x, want row 3", got)
	}
}
