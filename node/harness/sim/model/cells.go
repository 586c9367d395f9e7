// Package model is the plain in-memory database that the whole-product test (node/harness/sim) compares nodedb with. It has no
// replicas, files or clock, and it imports nothing of nodedb, so a mistake in the product can't be in both.
// Start reading at Rows.
package model

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// Null is the value of a cell that has none.
	Null = math.MinInt
	// Marker is the column that an INSERT writes to say that the row exists.
	Marker = "(row)"
	// Whole is the element of a record that deletes all elements of a column.
	Whole = -1
	// Static is the clustering value of the row that holds a partition's static cell. Of all deletions of rows, only that
	// of the partition covers it.
	Static = math.MinInt
	// StaticColumn is the only static column.
	StaticColumn = "z"
	// JSONColumn is the only column of type json. It holds numbers.
	JSONColumn = "j"
)

// Key is a row's primary key: a partition key and one clustering column.
type Key struct{ P, C int }

// Cell names one value of a row. Element is a collection's element or key, and 0 in other columns.
type Cell struct {
	Column  string
	Element int
}

// Record is one written cell, or one tombstone.
type Record struct {
	P, From, To int // the partition, and the first and last clustering value that the record applies to
	Cell            // without a Column: whole rows
	Timestamp   int64
	Value       int // Null: a tombstone

	// Dies is the earliest time at which the record counts as deleted, and Dead the latest. Both are zero for a value
	// without a TTL. For a tombstone they are the time of the write.
	Dies, Dead time.Time
	// Unsure says that the database may or may not have the record.
	Unsure bool
}

// Rows holds the contents of a table.
//
// The model is exact, with one exception that it states: a record is Unsure when
//  1. the client never learned the outcome of its write,
//  2. its only replica may have been destroyed, or
//  3. it is a tombstone or an expired cell older than gc_grace_seconds, which the database may have purged, or a value
//     that such a record covers.
//
// Invariant: a value that a sure record has overwritten or deleted is removed at once. So no later purge, move or repair
// can make it an allowed answer again; only a restore or an import brings it back, as a new arrival.
type Rows struct {
	Grace   time.Duration
	records []Record
}

func (r *Record) covers(k Key, c Cell) bool {
	if r.P != k.P || k.C < r.From || k.C > r.To {
		return false
	}
	return r.Column == "" || r.Column == c.Column && (r.Element == Whole || r.Element == c.Element)
}

// single reports whether the record is about one cell of one row.
func (r *Record) single() bool { return r.Column != "" && r.Element != Whole }

func (r *Record) key() Key { return Key{r.P, r.From} }

// compare orders two records as Cassandra does: by timestamp, then a tombstone wins, then a TTL, then the greater bytes.
func compare(a, b *Record) int {
	rank := func(r *Record) int {
		switch {
		case r.Value == Null:
			return 2
		case !r.Dies.IsZero():
			return 1
		}
		return 0
	}
	values := cmp.Compare(uint32(a.Value), uint32(b.Value))
	if a.Column == JSONColumn && b.Column == JSONColumn {
		values = slices.Compare(jsonNumber(a.Value), jsonNumber(b.Value))
	}
	return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(rank(a), rank(b)), values)
}

// jsonNumber returns bytes that sort as a stored JSON number does: its length, its trailing zeros, and its other digits.
func jsonNumber(n int) []byte {
	text := strconv.Itoa(n)
	digits := strings.TrimRight(text, "0")
	return append([]byte{byte(len(digits)), byte(len(text) - len(digits))}, digits...)
}

// Age marks what the database may have purged by now.
func (t *Rows) Age(now time.Time) {
	for i := range t.records {
		if r := &t.records[i]; !r.Dies.IsZero() && !now.Before(r.Dies.Add(t.Grace)) {
			r.Unsure = true
			t.doubtCovered(r)
		}
	}
}

