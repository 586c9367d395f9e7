package cells

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has what a table consists of beside its rows.

// Companion is a named table that holds a part of another.
type Companion struct {
	Name    string
	Rollups bool // it has the rollups of expired points, and not the chunks of objects
}

// Holds says what the companion has, for a message.
func (c Companion) Holds() string {
	if c.Rollups {
		return "the rollups of its expired points"
	}
	return "the content of its large objects"
}

// Companion returns the table that would hold a part of t. It need not exist yet.
func (t *Table) Companion() (_ Companion, ok bool) {
	var series map[string]string
	if json.Unmarshal([]byte(t.series), &series) == nil && series["keep_rollup"] != "" {
		return Companion{Name: t.Name + "_" + series["rollup"], Rollups: true}, true
	}
	return Companion{Name: t.Name + schema.ChunksSuffix}, t.keyIs("shard", "kind", "key", "id", "number")
}

// HoldsSequences reports whether t has the next numbers of its keyspace's serial and identity columns. Its rows name
// tables by their ids, so they mean nothing in another cluster.
func (t *Table) HoldsSequences() bool {
	return t.Name == "nodedb_sequences" && t.keyIs("table_id", "column_id")
}

func (t *Table) keyIs(names ...string) bool {
	return slices.EqualFunc(t.Key(true), names, func(c Column, name string) bool { return c.Name == name })
}

// IsSequence reports whether a column's default is the next number of a sequence.
func IsSequence(defaultValue string) bool {
	defaultValue = strings.TrimPrefix(defaultValue, "sql('")
	return strings.HasPrefix(defaultValue, "nextval(") || strings.HasPrefix(defaultValue, "identity(")
}

// AdvanceSequences is the statement to run after rows were written with numbers of their own.
func AdvanceSequences(keyspace, table string) string {
	return "ALTER TABLE " + types.QuoteName(keyspace) + "." + types.QuoteName(table) + " ADVANCE SEQUENCES"
}

// SequencesBehind is the note for a failure of that statement.
func SequencesBehind(keyspace, table string, err error) string {
	return "the serial and identity columns may generate numbers that the new rows have, because their sequences were not " +
		"advanced (" + err.Error() + "). Run " + AdvanceSequences(keyspace, table)
}
