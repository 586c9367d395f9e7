package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	// bulkInsertRows is the size of each INSERT or COPY of the action bulk, and bulkRounds how many requests it draws.
	bulkInsertRows, bulkRounds = 40, 6
	// bulkTotals is what a reader beside the bulk writes asks for.
	bulkTotals = "SELECT count(*), coalesce(sum(a + b + u), 0) FROM $T WHERE id > 0"
)

// withBulkSizes adds the sizes with which a few rows are a large transaction that replicas ingest, unless a choice has others.
func withBulkSizes(c sizes.Choice) sizes.Choice {
	changes := c.Changes()
	for _, entry := range []string{"transaction.MaxRoundRows=8", "draft.minFiledBytes=256"} {
		name, _, _ := strings.Cut(entry, "=")
		if !slices.ContainsFunc(changes, func(other string) bool { return strings.HasPrefix(other, name+"=") }) {
			changes = append(changes, entry)
		}
	}
	return sizes.List(changes)
}

// bulk is a table of the application's database. One client sends it large transactions and schema changes, one after the
// other. A second client sends small transactions meanwhile, and a third one reads.
type bulk struct {
	table, key string
	setup      request

	states   []bulkRows // at first, and after each transaction that may have committed
	writes   []request  // only the last can have an unknown outcome
	retypes  []request
	indexes  []request
	inserted int  // the highest id
	isUnique bool // the unique index certainly exists

	small  [3]request // each inserts the row -1 - index, and adds 1000 to b in row 0
	totals []string   // that the reader saw
}

func (r *productRun) startBulk(s productStep) stepOutcome {
	if r.needDatabase() == nil {
		return stepSkipped
	}
	return r.onApp(func(a *productApp) {
		b := &bulk{table: fmt.Sprint("bulk_", r.next()), key: s.text("key"), states: []bulkRows{{0: {}}}}
		ready := make(chan struct{})
		a.bulks = append(a.bulks, b)
		r.startClient(s, 0, func(c *appClient) {
			c.database = appDatabase
			b.create(c, s)
			if close(ready); b.setup.done() {
				b.writeAll(c, s.text("how"), r.noteIngesters)
			}
		})
		for i, work := range []func(*appClient){b.writeSmall, b.read} {
			r.startClient(s, i+1, func(c *appClient) {
				c.database = appDatabase
				if <-ready; b.setup.done() {
					work(c)
				}
			})
		}
	})
}

func (b *bulk) named(text string) string { return strings.ReplaceAll(text, "$T", b.table) }

func (b *bulk) create(c *appClient, s productStep) {
	statements := []string{fmt.Sprintf(bulkColumns, b.key), bulkSorted, bulkUnique, "INSERT INTO $T VALUES (0, 0, 0, 0, 0)"}
	if b.isUnique = s.text("indexes") == "first"; !b.isUnique { // Until then, new rows are sorted and go past the transaction's buffer.
		statements = slices.Delete(statements, 1, 3)
	}
	b.setup.do(func() history.Outcome { return notAtomic(c.run("%s", b.named(strings.Join(statements, "; ")))) })
}

// writeAll sends the large requests, until a transaction has an unknown outcome. It calls ended after each.
func (b *bulk) writeAll(c *appClient, how string, ended func()) {
	change := func(requests *[]request, text string) {
		var q request
		q.do(func() history.Outcome { return notAtomic(c.run("%s", b.named(text))) })
		*requests = append(*requests, q)
	}
	for round, known := 0, true; round < bulkRounds && known; round++ {
		switch kind := c.random.IntN(4); {
		case len(b.states) == 1:
			known = b.commit(c, b.insertion(how))
		case round == bulkRounds/2:
			change(&b.retypes, fmt.Sprintf(bulkRetype, "bigint"))
		case round == bulkRounds/2+1:
			change(&b.indexes, bulkSorted)
			change(&b.indexes, bulkUnique)
			b.isUnique = b.isUnique || b.indexes[len(b.indexes)-1].done()
		case kind > 1:
			known = b.commit(c, b.draw(c, how))
		default:
			between := pick(c.random, bulkSavepoint, bulkUndone, b.draw(c, how))
			known = b.commit(c, b.insertion(how), between, b.draw(c, how), b.draw(c, how))
		}
		ended()
		c.pause()
	}
}

func (b *bulk) draw(c *appClient, how string) bulkWrite {
	if c.random.IntN(8) == 0 {
		return b.insertion(how)
	}
	return pick(c.random, bulkLower, bulkMove, bulkDelete, bulkClear)
}

func (b *bulk) insertion(how string) bulkWrite {
	w := bulkInsert(b.inserted+1, bulkInsertRows)
	if b.inserted += bulkInsertRows; how == "copy" {
		w.text = "COPY $T FROM STDIN (DELIMITER '|')"
	}
	return w
}

// commit sends a transaction, and reports whether its outcome is known. Most transactions own the table.
func (b *bulk) commit(c *appClient, writes ...bulkWrite) (known bool) {
	var q request
	q.do(func() history.Outcome {
		return c.transact(pick(c.random, ownTables, ownTables, ownTables, "BEGIN"), func() error {
			for _, w := range writes {
				if err := b.send(c, w); err != nil {
					return err
				}
			}
			c.pause()
			return nil
		})
	})
	if b.writes = append(b.writes, q); !q.refused() {
		b.states = append(b.states, b.states[len(b.states)-1].after(writes...))
	}
	return q.outcome != history.Unknown
}

