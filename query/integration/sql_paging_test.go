package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pagedTable has the columns id, k, c, v, s and f. The rows with even ids never change.
type pagedTable struct {
	name, create string
	c            string // its value, from the id n
	writes       string // the table that is written; "": itself
}

const pagedColumns, pagedRows = "id int, k int, v int, s text, f double", 120

var pagedTables = []pagedTable{
	{name: "plain", c: "n", create: "CREATE TABLE plain (%s, c int, shared int STATIC, PRIMARY KEY (k, c)) " +
		"WITH CLUSTERING ORDER BY (c DESC); CREATE INDEX ON plain (v)"},
	{name: "sch.strict", c: "n", create: "CREATE SCHEMA sch; CREATE TABLE sch.strict (%s, c int, PRIMARY KEY (k, c)); " +
		"CREATE INDEX ON sch.strict (v)"},
	{name: "sharded", c: "n", create: "CREATE TABLE sharded (%s, c int, PRIMARY KEY ((k, c))) WITH ordered = {'shards': 4}"},
	{name: "points", c: "to_timestamp(1700000000 + n)",
		create: "CREATE TABLE points (%s, c timestamp, PRIMARY KEY (k, c)) WITH series = {'window': '1d'}"},
	// Pairs of its keys are equal, and yet differ: 2.0 and 2.00.
	{name: "twins", c: "(n / 14 || CASE WHEN n % 14 < 7 THEN '.0' ELSE '.00' END)::decimal",
		create: "CREATE TABLE twins (%s, c decimal, PRIMARY KEY ((k, c)))"},
	{name: "by_k", c: "n", writes: "base", create: "CREATE TABLE base (%s, c int PRIMARY KEY); CREATE MATERIALIZED VIEW by_k " +
		"AS SELECT * FROM base WHERE k IS NOT NULL AND c IS NOT NULL PRIMARY KEY (k, c)"},
}

func (p *pagedTable) written() string { return cmp.Or(p.writes, p.name) }

func (p *pagedTable) insert(c *sqlClient, ids string) {
	c.must("INSERT INTO %s (id, k, c, v, s, f) SELECT n, n %% 7, %s, nullif(n %% 5, 0), nullif('s' || n %% 11, 's3'), "+
		"(n %% 9) / 4.0 FROM generate_series(%s) n", p.written(), p.c, ids)
}

// pagedQuery is a query whose first column is id.
type pagedQuery struct {
	from, order, limit string
	keys               []string
}

func randomPagedQuery(r *rand.Rand, table string) (q pagedQuery) {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	q.from = "FROM " + table + " x WHERE " + pick("id >= ?", "id >= ? AND k = 3", "id >= ? AND k IN (5, 1, 4)", "id >= ? AND k > 1",
		"id >= ? AND v = 2", "id >= ? AND v > 1", "id >= ? AND (k = 2 OR v = 3)", "id >= ? AND s LIKE 's1%'")
	var terms []string
	for range r.IntN(3) {
		key := pick("v", "s", "f", "k", "c", "v + k", "upper(s)", "v > 2", "f::decimal", `s COLLATE "en-x-icu"`, "ARRAY[v, k]")
		q.keys, terms = append(q.keys, key), append(terms, key+pick("", " DESC")+pick("", "", " NULLS FIRST", " NULLS LAST"))
	}
	if terms != nil {
		q.order = " ORDER BY " + strings.Join(terms, ", ")
	}
	q.limit = pick("", "", "", " LIMIT 23", " LIMIT 17 OFFSET 4", " OFFSET 6")
	return q
}

func (q *pagedQuery) text(limit string) string {
	return "SELECT " + strings.Join(append([]string{"id"}, q.keys...), ", ") + " " + q.from + q.order + limit
}

// pager fetches pages through random nodes.
type pager struct {
	*testing.T
	r     *rand.Rand
	nodes []*sqlClient
}

