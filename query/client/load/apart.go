package load

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// apart writes the rows that the load's INSERT can't. DESIGN.md lists them.
type apart struct {
	l      *loader
	times  bool // the file has them: all rows go this way
	s      *session.Session
	table  *cells.Table
	writer *cells.Writer
	reader *cells.Reader
	ttl    int64 // of values without an end of their own
	value  []int // of each column of the table: the marker of its value, or -1
	time   []int // of its write times
	end    []int // of its ends

	rowTime, rowEnd int // the same of the row itself

	lanes [apartLanes]chan *row // by partition: two rows bring the same statics
	owned sync.WaitGroup
}

const apartLanes = 32

var rowTimeName, rowEndName = cells.TimeName(cells.RowItself), cells.EndName(cells.RowItself)

var laneRows = sizes.Vary("load.laneRows", 16, 1) // that wait in one lane

// maxWriteBytes is what the values of one request may take. A node's limit is 16 MiB, with the statement.
const maxWriteBytes = 16<<20 - 64<<10

// takesAll reports whether no row is written by the load's INSERT.
func (a *apart) takesAll() bool { return a.times || a.table.Counter }

// mustSplit reports whether a row is too large for one request, and can be written in several.
func (l *loader) mustSplit(w *row) bool {
	if w.size <= maxWriteBytes || l.o.lent || l.stmt.exists == errKeyTaken {
		return false
	}
	for i, t := range l.stmt.types {
		if len(w.values[i]) > maxWriteBytes && !t.IsMultiCell() {
			return false
		}
	}
	return true
}

// tellsOnlyRowTimes reports whether all fields are columns, apart from the row's own times. An export of a table with
// only key columns is such a file.
func tellsOnlyRowTimes(f *formats.File, all []column) bool {
	known := namesOf(all)
	return !slices.ContainsFunc(f.FieldNames(), func(name string) bool {
		_, isColumn := known.Find(name)
		return !isColumn && name != rowTimeName && name != rowEndName
	})
}

// namesTimes reports whether some of the names are those of write times.
func namesTimes(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, "writetime(") })
}

// openIfApart gets ready for what one INSERT can't write, if there may be such rows. It gives the columns that the file may have.
func (l *loader) openIfApart(ctx context.Context, f *formats.File, all []column) ([]column, error) {
	times := namesTimes(f.FieldNames())
	if times && l.o.lent && tellsOnlyRowTimes(f, all) {
		f.Notes = append(f.Notes, "the rows' write times and TTLs are ignored: the nodedb load command keeps them")
		times, l.o.SkipUnknown = false, true
	}
	allowsShortKey := func(c column) bool { return c.kind == "static" || c.kind == optionalClustering }
	if l.counters {
		f.Notes, times = append(f.Notes, countersNote), false
	} else if !times && (l.o.lent || !slices.ContainsFunc(all, allowsShortKey)) {
		return all, nil
	}
	var err error
	if l.apart, err = l.openApart(ctx, times); err == nil && times {
		all = append(all, l.apart.extra()...)
	}
	return all, err
}

// idleStatement is what the load's own connections prepare if all rows are written apart. It is never executed.
func (l *loader) idleStatement(all []column) string {
	if l.counters { // they have no INSERT
		return "SELECT " + quote(all[0].name) + " FROM " + l.apart.table.String()
	}
	columns := slices.DeleteFunc(slices.Clone(all), func(c column) bool { return c.kind == "times" })
	return l.newStatement(columns, nil).cql
}

// openApart learns the table's types. Uploads through a node's own listener have no session.
func (l *loader) openApart(ctx context.Context, times bool) (*apart, error) {
	if l.o.lent {
		return nil, fmt.Errorf("%w: write times can be loaded only with the nodedb load command", ErrOptions)
	}
	a := &apart{l: l, times: times}
	var err error
	if a.s, err = session.Open(ctx, session.Options{Hosts: l.o.Hosts, Single: l.o.Single, Consistency: l.o.Consistency, Connect: l.o.Connect}); err != nil {
		return nil, err
	}
	tables, err := cells.Tables(ctx, a.s, l.keyspace, l.table)
	if err == nil {
		err = cells.ReadDeclarations(ctx, a.s, tables) // the writer must know the NOT NULL columns
	}
	if err == nil {
		a.table = tables[0]
		a.writer = cells.NewWriter(a.table)
		a.reader, err = cells.NewReader(ctx, a.s, a.table)
	}
	if err == nil && l.since != 0 { // A later line may have had only nulls.
		err = a.reader.ReadMarkers(ctx)
	}
	if a.ttl = int64(l.o.TTL); err == nil && a.ttl == 0 {
		a.ttl, err = a.table.DefaultTTL(ctx, a.s)
	}
	if err != nil {
		a.s.Close()
		return nil, err
	}
	return a, nil
}

