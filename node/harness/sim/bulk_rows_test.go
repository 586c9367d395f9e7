package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file is the model of the table that the tests of bulk writes use. $T is its name.

const (
	bulkColumns = "CREATE TABLE $T (p int, id int, a int, b int, u int, PRIMARY KEY (%s))"
	bulkSorted  = "CREATE INDEX IF NOT EXISTS $T_sorted ON $T (a, b DESC)"
	bulkUnique  = "CREATE UNIQUE INDEX IF NOT EXISTS $T_unique ON $T (u)"
	// bulkRetype rewrites the table, and changes no value.
	bulkRetype = "ALTER TABLE $T ALTER b TYPE %s"
	bulkSelect = "SELECT p, id, a, b, u FROM $T"
	// bulkBySorted reads the rows with one of the bulkGroups values of a through the sorted index.
	bulkBySorted = bulkSelect + " WHERE a = %d ORDER BY b DESC LIMIT 1000"
	bulkGroups   = 3
	// bulkByKey reads all rows through the index that the primary key has in a database.
	bulkByKey = bulkSelect + " ORDER BY %s LIMIT 1000"
	// bulkDuplicates returns a row for each unique value that has no claim.
	bulkDuplicates = "BEGIN; INSERT INTO $T SELECT p, id + 5000, a, b, u FROM $T ON CONFLICT DO NOTHING RETURNING id; ROLLBACK"

	// ownTables begins a transaction that locks its tables as soon as it is large.
	ownTables    = "BEGIN ISOLATION LEVEL SERIALIZABLE"
	ingestedRows = "transaction_ingested_rows_total"
)

type bulkRow struct{ p, id, a, b, u int }

func (r bulkRow) String() string { return fmt.Sprintf("%d|%d|%d|%d|%d", r.p, r.id, r.a, r.b, r.u) }

// bulkRows is the rows of a table, by id.
type bulkRows map[int]bulkRow

// after returns the rows that some writes leave.
func (rows bulkRows) after(writes ...bulkWrite) bulkRows {
	next := bulkRows{}
	maps.Copy(next, rows)
	for _, w := range writes {
		for id, r := range next {
			if w.change == nil || w.change(&r) {
				next[id] = r
			} else {
				delete(next, id)
			}
		}
		for _, r := range w.added {
			next[r.id] = r
		}
	}
	return next
}

// texts returns the sorted answer to bulkSelect.
func (rows bulkRows) texts() (texts []string) {
	for _, r := range rows {
		texts = append(texts, r.String())
	}
	slices.Sort(texts)
	return texts
}

// byUnique returns a query that finds all rows through the unique index.
func (rows bulkRows) byUnique() string {
	values := []string{"0"}
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		values = append(values, fmt.Sprint(rows[id].u))
	}
	return bulkSelect + " WHERE u IN (" + strings.Join(values, ", ") + ")"
}

// bulkWrite is a statement with its effect. It leaves the rows with negative ids to other writers, and never deletes row 0.
type bulkWrite struct {
	text   string
	added  []bulkRow
	change func(*bulkRow) (kept bool) // nil: it changes no row
}

// bulkInsert adds rows whose ids are below 1000.
func bulkInsert(first, count int) bulkWrite {
	w := bulkWrite{text: fmt.Sprintf("INSERT INTO $T SELECT i %% 5, i, i %% %d, i, i FROM generate_series(%d, %d) i",
		bulkGroups, first, first+count-1)}
	for i := first; i < first+count; i++ {
		w.added = append(w.added, bulkRow{i % 5, i, i % bulkGroups, i, i})
	}
	return w
}

var (
	// bulkLower writes one column of the sorted index. At an equal timestamp, a positive value would win against its new one.
	bulkLower = bulkWrite{text: "UPDATE $T SET b = b - 1 WHERE id >= 0", change: func(r *bulkRow) bool {
		r.b--
		return true
	}}
	// bulkMove writes the other column of the sorted index, and the unique column.
	bulkMove = bulkWrite{text: "UPDATE $T SET a = (a + 1) % 3, u = u + 1000 WHERE id % 4 > 0", change: func(r *bulkRow) bool {
		if r.id%4 > 0 {
			r.a, r.u = (r.a+1)%bulkGroups, r.u+1000
		}
		return true
	}}
	bulkDelete = bulkWrite{text: "DELETE FROM $T WHERE id % 2 = 1", change: func(r *bulkRow) bool { return r.id%2 != 1 }}
	// bulkClear deletes whole partitions, if p is the partition key.
	bulkClear = bulkWrite{text: "DELETE FROM $T WHERE p IN (2, 3)", change: func(r *bulkRow) bool { return r.p != 2 && r.p != 3 }}
	// bulkSavepoint begins a further layer.
	bulkSavepoint = bulkWrite{text: "SAVEPOINT s"}
	// bulkUndone leaves a layer that must not be published.
	bulkUndone = bulkWrite{text: "SAVEPOINT undone; UPDATE $T SET b = 7 WHERE id > 0; ROLLBACK TO undone"}
)
