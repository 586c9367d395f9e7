package kinds

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// steps are the rows of the matrix. Each operation of the rules needs at least one.
var steps = []step{
	{operation: schema.FeatureAddColumn, apply: addColumn, check: checkColumn("added", true)},
	{operation: schema.FeatureDropColumn, prepare: addSpareColumns, apply: dropColumn, check: checkColumn("spare", false)},
	{operation: schema.FeatureRenameColumn, prepare: addSpareColumns,
		apply: renameColumn, check: checkColumn("renamed", true)},
	{operation: schema.FeatureRename, apply: renameTable, check: checkRenamed},
	{operation: schema.FeatureTruncate, apply: inCQL("TRUNCATE {table}"), check: checkTruncated},
	{operation: schema.FeatureDrop, prepare: grantSelect, apply: inCQL("DROP TABLE {table}"), check: checkDropped},
	{operation: schema.FeatureGrants, apply: inCQL("GRANT SELECT, MODIFY ON {table} TO " + guestRole), check: checkGranted},
	{operation: schema.FeatureMasks, prepare: grantSelect, apply: inCQL(maskStatement), check: checkMask},
	{operation: schema.FeatureLocalIndex,
		apply: inCQL("CREATE INDEX ON {table} ({text}) USING 'sai'"), check: checkLookups("{table}")},
	{operation: schema.FeatureGlobalIndex,
		apply: inCQL("CREATE INDEX ON {table} ({text}) USING 'global'"), check: checkLookups("{table}")},
	{operation: schema.FeatureUniqueIndex, needs: makeTransactional,
		apply: inSQL("CREATE UNIQUE INDEX ON {table} ({text})"), check: checkUnique},
	{operation: schema.FeatureView, apply: createView, check: checkLookups("{table}_view")},
	{operation: schema.TraitTransactional, apply: makeTransactional, check: checkKept},
	{operation: schema.TraitChangeLog, apply: inCQL(logStatement), check: checkNewLog},
	{operation: schema.TraitHistory, apply: keepHistory, check: checkNewHistory},

	{operation: schema.FeatureSnapshot, commands: []string{"nodetool"}, applyAll: snapshotAndRestore, check: checkRestored},
	{operation: schema.FeatureBackup, commands: []string{"backup", "backup verify", "restore"}, prepare: backUpAndChange,
		applyAll: verifyAndRestore, check: checkRestored},
	{operation: schema.FeatureMerge, variant: "after TRUNCATE", prepare: backUpAndTruncate,
		applyAll: merge, check: checkMerged},
	{operation: schema.FeatureMerge, variant: "by undrop", commands: []string{"undrop"}, prepare: saveAndTruncate,
		applyAll: undrop, check: checkMerged},
	{operation: schema.FeatureMerge, variant: "into newer rows", prepare: backUpAndChange,
		applyAll: merge, check: checkKept},
	{operation: schema.FeatureRestoreToTime, needs: logFamily, prepare: archiveAroundATime,
		applyAll: restoreToTime, check: checkRestored},
	{operation: schema.FeatureMount, commands: []string{"backup mount"}, prepare: backUp,
		applyAll: mount, check: checkMounted},
	{operation: schema.FeatureImport, commands: []string{"import"}, applyAll: importTables, check: checkImported},
	{operation: schema.FeatureUnloadAndLoad, commands: []string{"unload", "load"}, prepare: createInTarget,
		apply: unloadAndLoad, check: checkCopied},
	{operation: schema.FeatureUndo, commands: []string{"undo"}, needs: keepHistory, prepare: saveAndChange,
		apply: undo, check: checkUndone},
	{operation: schema.FeatureConsumers, commands: []string{"changes"}, needs: inCQL(logStatement),
		apply: consume, check: checkKept},
}

func inCQL(statement string) func(*round, *table) error {
	return func(r *round, tb *table) error { return r.admin.cql(tb.named(statement)) }
}

func inSQL(statement string) func(*round, *table) error {
	return func(r *round, tb *table) error { return r.admin.sql(tb.named(statement)) }
}

func checkKept(t *testing.T, r *round, tb *table) {
	t.Helper()
	must(t, tb.compareAndAdd(r.admin))
}

func (tb *table) addColumn(c *client, name string) error {
	columnType := "text"
	if tb.protocol == (counters{}) {
		columnType = "counter"
	}
	return c.cql(tb.format("ALTER TABLE {table} ADD %s %s", name, columnType))
}

func addColumn(r *round, tb *table) error { return tb.addColumn(r.admin, "added") }

// addSpareColumns gives a column of the user's own to the tables that have none, and accept one.
func addSpareColumns(r *round, tables []*table) error {
	return forEach(tables, func(tb *table) error {
		if !tb.managed {
			return nil
		}
		err := tb.addColumn(r.admin, "spare")
		if errors.Is(err, errRefused) {
			return nil
		}
		tb.hasSpare = err == nil
		return err
	})
}