// extra are the columns that a file with times may have beside the table's.
func (a *apart) extra() (all []column) {
	for _, c := range a.table.Columns[len(a.table.Key(true)):] {
		all = append(all, column{name: cells.TimeName(c.Name), kind: "times"}, column{name: cells.EndName(c.Name), kind: "times"})
	}
	return append(all, column{name: rowTimeName, kind: "times"}, column{name: rowEndName, kind: "times"})
}

// begin finds the markers of the columns, and starts to write.
func (a *apart) begin(ctx context.Context, columns []column) {
	marker := map[string]int{}
	for i, c := range columns {
		marker[c.name] = i + 1
	}
	for _, c := range a.table.Columns {
		a.value, a.time, a.end = append(a.value, marker[c.Name]-1), append(a.time, marker[cells.TimeName(c.Name)]-1), append(a.end, marker[cells.EndName(c.Name)]-1)
	}
	a.rowTime, a.rowEnd = marker[rowTimeName]-1, marker[rowEndName]-1
	for i := range a.lanes {
		a.lanes[i] = make(chan *row, laneRows)
		a.owned.Go(func() {
			for w := range a.lanes[i] {
				a.settle(ctx, w)
				a.l.sender.jobs.Done()
			}
		})
	}
}

// typesOf gives the types of the markers.
func (a *apart) typesOf(columns []column) []*types.Type {
	known := map[string]*types.Type{rowTimeName: types.BigintType, rowEndName: types.BigintType}
	for i := range a.table.Columns {
		c := &a.table.Columns[i]
		known[c.Name], known[cells.TimeName(c.Name)], known[cells.EndName(c.Name)] = c.Type, c.TimesType(), c.TimesType()
	}
	all := make([]*types.Type, len(columns))
	for i, c := range columns {
		if all[i] = known[c.name]; all[i].Kind == types.Counter {
			all[i] = types.BigintType
		}
	}
	return all
}

// submit gives a row to its partition's lane. It waits for room.
func (a *apart) submit(w *row, partition uint64) {
	a.l.sender.jobs.Add(1)
	a.lanes[partition>>32%apartLanes] <- w
}

// close waits for all rows.
func (a *apart) close() {
	for _, lane := range a.lanes {
		if lane != nil {
			close(lane)
		}
	}
	a.owned.Wait()
	a.s.Close()
}

func (a *apart) settle(ctx context.Context, w *row) {
	defer a.l.sender.failOnPanic()
	err, split := context.Cause(ctx), w.size > maxWriteBytes
	if err == nil && split && !a.times {
		err = a.checkSplit(w)
	}
	begun := err == nil
	rows := a.rowsOf(w)
	newest := max(rows[0].Newest(), rows[len(rows)-1].Newest(), rows[len(rows)-1].Marker.Time)
	if !a.times {
		newest = types.Int64(w.values[len(w.values)-1])
	}
	for i := 0; i < len(rows) && err == nil; i++ {
		err = a.write(ctx, w, rows[i], newest)
	}
	switch {
	case err == nil:
		a.l.sender.rows.Add(1)
	case session.Passing(err) || fatal(err):
		a.l.sender.fail(fmt.Errorf("%w: row %d (line %d): %w", ErrStopped, w.number, w.line, err))
	case split && begun && err != errKeyExists:
		a.l.sender.refuse(w, fmt.Errorf("%w. The row takes several requests, so a part of it may have been written", err))
	default:
		a.l.sender.refuse(w, err)
	}
}

// checkSplit refuses a row that several requests would not write as one INSERT does.
func (a *apart) checkSplit(w *row) error {
	const smallBytes = 1 << 20 // such values are in the first request
	for i, c := range a.table.Columns {
		switch marker := a.value[i]; {
		case c.Declared.Default != "" && (marker < 0 || w.unset[marker] && !w.null[marker]):
			return wire.Errorf(wire.CodeInvalid, "a row of over 16 MiB gets no defaults: add the column %s to the file", c.Name)
		case c.Declared.Checks != "" && marker >= 0 && len(w.values[marker]) > smallBytes:
			return wire.Errorf(wire.CodeInvalid, "a row of over 16 MiB cannot have a check on its large column %s", c.Name)
		}
	}
	return nil
}

