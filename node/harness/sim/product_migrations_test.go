package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// loadSizes are numbers of rows. A large load exceeds the limits of a transaction.
var loadSizes = map[string]int{"small": 6, "large": 270}

// load is a client that inserts rows (id, n, tag) into a table without constraints. All three values are equal, but a
// flawed load ends with two rows that have a null for n, or the same tag.
type load struct {
	table, flaw string
	first       int       // id
	inserts     []request // one for each row
	update      request   // of the last two rows
}

// eventTable creates the table that loads and alterations share, and returns its name.
func (r *productRun) eventTable(s productStep) string {
	name, definition := s.text("events"), "(id int PRIMARY KEY, n int, tag int)"
	if strings.HasSuffix(name, "keyless") {
		definition = "(id int, n int, tag int)"
	}
	if r.needTable(name, definition) && strings.HasPrefix(name, "plain") {
		r.ddl(model.Accept, "ALTER TABLE %s.%s%s", appSchema, name, plainWrites)
	}
	return name
}

// loadRows starts a load, which pauses in the middle of its statement or transaction.
func (r *productRun) loadRows(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		how, size := s.text("how"), loadSizes["small"]
		if how == "copy" {
			size = loadSizes[s.text("size")]
		}
		l := &load{table: r.eventTable(s), flaw: s.text("flaw"), first: 1000 * r.next(), inserts: make([]request, size)}
		a.loads = append(a.loads, l)
		r.startClient(s, 0, func(c *appClient) { l.run(c, how) })
	})
}

// row returns the values of a row.
func (l *load) row(i int, flawed bool) (id int, n, tag string) {
	id = l.first + i
	n, tag = fmt.Sprint(id), fmt.Sprint(id)
	if flawed && i >= len(l.inserts)-2 && l.flaw == "null" {
		n = "null"
	} else if flawed && i >= len(l.inserts)-2 && l.flaw == "duplicate" {
		tag = fmt.Sprint(-l.first)
	}
	return id, n, tag
}

func (l *load) insertion(from, to int, flawed bool) string {
	var rows []string
	for i := from; i < to; i++ {
		id, n, tag := l.row(i, flawed)
		rows = append(rows, fmt.Sprintf("(%d, %s, %s)", id, n, tag))
	}
	return fmt.Sprintf("INSERT INTO %s (id, n, tag) VALUES %s", l.table, strings.Join(rows, ", "))
}

// notAtomic is the outcome of a statement that may leave some rows written when it fails.
func notAtomic(answer pgAnswer) history.Outcome {
	if answer.err == nil {
		return history.Done
	}
	return history.Unknown
}

func (l *load) run(c *appClient, how string) {
	size := len(l.inserts)
	var all request
	switch how {
	case "insert":
		for i := range l.inserts {
			l.inserts[i].do(func() history.Outcome { return notAtomic(c.run("%s", l.insertion(i, i+1, true))) })
			c.pause()
		}
		return
	case "copy":
		all.do(func() history.Outcome {
			if size == loadSizes["small"] || l.first%2000 == 0 || strings.HasPrefix(l.table, "plain") {
				return notAtomic(l.copy(c))
			}
			// At this level a large transaction locks its table at once, and so takes the bulk path.
			return c.transact("BEGIN ISOLATION LEVEL SERIALIZABLE", func() error { return l.copy(c).err })
		})
	case "transaction":
		all.do(func() history.Outcome {
			return c.transact("BEGIN", func() error { return c.runAll(l.insertion(0, 2, true), l.insertion(2, size, true)) })
		})
	case "update":
		all.do(func() history.Outcome { return notAtomic(c.run("%s", l.insertion(0, size, false))) })
		if all.done() {
			l.update.do(func() history.Outcome { return notAtomic(l.slowUpdate(c)) })
		}
	}
	l.inserts = slices.Repeat([]request{all}, size)
}

// slowUpdate gives the last two rows their flaw. It sleeps for seconds, before it reads the rows or after that.
func (l *load) slowUpdate(c *appClient) pgAnswer {
	id, _, _ := l.row(len(l.inserts)-2, true)
	column, value := "n", "id"
	switch l.flaw {
	case "null":
		value = "NULL::int"
	case "duplicate":
		column, value = "tag", fmt.Sprint(-l.first)
	}
	sleep := fmt.Sprintf("pg_sleep(%.3f)::text = ''", c.random.Float64()*longestPause.Seconds()/2)
	if c.random.IntN(2) == 0 {
		return c.run("UPDATE %s SET %s = %s WHERE id IN (%d, %d) AND (SELECT %s)", l.table, column, value, id, id+1, sleep)
	}
	return c.run("UPDATE %s SET %s = CASE WHEN %s THEN %s END WHERE id IN (%d, %d)", l.table, column, sleep, value, id, id+1)
}