func dropColumn(r *round, tb *table) error {
	if tb.hasSpare && tb.protocol != (thrift{}) {
		return r.admin.cql(tb.format("ALTER TABLE {table} DROP spare"))
	}
	return r.admin.cql(tb.format("ALTER TABLE {table} DROP {value}"))
}

// renameColumn renames the column that has the data, if the protocol leaves its name to the user.
func renameColumn(r *round, tb *table) error {
	if tb.managed && tb.hasSpare {
		return r.admin.sql(tb.format("ALTER TABLE {table} RENAME COLUMN spare TO renamed"))
	}
	err := r.admin.sql(tb.format("ALTER TABLE {table} RENAME COLUMN {value} TO renamed"))
	if err == nil {
		tb.value = "renamed"
	}
	return err
}

func checkColumn(name string, exists bool) func(*testing.T, *round, *table) {
	return func(t *testing.T, r *round, tb *table) {
		own, _ := tb.in(t, r.source.catalog(t))
		if _, found := own.Column(name); found != exists {
			t.Errorf("%s has the column %s: %t", tb, name, found)
		}
		checkKept(t, r, tb)
	}
}

func renameTable(r *round, tb *table) error {
	return r.admin.sql(tb.format("ALTER TABLE {table} RENAME TO {name}renamed"))
}

// checkRenamed also gives the old name to a new table, which must share nothing with the renamed one.
func checkRenamed(t *testing.T, r *round, tb *table) {
	tb.tableName += "renamed"
	checkKept(t, r, tb)
	for _, member := range tb.family(r.source.catalog(t)) {
		if !strings.HasPrefix(member.Name, tb.tableName) {
			t.Errorf("%s has kept its name", member.Name)
		}
	}
	if plain, ok := tb.protocol.(rows); ok && plain.byTag != "" {
		return // the names of its index or view are still taken
	}
	successor := newTable(tb.fixture, strings.TrimPrefix(tb.firstName, tb.name))
	must(t, successor.createAndFill(r.admin))
	must(t, r.admin.cql(successor.format("TRUNCATE {table}")))
	must(t, tb.compare(r.admin))
}

func checkTruncated(t *testing.T, r *round, tb *table) {
	for _, member := range tb.family(r.source.catalog(t)) {
		left, err := storedRows(r.admin, member)
		if must(t, err); len(left) > 0 {
			t.Errorf("%s still has %d rows", member.Name, len(left))
		}
	}
	clear(tb.records)
	checkKept(t, r, tb)
}

// checkDropped also creates the table again, which must inherit neither rows nor grants.
func checkDropped(t *testing.T, r *round, tb *table) {
	for _, member := range tb.family(r.source.catalog(t)) {
		t.Errorf("%s is left", member.Name)
	}
	clear(tb.records)
	must(t, tb.create(r.admin, tb))
	checkKept(t, r, tb)
	checkDenied(t, r.source, r.guest, tb)
}

func grantSelect(r *round, tables []*table) error {
	return forEach(tables, func(tb *table) error { return r.admin.cql(tb.format("GRANT SELECT ON {table} TO " + guestRole)) })
}

func checkGranted(t *testing.T, r *round, tb *table) {
	must(t, tb.compareAndAdd(r.guest))
	for _, member := range tb.family(r.source.catalog(t)) {
		_, err := storedRows(r.guest, member)
		must(t, err)
	}
	must(t, r.admin.cql(tb.format("REVOKE SELECT, MODIFY ON {table} FROM "+guestRole)))
	checkDenied(t, r.source, r.guest, tb)
	checkKept(t, r, tb)
}

// checkDenied requires that a role can neither read nor change a table and its companion.
func checkDenied(t *testing.T, d *database, role *client, tb *table) {
	t.Helper()
	_, readErr := tb.read(role, tb)
	_, writeErr := tb.put(role, tb, tb.next, 1)
	attempts := map[string]error{"a read": readErr, "a write": writeErr}
	for _, member := range tb.family(d.catalog(t)) {
		_, attempts["SELECT from "+member.Name] = storedRows(role, member)
		attempts["TRUNCATE of "+member.Name] = role.cql(fmt.Sprintf("TRUNCATE %s.%s", member.Keyspace, member.Name))
	}
	for what, err := range attempts {
		if !errors.Is(err, errDenied) {
			t.Errorf("%s: %s without a permission: %v", tb, what, err)
		}
	}
}

const maskStatement = "ALTER TABLE {table} ALTER {value} MASKED WITH mask_null()"

func checkMask(t *testing.T, r *round, tb *table) {
	checkKept(t, r, tb)
	checkMasked(t, r.source, r.guest, tb)
	must(t, r.admin.cql(tb.format("GRANT UNMASK ON {table} TO "+guestRole)))
	must(t, tb.compare(r.guest))
}

