package schema

import (
	"maps"
	"slices"
	"strings"
)

// OptionTransactionalMode is the table option that lets transactions use a table. Its values are Cassandra 6's.
const OptionTransactionalMode = "transactional_mode"

// The values of OptionTransactionalMode.
const (
	ModeOff        = "off"
	ModeMixedReads = "mixed_reads" // every write is a Paxos round
	ModeFull       = "full"        // and every read of a partition is at SERIAL
)

// TxnChange is the part of a change that is about transactions. It requires protocol version 13. The field names are
// stored.
type TxnChange struct {
	// Unique are the indexes of a CreateTable, or the one of a CreateIndex.
	Unique []UniqueDef
	// Builder is the node that builds the index of a CreateIndex, for as long as it is up. With Advance it is the
	// node that reports. UniqueScanning makes that node the builder, and only the builder
	// can report UniqueReady.
	Builder [16]byte
	// Ready makes the index of a CreateIndex ready at once. Its transaction writes the claims. From version 16 on.
	Ready bool `msgpack:",omitempty"`

	// An AlterTable with one of the following reports progress. It changes nothing if it comes too late.

	// Migrated is the Table.MigratingSince of a migration that has finished.
	Migrated uint64
	// Advance moves a unique index to a later stage, or ends the build of a global index or a foreign key.
	Advance *UniqueProgress
	// Provisional sets Table.Provisional. Confirmed clears it, if that is the table's epoch. From version 12 on.
	Provisional bool   `msgpack:",omitempty"`
	Confirmed   uint64 `msgpack:",omitempty"`
}

// txn returns the change's TxnChange for reading.
func (c *Change) txn() TxnChange {
	if c.More.Txn == nil {
		return TxnChange{}
	}
	return *c.More.Txn
}

func readTransactionalMode(name, value string) (string, error) {
	switch mode := strings.ToLower(value); mode {
	case ModeOff, ModeMixedReads, ModeFull:
		return mode, nil
	}
	return "", badOption("Invalid value '%s' for %s: expected 'off', 'mixed_reads' or 'full'", value, name)
}

// optionMigrationFrom is in the schemas that Cassandra 6 describes. It is accepted and has no effect.
const optionMigrationFrom = "transactional_migration_from"

func readMigrationFrom(_, _ string) (string, error) { return "none", nil }

// Transactional reports whether every write to the table is a Paxos round.
func (t *Table) Transactional() bool {
	return len(t.Options.Extra) > 0 && t.Options.Extra[OptionTransactionalMode] != ""
}

// MayGetPlainWrites reports whether a write can reach the table without a Paxos round, and so without a quorum.
func (t *Table) MayGetPlainWrites() bool { return !t.Transactional() || t.MigratingSince != 0 }

// SerialReads reports whether every read of one of the table's partitions is at SERIAL.
func (o *TableOptions) SerialReads() bool {
	return len(o.Extra) > 0 && o.Extra[OptionTransactionalMode] == ModeFull
}

// checkTransactional is what has to hold after CREATE TABLE and after ALTER TABLE.
func (t tableBuilder) checkTransactional() error {
	if list := t.Indexes.Unique(); len(list) > 0 && !t.Transactional() {
		return about("WITH "+OptionTransactionalMode, invalid("Table '%s' must stay transactional while it has the unique index %s",
			t.FullName(), list[0].Name))
	}
	return nil
}

// alterTransactional is the last step of ALTER TABLE. It begins or ends a migration, and takes reports of progress.
func (e *edit) alterTransactional(k *Keyspace, t tableBuilder) error {
	change := e.ch.txn()
	switch {
	case !t.Transactional(), change.Migrated == t.MigratingSince && change.Migrated != 0:
		t.MigratingSince = 0
	case !k.Tables.Get(t.Name).Transactional():
		t.MigratingSince = e.next.Epoch
	}
	t.Provisional = change.Provisional || t.Provisional && change.Confirmed != k.Tables.Get(t.Name).Epoch
	if change.Advance != nil {
		t.advance(change.Advance, change.Builder)
	}
	return t.checkTransactional()
}

// Stored returns every table that has rows of its own, by name. Each is followed by its hidden tables.
func (c *Catalog) Stored() (list []*Table) {
	for _, keyspace := range slices.Sorted(maps.Keys(c.Keyspaces)) {
		for _, t := range c.Keyspaces[keyspace].Tables.Sorted() {
			list = append(list, t)
			list = append(list, c.hiddenTables(t)...)
		}
	}
	return list
}
