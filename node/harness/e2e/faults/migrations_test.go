package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	migrationSeed = flag.Uint64("migration-seed", 1, "TestGeneratedMigrations: the seed of the first")
	migrationPeer = flag.String("postgres", "", "TestGeneratedMigrations: how to connect to a real PostgreSQL, such as 'host=127.0.0.1 user=postgres'")
)

// migrationCount is how many migrations TestGeneratedMigrations runs.
func migrationCount() int { return testscale.Count(40, 40, 2000) }

// TestGeneratedMigrations runs random transactions of DDL and DML that commit, fail, are rolled back, lose their client
// or lose their node. One that has not committed must leave every table, column and row. One that has must leave what
// it leaves in PostgreSQL; without -postgres, what the transaction saw last.
func TestGeneratedMigrations(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := e2e.NewCluster(t, 1, map[string]string{"postgres-port": "5432", "auto-snapshot": "false"})
	e2e.Start(t, c, c.Nodes...)
	r := migrationRun{t: t, cluster: c, outcomes: map[string]int{}}
	for i := range uint64(migrationCount()) {
		r.run(*migrationSeed + i)
	}
	for _, outcome := range slices.Sorted(maps.Keys(r.outcomes)) {
		t.Logf("%5d %s", r.outcomes[outcome], outcome)
	}
	if r.outcomes["committed"] == 0 || r.outcomes["killed"] == 0 {
		t.Error("no migration has committed, or none was killed")
	}
}

type migrationRun struct {
	t        *testing.T
	cluster  *localcluster.Cluster
	outcomes map[string]int
}

// sqlClient is a connection to nodedb or to PostgreSQL.
type sqlClient struct {
	*pgconn.PgConn
	t *testing.T
}

func (r *migrationRun) connect(server string) sqlClient {
	c, err := pgconn.Connect(r.t.Context(), server+" sslmode=disable search_path=migrated")
	if err != nil {
		r.t.Fatal(err)
	}
	return sqlClient{c, r.t}
}

func (c sqlClient) try(text string) error {
	_, err := c.Exec(c.t.Context(), text).ReadAll()
	return err
}

func (c sqlClient) must(text string) [][][]byte {
	c.t.Helper()
	results, err := c.Exec(c.t.Context(), text).ReadAll()
	if err != nil {
		c.t.Fatalf("%s: %v", text, err)
	}
	return results[0].Rows
}

func (c sqlClient) end() { _ = c.Close(context.Background()) } // the server may be gone

// contents returns the values of each column by "table.column", as "id=value" in order.
func (c sqlClient) contents() map[string]string {
	all := map[string]string{}
	for _, row := range c.must("SELECT table_name, column_name FROM information_schema.columns " +
		"WHERE table_schema = 'migrated' AND table_name <> 'nodedb_sequences'") {
		all[fmt.Sprintf("%s.%s", row[0], row[1])] = fmt.Sprintf("%q", c.must(fmt.Sprintf("SELECT id, %s FROM %s ORDER BY id", row[1], row[0])))
	}
	return all
}

func (r *migrationRun) run(seed uint64) {
	m := drawMigration(seed)
	defer func() {
		if r.t.Failed() {
			r.t.Logf("-migration-seed %d, %s:\n%s", seed, m.end, m)
		}
	}()
	server := "user=postgres host=" + r.cluster.Nodes[0].IP
	ours := r.connect(server)
	for _, text := range m.setup {
		ours.must(text)
	}
	before := ours.contents()
	outcome, seen := r.migrate(ours, m)
	ours.end()
	ours = r.connect(server)
	defer ours.end()
	after := ours.contents()
	if *migrationPeer != "" && (outcome == "committed" || outcome == "killed in COMMIT") {
		seen = r.inPostgreSQL(m)
	}
	lost := ""
	for column, values := range before {
		if after[column] != values {
			lost = column
		}
	}
	switch committed := seen != nil && maps.Equal(after, seen); {
	case outcome == "killed in COMMIT" && committed:
		outcome += ", which committed"
	case outcome == "committed" && !committed:
		r.t.Fatalf("committed, and left\n%.300q\ninstead of\n%.300q", after, seen)
	case outcome != "committed" && lost != "":
		r.t.Fatalf("%s, and left %s with\n%.300s\ninstead of\n%.300s", outcome, lost, after[lost], before[lost])
	}
	r.outcomes[outcome]++
}

