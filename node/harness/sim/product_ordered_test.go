package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes"
)

// orderedOptions are the values of the table option, by the argument of create-table.
var orderedOptions = map[string]string{"yes": "true", "shards": "{'shards': 3}"}

func orderedTable(t *model.Table) bool { return t.Ordered != "" }

// historyOf returns the history that a step asks for, unless the table is ordered and can have none.
func historyOf(s productStep, t *model.Table) string {
	if orderedTable(t) {
		return "off"
	}
	return s.text("history")
}

// moveSpan begins to move some partitions of an ordered table, or to split it. If there is no such table, it creates
// one, in the place of another if need be.
func (r *productRun) moveSpan(s productStep) stepOutcome {
	if r.chooseTable(s, "table", orderedTable) == nil {
		if k := r.chooseKeyspace(s); k != nil && k.Tables["a"] != nil && k.Tables["b"] != nil {
			r.dropTable(s.with("table", k.Name+".b"))
		}
		create := s.with("ordered", "yes").with("like", "no").with("lookup", "no").with("decimal", "no").with("streams", "2")
		if r.createTable(create) == stepRan {
			r.fill(s.with("table", r.chooseTable(s, "table", orderedTable).FullName()).with("time", "now").with("level", "quorum"))
		}
	}
	return r.onTable(s, orderedTable, func(t *model.Table) stepOutcome {
		if s.text("how") == "alter" {
			return r.ddl(model.Accept, "ALTER TABLE %s SPLIT AT VALUES (%d), (%d)", t.FullName(), s.number("first"), s.number("last"))
		}
		r.withdrawWish()
		r.begin(s)
		via := r.coordinator(s)
		a, b := r.around(via, t, s.number("first"), s.text("ends") == "keys")
		c, d := r.around(via, t, s.number("last"), s.text("ends") == "keys")
		first, last := vnodes.Earlier(a, c), vnodes.Later(b, d)
		owners := slices.DeleteFunc(r.joined(), func(i int) bool {
			m := memberOf(r.metadata(via), i)
			return m == nil || m.State.Moving() || len(m.Tokens) == 0
		})
		switch {
		case r.moves.running || len(owners) == 0 || s.text("how") == "split": // a running change may take any node's tokens
			r.admin(via, "POST /v1/spans/%s/%s/split?at=%s,%s", t.Keyspace, t.Name, first, last)
		default:
			r.admin(via, "POST /v1/spans/%s/%s/move?after=%s&through=%s&to=%s", t.Keyspace, t.Name, first, last,
				memberOf(r.metadata(via), chooseNode(s, "to", owners)).Address)
		}
		r.begun()
		return stepRan
	})
}

// around returns boundaries before and behind a partition. With keys, they cut the tokens of partitions in two.
func (r *productRun) around(via int, t *model.Table, p int, keys bool) (before, behind vnodes.Boundary) {
	table, ok := r.metadata(via).Catalog.Table(t.Keyspace, t.Name)
	if !ok { // this node has not heard of it yet
		return vnodes.FirstBoundary, vnodes.LastBoundary
	}
	key, _ := table.PartitionKeyOf([][]byte{{0, 0, 0, byte(p)}}) // it is an int
	before, behind = vnodes.Boundary{Token: table.Token(key) - 1}, vnodes.Boundary{Token: table.Token(key)}
	if !keys {
		return before, behind
	}
	if p == 0 { // only its key has the same token without its last byte
		before = vnodes.Boundary{Token: behind.Token, Key: string(key[:len(key)-1])}
	}
	return before, vnodes.Boundary{Token: behind.Token, Key: string(key)}
}

// checkKeyOrder reads a range of an ordered table's keys in both directions, and compares it with a scan of all rows.
func (r *productRun) checkKeyOrder(via int, t *model.Table) {
	if !orderedTable(t) {
		return
	}
	keys := func(prefix, clauses string) []string {
		rows, _ := r.query(via, t, fmt.Sprintf("%sSELECT p, %s FROM %s %s", prefix, t.Clustering, t.FullName(), clauses))
		return rows
	}
	for range 2 { // rows may expire between the queries, but not twice
		all := keys("", "")
		want := slices.DeleteFunc(slices.Clone(all), func(row string) bool { return row[0] < '1' || row[0] > '4' })
		slices.SortStableFunc(want, func(a, b string) int { return strings.Compare(a[:1], b[:1]) })
		up, down := keys("", "WHERE p >= 1 AND p < 5"), keys("", "WHERE p > 0 AND p <= 4 ORDER BY p DESC")
		bySQL := keys(chooseSQL, "WHERE p BETWEEN 1 AND 4")
		if slices.Reverse(down); !slices.Equal(all, keys("", "")) {
			continue
		}
		if !slices.Equal(up, want) || !slices.Equal(down, want) || !slices.Equal(bySQL, want) {
			r.failf("wrong data", "%s through node %d has the keys %v, but %v ascending, %v descending and %v in SQL",
				t.FullName(), via, want, up, down, bySQL)
		}
		return
	}
}