// copy pauses before each of the last two rows. About one load in three has the binary format.
func (l *load) copy(c *appClient) pgAnswer {
	format, header, trailer, encode := "csv, NULL 'null'", "", "", csvRow
	if l.first%3 == 0 {
		format, header, trailer, encode = "binary", "PGCOPY\n\xff\r\n"+strings.Repeat("\x00", 9), "\xff\xff", binaryRow
	}
	if answer := c.run("COPY %s (id, n, tag) FROM STDIN (FORMAT %s)", l.table, format); answer.err != nil {
		return answer
	}
	c.conn.send(&pgproto3.CopyData{Data: []byte(header)})
	for i := range l.inserts {
		if i >= len(l.inserts)-2 {
			c.pause()
		}
		id, n, tag := l.row(i, true)
		c.conn.send(&pgproto3.CopyData{Data: encode(fmt.Sprint(id), n, tag)})
	}
	c.conn.send(&pgproto3.CopyData{Data: []byte(trailer)})
	answer := c.conn.exchange(&pgproto3.CopyDone{})
	c.node.w.history.say("COPY via %d has ended: %s %v", c.node.i, answer.tag, answer.err)
	return answer
}

func csvRow(values ...string) []byte { return []byte(strings.Join(values, ",") + "\n") }

// binaryRow encodes integers and "null".
func binaryRow(values ...string) []byte {
	row := []byte{0, byte(len(values))}
	for _, value := range values {
		if value == "null" {
			row = append(row, 0xff, 0xff, 0xff, 0xff)
		} else {
			row = binary.BigEndian.AppendUint32(append(row, 0, 0, 0, 4), uint32(numbersIn(value)[0]))
		}
	}
	return row
}

// alterations are the schema changes that validate or rewrite the rows of a table. None is ever undone.
var alterations = map[string]string{
	"not-null":      "ALTER TABLE %s ALTER n SET NOT NULL",
	"primary-key":   "ALTER TABLE %s ADD PRIMARY KEY (id)",
	"unique":        "CREATE UNIQUE INDEX ON %s (tag)",
	"default":       "ALTER TABLE %s ADD COLUMN extra int NOT NULL DEFAULT 7",
	"transactional": "ALTER TABLE %s WITH transactional_mode = 'mixed_reads'",
}

// alteration is one of them. It runs in a client, because it may wait for the open statements of other clients.
type alteration struct {
	request
	table, what string
}

func (r *productRun) alterRows(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		alter := &alteration{table: r.eventTable(s), what: s.text("what")}
		a.alters = append(a.alters, alter)
		r.startClient(s, 0, func(c *appClient) {
			alter.do(func() history.Outcome { return notAtomic(c.run(alterations[alter.what], alter.table)) })
		})
		r.wakeClients() // open statements go on while the rows are checked or copied
	})
}

// checkLoads requires that the acknowledged rows are there once, and that the acknowledged constraints hold.
func (r *productRun) checkLoads(via int) {
	tables := map[string][]string{}
	for _, l := range r.app.loads {
		if tables[l.table] == nil {
			tables[l.table] = r.readApp(via, "SELECT id, n, tag FROM %s", l.table)
		}
		r.countRequest("a load", &l.inserts[len(l.inserts)-1])
		for i := range l.inserts {
			r.checkLoadedRow(l, i, tables[l.table])
		}
	}
	for _, alter := range r.app.alters {
		violations := map[string]string{
			"not-null": "SELECT id FROM %s WHERE (n + 1) IS NULL",
			"unique":   "SELECT tag + 0 FROM %s GROUP BY 1 HAVING count(*) > 1",
			"default":  "SELECT id FROM %s WHERE coalesce(extra + 0, 0) <> 7",
		}[alter.what] // with sums, so that the planner cannot answer from the constraint
		if r.countRequest("an alteration", &alter.request); !alter.done() || violations == "" {
			continue
		}
		if got := r.readApp(via, violations, alter.table); len(got) > 0 {
			r.failf("broken constraint", "%s succeeded, but %s returns %q",
				fmt.Sprintf(alterations[alter.what], alter.table), fmt.Sprintf(violations, alter.table), got)
		}
	}
}