// doubtCovered marks the values that a purge of r takes along. The model has them only if r may never have arrived.
func (t *Rows) doubtCovered(r *Record) {
	for i := range t.records {
		if y := &t.records[i]; y.single() && r.covers(y.key(), y.Cell) && compare(r, y) >= 0 {
			y.Unsure = true
		}
	}
}

// Write applies records that arrive together.
func (t *Rows) Write(now time.Time, records ...Record) {
	t.Age(now)
	for _, r := range records {
		t.add(r)
	}
}

func (t *Rows) add(x Record) {
	arrived := !x.Unsure
	for i := range t.records {
		y := &t.records[i]
		if !x.single() || !y.covers(x.key(), x.Cell) {
			continue
		}
		order := compare(y, &x)
		if order >= 0 && !y.Unsure {
			return
		}
		if order > 0 && !y.Dies.IsZero() { // y may still be there, and take x along when it is purged
			x.Unsure = true
		}
	}
	if arrived {
		t.records = slices.DeleteFunc(t.records, func(y Record) bool {
			return y.single() && x.covers(y.key(), y.Cell) && compare(&x, &y) >= 0
		})
	}
	t.records = append(t.records, x)
}

// Merge applies the records of a copy, as a restore or an import does.
func (t *Rows) Merge(now time.Time, from *Rows) { t.Write(now, from.records...) }

// Clone returns a copy of the rows as they are now.
func (t *Rows) Clone(now time.Time) Rows {
	t.Age(now)
	return Rows{Grace: t.Grace, records: slices.Clone(t.records)}
}

// MayLose says that any record may have been lost.
func (t *Rows) MayLose() {
	for i := range t.records {
		t.records[i].Unsure = true
	}
}

// Leap says that all clocks were far ahead for a while: any TTL may have run out, and any tombstone may be purged.
func (t *Rows) Leap(now time.Time) {
	for i := range t.records {
		if r := &t.records[i]; !r.Dies.IsZero() {
			r.Unsure = true
			if r.Dies.After(now) {
				r.Dies = now
			}
		}
	}
}

// DropColumn forgets a column's values.
func (t *Rows) DropColumn(name string) {
	t.records = slices.DeleteFunc(t.records, func(r Record) bool { return r.Column == name })
}

// DropCells forgets the values of a column that were written up to a timestamp.
func (t *Rows) DropCells(name string, upTo int64) {
	t.records = slices.DeleteFunc(t.records, func(r Record) bool { return r.Column == name && r.Timestamp <= upTo })
}

// Expiring reports whether a cell may expire between two times.
func (t *Rows) Expiring(from, to time.Time) bool {
	return slices.ContainsFunc(t.records, func(r Record) bool {
		return r.Value != Null && !r.Dies.IsZero() && !r.Dies.After(to) && !r.Dead.Before(from)
	})
}

// Read returns what a read between two times may see.
func (t *Rows) Read(from, to time.Time) View {
	view := View{}
	for i := range t.records {
		if r := &t.records[i]; r.single() && r.Value != Null {
			view.allow(r.key(), r.Cell, t.allowed(r.key(), r.Cell, from, to))
		}
	}
	return view
}

// allowed returns the values of the newest sure record of a cell, and of all unsure ones that would win over it.
func (t *Rows) allowed(k Key, c Cell, from, to time.Time) []int {
	var all []*Record
	for i := range t.records {
		if t.records[i].covers(k, c) {
			all = append(all, &t.records[i])
		}
	}
	slices.SortStableFunc(all, func(a, b *Record) int { return compare(b, a) })
	values := map[int]bool{}
	for _, r := range all {
		if r.Dies.IsZero() || from.Before(r.Dead) {
			values[r.Value] = true
		}
		if !r.Dies.IsZero() && !to.Before(r.Dies) {
			values[Null] = true
		}
		if !r.Unsure {
			return slices.Sorted(maps.Keys(values))
		}
	}
	values[Null] = true
	return slices.Sorted(maps.Keys(values))
}
