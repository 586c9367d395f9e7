package kinds

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	cqlKeyspace    = "ks"
	sqlSchema      = "app"
	bucketKeyspace = "s3"
	itemKeyspace   = "dynamo"
)

// fixtures are the kinds of table. Each trait of the rules needs at least one.
var fixtures = []fixture{
	{name: "plain", protocol: rows{}},
	{name: "memory", protocol: rows{with: "memory = true"}},
	{name: "everywhere", protocol: rows{with: "replicated = 'everywhere'"}},
	{name: "ordered", protocol: rows{with: "ordered = true", then: "ALTER TABLE {table} SPLIT AT VALUES (1)"},
		ordered: true},
	{name: "compact", protocol: rows{with: "COMPACT STORAGE", narrow: true},
		alsoRefuses: []schema.Feature{schema.FeatureView}}, // because it has no clustering column
	{name: "thrift", protocol: thrift{},
		alsoRefuses: []schema.Feature{schema.FeatureLocalIndex, schema.FeatureGlobalIndex, schema.FeatureUniqueIndex}}, // because it has one
	{name: "logged", protocol: rows{with: "cdc = true"}},
	{name: "history", protocol: rows{with: "history = '7d'"}},
	{name: "localindex", protocol: rows{then: "CREATE INDEX {name}_tag ON {table} (tag) USING 'sai'", byTag: "{table}"}},
	{name: "globalindex", protocol: rows{then: "CREATE INDEX {name}_tag ON {table} (tag) USING 'global'", byTag: "{table}"}},
	{name: "viewed", protocol: rows{then: "CREATE MATERIALIZED VIEW {table}_tag AS SELECT * FROM {table} " +
		"WHERE tag IS NOT NULL AND id IS NOT NULL AND n IS NOT NULL PRIMARY KEY (tag, id, n)", byTag: "{keyspace}.{first}_tag"},
		alsoRefuses: []schema.Feature{schema.FeatureDropColumn, schema.FeatureDrop}}, // because of the view
	{name: "counters", protocol: counters{}, text: "tag"},
	{name: "serial", protocol: serial{}, keyspace: sqlSchema},
	{name: "unique", protocol: serial{constraint: "UNIQUE"}, keyspace: sqlSchema,
		alsoRefuses: []schema.Feature{schema.FeatureMerge}}, // because merged rows could violate the index
	{name: "defaulted", protocol: defaulted{}, keyspace: sqlSchema},
	{name: "series", protocol: series{}, text: "tag"},
	{name: "events", protocol: events{}, appendOnly: true},
	{name: "bucket", protocol: bucket{}, keyspace: bucketKeyspace, value: "content_type", managed: true},
	{name: "items", protocol: items{}, keyspace: itemKeyspace, value: "item", text: "sk", managed: true},
}

// A fixture is one kind of table.
type fixture struct {
	name string // lower-case letters, because it begins the names of buckets
	protocol
	keyspace string // cqlKeyspace by default
	// value is a column that each line of read depends on; "v" by default.
	value string
	// text is a text column with another value for each record; value by default.
	text string
	// managed says that the protocol chooses the keyspace and the columns. Other tables have a column "spare", which read ignores.
	managed bool
	// appendOnly says that records can't be overwritten or removed.
	appendOnly bool
	// ordered says that schema changes of the table may change the ring.
	ordered bool
	// alsoRefuses are operations that the rules allow for the table's traits, but that something else in it prevents.
	alsoRefuses []schema.Feature
}

// A protocol stores numbered records in one kind of table, as that kind's users would.
type protocol interface {
	create(c *client, tb *table) error
	// put writes a version of a record, and returns the lines that read has for the record from then on.
	// Versions begin at 1. Version 1 is written only if the record doesn't exist.
	put(c *client, tb *table, record, version int) ([]string, error)
	remove(c *client, tb *table, record int) error
	// read returns all that the table has, by every path that the kind offers, in any order.
	read(c *client, tb *table) ([]string, error)
}

// An ager is a protocol whose tables have data that only time produces. age returns the lines that read has for it.
type ager interface {
	age(c *client, tb *table) ([]string, error)
}

// label is a text that only one version of one record has, apart from that record's twin.
func label(record, version int) string {
	return fmt.Sprintf("record-%d-version-%d", record%twin, version)
}

// twin is added to a record's number to get another record with the same labels.
const twin = 1_000_000

// agedRecord is the number of the record that stands for an ager's data.
const agedRecord = -1

// table is a table of a fixture, with the records that it should have.
type table struct {
	fixture
	keyspaceName, tableName string
	firstName               string // before any RENAME
	records                 map[int][]string
	next                    int  // the next new record
	hasSpare                bool // it has the column "spare"
	// saved are the records that an operation should bring back, and savedAt is a time at which the table had them.
	saved   map[int][]string
	savedAt string
	// mounted is a client of a mounted backup of the table.
	mounted *client
}

