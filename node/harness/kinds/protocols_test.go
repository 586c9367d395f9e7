package kinds

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// rows is a table that is used through CQL.
type rows struct {
	with string // its options
	then string // a statement that follows CREATE TABLE
	// byTag is the table or view in which read also looks the rows up by the column tag.
	byTag string
	// narrow leaves out the clustering column and the collection, as COMPACT STORAGE requires.
	narrow bool
}

func (r rows) create(c *client, tb *table) error {
	statement := "CREATE TABLE {table} (id int, n int, v text, tag text, spare text, more set<text>, PRIMARY KEY (id, n))"
	if r.narrow {
		statement = "CREATE TABLE {table} (id int PRIMARY KEY, n int, v text, tag text, spare text, more frozen<set<text>>)"
	}
	if r.with != "" {
		statement += " WITH " + r.with
	}
	if err := c.cql(tb.named(statement)); err != nil || r.then == "" {
		return err
	}
	if err := c.cql(tb.named(r.then)); err != nil {
		return err
	}
	return poll(func() error { return tb.compare(c) }) // a view can't be read until it is built
}

func (r rows) put(c *client, tb *table, record, version int) ([]string, error) {
	text := label(record, version)
	lines := []string{fmt.Sprintf("%d|7|%s|{'a', 'v%d'}", record, text, version)}
	if r.byTag != "" {
		lines = append(lines, fmt.Sprintf("by tag: %d|%s", record, text))
	}
	return lines, c.cql(tb.format("INSERT INTO {table} (id, n, {value}, tag, more) VALUES (%d, 7, '%s', 'all', {'a', 'v%d'})",
		record, text, version))
}

func (rows) remove(c *client, tb *table, record int) error {
	return c.cql(tb.format("DELETE FROM {table} WHERE id = %d", record))
}

func (r rows) read(c *client, tb *table) ([]string, error) {
	lines, err := c.cqlRows(tb.format("SELECT id, n, {value}, more FROM {table}"))
	if err != nil || r.byTag == "" {
		return lines, err
	}
	found, err := c.cqlRows(tb.named("SELECT id, {value} FROM " + r.byTag + " WHERE tag = 'all'"))
	return append(lines, prefixed("by tag: ", found)...), err
}

func prefixed(prefix string, lines []string) (out []string) {
	for _, line := range lines {
		out = append(out, prefix+line)
	}
	return out
}

// thrift is a COMPACT STORAGE table with a clustering column.
type thrift struct{ rows }

func (thrift) create(c *client, tb *table) error {
	return c.cql(tb.format("CREATE TABLE {table} (id int, n int, v text, PRIMARY KEY (id, n)) WITH COMPACT STORAGE"))
}

func (thrift) put(c *client, tb *table, record, version int) ([]string, error) {
	return []string{fmt.Sprintf("%d|7|%s", record, label(record, version))},
		c.cql(tb.format("INSERT INTO {table} (id, n, {value}) VALUES (%d, 7, '%s')", record, label(record, version)))
}

func (thrift) read(c *client, tb *table) ([]string, error) {
	return c.cqlRows(tb.format("SELECT id, n, {value} FROM {table}"))
}

// counters is a table of counters. Each version of a record adds 10.
type counters struct{}

func (counters) create(c *client, tb *table) error {
	return c.cql(tb.format("CREATE TABLE {table} (id int, tag text, v counter, spare counter, PRIMARY KEY (id, tag))"))
}

func (counters) put(c *client, tb *table, record, version int) ([]string, error) {
	return []string{fmt.Sprintf("%d|%s|%d", record, label(record, 1), 10*version)},
		c.cql(tb.format("UPDATE {table} SET {value} = {value} + 10 WHERE id = %d AND tag = '%s'", record, label(record, 1)))
}

func (counters) remove(c *client, tb *table, record int) error { return rows{}.remove(c, tb, record) }

func (counters) read(c *client, tb *table) ([]string, error) {
	return c.cqlRows(tb.format("SELECT id, tag, {value} FROM {table}"))
}

// serial is a transactional table of a SQL schema, with a sequence, on the PostgreSQL port.
// A sequence that hands a number out again makes put fail.
type serial struct{ constraint string }

func (s serial) create(c *client, tb *table) error {
	return c.sql(tb.format("CREATE TABLE {table} (id serial PRIMARY KEY, n integer NOT NULL %s, v text, spare text)", s.constraint))
}

func (serial) put(c *client, tb *table, record, version int) ([]string, error) {
	statement := "UPDATE {table} SET {value} = '%[2]s' WHERE n = %[1]d RETURNING id"
	if version == 1 {
		statement = "INSERT INTO {table} (n, {value}) VALUES (%d, '%s') RETURNING id"
	}
	ids, err := c.sqlRows(tb.format(statement, record, label(record, version)))
	return []string{fmt.Sprintf("%s|%d|%s", strings.Join(ids, ","), record, label(record, version))}, err
}

