package load

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// defaultKey has the key columns that the file lacks and the table generates: serial and identity columns, and others
// with a DEFAULT. A node evaluates the defaults before the rows are sent, so that a retry writes the same row again.
type defaultKey struct {
	markers []int
	conn    Conn   // the last one that answered; a sequence ascends only on each node
	waiting []*row // rows that have no key yet
	bytes   int    // their memory
}

// beginWithDefaults is beginSource for a table with a declared key.
func (l *loader) beginWithDefaults(all []column) (columns []column, header string, err error) {
	if len(l.file.Names) == 0 && l.file.Format != formats.NDJSON && (l.o.ShortRows == nil || !*l.o.ShortRows) {
		l.file.Names = l.positionalFields(all)
	}
	var missing []column
	all = slices.Clone(all)
	known := namesOf(all)
	for i, c := range all {
		isColumn := func(field string) bool {
			at, ok := known.Find(field)
			return ok && at == i
		}
		if c.isKey() && l.defaults[c.name] != "" && !l.hasField(isColumn) {
			missing = append(missing, c)
			all[i].kind = "regular" // so that the source accepts rows without it
		}
	}
	if len(missing) > 0 && !slices.ContainsFunc(all, column.isKey) {
		l.file.KeepNullRows()
	}
	if columns, header, err = l.source.begin(all); err != nil {
		return nil, "", err
	}
	for _, c := range missing {
		marker := slices.IndexFunc(columns, func(o column) bool { return o.name == c.name })
		if marker < 0 {
			marker, columns = len(columns), l.source.extend(column{name: c.name, kind: "regular", position: -1})
		}
		l.key.markers = append(l.key.markers, marker)
		l.file.Notes = append(l.file.Notes, "the file has no field for the primary key column "+c.name+
			", so the table generates its values")
	}
	columns = slices.Clone(columns)
	for i, marker := range l.key.markers {
		columns[marker] = missing[i]
	}
	return columns, header, nil
}

// positionalFields returns the names of a headerless file's fields, if Create has made the table from such a file and
// this one has no row numbers either. Otherwise it returns nil.
func (l *loader) positionalFields(all []column) []string {
	names := formats.DistinctNames(make([]string, len(all)-1))
	for _, c := range all {
		if c.isKey() == slices.Contains(names, c.name) || c.isKey() && l.defaults[c.name] == "" {
			return nil
		}
	}
	for rows := l.file.Sample(); ; {
		rec, err := rows.Read()
		if err != nil { // the source reports any error but the sample's end
			return names
		}
		if len(rec.Fields) == len(all) {
			return nil
		}
	}
}

// hasField reports whether the file may have a field with a matching name. JSON is judged by its sample.
func (l *loader) hasField(matches func(name string) bool) bool {
	switch {
	case l.apart != nil && l.apart.times:
		return true
	case len(l.o.Columns) > 0:
		return slices.ContainsFunc(l.o.Columns, matches)
	case l.file.Format != formats.NDJSON:
		return len(l.file.Names) == 0 || slices.ContainsFunc(l.file.Names, matches)
	}
	objects, err := l.file.SampleObjects()
	return err == nil && anyMember(objects, matches)
}

// awaitKey keeps a row until a window of rows can get their keys and other defaults with one request.
func (l *loader) awaitKey(ctx context.Context, w *row) {
	for _, marker := range l.key.markers {
		if w.null[marker] = false; !w.unset[marker] { // an earlier row may have been given that value
			l.refuse(w, fmt.Errorf("the row has the primary key column %s, but the first rows do not: "+
				"load the rows that have it separately", l.stmt.columns[marker].name))
			return
		}
	}
	l.key.waiting, l.key.bytes = append(l.key.waiting, w), l.key.bytes+w.memory()
	if len(l.key.waiting) >= windowRows || l.key.bytes >= windowBytes {
		l.giveKeys(ctx)
	}
}