func (r *productRun) checkLoadedRow(l *load, i int, table []string) {
	text := func(flawed bool) string {
		id, n, tag := l.row(i, flawed)
		return fmt.Sprintf("%d|%s|%s", id, n, tag)
	}
	prefix := fmt.Sprint(l.first+i, "|")
	got := slices.DeleteFunc(slices.Clone(table), func(row string) bool { return !strings.HasPrefix(row, prefix) })
	if !l.inserts[i].allows(len(got) > 0) || len(got) > 1 {
		r.failf("lost row", "the write of row %d was %v, and %s has %q", l.first+i, &l.inserts[i], l.table, got)
	}
	if len(got) == 1 && got[0] != text(true) && (got[0] != text(false) || l.update.done()) {
		r.failf("lost update", "%s has %s, want %s; its UPDATE was %v", l.table, got[0], text(true), &l.update)
	}
}

// migrationKind is a transaction that mixes DDL and DML. OLD is a table with two rows, and NEW a free name.
type migrationKind struct {
	statements string
	after      migrationState
}

// migrationState is what "SELECT id, email" returns from OLD and from NEW.
type migrationState struct{ old, new string }

const (
	oldPeople   = "1|a 2|b"
	peopleTable = "(id int PRIMARY KEY, email text)"
	copyPeople  = "CREATE TABLE NEW DEFINITION; INSERT INTO NEW SELECT id, email FROM OLD; "
)

var migrationKinds = map[string]migrationKind{
	"archive":     {copyPeople + "DROP TABLE OLD", migrationState{undefined, oldPeople}},
	"rebuild":     {copyPeople + "DROP TABLE OLD; ALTER TABLE NEW RENAME TO OLD", migrationState{oldPeople, undefined}},
	"move-column": {copyPeople + "ALTER TABLE OLD DROP COLUMN email", migrationState{undefined, oldPeople}},
	"reload":      {"TRUNCATE OLD; INSERT INTO OLD VALUES (3, 'c')", migrationState{"3|c", undefined}},
	"replace": {
		"DROP TABLE OLD; CREATE TABLE OLD DEFINITION; INSERT INTO OLD VALUES (3, 'c')", migrationState{"3|c", undefined},
	},
}

// migration is one run of a migrationKind, on tables of its own.
type migration struct {
	request
	kind, old, new string
}

// migrate starts a migration, which pauses after each statement. Faults come from the steps that follow.
func (r *productRun) migrate(s productStep) stepOutcome {
	return r.onApp(func(a *productApp) {
		id, definition, end := r.next(), peopleTable, s.text("end")
		if s.is("plain") {
			definition += plainWrites
		}
		m := &migration{kind: s.text("how"), old: fmt.Sprint("old_", id), new: fmt.Sprint("new_", id)}
		r.needTable(m.old, definition, "(id, email) VALUES (1, 'a')", "(id, email) VALUES (2, 'b')")
		a.migrations = append(a.migrations, m)
		names := strings.NewReplacer("OLD", m.old, "NEW", m.new, "DEFINITION", definition)
		statements := strings.Split(names.Replace(migrationKinds[m.kind].statements), "; ")
		if end != "commit" {
			statements = statements[:max(1, len(statements)-s.number("early"))]
		}
		last := map[string][]string{"rollback": {"ROLLBACK"}, "error": {"SELECT 1 / 0"}}[end]
		r.startClient(s, 0, func(c *appClient) {
			m.do(func() history.Outcome {
				return c.transact("BEGIN", func() error {
					if err := c.runAll(append(statements, last...)...); err != nil || end == "commit" {
						return err
					}
					return errBroken
				})
			})
		})
	})
}

// checkMigrations requires that a migration has all its effects, or none.
func (r *productRun) checkMigrations(via int) {
	for _, m := range r.app.migrations {
		read := func(table string) string {
			return strings.Join(r.readApp(via, "SELECT id, email FROM %s", table), " ")
		}
		var bound time.Duration
		if r.countRequest("a migration", &m.request); m.outcome == history.Unknown {
			bound = retryBound // other nodes may still be finishing the commit
		}
		r.await("half a migration", bound, func() string {
			got := migrationState{read(m.old), read(m.new)}
			untouched := got == migrationState{oldPeople, undefined}
			if untouched && m.allows(false) || got == migrationKinds[m.kind].after && m.allows(true) {
				return ""
			}
			return fmt.Sprintf("the transaction %s was %v; %s has %q, and %s has %q", m.kind, m, m.old, got.old, m.new, got.new)
		})
	}
}