func (p *pager) fetch(text string, size int, state []byte) *query.Result {
	p.Helper()
	c := *p.nodes[p.r.IntN(len(p.nodes))]
	c.params.PageSize, c.params.Values = size, [][]byte{types.AppendInt32(nil, 4)}
	res, err := c.page(text, state)
	if err != nil {
		p.Fatalf("%s: %v", text, err)
	}
	return res
}

// dropCursor does to a result what a pause, an eviction or a restart does.
func (p *pager) dropCursor(state []byte) {
	for _, c := range p.nodes {
		c.Engine().Abandon(state)
	}
}

// read returns all rows. Unless change is nil, it calls that between the pages. Otherwise it compares each page with
// the page that its paging state gives without the cursor.
func (p *pager) read(text string, change func()) (rows [][]string) {
	var states [][]byte
	var pages []string
	size := 3 + p.r.IntN(12)
	for state, more := []byte(nil), true; more; more = state != nil {
		if state != nil && change != nil {
			if change(); p.r.IntN(3) > 0 {
				p.dropCursor(state)
			}
		}
		res := p.fetch(text, size, state)
		states, pages = append(states, state), append(pages, lines(cells(res)))
		if rows, state = append(rows, cells(res)...), res.PageState; len(rows) > 4*pagedRows {
			p.Fatalf("%s has no end", text)
		}
	}
	for i := 1; i < len(states) && change == nil; i++ {
		again := p.fetch(text, size, states[i])
		if p.dropCursor(again.PageState); lines(cells(again)) != pages[i] {
			p.Fatalf("%s: page %d was\n%s\nand is now\n%s", text, i, pages[i], lines(cells(again)))
		}
	}
	return rows
}

func project(rows [][]string, from, to int) (list []string) {
	for _, r := range rows {
		text := strings.Join(r[from:min(to, len(r))], " | ")
		list = append(list, strings.ReplaceAll(text, ".00", ".0")) // the twins are equal
	}
	return list
}

// check compares the pages of a query with its result in one piece. Rows with equal sort keys may come in any order.
func (p *pager) check(q pagedQuery, change func()) {
	changes := func(row []string) bool {
		id, _ := strconv.Atoi(row[0])
		return change != nil && id%2 == 1
	}
	text := q.text(q.limit)
	all, want := cells(p.fetch(q.text(""), 0, nil)), slices.DeleteFunc(cells(p.fetch(text, 0, nil)), changes)
	got := slices.DeleteFunc(p.read(text, change), changes)
	ids, known := slices.Sorted(slices.Values(project(got, 0, 1))), project(all, 0, 1)
	isForeign := func(id string) bool { return !slices.Contains(known, id) }
	if !slices.Equal(project(got, 1, 9), project(want, 1, 9)) || len(got) != len(want) ||
		len(slices.Compact(ids)) != len(got) || slices.ContainsFunc(ids, isForeign) {
		p.Fatalf("%s gave\n%s\nwant\n%s", text, lines(got), lines(want))
	}
}

func TestPagesContinueWithoutTheirCursor(t *testing.T) {
	nodes := startSQL(t, 3, 3)
	first := nodes[0]
	first.params.Level = consistency.All
	for seed, table := range pagedTables {
		for statement := range strings.SplitSeq(fmt.Sprintf(table.create, pagedColumns), "; ") {
			first.must("%s", statement)
		}
		awaitReadable(nodes, table.name)
		table.insert(first, fmt.Sprint("0, ", pagedRows))
		if table.name == "plain" { // partitions without rows
			first.must("INSERT INTO plain (k, shared) SELECT n, n FROM generate_series(5, 12) n")
			(&pager{t, rand.New(rand.NewPCG(0, 0)), nodes}).read("SELECT k, c, shared FROM plain x WHERE k >= ?", nil)
		}
		p := &pager{t, rand.New(rand.NewPCG(uint64(seed), 1)), nodes}
		change := func() {
			if id := 1 + 2*p.r.IntN(pagedRows/2); first.must("SELECT id FROM %s x WHERE id = %d", table.written(), id) == "" {
				table.insert(first, fmt.Sprintf("%d, %[1]d", id))
			} else {
				first.write("DELETE FROM %s WHERE id = %d", table.written(), id)
			}
		}
		for range testscale.Count(3, 6, 1000) {
			q := randomPagedQuery(p.r, table.name)
			if p.check(q, nil); q.limit == "" {
				p.check(q, change)
			}
		}
	}
}

