package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file imports what a table of nodedb has beside its columns and rows: options, companions and sequences.

// localOptions are the options that an import reports and does not set, each with the value that means off. A change
// log would record the import as new writes, lifecycle rules would delete imported objects, and a tablespace is a directory of the source's nodes.
var localOptions = map[string]string{
	schema.OptionCDC: "false", schema.OptionHistory: "off", schema.OptionLifecycle: "",
	schema.OptionTablespace: schema.DefaultTablespace, "tablespace_after": "off",
}

const compactNote = "%s: skipped COMPACT STORAGE, so a row that an INSERT writes stays when all its values are deleted" +
	", and rows that omit clustering columns are rejected. To keep both, first create the table with that option"

// hasCompactFlags reports whether system_schema.tables.flags is that of a table with COMPACT STORAGE. Cassandra 3 cannot
// describe a table, and nodedb does not set these flags.
func hasCompactFlags(value []byte) bool {
	flags := readSet(value)
	return !slices.Contains(flags, "compound") || slices.Contains(flags, "dense") || slices.Contains(flags, "super")
}

// ownOptions returns, as CQL, the options that the source describes and that Cassandra lacks. Those of Cassandra are
// the columns of system_schema.tables. A server that cannot describe a table has no others.
func (m *migration) ownOptions(ctx context.Context, t *cells.Table) (list []string, err error) {
	rows, err := m.from.Rows(ctx, cells.DescribeTable(t.Keyspace, t.Name))
	if err != nil && session.Passing(err) {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, nil
	}
	var described *cql.CreateTable
	if parsed, bad := cql.Parse(string(rows[0][len(rows[0])-1])); bad == nil {
		described, _ = parsed.Statement.(*cql.CreateTable)
	}
	if described == nil {
		m.note("%s: skipped any special options, because the source describes the table in a syntax of its own", t)
		return nil, nil
	}
	if described.CompactStorage {
		m.note(compactNote, t)
	}
	shared, err := m.to.Prepare(ctx, "SELECT * FROM system_schema.tables")
	if err != nil {
		return nil, err
	}
	ofCassandra := map[string]bool{"id": true}
	for _, c := range shared.Columns {
		ofCassandra[c.Name] = true
	}
	for _, p := range described.Options {
		switch off, local := localOptions[p.Name]; {
		case local && p.Text != off:
			m.note("%s: skipped the option %s: set it after the import, with ALTER TABLE %[1]s WITH %[3]s", t, p.Name, p.CQL())
		case !local && !ofCassandra[p.Name] && schema.KnownOption(p.Name) && p.Name != schema.OptionDynamoDB: // see fitItems
			list = append(list, p.CQL())
		}
	}
	return list, nil
}

// chooseTables returns the tables of a keyspace that are imported. A companion comes with its owner.
// REQUIRES: all is sorted by name, so that it follows its owner.
func (m *migration) chooseTables(all []*cells.Table) (chosen []*cells.Table) {
	companions := map[string]bool{}
	for _, t := range all {
		cdc := slices.ContainsFunc(t.Columns, func(c cells.Column) bool { return c.Name == "cdc$stream_id" })
		switch {
		case !m.o.wants(t.Keyspace, t.Name) && !companions[t.Name], t.HoldsSequences():
		case scyllaInternal(t.Name, cdc):
			m.note(scyllaInternalNote, t.Keyspace, t.Name)
		default:
			chosen = append(chosen, t)
			if c, ok := t.Companion(); ok {
				companions[c.Name] = true
			}
		}
	}
	return chosen
}

// noteRollups tells of a new table whose rollups are imported too. CQL cannot set the time before which they apply.
func (m *migration) noteRollups(k *keyspace, t *cells.Table) {
	c, ok := t.Companion()
	if ok && c.Rollups && slices.ContainsFunc(k.tables, func(o *cells.Table) bool { return o.Name == c.Name }) {
		m.note("%s: queries use %s only for the time that 'keep' no longer covers, and only after the next check of "+
			"retention (purge_interval). Until then, read them from the table %s", t, c.Holds(), c.Name)
	}
}

// advanceSequences has a table's serial and identity columns in this cluster go on above the imported numbers.
func (m *migration) advanceSequences(ctx context.Context, t *cells.Table) error {
	rows, err := m.to.Rows(ctx, "SELECT default_value FROM system_views.declared_columns WHERE keyspace_name = ? AND table_name = ?",
		[]byte(t.Keyspace), []byte(t.Name))
	if err != nil && session.Passing(err) {
		return fmt.Errorf("%s: %w", t, err)
	}
	if !slices.ContainsFunc(rows, func(r [][]byte) bool { return cells.IsSequence(string(r[0])) }) {
		return nil
	}
	if _, err := m.to.Exec(ctx, cells.AdvanceSequences(t.Keyspace, t.Name)); err != nil {
		m.note("%s: %s", t, cells.SequencesBehind(t.Keyspace, t.Name, err))
	}
	return nil
}