// newTable names a table after its fixture and a suffix. It is in a keyspace with that suffix, unless it is managed.
func newTable(f fixture, suffix string) *table {
	f.value = cmp.Or(f.value, "v")
	f.text = cmp.Or(f.text, f.value)
	tb := &table{fixture: f, keyspaceName: cmp.Or(f.keyspace, cqlKeyspace), records: map[int][]string{}, hasSpare: !f.managed}
	if !f.managed {
		tb.keyspaceName += suffix
	}
	tb.tableName, tb.firstName = f.name+suffix, f.name+suffix
	return tb
}

func (tb *table) String() string { return tb.keyspaceName + "." + tb.tableName }

// format is fmt.Sprintf, which also fills in the names of the table and its columns.
func (tb *table) format(statement string, args ...any) string {
	return tb.named(fmt.Sprintf(statement, args...))
}

// named fills in the names of the table and its columns.
func (tb *table) named(statement string) string {
	return strings.NewReplacer("{table}", tb.String(), "{keyspace}", tb.keyspaceName, "{name}", tb.tableName, "{first}", tb.firstName,
		"{value}", tb.value, "{text}", tb.text).Replace(statement)
}

// clone returns a table whose records can change independently.
func (tb *table) clone() *table {
	other := *tb
	other.records = maps.Clone(tb.records)
	return &other
}

// add writes a new record.
func (tb *table) add(c *client) error {
	tb.next++
	return tb.write(c, tb.next-1, 1)
}

func (tb *table) write(c *client, record, version int) error {
	lines, err := tb.put(c, tb, record, version)
	if err == nil {
		tb.records[record] = lines
	}
	return err
}

// The records that createAndFill writes to a table.
const (
	largeRecord = iota // several chunks in a bucket
	overwrittenRecord
	smallRecord
	removedRecord
	filledRecords
)

// createAndFill creates the table with its first records. Their former versions and deleted rows must never come back.
func (tb *table) createAndFill(c *client) error {
	if err := tb.create(c, tb); err != nil {
		return err
	}
	for range filledRecords {
		if err := tb.add(c); err != nil {
			return err
		}
	}
	if !tb.appendOnly {
		if err := tb.write(c, overwrittenRecord, 2); err != nil {
			return err
		}
		delete(tb.records, removedRecord)
		if err := tb.remove(c, tb, removedRecord); err != nil {
			return err
		}
	}
	var err error
	if a, ok := tb.protocol.(ager); ok {
		tb.records[agedRecord], err = a.age(c, tb)
	}
	return err
}

// compare fails unless a client reads exactly the table's records.
func (tb *table) compare(c *client) error {
	got, err := tb.read(c, tb)
	if err != nil {
		return err
	}
	want := slices.Concat(slices.Collect(maps.Values(tb.records))...)
	if difference := localcluster.Difference(got, want, false); difference != "" {
		return fmt.Errorf("%s: %s", tb, difference)
	}
	return nil
}

// compareAndAdd also requires that the table accepts a new record.
func (tb *table) compareAndAdd(c *client) error {
	if err := tb.compare(c); err != nil {
		return err
	}
	if err := tb.add(c); err != nil {
		return err
	}
	return tb.compare(c)
}

// in returns the table's definition, and its companion's or nil.
func (tb *table) in(t *testing.T, catalog *schema.Catalog) (own, companion *schema.Table) {
	t.Helper()
	own, ok := catalog.Table(tb.keyspaceName, tb.tableName)
	if !ok {
		t.Fatalf("%s is not in the catalog", tb)
	}
	return own, catalog.Keyspaces[tb.keyspaceName].Companion(own)
}

// allows returns nil if an operation has to succeed on the table.
func (tb *table) allows(operation schema.Feature, catalog *schema.Catalog) error {
	own, ok := catalog.Table(tb.keyspaceName, tb.tableName)
	switch {
	case !ok:
		return fmt.Errorf("%s is not in the catalog", tb)
	case slices.Contains(tb.alsoRefuses, operation):
		return fmt.Errorf("the fixture %s refuses %q", tb.name, operation)
	}
	return own.Supports(operation)
}

// family returns all tables whose names begin with the table's first name: the table, its companion, and leftovers.
func (tb *table) family(catalog *schema.Catalog) (list []*schema.Table) {
	if k, ok := catalog.Keyspace(tb.keyspaceName); ok {
		for _, name := range k.Tables.Names() {
			if strings.HasPrefix(name, tb.firstName) {
				list = append(list, k.Tables.Get(name))
			}
		}
	}
	return list
}

// definition describes the table's family with its indexes and views, as a restore has to create them.
func (tb *table) definition(catalog *schema.Catalog) string {
	var b strings.Builder
	for _, member := range tb.family(catalog) {
		fmt.Fprintln(&b, member.Create(false))
		for _, index := range member.Indexes {
			fmt.Fprintln(&b, "index", index.Name)
		}
		for _, view := range member.Views {
			fmt.Fprintln(&b, "view", view.Name)
		}
	}
	return b.String()
}

// storedRows returns a table's rows as CQL shows them, whatever its kind.
func storedRows(c *client, of *schema.Table) ([]string, error) {
	return c.cqlRows(fmt.Sprintf("SELECT * FROM %s.%s", of.Keyspace, of.Name))
}