// write runs a statement in the language sql.
func (c *sqlClient) write(format string, args ...any) {
	c.t.Helper()
	own := *c
	own.session.Language = query.LanguageSQL
	own.must(format, args...)
}

// awaitReadable returns once all nodes can read a table. A materialized view has to be built first.
func awaitReadable(nodes []*sqlClient, table string) {
	for _, n := range nodes {
		for tick := time.Tick(5 * time.Millisecond); ; <-tick {
			if _, err := n.rest("SELECT * FROM "+table+" x LIMIT 1", nil); err == nil {
				break
			}
		}
	}
}

func TestPagesOutliveTheirNode(t *testing.T) {
	nodes := startSQL(t, 3, 3)
	a, b := nodes[0], nodes[1]
	a.fill(300, 40)
	a.params.PageSize, b.params.PageSize = 20, 20
	const ordered, grouped = "SELECT c FROM t ORDER BY v DESC, s", "SELECT c, count(*) FROM t GROUP BY c"
	want := a.must(ordered)
	pages := map[string]*query.Result{}
	for _, text := range []string{ordered, grouped} {
		var err error
		if pages[text], err = a.page(text, nil); err != nil {
			t.Fatal(err)
		}
	}
	a.stop()
	b.refuses(grouped, pages[grouped].PageState, "the node that holds this result")
	rows, state := cells(pages[ordered]), pages[ordered].PageState
	for state != nil {
		res, err := b.page(ordered, state)
		if err != nil {
			t.Fatal(err)
		}
		rows, state = append(rows, cells(res)...), res.PageState
		// One new cursor serves all further pages, so the table is read only once more.
		if open := b.Engine().SQL().Queries(); state != nil && (len(open) != 1 || open[0].Rows != 300) {
			t.Fatalf("after %d rows: %+v", len(rows), open)
		}
	}
	if lines(rows) != want {
		t.Errorf("got\n%s\nwant\n%s", lines(rows), want)
	}
}