// giveKeys completes the waiting rows and passes them on. The journal has each key before a node gets its row.
func (l *loader) giveKeys(ctx context.Context) {
	rows := l.key.waiting
	l.key.waiting, l.key.bytes = nil, 0
	err := l.generateKeys(ctx, rows)
	for _, marker := range l.optional {
		lacking := slices.DeleteFunc(slices.Clone(rows), func(w *row) bool { return !w.unset[marker] || w.null[marker] })
		err = cmp.Or(err, l.generate(ctx, lacking, marker))
		for _, w := range lacking {
			w.null[marker] = l.o.Resume // An earlier run may have written another value, so isStored ignores this one.
		}
	}
	if err != nil {
		l.sender.fail(fmt.Errorf("%w: generating the values that the file lacks: %w", ErrStopped, err))
		return
	}
	for _, w := range rows {
		d := l.stmt.digest(w)
		if l.generatesKeys() {
			l.compare(w, d)
		}
		l.write(ctx, w, d)
	}
}

// generateKeys gives rows the keys that they had in an earlier run, or new ones.
func (l *loader) generateKeys(ctx context.Context, rows []*row) error {
	var lacking []*row
	for _, w := range rows {
		key := l.journal.Keys[l.before+w.number]
		for i, value := range key {
			w.set(l.key.markers[i], value)
		}
		if len(key) < len(l.key.markers) {
			lacking = append(lacking, w)
		}
	}
	if err := l.generate(ctx, lacking, l.key.markers...); err != nil || lacking == nil {
		return err
	}
	keys := map[int64][][]byte{}
	for _, w := range lacking {
		for _, marker := range l.key.markers {
			keys[l.before+w.number] = append(keys[l.before+w.number], w.values[marker])
		}
	}
	return l.journal.record(progress{Keys: keys})
}

// generate sets some markers of the rows to their columns' defaults.
func (l *loader) generate(ctx context.Context, rows []*row, markers ...int) error {
	for len(rows) > 0 {
		defaults, err := l.fetchDefaults(ctx, len(rows), markers)
		if err != nil {
			return err
		}
		for i, values := range defaults {
			for j, marker := range markers {
				rows[i].set(marker, bytes.Clone(values[j]))
			}
		}
		rows = rows[len(defaults):]
	}
	return nil
}

var errRepeatedDefault = errors.New("the table's DEFAULT gives the row the primary key of an earlier row: " +
	"add the key's columns to the file")

// fetchDefaults returns the values for 1 to count rows. A failed attempt only leaves a gap in a sequence.
func (l *loader) fetchDefaults(ctx context.Context, count int, markers []int) ([][][]byte, error) {
	var calls []string
	for _, marker := range markers {
		calls = append(calls, fmt.Sprintf("nodedb_default(%s, %s, %s)", types.QuoteString(l.keyspace),
			types.QuoteString(l.table), types.QuoteString(l.stmt.columns[marker].name)))
	}
	query := fmt.Sprintf("SELECT %s FROM generate_series(1, %d)", strings.Join(calls, ", "), count)
	for attempt := 0; ; attempt++ {
		keys, err := l.queryKeys(ctx, query)
		if err == nil && (len(keys) == 0 || len(keys) > count) {
			return nil, fmt.Errorf("the node returned %d keys, expected %d", len(keys), count)
		}
		if err == nil || !session.Passing(err) || attempt+1 >= l.o.Attempts {
			return keys, err
		}
		l.key.conn = nil
		l.sender.retries.Add(1)
		if clock.Sleep(ctx, backoffAfter(attempt)) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

func (l *loader) queryKeys(ctx context.Context, query string) ([][][]byte, error) {
	if l.key.conn == nil {
		_, on := l.hosts.pick()
		if on == nil {
			return nil, errNoHost
		}
		l.key.conn = on.conn
	}
	return queryRows(ctx, l.key.conn, l.o.Consistency, query)
}

// sequences reports whether the load takes numbers from a sequence, and whether it gives such a column its own.
func (l *loader) sequences() (drawn, given bool) {
	for marker, c := range l.stmt.columns {
		if cells.IsSequence(l.defaults[c.name]) {
			generated := slices.Contains(l.key.markers, marker)
			drawn, given = drawn || generated, given || !generated
		}
	}
	return drawn, given
}
