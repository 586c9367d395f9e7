package distributed

import (
	"fmt"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxComparedKeys keeps the memory of equalKeys near 2 MB.
const maxComparedKeys = 100_000

// equalKeys notices that an INSERT … SELECT merges different rows with one primary key. Beyond maxComparedKeys it
// compares a sample of the keys.
type equalKeys struct {
	columns []*schema.Column
	rows    map[uint64]uint64 // from the hash of a key to the hash of its row's other values
	skipped uint64            // the sample has the keys whose hashes have none of these bits
	found   bool
}

// watchEqualKeys returns nil if a write refuses equal keys, says what becomes of them, or can't have any.
func watchEqualKeys(w *sql.Write) *equalKeys {
	hasOnConflict := w.Key != nil && w.Change != w.Blind
	if w.Kind != "INSERT" || w.Ordered || w.Unique || w.FreshKeys || hasOnConflict {
		return nil
	}
	if slices.ContainsFunc(w.Table.Key(), func(c *schema.Column) bool { return !slices.Contains(w.Blind.Columns, c) }) {
		return nil
	}
	return &equalKeys{columns: w.Blind.Columns, rows: map[uint64]uint64{}}
}

// add compares a row with the earlier ones. k may be nil.
func (k *equalKeys) add(row [][]byte) {
	if k == nil || k.found {
		return
	}
	var key, rest uint64
	for i, value := range row {
		if k.columns[i].Kind < schema.Static {
			key = extendHash(key, value)
		} else {
			rest = extendHash(rest, value)
		}
	}
	if key&k.skipped != 0 {
		return
	}
	earlier, seen := k.rows[key]
	k.rows[key], k.found = rest, seen && earlier != rest
	if len(k.rows) > maxComparedKeys {
		k.skipped = k.skipped<<1 | 1
		maps.DeleteFunc(k.rows, func(key, _ uint64) bool { return key&k.skipped != 0 })
	}
}

func extendHash(hash uint64, value []byte) uint64 {
	const prime = 1099511628211
	if value == nil {
		return hash * prime
	}
	return hash*prime + xxhash.Sum64(value)
}

func (k *equalKeys) warnings(t *schema.Table) []string {
	if k == nil || !k.found {
		return nil
	}
	return []string{fmt.Sprintf("The query returned different rows with the same primary key (%.200s), so table %s has "+
		"one row for them, which may mix their values. Choose a row with DISTINCT ON, or use a key with more columns",
		sql.QuoteColumns(t.Key()), t.Name)}
}