func (serial) remove(c *client, tb *table, record int) error {
	return c.sql(tb.format("DELETE FROM {table} WHERE n = %d", record))
}

func (serial) read(c *client, tb *table) ([]string, error) {
	return c.sqlRows(tb.format("SELECT id, n, {value} FROM {table}"))
}

// defaulted is a table with a missing value. One row has that value. The others were set to NULL, or are newer than
// the column and leave it out.
type defaulted struct{ serial }

const addDefaulted = "ALTER TABLE {table} ADD d text DEFAULT '+default'; ALTER TABLE {table} ALTER d DROP DEFAULT"

func (d defaulted) create(c *client, tb *table) error {
	return errors.Join(d.serial.create(c, tb), c.sql(tb.named(addDefaulted)))
}

func (defaulted) age(c *client, tb *table) ([]string, error) {
	return []string{"-1|-1|old+default", "-2|-2|nulled"}, errors.Join(
		c.sql(tb.named("ALTER TABLE {table} DROP d")),
		c.sql(tb.named("INSERT INTO {table} (id, n, v) VALUES (-1, -1, 'old'), (-2, -2, 'nulled')")),
		c.sql(tb.named(addDefaulted)),
		c.sql(tb.named("UPDATE {table} SET d = NULL WHERE n <> -1")))
}

func (defaulted) read(c *client, tb *table) ([]string, error) {
	return c.sqlRows(tb.named("SELECT id, n, {value} || coalesce(d, '') FROM {table}"))
}

// events is a log table, which has no key.
type events struct{}

func (events) create(c *client, tb *table) error {
	return c.cql(tb.format("CREATE TABLE {table} (n int, v text, spare text) WITH series = {'keep': '7d'}"))
}

func (events) put(c *client, tb *table, record, version int) ([]string, error) {
	return []string{fmt.Sprintf("%d|%s", record, label(record, version))},
		c.cql(tb.format("INSERT INTO {table} (n, {value}) VALUES (%d, '%s')", record, label(record, version)))
}

func (events) remove(*client, *table, int) error { return errors.ErrUnsupported }

func (events) read(c *client, tb *table) ([]string, error) {
	return c.cqlRows(tb.format("SELECT n, {value} FROM {table}"))
}

// series is a series table that keeps rollups longer than points. It is read by an aggregate on the table itself.
type series struct{}

// today is the time of the points that don't expire.
var today = time.Now().Truncate(24 * time.Hour)

const expiredPoints = 6

func (series) create(c *client, tb *table) error {
	return c.cql(tb.format("CREATE TABLE {table} (id int, at timestamp, v bigint, spare bigint, tag text STATIC, " +
		"PRIMARY KEY (id, at)) WITH series = {'rollup': '1h'}"))
}

func (series) put(c *client, tb *table, record, version int) ([]string, error) {
	return []string{fmt.Sprintf("%d|1|%d", record, 100*record+version)},
		c.cql(tb.format("INSERT INTO {table} (id, at, {value}, tag) VALUES (%d, %d, %d, '%s')",
			record, today.UnixMilli(), 100*record+version, label(record, version)))
}

func (series) remove(c *client, tb *table, record int) error { return rows{}.remove(c, tb, record) }

func (series) read(c *client, tb *table) ([]string, error) {
	return c.sqlRows(tb.format("SELECT id, count(*), sum({value}) FROM {table} GROUP BY id, time_bucket('1 day', at)"))
}

// age writes old points, and waits until only their rollups are left.
func (series) age(c *client, tb *table) ([]string, error) {
	var inserts strings.Builder
	for i := range expiredPoints {
		at := today.Add(-20*24*time.Hour + time.Duration(i)*25*time.Minute)
		inserts.WriteString(tb.format("INSERT INTO {table} (id, at, {value}) VALUES (%d, %d, 5); ", agedRecord, at.UnixMilli()))
	}
	if err := c.cql("BEGIN UNLOGGED BATCH " + inserts.String() + "APPLY BATCH"); err != nil {
		return nil, err
	}
	if err := c.cql(tb.format("ALTER TABLE {table} WITH series = {'keep': '7d', 'keep_rollup': '730d'}")); err != nil {
		return nil, err
	}
	return []string{fmt.Sprintf("%d|%d|%d", agedRecord, expiredPoints, 5*expiredPoints)}, poll(func() error {
		left, err := c.cqlRows(tb.format("SELECT count(*) FROM {table} WHERE id = %d", agedRecord))
		if err == nil && !slices.Equal(left, []string{"0"}) {
			return fmt.Errorf("%s points of %s have not expired", left, tb)
		}
		return err
	})
}
