package node

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// replicatedQueue is a partition on three nodes, whose replicas are written directly.
type replicatedQueue struct {
	t     *testing.T
	nodes []*instance
	table *schema.Table
	name  string
	query func(cql string, level consistency.Level) (rows int)
}

func (q *replicatedQueue) check(err error) {
	if q.t.Helper(); err != nil {
		q.t.Fatal(err)
	}
}

// write stores the jobs [from, to) on some nodes.
func (q *replicatedQueue) write(nodes []*instance, kind string, from, to int) {
	var b row.Builder
	switch kind {
	case "live":
		b.Add(row.Cell{Column: row.Marker, Timestamp: 1})
	case "expired":
		b.Add(row.Cell{Column: row.Marker, Timestamp: 2, Expiry: 1000, TTL: 1})
	default:
		b.Delete(2)
	}
	job := func(i int) []byte {
		key, err := q.table.AppendClustering(nil, [][]byte{binary.BigEndian.AppendUint32(nil, uint32(i))})
		q.check(err)
		return key
	}
	for fragment := b.Append(nil); from < to; {
		m := row.Mutation{Storage: q.table.Storage, Token: q.table.Token([]byte(q.name)), Key: []byte(q.name)}
		if kind == "covered" {
			h := row.Header{Deletion: row.NoDeletion, Ranges: []row.RangeDeletion{{Start: job(0), End: job(to), Timestamp: 2}}}
			m.Header, from = h.Append(nil), to
		}
		for ; from < to && len(m.Rows) < 4096; from++ {
			m.Rows = append(m.Rows, row.Entry{Clustering: job(from), Fragment: fragment})
		}
		for _, n := range nodes {
			done := make(chan error, 1)
			n.engine.Apply([]row.Mutation{m}, func(err error) { done <- err })
			q.check(<-done)
		}
	}
}

// wantHead checks that one job is live up to the given one.
func (q *replicatedQueue) wantHead(job int, level consistency.Level) {
	q.t.Helper()
	if n := q.query(fmt.Sprintf("SELECT id FROM k.q WHERE name = '%s' AND id <= %d LIMIT 2", q.name, job), level); n != 1 {
		q.t.Fatalf("%s at %v: %d live jobs up to %d", q.name, level, n, job)
	}
}

func (q *replicatedQueue) examined() (sum float64) {
	for _, n := range q.nodes {
		v, _ := n.metrics.Value("nodedb_storage_entries_total")
		sum += v
	}
	return sum
}

// consume returns the median of the entries that a query examines. At ALL, a replica misses each deletion.
func (q *replicatedQueue) consume(kind string, from, to int, level consistency.Level) float64 {
	var costs []float64
	for i := from; i < to; i++ {
		if level == consistency.All {
			q.write(q.nodes[:2], kind, i, i+1)
		} else {
			q.write(q.nodes, kind, i, i+1)
		}
		before := q.examined()
		q.wantHead(i+1, level)
		costs = append(costs, q.examined()-before)
	}
	slices.Sort(costs)
	return costs[len(costs)/2]
}

func TestQueuesOnSeveralReplicas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t, func(c *config.Config) { // the metric would also count the scans of repair
		const year = config.Duration(365 * 24 * time.Hour)
		c.AntiEntropyTarget, c.AntiEntropyGrace = year, year
	})
	asker(t, nodes[0])("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE k.q (name text, id int, PRIMARY KEY (name, id)) WITH gc_grace_seconds = 2147483647")
	q := &replicatedQueue{t: t, nodes: nodes[:]}
	q.table, _ = nodes[0].cluster.Catalog().Table("k", "q")
	c, err := wire.Dial(t.Context(), nodes[0].Endpoints().CQL, wire.ClientOptions{})
	q.check(err)
	defer func() { _ = c.Close() }()
	q.query = func(cql string, level consistency.Level) (rows int) {
		res, err := c.Query(t.Context(), cql, &wire.Params{Consistency: uint16(level)})
		for q.check(err); res.Next(); {
			rows++
		}
		return rows
	}
	const rounds = 32
	levels := []consistency.Level{consistency.One, consistency.Quorum, consistency.All}
	for _, kind := range []string{"deleted", "expired", "covered"} {
		var costs [2][3]float64
		for i, dead := range []int{1000, testscale.Count(5000, 5000, 1_000_000)} {
			q.name = fmt.Sprint(kind, dead)
			q.write(q.nodes, "live", 0, dead+4*rounds)
			q.write(q.nodes, kind, 0, dead)
			for range 3 {
				q.wantHead(dead, consistency.All)
			}
			for j, level := range levels {
				costs[i][j] = q.consume(kind, dead+j*rounds, dead+(j+1)*rounds, level)
			}
		}
		t.Logf("%s: entries of a query at %v after few and many deletions: %.0f", kind, levels, costs)
		for j, level := range levels {
			if costs[1][j] > 2*costs[0][j] {
				t.Errorf("%s at %v: the cost has more than doubled", kind, level)
			}
		}
	}
	q.testDifferencesFarFromTheHead()
	q.testManyMissedDeletions()
}

// testManyMissedDeletions has a replica return far more deleted rows than the query's limit.
func (q *replicatedQueue) testManyMissedDeletions() {
	const missed = 2000
	q.name = "missed"
	q.write(q.nodes, "live", 0, missed+10)
	q.write(q.nodes[:2], "deleted", 0, missed)
	before := q.examined()
	rows := q.query("SELECT id FROM k.q WHERE name = 'missed' LIMIT 1", consistency.All)
	if cost := q.examined() - before; rows != 1 || cost > 100*missed {
		q.t.Errorf("the query has returned %d rows, and examined %.0f entries", rows, cost)
	}
}

// testDifferencesFarFromTheHead has the replicas lack different tombstones, but equally many.
func (q *replicatedQueue) testDifferencesFarFromTheHead() {
	for _, q.name = range []string{"stale rows", "only tombstones differ"} {
		if q.name == "stale rows" {
			q.write(q.nodes, "live", 0, 2000)
		}
		q.write(q.nodes, "live", 2000, 2001)
		for i := range q.nodes {
			q.write(q.nodes[i:i+1], "deleted", 0, 500+i)
			q.write(q.nodes[i:i+1], "deleted", 501+i, 2000)
		}
		q.wantHead(2000, consistency.All)
		key := []byte(q.name)
		spec := storeapi.ReadSpec{Storage: q.table.Storage, Token: q.table.Token(key), Key: key}
		request := &coordinator.ReadRequest{Level: consistency.One, Table: q.table, Spec: spec, LiveOnly: true}
		spec.OmitDead = storeapi.AllDead
		for i, n := range q.nodes {
			page, err := n.engine.Read(q.t.Context(), &spec, nil)
			if q.check(err); row.OmittedOf(page).Count != 2000 {
				q.t.Errorf("%s: after read repair, node %d has %+v", q.name, i, row.OmittedOf(page))
			}
		}
		page, err := coordinator.ReadAndWait(q.t.Context(), q.nodes[0].cluster.Read, request)
		if q.check(err); len(page) > 200 {
			q.t.Errorf("%s: the page of one live row has %d bytes", q.name, len(page))
		}
	}
}