// migrate runs a migration up to its end. seen is what the transaction saw before COMMIT.
func (r *migrationRun) migrate(c sqlClient, m migration) (outcome string, seen map[string]string) {
	c.must("BEGIN")
	for _, text := range m.statements {
		if e, failed := errors.AsType[*pgconn.PgError](c.try(text)); failed {
			if e.Code != "54000" && e.Code != "55006" && e.Code != "0A000" && !strings.HasPrefix(e.Code, "23") {
				r.t.Fatalf("%s: %v", text, e)
			}
			c.must("COMMIT")
			return "refused with " + e.Code, nil
		}
	}
	switch m.end {
	case "rolled back":
		c.must("ROLLBACK")
	case "failed":
		if c.try("SELECT 1 / 0") == nil {
			r.t.Fatal("no error")
		}
		c.must("COMMIT")
	case "lost its client":
		_ = c.Conn().Close() // without a goodbye
		e2e.Until(r.t, "the node removes the draft", func() bool { return e2e.MetricOf(r.t, r.cluster.Nodes[0], "nodedb_transactions_staged") == 0 })
	case "killed":
		r.restart()
	case "killed in COMMIT":
		seen = c.contents()
		answer := c.Exec(r.t.Context(), "COMMIT")
		time.Sleep(m.delay) // to draw the moment of the kill
		r.restart()
		if _, err := answer.ReadAll(); err == nil {
			return "committed", seen
		}
	default:
		seen = c.contents()
		if err := c.try("COMMIT"); err != nil {
			r.t.Fatalf("the only client cannot commit: %v", err)
		}
	}
	return m.end, seen
}

func (r *migrationRun) restart() {
	if err := r.cluster.Nodes[0].Kill(); err != nil {
		r.t.Fatal(err)
	}
	e2e.Start(r.t, r.cluster, r.cluster.Nodes...)
}

func (r *migrationRun) inPostgreSQL(m migration) map[string]string {
	c := r.connect(*migrationPeer)
	defer c.end()
	for _, text := range slices.Concat(m.setup, []string{"BEGIN"}, m.statements, []string{"COMMIT"}) {
		c.must(text)
	}
	return c.contents()
}

type migration struct {
	setup, statements []string
	end               string
	delay             time.Duration // between COMMIT and a kill
}

func (m migration) String() string {
	return strings.Join(slices.Concat(m.setup, []string{"BEGIN"}, m.statements), ";\n")
}

// migrationDrawer knows the tables and columns so far. Each table has the key id, and its other columns are texts. Names
// come from few, so that they are often used again.
type migrationDrawer struct {
	*rand.Rand
	tables map[string][]string
	saved  map[string][]string // at the savepoint; nil: there is none
	added  bool                // a table, column or index, since the savepoint
	values int
}

var migrationTables, migrationColumns = []string{"a", "b", "c", "d"}, []string{"u", "v", "w", "x"}

func drawMigration(seed uint64) migration {
	d := &migrationDrawer{Rand: rand.New(rand.NewPCG(seed, 63)), tables: map[string][]string{}}
	m := migration{setup: []string{"DROP SCHEMA IF EXISTS migrated CASCADE", "CREATE SCHEMA migrated"}}
	for _, table := range migrationTables[:2] {
		m.setup = append(m.setup, d.create(table), d.insert(table))
	}
	for n := 2 + d.IntN(7); len(m.statements) < n; {
		m.statements = append(m.statements, d.statements()...)
	}
	m.end = pickOne(d, "committed", "committed", "committed", "rolled back", "failed", "failed", "lost its client", "killed",
		"killed in COMMIT")
	if m.delay = time.Duration(d.IntN(6000)) * time.Microsecond; !strings.Contains(strings.ToLower(m.end), "commit") {
		m.statements = m.statements[:1+d.IntN(len(m.statements))]
	}
	return m
}

func pickOne(d *migrationDrawer, list ...string) string { return list[d.IntN(len(list))] }

// free returns a name that is not taken, or "".
func (d *migrationDrawer) free(names, taken []string) string {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(taken, name) })
	return pickOne(d, append(names, "")[:max(1, len(names))]...)
}

func (d *migrationDrawer) create(table string) string {
	d.tables[table], d.added = []string{"u", "v"}, true
	return fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY, u text%s, v text)", table, pickOne(d, "", "", " UNIQUE"))
}

// insert adds rows with values that no other has: now and then more rows than fit a transaction.
func (d *migrationDrawer) insert(table string) string {
	first, values := d.values, "i"
	if d.values += 3; d.IntN(12) == 0 {
		d.values += 270
	}
	for _, column := range d.tables[table] {
		values += fmt.Sprintf(", '%s' || i", column)
	}
	return fmt.Sprintf("INSERT INTO %s (id, %s) SELECT %s FROM generate_series(%d, %d) i",
		table, strings.Join(d.tables[table], ", "), values, first, d.values-1)
}

