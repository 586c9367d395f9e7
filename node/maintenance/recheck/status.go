package recheck

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// maxReportedKeys bounds the keys in a Status, and maxLoggedKeys those that one scan logs.
	maxReportedKeys, maxLoggedKeys = 1000, 20
	// maxKeyText bounds the characters of one value of a key.
	maxKeyText = 1024
)

// Status describes the tasks and the violations for nodedb doctor.
func (k *Keeper) Status() doctor.Recheck {
	c, room := k.Cluster.Catalog(), maxReportedKeys
	k.mu.Lock()
	defer k.mu.Unlock()
	s := doctor.Recheck{Waits: k.mu.waits, Sequences: slices.Clone(k.mu.sequences)}
	var pending []row.StorageID
	for _, id := range slices.Sorted(maps.Keys(k.mu.tasks)) {
		w := k.mu.tasks[id]
		if !w.scanned {
			pending = append(pending, w.of)
		}
		if t, ok := c.TableByStorage(id); ok {
			s.Violations = append(s.Violations, w.reported.describe(t, &room)...)
		}
	}
	s.Pending = namesOf(c, pending)
	return s
}

// Pending names the tables that a stopped node has to check, if it gives up all ranges that it has cut out.
func Pending(store *storage.Engine, c *schema.Catalog) ([]string, error) {
	lost, err := store.Integrity.Rechecks()
	for _, s := range store.Integrity.Loss().Spans {
		lost = append(lost, s.Storage)
	}
	stored, failed := storedTasks(store)
	return namesOf(c, append(stored, affected(c, lost)...)), errors.Join(err, failed)
}

// namesOf names some tables, and for a derived table its base.
func namesOf(c *schema.Catalog, ids []row.StorageID) (names []string) {
	for _, id := range ids {
		if base := c.DerivedFrom(id); base != nil {
			id = base.Storage
		}
		if t, ok := c.TableByStorage(id); ok {
			names = append(names, nameOf(t))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// describe takes each key that it prints from room.
func (all findings) describe(t *schema.Table, room *int) (list []doctor.Violation) {
	for _, constraint := range slices.Sorted(maps.Keys(all)) {
		f := all[constraint]
		v := doctor.Violation{Table: nameOf(t), Constraint: constraint, Rows: f.rows, Keys: []string{}}
		for _, key := range f.listed[:min(len(f.listed), *room)] {
			if constraint == wholeObjects {
				v.Keys = append(v.Keys, fmt.Sprintf("%q", key.Key))
			} else {
				v.Keys = append(v.Keys, keyText(t, key))
			}
		}
		*room -= len(v.Keys)
		list = append(list, v)
	}
	return list
}

// keyText returns the WHERE condition that selects a row.
func keyText(t *schema.Table, key constraints.RowKey) string {
	partition, err := t.SplitPartitionKey(nil, key.Key)
	clustering, failed := t.SplitClustering(nil, key.Clustering)
	if err != nil || failed != nil {
		return fmt.Sprintf("0x%.*x", maxKeyText, slices.Concat(key.Key, key.Clustering))
	}
	var terms []string
	for i, value := range slices.Concat(partition, clustering) {
		c := t.Key()[i]
		literal := string(c.Type.AppendLiteral(nil, value))
		if t.SQL && (c.Type.Kind == types.UUID || c.Type.Kind == types.Timeuuid) {
			literal = types.QuoteString(literal)
		}
		terms = append(terms, fmt.Sprintf("%s = %.*s", types.QuoteName(c.Name), maxKeyText, literal))
	}
	return strings.Join(terms, " AND ")
}

// log records the result of a scan.
func (k *Keeper) log(t *schema.Table, found findings) {
	if len(found) == 0 {
		k.Logger.Info("all constraints of a table hold after damage", "table", nameOf(t))
	}
	room := 0
	if k.LogKeys && !t.Masked() {
		room = maxLoggedKeys
	}
	for _, v := range found.describe(t, &room) {
		k.Logger.Error("rows violate a constraint, because writes were lost; nodedb doctor lists them",
			"table", v.Table, "constraint", v.Constraint, "rows", v.Rows, "first_keys", strings.Join(v.Keys, "; "))
	}
}

func (k *Keeper) measure() {
	k.Metrics.GaugeFunc("nodedb_damage_rechecking_tables",
		"Tables whose indexes and constraints this node has yet to rebuild and check after damage.",
		func() float64 { return float64(len(k.Status().Pending)) })
	k.Metrics.GaugeFunc("nodedb_damage_violating_rows",
		"Rows that violate a constraint since this node lost writes, counted once for each constraint.",
		func() (rows float64) {
			for _, v := range k.Status().Violations {
				rows += float64(v.Rows)
			}
			return rows
		})
}