// write writes a row or its statics, and clears as of a time the columns that are null or empty.
func (a *apart) write(ctx context.Context, w *row, r *cells.Row, time int64) (err error) {
	var nulls []int
	var clearing cells.Change
	for i := len(a.table.Key(true)); i < len(a.value); i++ {
		given := a.value[i] >= 0 && !w.unset[a.value[i]] && (a.table.Columns[i].Kind == cells.Static) == r.Statics
		if given && !slices.ContainsFunc(r.Cells, func(c cells.Cell) bool { return c.Column == i }) {
			nulls = append(nulls, i)
			a.writer.DeleteCell(&clearing, r, &cells.Cell{Column: i, Time: time})
		}
	}
	if r.Statics && len(r.Cells)+len(nulls) == 0 {
		return nil
	}
	a.l.sender.requests.Add(1)
	var have *cells.Row
	if a.table.Counter || a.l.keepsRows() && !r.Statics {
		have, err = a.reader.Again(ctx, r)
	}
	switch {
	case err != nil:
	case a.table.Counter:
		return a.setCounters(ctx, r, have, nulls)
	case have != nil && (!a.l.o.Resume || !hasValuesOf(have, r, a.value)):
		return errKeyExists
	case !r.Statics || len(r.Cells) > 0:
		err = a.put(ctx, r)
	}
	if err != nil || len(nulls) == 0 {
		return err
	}
	return a.s.Write(ctx, &session.Write{Statements: clearing.Statements})
}

// hasValuesOf reports whether a stored row has the same values as want, in the columns that have markers.
func hasValuesOf(have, want *cells.Row, markers []int) bool {
	given := slices.DeleteFunc(have.Cells, func(c cells.Cell) bool { return markers[c.Column] < 0 })
	return slices.EqualFunc(given, want.Cells, func(a, b cells.Cell) bool {
		return a.Column == b.Column && bytes.Equal(a.Path, b.Path) && bytes.Equal(a.Value, b.Value)
	})
}

// put writes a row's values. Its collections are compared with the stored ones, which they replace.
func (a *apart) put(ctx context.Context, r *cells.Row) error {
	c := a.writer.Change(r, nil, 0)
	isElement := func(c cells.Cell) bool { return c.Path != nil }
	if c.Fragile || !a.times && slices.ContainsFunc(r.Cells, isElement) {
		_, err := a.writer.Bring(ctx, a.s, a.reader, r, r.Newest(), func(context.Context) (*cells.Row, error) { return r, nil })
		return err
	}
	if len(c.Statements) == 0 { // all has ended
		return nil
	}
	return a.s.Write(ctx, &session.Write{Statements: c.Statements, Now: c.Now})
}

// rowsOf returns the statics of a line, and its row if it has one. What has no write time is written now.
func (a *apart) rowsOf(w *row) (all []*cells.Row) {
	keys, whole := len(a.table.Key(false)), len(a.table.Key(true))
	stamp := types.Int64(w.values[len(w.values)-1])
	statics := &cells.Row{Statics: true, Read: stamp / 1e6, Partial: !a.times}
	r := &cells.Row{Read: stamp / 1e6, Partial: !a.times}
	var end int64
	if a.ttl > 0 && !a.times {
		end = r.Read + a.ttl
	}
	for i := range a.table.Columns {
		c, marker := &a.table.Columns[i], a.value[i]
		if marker < 0 || w.unset[marker] {
			continue
		}
		value := w.values[marker]
		switch {
		case i < keys:
			r.Key = append(r.Key, value)
		case i < whole:
			r.Clustering = append(r.Clustering, value)
		default:
			into := r
			if c.Kind == cells.Static {
				into = statics
			}
			into.Add(a.table, i, value, a.numbers(w, a.time[i], c, value, stamp), a.numbers(w, a.end[i], c, value, end))
		}
	}
	statics.Key, all = r.Key, append(all, statics)
	if len(r.Clustering) > 0 || keys == whole {
		r.Clustering = append(r.Clustering, make([][]byte, whole-keys-len(r.Clustering))...) // nulls follow a prefix
		if a.mark(r, w); len(r.Cells) == 0 && end != 0 {
			r.Marker = cells.Marker{Known: true, There: true, Time: stamp, End: end}
		}
		all = append(all, r)
	}
	return all
}

// mark gives a row its own write time and expiry. Files of older releases and of Cassandra's tables have neither.
func (a *apart) mark(r *cells.Row, w *row) {
	number := func(i int) (int64, bool) {
		if i < 0 || w.unset[i] || len(w.values[i]) == 0 {
			return 0, false
		}
		return types.Int64(w.values[i]), true
	}
	written, inserted := number(a.rowTime)
	end, recorded := number(a.rowEnd)
	if inserted || recorded && len(r.Cells) > 0 {
		a.writer.Mark(r, cells.Marker{Known: true, There: inserted, Time: written, End: end})
	}
}

// numbers reads times or ends, or gives each element the usual one.
func (a *apart) numbers(w *row, marker int, c *cells.Column, value []byte, usual int64) []int64 {
	if marker >= 0 && !w.unset[marker] {
		return cells.Times(nil, c.Type.IsMultiCell(), w.values[marker])
	}
	all := []int64{usual}
	for it := c.Type.Elements(value); usual != 0 && c.Type.IsMultiCell() && it.Next(); {
		all = append(all, usual)
	}
	return all
}