func (d *migrationDrawer) copyRows(to, from string) string {
	return fmt.Sprintf("INSERT INTO %s (id, %s) SELECT id, %s FROM %s ON CONFLICT (id) DO NOTHING",
		to, pickOne(d, d.tables[to]...), pickOne(d, d.tables[from]...), from)
}

func (d *migrationDrawer) rename(from, to string) string {
	d.tables[to] = d.tables[from]
	delete(d.tables, from)
	return fmt.Sprintf("ALTER TABLE %s RENAME TO %s", from, to)
}

func (d *migrationDrawer) drop(table string) string {
	delete(d.tables, table)
	return "DROP TABLE " + table
}

// statements draws one step of a migration, which may be none.
func (d *migrationDrawer) statements() []string {
	names := slices.Sorted(maps.Keys(d.tables))
	table, other, free := pickOne(d, names...), pickOne(d, names...), d.free(migrationTables, names)
	switch choice := d.IntN(22); {
	case choice == 0 && free != "":
		return []string{d.create(free), d.copyRows(free, table)}
	case choice == 1 && free != "":
		return []string{d.create(free), d.copyRows(free, table), d.drop(table), d.rename(free, table)}
	case choice == 2 && free != "":
		return []string{d.rename(table, free), d.create(table), d.copyRows(table, free), d.drop(free)}
	case choice == 3 && free != "":
		return []string{d.rename(table, free)}
	case choice == 4 && len(names) > 1:
		return []string{d.drop(table)}
	case choice == 5:
		return []string{d.drop(table), d.create(table), d.insert(table)}
	case choice == 6:
		return []string{"TRUNCATE " + table, d.insert(table)}
	case choice == 7 && other != table:
		return []string{"TRUNCATE " + table, d.copyRows(table, other), "DELETE FROM " + other}
	case choice == 8:
		return []string{d.insert(table)}
	case choice == 9:
		return []string{fmt.Sprintf("DELETE FROM %s WHERE id < %d", table, d.IntN(8))}
	case choice == 10:
		return []string{fmt.Sprintf("SELECT * FROM %s WHERE id = %d%s", table, d.IntN(6), pickOne(d, "", " FOR UPDATE"))}
	case choice == 11:
		d.saved, d.added = maps.Clone(d.tables), false
		return []string{"SAVEPOINT s"}
	case choice <= 13 && d.saved != nil:
		return d.rollBackTo()
	case choice > 13:
		return d.alter(table)
	}
	return nil
}

// rollBackTo returns to the savepoint, unless something was added since: nodedb may have done that at once.
func (d *migrationDrawer) rollBackTo() []string {
	if d.added {
		return nil
	}
	d.tables = maps.Clone(d.saved)
	return []string{"ROLLBACK TO s"}
}

func (d *migrationDrawer) alter(table string) []string {
	columns, alter := d.tables[table], "ALTER TABLE "+table
	column, free := pickOne(d, columns...), d.free(migrationColumns, columns)
	others := slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return name == column })
	move := func(to, from string) string { return fmt.Sprintf("UPDATE %s SET %s = %s || '+'", table, to, from) }
	switch choice := d.IntN(8); {
	case choice == 0 && len(others) > 0:
		d.tables[table] = others
		return []string{alter + " DROP COLUMN " + column}
	case choice == 1:
		return []string{move(column, column)}
	case choice == 2:
		d.added = true
		return []string{fmt.Sprintf("CREATE %s INDEX ON %s (%s)", pickOne(d, "", "UNIQUE"), table, column)}
	case free == "":
		return nil
	case choice == 3:
		d.tables[table] = append(others, free)
		return []string{alter + " RENAME COLUMN " + column + " TO " + free}
	case choice == 4:
		d.tables[table], d.added = append(others, free), true
		return []string{alter + " ADD COLUMN " + free + " text", move(free, column), alter + " DROP COLUMN " + column}
	case choice == 5:
		d.added = true
		return []string{
			alter + " RENAME COLUMN " + column + " TO " + free, alter + " ADD COLUMN " + column + " text", move(column, free),
			alter + " DROP COLUMN " + free,
		}
	case choice == 6:
		d.tables[table], d.added = append(others, column, free), true
		return []string{alter + " ADD COLUMN " + free + " text DEFAULT 'default'"}
	}
	return nil
}
