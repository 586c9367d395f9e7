package history

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// views: the writes of deletes, on a table with materialized views and indexes. What is read by these, of one clustering key in all partitions, is what the naive table holds.
type views struct {
	suite *Suite
	own   [][]*partition // by session; it writes to the last
}

// viewsPerKey is after how many operations a session goes on to a new partition.
const viewsPerKey = 15

// viewQueries read the rows of one clustering key. needsA: those that have the cell a. by is the column in whose order they come, if order isn't 0.
var viewQueries = []struct {
	from, more string
	needsA     bool
	by, order  int
}{
	{"views_by_c", "", false, 0, 1},
	{"views_by_c", " ORDER BY p DESC", false, 0, -1},
	{"views_by_a", "", true, 2, -1},
	{"views_by_a", " AND a > 0 ORDER BY a ASC", true, 2, 1},
	{"views_of_a", " ALLOW FILTERING", true, 0, 0},
	{"views", "", false, 0, 0},
}

func newViews(s *Suite) *views { return &views{suite: s, own: make([][]*partition, s.o.Sessions)} }

func (w *views) tables() []string {
	t := w.suite.table("views")
	view := func(name, key string) string {
		return "CREATE MATERIALIZED VIEW IF NOT EXISTS " + t + name + " AS SELECT * FROM " + t + " WHERE p IS NOT NULL AND c IS NOT NULL AND a IS NOT NULL PRIMARY KEY " + key
	}
	return []string{
		"CREATE TABLE IF NOT EXISTS " + t + " (p int, c int, a int, b int, PRIMARY KEY (p, c))", "CREATE INDEX IF NOT EXISTS ON " + t + " (c)",
		view("_by_c", "(c, p)"), view("_by_a", "(c, a, p) WITH CLUSTERING ORDER BY (a DESC, p ASC)"), view("_of_a", "(a, c, p)"),
	}
}

func (w *views) prepare(context.Context, *Session) error { return nil }

func (w *views) key(p *partition) string { return fmt.Sprintf("views %d", p.key) }

func (w *views) query(q, c int) string {
	return fmt.Sprintf("SELECT p, c, a, b FROM %s WHERE c = %d%s", w.suite.table(viewQueries[q].from), c, viewQueries[q].more)
}

func (w *views) step(ctx context.Context, s *Session) {
	own := w.own[s.id]
	if s.rand.IntN(4) == 0 {
		w.read(ctx, s)
		return
	}
	if n := len(own); n == 0 || own[n-1].count >= viewsPerKey || own[n-1].unknown > 0 {
		own = append(own, &partition{key: s.id*keySpan + n})
		w.own[s.id] = own
	}
	p := own[len(own)-1]
	op := drawOp(s.rand.IntN, 1+s.rand.IntN(4)) // few values: rows come back to places whose entries are being swept
	p.wrote(op, s.write(ctx, w.key(p), op.cql(w.suite.table("views"), p.key)))
}

func (w *views) read(ctx context.Context, s *Session) {
	q, c := s.rand.IntN(len(viewQueries)), s.rand.IntN(deletesRows)
	var rows []string
	var state []byte
	for more := true; more; more = state != nil {
		r := s.do(ctx, "views", &Statement{CQL: w.query(q, c), Level: w.suite.o.Read, PageSize: 1 + s.rand.IntN(30), PageState: state})
		if r.Outcome != Done {
			return
		}
		rows, state = append(rows, r.Rows...), r.PageState
	}
	w.judge(q, c, rows, w.own[s.id])
}

func (w *views) judge(q, c int, rows []string, partitions []*partition) {
	shown, ranks, kind := map[string][]string{}, []int(nil), viewQueries[q]
	for _, r := range rows {
		p, rest, _ := strings.Cut(r, "|")
		n, _ := strconv.Atoi(strings.Split(r, "|")[kind.by]) // what is no number is no possible row either
		shown[p], ranks = append(shown[p], rest), append(ranks, n*kind.order)
	}
	if !slices.IsSorted(ranks) {
		w.suite.violation("views", "unordered", "views", fmt.Sprintf("%s gave %q", w.query(q, c), rows))
	}
	for _, p := range partitions {
		want := func(unknown int) []string {
			var only naiveRows
			if r := p.with(unknown)[c]; r.a != 0 || !kind.needsA {
				only[c] = r
			}
			return only.text()
		}
		got, without, with := shown[strconv.Itoa(p.key)], want(0), want(1)
		right := slices.Equal(got, with)
		if !slices.Equal(with, without) { // the unknown operation may move the row between two pages
			right = !slices.ContainsFunc(got, func(r string) bool { return !slices.Contains(with, r) && !slices.Contains(without, r) })
		}
		if !right {
			w.suite.violation("views", "impossible", w.key(p), fmt.Sprintf("%s gave %q; %s", w.query(q, c), got, p.account()))
		}
	}
}

func (w *views) final(ctx context.Context, s *Session) {
	for q := range viewQueries {
		for c := range deletesRows {
			if rows, ok := s.readAll(ctx, "views", w.query(q, c)); ok {
				w.judge(q, c, rows, slices.Concat(w.own...))
			}
		}
	}
}