func TestPositionsKeepTheirMeaning(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE h (k int PRIMARY KEY, a int, b int) WITH history = '1d'")
	c.must("CREATE TABLE log (a int) WITH series = {'keep': '7d'}")
	c.must("INSERT INTO h (k, a, b) SELECT n, n, -n FROM generate_series(1, 9) n")
	c.must("INSERT INTO log (a) SELECT n FROM generate_series(1, 9) n")
	c.params.PageSize = 4
	lost := func(text string) (rows [][]string, state []byte) {
		res, err := c.page(text, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.Engine().Abandon(res.PageState)
		return cells(res), res.PageState
	}
	for _, text := range []string{"SELECT a FROM log x", "SELECT k, now() FROM h x ORDER BY b", "SELECT k FROM h x ORDER BY writetime(a)"} {
		rows, state := lost(text)
		rest, err := c.rest(text, state)
		rows = append(rows, rest...)
		if got := slices.Sorted(slices.Values(project(rows, 0, 1))); err != nil || strings.Join(got, "") != "123456789" ||
			len(slices.Compact(project(rows, 1, 2))) != 1 {
			t.Errorf("%s: %v, %v", text, rows, err)
		}
	}
	const random = "SELECT k FROM h ORDER BY random()"
	_, state := lost(random)
	c.refuses(random, state, "its client has closed the result")

	const text = "SELECT k FROM h ORDER BY a"
	_, state = lost(text)
	c.refuses("SELECT k FROM h ORDER BY b", state, "belongs to another statement")
	damaged := slices.Clone(state)
	damaged[len(damaged)-1]++
	c.refuses(text, damaged, "Invalid value for the paging state")
	c.must("ALTER TABLE h DROP a")
	c.write("ALTER TABLE h RENAME COLUMN b TO a")
	c.refuses(text, state, "columns changed")
}

func TestHTTPPagesOfADatabaseCanBeFetchedAgain(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE DATABASE shop; CREATE TABLE shop.o (k int PRIMARY KEY, v int)")
	db.Exec("INSERT INTO shop.o (k, v) SELECT n, n % 2 FROM generate_series(1, 6) n")
	page := func(state string) (rows string, next string, warnings []string) {
		body := map[string]any{"cql": "SELECT k FROM o ORDER BY v", "page_size": 2}
		if state != "" {
			body["page_state"] = state
		}
		request, _ := json.Marshal(body)
		response, err := http.Post(db.URL()+"/v1/query?database=shop", "application/json", bytes.NewReader(request))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		var answer struct {
			Rows      json.RawMessage
			Warnings  []string
			PageState string `json:"page_state"`
		}
		if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || response.StatusCode != http.StatusOK {
			t.Fatal(response.Status, err)
		}
		return string(answer.Rows), answer.PageState, answer.Warnings
	}
	_, second, noise := page("")
	want, third, _ := page(second)
	page(third)
	got, _, warnings := page(second)
	if got != want || got != `[{"k":6},{"k":1}]` || len(noise) > 0 || len(warnings) != 1 || !strings.Contains(warnings[0], "newer snapshot") {
		t.Errorf("got %s with %q, want %s; the first page had %q", got, warnings, want, noise)
	}
}

func TestNoClientEvictsAnothersResult(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.fill(8, 4)
	const grouped, rows = "SELECT c, count(*) FROM t GROUP BY c", "SELECT c FROM t ORDER BY v"
	ask := func(address, text string, state []byte) (next []byte, err error) {
		p := c.params
		p.PageSize, p.PageState = 2, state
		res, err := c.Engine().Query(c.Engine().Scheduler().ForClient(context.Background(), "", address), &c.session, text, &p)
		if err != nil {
			return nil, err
		}
		return res.PageState, nil
	}
	expect := func(why, address, text string, state []byte) []byte {
		t.Helper()
		next, err := ask(address, text, state)
		if (why == "") != (err == nil) || err != nil && !strings.Contains(err.Error(), why) {
			t.Fatalf("%s from %s: got %v, want %q", text, address, err, why)
		}
		return next
	}
	const ann, bob = "app:1", "app:2"
	own, sorted, first := expect("", ann, grouped, nil), expect("", ann, rows, nil), expect("", bob, grouped, nil)
	for range 2 * distributed.MaxResults {
		expect("", bob, grouped, nil)
		expect("", bob, rows, nil)
	}
	expect("the same client had opened too many", bob, grouped, first)
	for port := 100; len(c.Engine().SQL().Queries()) < distributed.MaxResults*3/2; port++ { // a connection for each request
		expect("", fmt.Sprint("app:", port), grouped, nil)
	}
	expect("limit of SQL results", "app:3", grouped, nil)
	expect("", "app:3", rows, expect("", "app:3", rows, nil))
	expect("", "other:1", grouped, expect("", "other:1", grouped, nil))
	expect("", ann, rows, sorted)
	expect("", ann, grouped, expect("", ann, grouped, own))
	expect("already fetched", ann, grouped, own)
	const bootAt = 18 // the id of the cursor begins with that of the node's run
	own[bootAt]++
	expect("has restarted", ann, grouped, own)
}

func isScanWarning(w string) bool { return strings.HasPrefix(w, "This query scans the whole table") }

func TestAScanIsReportedWhateverItsClauses(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE m (room int, day int, seq int, tag int, PRIMARY KEY ((room, day), seq))")
	c.must("CREATE TABLE r (id int PRIMARY KEY, name text)")
	c.must("CREATE INDEX ON m (tag)")
	const unbuilt = "SELECT built FROM system_views.index_builds WHERE built = false ALLOW FILTERING"
	for tick := time.Tick(5 * time.Millisecond); c.must(unbuilt) != ""; { // until then, a query by tag scans
		<-tick
	}
	c.must("INSERT INTO m (room, day, seq, tag) SELECT n %% 3, n %% 2, n, n FROM generate_series(1, 30) n")
	c.must("INSERT INTO r (id, name) SELECT n, 'r' FROM generate_series(0, 2) n")
	forms := []string{
		"SELECT seq FROM m WHERE %s ORDER BY tag DESC LIMIT 20", "SELECT tag, count(*) FROM m WHERE %s GROUP BY tag",
		"SELECT seq FROM m x WHERE %s", "SELECT upper(seq::text) FROM m WHERE %s", "(SELECT seq FROM m WHERE %s)",
		"SELECT seq FROM m WHERE (%s) OFFSET 1", "SELECT name FROM m JOIN r ON id = room WHERE %s",
		"WITH w AS (SELECT seq FROM m WHERE %s) SELECT * FROM w", "SELECT 1 UNION SELECT seq FROM m WHERE %s",
	}
	warns := func(text string) bool {
		t.Helper()
		res, err := c.page(text, nil)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return slices.ContainsFunc(res.Warnings, isScanWarning)
	}
	allowed := config.Default().Guardrails
	forbidden := allowed
	forbidden.AllowFiltering = false
	c.refuses("SELECT seq FROM m WHERE room = 1", nil, "ALLOW FILTERING")
	for where, scans := range map[string]bool{"room = 1": true, "seq > 3": true, "room = 1 AND day = 1": false, "tag = 4": false} {
		for _, form := range forms {
			text := fmt.Sprintf(form, where)
			c.Engine().SetGuardrails(&allowed)
			_, line, _ := strings.Cut(c.must("EXPLAIN %s", text), "Scan ks.m ")
			line, _, _ = strings.Cut(line, "\n")
			warned, explained := warns(text), !strings.Contains(line, ") by ")
			c.Engine().SetGuardrails(&forbidden)
			if _, err := c.page(text, nil); warned != scans || explained != scans || (err != nil) != scans {
				t.Errorf("%s: warned %v, EXPLAIN has %q, the guardrail says %v", text, warned, line, err)
			}
		}
	}
	c.Engine().SetGuardrails(&allowed)
	if warns("SELECT seq FROM m WHERE room = 1 ORDER BY tag ALLOW FILTERING") || warns("SELECT * FROM system.local x") {
		t.Error("a warning of a scan that was asked for, or of a system table")
	}
	c.session.Direct = true
	if !warns("SELECT seq FROM m WHERE room = 1") || warns("SELECT seq FROM m WHERE room = 1 AND day = 1 AND tag > 1") {
		t.Error("the plain query of the shell and HTTP")
	}
	if !warns("SELECT avg(tag) FROM m") || warns("SELECT avg(tag) FROM m ALLOW FILTERING") {
		t.Error("an average that SQL answers")
	}
	if c.session.Language = query.LanguageSQL; warns("SELECT seq FROM m WHERE room = 1 ORDER BY tag") {
		t.Error("a warning in the language sql")
	}
}

func TestAWalkOfAnIndexThatFiltersEveryRowIsAScan(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (id int PRIMARY KEY, at int, n int); CREATE INDEX ON t (at); " +
		"INSERT INTO t SELECT n, n, n FROM generate_series(1, 30) n")
	c.cql("SELECT id FROM t x WHERE n > 0 ORDER BY at LIMIT 1", "1")
	c.cql("SELECT id FROM t x WHERE n > 99 ORDER BY at LIMIT 1", "ok This query scans the whole table .*")
	c.cql("SELECT max(at) FROM t x WHERE n > 99", ".* This query scans the whole table .*")
}
