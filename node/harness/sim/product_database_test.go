package sim

import (
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// pressTables is one transaction, which may run twice.
const pressTables = `DROP TABLE IF EXISTS books, authors, shelves, stock; DROP TYPE IF EXISTS stage;
CREATE TYPE stage AS ENUM ('draft', 'printed', 'archived');
CREATE SEQUENCE "book.numbers" START 100 INCREMENT 10;
CREATE TABLE authors (id int PRIMARY KEY, name text DEFAULT 'Zola' COLLATE "fr-x-icu" CHECK (name > 'a'));
CREATE TABLE books (
  id serial PRIMARY KEY, number bigint DEFAULT nextval('"book.numbers"'), author int REFERENCES authors ON DELETE CASCADE, price int,
  gross int GENERATED ALWAYS AS (price * 2) STORED, stage stage DEFAULT 'draft', copies int, CHECK (price < author),
  cover json DEFAULT '{"z":1,"a":2}', loan interval DEFAULT '1 mon -1 day', ratings int[] DEFAULT '{1,NULL}');
CREATE INDEX "books/in stock" ON books (copies, price DESC) WITH (fillfactor = 90);
CREATE TABLE shelves (width float8 PRIMARY KEY, label text UNIQUE);
INSERT INTO shelves VALUES (0, ''), ('NaN', 'other');
CREATE TABLE stock (id int PRIMARY KEY, books int); INSERT INTO stock VALUES (0, 0);
ALTER SEQUENCE "book.numbers" OWNED BY books.number`

// badBooks has the values (author, price, stage) of rows that must be refused, with the SQLSTATE. %d is an author.
var badBooks = []struct{ values, state string }{
	{"%d + 1, 1, 'draft'", "23503"}, {"%[1]d, %[1]d, 'draft'", "23514"}, {"%d, 1, 'lost'", "22P02"},
}

// upserts have CQL's syntax, and would each leave a book with a negative id if they had CQL's meaning. %d is an author.
var upserts = []string{
	"UPDATE books USING TTL 0 SET copies = 2 WHERE id = -%d",
	"UPDATE books SET copies = 2 WHERE id = -%d IF copies = null",
	"BEGIN TRANSACTION UPDATE books SET copies = 2 WHERE id = -%d; COMMIT TRANSACTION",
	"BEGIN BATCH INSERT INTO books (id) VALUES (-%[1]d); INSERT INTO books (id) VALUES (-%[1]d); APPLY BATCH",
}

// pressViolations finds the books that break a rule of their table. Its sums keep the planner from relying on those rules.
const pressViolations = `SELECT * FROM books WHERE author + 0 NOT IN (SELECT id FROM authors) OR price + 0 >= author
OR gross + 0 IS DISTINCT FROM price * 2 OR stage::text NOT IN ('draft', 'printed') OR id + 0 < 0
OR concat(cover, loan, ratings) <> '{"z":1,"a":2}1 mon -1 days{1,NULL}'
OR number + 0 IN (SELECT number FROM books GROUP BY 1 HAVING count(*) > 1)`

// booksInStock reads a sorted index, whose first column is written apart from the second.
const booksInStock = "SELECT id FROM books WHERE copies = 1 ORDER BY price DESC LIMIT 100"

// author is a parent row. One client gives it books, whose prices are their indexes, while another one may delete it.
type author struct {
	id       int
	books    [3]request
	deletion request
	accepted []string // of badBooks
}

// needDatabase returns the application with its database, or nil.
func (r *productRun) needDatabase() *productApp {
	a := r.needApp()
	if a == nil || a.hasDatabase {
		return a
	}
	r.ddl(model.Accept, chooseSQL+"CREATE DATABASE %s", appDatabase)
	if !r.databaseFits() { // members have come or gone since the schema was created
		r.dropDatabase()
		r.dropApp()
		return r.needDatabase()
	}
	a.hasDatabase = true
	r.heal()
	r.readIn(appDatabase, r.usable()[0], "%s", pressTables)
	if r.allowsLostUpdates() {
		r.readIn(appDatabase, r.usable()[0], "ALTER DATABASE %s SET allow_lost_updates = on", appDatabase)
	}
	r.awaitContact()
	if plan := r.readIn(appDatabase, r.usable()[0], "EXPLAIN %s", booksInStock); !strings.Contains(fmt.Sprint(plan), "books/in stock") {
		r.failf("wrong plan", "%s does not use its index: %q", booksInStock, plan)
	}
	return a
}

func (r *productRun) allowsLostUpdates() bool { return r.result.Seed%2 == 1 }

func (r *productRun) databaseFits() bool {
	return maps.Equal(r.replications(r.usable()[0])[appDatabase], r.app.replication)
}

func (r *productRun) dropDatabase() {
	r.ddl(model.Accept, chooseSQL+"DROP DATABASE %s", appDatabase)
}

// publish starts the clients of a new author.
func (r *productRun) publish(s productStep) stepOutcome {
	if r.needDatabase() == nil {
		return stepSkipped
	}
	return r.onApp(func(app *productApp) {
		a, inBlock := &author{id: 10 * r.next()}, s.is("block")
		app.authors = append(app.authors, a)
		inserted := make(chan struct{})
		r.startClient(s, 0, func(c *appClient) {
			c.database = appDatabase
			c.run("INSERT INTO authors VALUES (%d)", a.id)
			close(inserted)
			a.write(c, inBlock)
		})
		if !s.is("delete") {
			return
		}
		r.startClient(s, 1, func(c *appClient) {
			c.database = appDatabase
			<-inserted
			c.pause()
			a.deletion.do(func() history.Outcome {
				answer := c.run("DELETE FROM authors WHERE id = %d", a.id)
				if answer.tag == "DELETE 0" {
					return history.Refused
				}
				return outcomeOf(answer)
			})
		})
	})
}

func insertBook(values string, args ...any) string {
	return "INSERT INTO books (author, price, stage) VALUES (" + fmt.Sprintf(values, args...) + ")"
}

func (a *author) write(c *appClient, inBlock bool) {
	for i := range a.books {
		insert := insertBook("%d, %d, 'printed'", a.id, i)
		a.books[i].do(func() history.Outcome {
			if inBlock {
				return c.transact("BEGIN", func() error { return c.runAll(insert) })
			}
			return outcomeOf(c.run("%s", insert))
		})
		c.pause()
	}
	c.run("UPDATE books SET copies = 1 WHERE author = %d AND price > 0", a.id)
	for _, bad := range badBooks {
		if insert := insertBook(bad.values, a.id); c.run("%s", insert).err == nil {
			a.accepted = append(a.accepted, insert)
		}
	}
	for _, upsert := range upserts {
		c.run(upsert, a.id)
	}
}

// checkTransactionOverHTTP requires that a request whose second statement fails leaves nothing of its first.
func (r *productRun) checkTransactionOverHTTP(via int) {
	body := map[string]any{"database": appDatabase, "cql": "INSERT INTO authors VALUES (-1); " + insertBook("-2, -3, 'draft'")}
	body["consistency"] = "QUORUM" // the node's datacenter may be newer than the database, and have no replica
	if answer := r.request(via, "POST /v1/query", body, ""); answer.status == http.StatusOK {
		r.failf("accepted", "%q has to be refused", body)
	}
	body["cql"] = "SELECT count(*) FROM authors WHERE id = -1"
	if got := r.insistOnHTTP(via, "POST /v1/query", body); !strings.Contains(got, `{"count":0}`) {
		r.failf("wrong rows", "a failed transaction over HTTP has left %s", got)
	}
}

// checkShelves finds rows by unusual keys through a temporary view. Its keyspace must end with the session.
func (r *productRun) checkShelves(via int) {
	const find = `CREATE TEMPORARY VIEW found AS SELECT width FROM shelves WHERE width IN ('-0', 'NaN')
UNION ALL SELECT width FROM shelves WHERE label = ''; SELECT * FROM found; DROP VIEW found`
	if got := r.readIn(appDatabase, via, find); !slices.Equal(got, []string{"0", "0", "NaN"}) {
		r.failf("wrong rows", "the keys of shelves find %q", got)
	}
	r.await("wrong schema", retryBound, func() string {
		if slices.ContainsFunc(slices.Collect(maps.Keys(r.metadata(via).Catalog.Keyspaces)), dbname.IsTemporary) {
			return "a temporary keyspace has outlived its session"
		}
		return ""
	})
	r.awaitContact()
}

// checkLostUpdate saves a row that has changed since it was loaded. That succeeds only with the database's setting.
func (r *productRun) checkLostUpdate(via int) {
	const save = "UPDATE stock SET books = %d WHERE id = 0"
	c := &appClient{node: r.nodes.all[via], database: appDatabase}
	defer c.disconnect()
	r.judge(model.Accept, "loading a row", c.run("BEGIN; SELECT * FROM stock WHERE id = 0").err)
	r.readIn(appDatabase, r.usable()[0], save, r.next())
	if err := c.run(save+"; COMMIT", r.next()).err; r.allowsLostUpdates() {
		r.judge(model.Accept, "saving a changed row with allow_lost_updates", err)
	} else if stateOf(err) != "40001" {
		r.failf("lost update", "saving a changed row through node %d gets %v, want 40001", via, err)
	}
}

// checkAuthors requires that the constraints hold, and that an acknowledged book is there for as long as its author is.
func (r *productRun) checkAuthors(via int) {
	if !r.app.hasDatabase {
		return
	}
	if got := r.readIn(appDatabase, via, "%s", pressViolations); len(got) > 0 {
		r.failf("broken constraint", "books has %q", got)
	}
	if got := r.readIn(appDatabase, via, "SELECT id FROM books WHERE copies + 0 = 1 EXCEPT (%s)", booksInStock); len(got) > 0 {
		r.failf("wrong rows", "the index of books lacks %q", got)
	}
	r.checkTransactionOverHTTP(via)
	r.checkShelves(via)
	r.checkLostUpdate(via)
	rows := r.readIn(appDatabase, via, "SELECT a.id, price FROM authors a LEFT JOIN books ON author = a.id")
	for _, a := range r.app.authors {
		if a.accepted != nil {
			r.failf("accepted", "%q has to be refused", a.accepted)
		}
		exists := slices.ContainsFunc(rows, func(row string) bool { return strings.HasPrefix(row, fmt.Sprint(a.id, "|")) })
		if r.countRequest("a cascade", &a.deletion); exists && a.deletion.done() {
			r.failf("wrong rows", "author %d was deleted, and the database has %q", a.id, rows)
		}
		for i := range a.books {
			r.countRequest("a book", &a.books[i])
			if (exists || a.deletion.refused()) && !a.books[i].allows(slices.Contains(rows, fmt.Sprint(a.id, "|", i))) {
				r.failf("lost row", "book %d of author %d was %v, and the database has %q", i, a.id, &a.books[i], rows)
			}
		}
	}
}

// restoreDatabase backs the database up, drops it and restores it. Later steps go on with the restored one.
func (r *productRun) restoreDatabase(s productStep) stepOutcome {
	a := r.needDatabase()
	if a == nil || r.ring.Replicas(a.replication) < a.replication.Factor() { // a restore writes at ALL
		return stepSkipped
	}
	r.checkApp(r.coordinator(s))
	r.deliverHints()
	via, id := r.coordinator(s), 10*r.next()
	read := func(format string, args ...any) []string { return r.readIn(appDatabase, via, format, args...) }
	addBook := func(price int) {
		read("INSERT INTO authors VALUES (%d) ON CONFLICT DO NOTHING; %s", id, insertBook("%d, %d, DEFAULT", id, price))
	}
	const everything = "SELECT *, stage < 'archived', name < 'a' FROM authors a LEFT JOIN books ON author = a.id"
	addBook(1)
	want, destination := read(everything), filepath.Join(r.folder, fmt.Sprint("press-", id))
	_, err := r.command("backup", "--host", ip(via), "--no-encryption", destination, appDatabase)
	r.judge(model.Accept, "the backup of a database", err)
	r.dropDatabase()
	_, err = r.command("restore", "--host", ip(via), "--temp-dir", r.folder, destination, appDatabase)
	r.judge(model.Accept, "the restore of a database", err)
	r.awaitContact()
	if got := read(everything); !slices.Equal(got, want) {
		r.failf("wrong rows", "the database was restored to %q, want %q", got, want)
	}
	c := &appClient{node: r.nodes.all[via], database: appDatabase}
	defer c.disconnect()
	for _, bad := range badBooks {
		if insert := insertBook(bad.values, id); stateOf(c.run("%s", insert).err) != bad.state {
			r.failf("broken constraint", "after a restore, %s does not fail with %s", insert, bad.state)
		}
	}
	addBook(2) // with numbers that no restored row has
	r.checkBulks(via)
	r.checkAuthors(via)
	if got := read("DELETE FROM authors WHERE id = %d; SELECT * FROM books WHERE author = %[1]d", id); len(got) > 0 {
		r.failf("broken constraint", "after a restore, a cascade leaves %q", got)
	}
	if !r.databaseFits() {
		r.dropApp()
	}
	return stepRan
}