// checkMasked requires that a role with only SELECT sees no record whole, and no row of the companion.
func checkMasked(t *testing.T, d *database, role *client, tb *table) {
	t.Helper()
	reads := []func(*client) ([]string, error){func(c *client) ([]string, error) { return tb.read(c, tb) }}
	own, companion := tb.in(t, d.catalog(t))
	if companion != nil {
		reads = append(reads, func(c *client) ([]string, error) { return storedRows(c, companion) })
	}
	_, err := storedRows(role, own)
	must(t, err)
	for _, read := range reads {
		secrets, err := read(d.admin)
		must(t, err)
		seen, err := read(role)
		if !errors.Is(err, errDenied) && !errors.Is(err, errRefused) {
			must(t, err)
		}
		if i := slices.IndexFunc(seen, func(line string) bool { return slices.Contains(secrets, line) }); i >= 0 {
			t.Errorf("%s: a role without UNMASK reads %.200s", tb, seen[i])
		}
	}
}

func createView(r *round, tb *table) error {
	own, _ := tb.in(r.t, r.source.catalog(r.t))
	key := []string{tb.text}
	for _, column := range slices.Concat(own.PartitionKey, own.Clustering) {
		if column.Name != tb.text {
			key = append(key, column.Name)
		}
	}
	return r.admin.cql(tb.format("CREATE MATERIALIZED VIEW {table}_view AS SELECT %[2]s FROM {table} "+
		"WHERE %[1]s IS NOT NULL PRIMARY KEY (%[2]s)",
		strings.Join(key, " IS NOT NULL AND "), strings.Join(key, ", ")))
}

// checkLookups finds the rows from before and after the operation by their text column, in the table or a view.
func checkLookups(in string) func(*testing.T, *round, *table) {
	return func(t *testing.T, r *round, tb *table) {
		checkKept(t, r, tb)
		lookUp := func(value string) ([]string, error) {
			return r.admin.cqlRows(tb.format("SELECT {text} FROM "+in+" WHERE {text} = '%s'", value))
		}
		eventually(t, func() error { // a view can't be read until it is built
			_, err := lookUp("any")
			return err
		})
		values, err := r.admin.cqlRows(tb.format("SELECT {text} FROM {table}"))
		must(t, err)
		values = slices.DeleteFunc(values, func(value string) bool { return !strings.Contains(value, "record-") })
		var found []string
		for _, value := range slices.Compact(slices.Sorted(slices.Values(values))) {
			more, err := lookUp(value)
			must(t, err)
			found = append(found, more...)
		}
		if difference := localcluster.Difference(found, values, false); difference != "" || len(values) == 0 {
			t.Errorf("lookups of %q: %s", values, difference)
		}
	}
}

func checkUnique(t *testing.T, r *round, tb *table) {
	checkKept(t, r, tb)
	for _, record := range []int{smallRecord, tb.next - 1} {
		if _, err := tb.put(r.admin, tb, twin+record, 1); err == nil {
			t.Errorf("the table accepts a twin of record %d", record)
		}
	}
	checkKept(t, r, tb)
}

// makeTransactional waits until transactions accept the table.
func makeTransactional(r *round, tb *table) error {
	if err := r.admin.cql(tb.format("ALTER TABLE {table} WITH transactional_mode = 'full'")); err != nil {
		return err
	}
	return poll(func() error {
		state, err := r.admin.cqlRows(tb.format("SELECT transactional_mode, migrating FROM system_views.transactional_tables " +
			"WHERE keyspace_name = '{keyspace}' AND table_name = '{name}'"))
		if err == nil && !slices.Equal(state, []string{"full|False"}) {
			return fmt.Errorf("the table's mode, and whether it is migrating: %s", state)
		}
		return err
	})
}

const logStatement = "ALTER TABLE {table} WITH cdc = true"

// logFamily gives a change log to a table and to its companion.
func logFamily(r *round, tb *table) error { return tb.logFamily(r.admin, r.source.catalog(r.t)) }

func (tb *table) logFamily(c *client, catalog *schema.Catalog) (err error) {
	for _, member := range tb.family(catalog) {
		err = errors.Join(err, c.cql(strings.ReplaceAll(logStatement, "{table}", member.Keyspace+"."+member.Name)))
	}
	return err
}

// keepHistory waits until the history has begun, which is after the rows are copied.
func keepHistory(r *round, tb *table) error {
	if err := r.admin.cql(tb.format("ALTER TABLE {table} WITH history = '1d'")); err != nil {
		return err
	}
	return poll(func() error { return r.admin.cql(tb.format("SELECT * FROM {table} AS OF SYSTEM TIME now()")) })
}