func (b *bulk) send(c *appClient, w bulkWrite) error {
	if err := c.run("%s", b.named(w.text)).err; err != nil || !strings.HasPrefix(w.text, "COPY") {
		return err
	}
	for _, row := range w.added {
		c.conn.send(&pgproto3.CopyData{Data: fmt.Appendln(nil, row)})
	}
	return c.conn.exchange(&pgproto3.CopyDone{}).err
}

func (b *bulk) writeSmall(c *appClient) {
	for i := range b.small {
		c.pause()
		text := fmt.Sprintf("INSERT INTO $T VALUES (-1, %d, 0, 0, %[1]d); UPDATE $T SET b = b + 1000 WHERE p = 0 AND id = 0", -1-i)
		b.small[i].do(func() history.Outcome {
			return c.transact("BEGIN", func() error { return c.run("%s", b.named(text)).err })
		})
	}
}

func (b *bulk) read(c *appClient) {
	for range bulkRounds {
		c.pause()
		if answer := c.run("%s", b.named(bulkTotals)); answer.err == nil && !answer.noSnapshot {
			b.totals = append(b.totals, answer.rows...)
		}
	}
}

// noteIngesters is called often, because a restart resets the metric. Clients may call it.
func (r *productRun) noteIngesters() {
	for _, m := range r.w.machines {
		if rows, _ := r.w.metricOf(m.i, ingestedRows); rows > 0 {
			r.w.mu.Lock()
			r.result.Ingesters[m.i] = true
			r.w.mu.Unlock()
		}
	}
}

// checkBulks requires that each table has the rows that single writes would leave, also in its indexes.
func (r *productRun) checkBulks(via int) {
	for _, b := range r.app.bulks {
		if !b.setup.done() {
			continue
		}
		r.countBulk(b)
		for _, seen := range b.totals {
			if !slices.ContainsFunc(b.states, func(rows bulkRows) bool { return totalsOf(rows) == seen }) {
				r.failf("half a bulk write", "%s returned %s, which no transaction left", b.named(bulkTotals), seen)
			}
		}
		var bound time.Duration
		if slices.ContainsFunc(slices.Concat(b.writes, b.small[:]), isUnknown) {
			bound = retryBound // other nodes may still be finishing the commit
		}
		r.await("wrong bulk rows", bound, func() string { return r.compareBulk(via, b) })
	}
}

func isUnknown(q request) bool { return !q.done() && !q.refused() }

func (r *productRun) countBulk(b *bulk) {
	for kind, requests := range map[string][]request{
		"a bulk write": b.writes, "a bulk change of type": b.retypes, "a bulk index": b.indexes, "a write beside a bulk write": b.small[:],
	} {
		for i := range requests {
			r.countRequest(kind, &requests[i])
		}
	}
}

// totalsOf returns the answer to bulkTotals.
func totalsOf(rows bulkRows) string {
	sum := 0
	for id, row := range rows {
		if id > 0 {
			sum += row.a + row.b + row.u
		}
	}
	return fmt.Sprint(len(rows)-1, "|", sum)
}

// compareBulk returns how a table differs from the model, or "".
func (r *productRun) compareBulk(via int, b *bulk) string {
	read := func(text string) []string { return r.readIn(appDatabase, via, "%s", b.named(text)) }
	got, last := read(bulkSelect), len(b.states)-1
	want := b.withSmallWrites(b.states[last], got)
	if !slices.Equal(got, want.texts()) && slices.ContainsFunc(b.writes, isUnknown) {
		want = b.withSmallWrites(b.states[last-1], got)
	}
	if !slices.Equal(got, want.texts()) {
		return fmt.Sprintf("%s has %q, want %q", b.table, got, want.texts())
	}
	var bySorted []string
	for a := range bulkGroups {
		bySorted = append(bySorted, fmt.Sprintf(bulkBySorted, a))
	}
	for _, text := range []string{strings.Join(bySorted, "; "), want.byUnique(), fmt.Sprintf(bulkByKey, b.key)} {
		if found := read(text); !slices.Equal(found, got) {
			return fmt.Sprintf("%s returns %q, want %q", b.named(text), found, got)
		}
	}
	if !b.isUnique {
		return ""
	}
	if ids := read(bulkDuplicates); len(ids) > 0 {
		return fmt.Sprintf("the unique index of %s accepts the duplicates %q", b.table, ids)
	}
	return ""
}

// withSmallWrites adds the small transactions to some rows. One with an unknown outcome counts if its row was seen.
func (b *bulk) withSmallWrites(rows bulkRows, seen []string) bulkRows {
	rows = rows.after()
	for i, q := range b.small {
		if own := (bulkRow{p: -1, id: -1 - i, u: -1 - i}); q.done() || isUnknown(q) && slices.Contains(seen, own.String()) {
			shared := rows[0]
			shared.b += 1000
			rows[0], rows[own.id] = shared, own
		}
	}
	return rows
}

// The action would pass without testing the files if its transactions were too small for them.
func TestBulkStepsIngestFiles(t *testing.T) {
	testscale.Require(t, testscale.CI)
	script, err := parseScript(fmt.Sprint("cluster east=3 seed=", *seed, "\nbulk\nbulk how=copy key=p,id indexes=later node=2"))
	if err != nil {
		t.Fatal(err)
	}
	result := replayInChild(script.withSizes(withBulkSizes("")))
	if reportScript(t, result); len(result.Ingesters) != 3 {
		t.Errorf("the nodes %v have ingested files, want all three", result.Ingesters)
	}
}
