package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/harness/history"
)

// backfillRows make a large transaction with the sizes of about one seed in three.
const backfillRows = 24

// backfillChanges are the online schema changes that run beside a backfill. $T is its table.
var backfillChanges = map[string][]string{
	"unique":   {"CREATE UNIQUE INDEX CONCURRENTLY ON $T (tag)"},
	"validate": {"ALTER TABLE $T ADD CONSTRAINT small CHECK (tag <= id) NOT VALID", "ALTER TABLE $T VALIDATE CONSTRAINT small"},
}

// backfill is a batch beside small writes and a schema change, on a table of its own that has just got a column with a
// default. The batch has all rows but the first two. Each write appends its letter to the trails of its rows.
type backfill struct {
	table         string
	setup, change request
	batch         request // b sets the new column to NULL in the even rows.
	same, other   request // s and o set it to NULL in the rows 3 and 1.
	flaw          request // f gives row 2 a tag that both schema changes forbid.
}

func (r *productRun) startBackfill(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		b, ready := &backfill{table: fmt.Sprint("filled_", r.next())}, make(chan struct{})
		r.needTable(b.table, "(id int PRIMARY KEY, tag int, trail text)")
		a.backfills = append(a.backfills, b)
		r.startClient(s, 0, func(c *appClient) {
			defer close(ready)
			b.send(c, &b.setup, fmt.Sprintf("INSERT INTO $T SELECT i, i, '' FROM generate_series(1, %d) i", backfillRows),
				"ALTER TABLE $T ADD extra int DEFAULT 7")
		})
		start := func(further int, work func(*appClient)) {
			r.startClient(s, further, func(c *appClient) {
				if <-ready; b.setup.done() {
					c.pause()
					work(c)
				}
			})
		}
		write := func(further int, q *request, assignments string) {
			start(further, func(c *appClient) {
				text := "UPDATE " + b.table + " SET trail = trail || " + assignments
				q.do(func() history.Outcome { return c.transact("BEGIN", func() error { return c.runAll(text) }) })
			})
		}
		write(0, &b.batch, "'b', extra = CASE WHEN id % 2 = 1 THEN extra END WHERE id > 2")
		write(1, &b.same, "'s', extra = NULL WHERE id = 3")
		write(2, &b.other, "'o', extra = NULL WHERE id = 1")
		if s.is("flaw") {
			write(2, &b.flaw, "'f', tag = 4 WHERE id = 2")
		}
		change := backfillChanges[s.text("beside")]
		start(1, func(c *appClient) { b.send(c, &b.change, change...) })
	})
}

// send runs statements outside a transaction, until one fails.
func (b *backfill) send(c *appClient, q *request, statements ...string) {
	q.do(func() history.Outcome {
		for _, text := range statements {
			if c.run("%s", strings.ReplaceAll(text, "$T", b.table)).err != nil {
				return history.Unknown
			}
		}
		return history.Done
	})
}

func (r *productRun) checkBackfills(via int) {
	for _, b := range r.app.backfills {
		if r.countRequest("a backfill", &b.batch); !b.setup.done() {
			continue
		}
		if b.change.done() && b.flaw.done() {
			r.failf("broken constraint", "%s has accepted both a constraint and a write that violates it", b.table)
		}
		got := r.readApp(via, "SELECT id, tag, replace(trail, 'sb', 'bs'), coalesce(extra, 0) FROM %s", b.table)
		if want := b.rows(strings.Join(got, " ")); !slices.Equal(got, want) {
			r.failf("lost update", "%s has %q, want %q; b was %v, s %v, o %v, f %v, and the schema change %v",
				b.table, got, want, &b.batch, &b.same, &b.other, &b.flaw, &b.change)
		}
	}
}

// rows returns what the table must have. A write with an unknown outcome counts if its letter was seen in any row.
func (b *backfill) rows(seen string) (rows []string) {
	applied := func(q *request, letter string) bool {
		return q.done() || !q.refused() && strings.Contains(seen, letter)
	}
	for id := 1; id <= backfillRows; id++ {
		tag, trail, extra := id, "", 7
		if id > 2 && applied(&b.batch, "b") {
			trail, extra = "b", 7*(id%2)
		}
		switch {
		case id == 1 && applied(&b.other, "o"):
			trail, extra = "o", 0
		case id == 2 && applied(&b.flaw, "f") && !b.change.done():
			trail, tag = "f", 4
		case id == 3 && applied(&b.same, "s"):
			trail, extra = trail+"s", 0
		}
		rows = append(rows, fmt.Sprintf("%d|%d|%s|%d", id, tag, trail, extra))
	}
	slices.Sort(rows)
	return rows
}
