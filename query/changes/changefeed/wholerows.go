package changefeed

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has the events of a table with whole_rows. Each is about one row, and a consumer applies them in order.

var (
	errOtherFormat = &GoneError{errors.New("the table's events have another format now, because its option whole_rows was changed")}
	errOtherKeys   = &GoneError{errors.New("the table's events have other keys now, because whole_rows was set again, " +
		"or a user type in the primary key was altered")}
	errAltered = wire.Errorf(wire.CodeOverloaded, "The table or its masks were altered during a large change; resume from the last position")
)

// checkKeyMasks refuses a masked key, under which several rows would be one.
func checkKeyMasks(t *schema.Table, masks map[string]*plan.Expr) error {
	for _, c := range t.Columns[:len(t.Log.KeyNames)] {
		if masks[c.Name] != nil {
			return wire.Errorf(wire.CodeUnauthorized, "Reading whole rows of %s requires UNMASK, because its key column %s is masked",
				t.FullName(), c.Name)
		}
	}
	return nil
}

// followRows prepares a feed of whole rows.
func (f *Feed) followRows() error {
	t, masks, err := f.access(f.table)
	switch {
	case err != nil:
		return err
	case t.Log == nil || !t.Log.WholeRows():
		return errOtherFormat
	case t.Log.Starting || t.Log.Filling() != nil:
		return notBegun(t, "whole rows")
	}
	f.table, f.follower, f.layout = t, f.service.Follow(t.Log), layoutOf(t, masks)
	return checkKeyMasks(t, masks)
}

// rowsPerCheck is how many rows a snapshot or a change visits between two checks of the consumer's rights.
var rowsPerCheck = sizes.Vary("changefeed.rowsPerCheck", 1000, 2)

// sendRowChanges sends the events of some changes.
func (f *Feed) sendRowChanges(ctx context.Context, e *encoder, events []changes.Event, sink Sink) error {
	visited, told := 0, time.Now()
	visit := func(r *changes.RowImages) error {
		if visited++; visited%rowsPerCheck == 0 {
			e.fail(f.checkAgain(e))
		}
		if time.Since(told) > keepAlive { // the rows may all have been deleted or delivered before
			told = time.Now()
			e.fail(sink.Write(Line{Kind: KindSchema, JSON: f.schema}))
			e.fail(sink.Flush())
		}
		e.wholeRow(r)
		return e.err
	}
	for some := range slices.Chunk(events, changes.PrefetchChanges) {
		e.fail(f.follower.Prefetch(ctx, some))
		for i := 0; i < len(some) && e.err == nil; i++ {
			event := &some[i]
			// Under another layout, other rows of a change may have events.
			if e.change, e.part, e.skip = event.Change, 1, 0; event.Position == f.from.Position && !f.layout.isStale() {
				e.skip = f.from.Part + 1
			}
			if event.Truncates {
				e.emptied = event.Former
				e.fail(f.service.Truncated(ctx, f.table.Log, f.streams, event, visit))
				e.emptied = 0
			}
			if e.err == nil {
				e.fail(f.follower.Apply(ctx, &event.Change, visit))
			}
			e.endChange()
		}
		if e.fail(sink.Flush()) {
			break
		}
	}
	return e.err
}

// checkAgain checks the consumer's rights within a change.
func (f *Feed) checkAgain(e *encoder) error {
	now, masks, err := f.access(e.table)
	if err == nil && (now.Epoch != e.table.Epoch || len(masks) != len(e.masks)) {
		err = errAltered
	}
	return err
}

// sendRows sends the rows as they were at the feed's position. The changes after it follow without overlap.
func (f *Feed) sendRows(ctx context.Context, sink Sink) error {
	var e *encoder
	begin := func() (err error) {
		if e, err = f.encoder(f.table, sink); err == nil {
			e.snapshot, e.change.Position = true, f.from.Position
		}
		return err
	}
	if err := begin(); err != nil {
		return err
	}
	if f.layout.isStale() {
		f.scanned, f.layout = vnodes.FirstBoundary, layoutOf(f.table, e.masks)
		f.layout.resent = true
	}
	if err := f.sendProgress(sink); err != nil {
		return err
	}
	visited, told := 0, time.Now()
	err := f.service.Snapshot(ctx, f.table.Log, f.streams, f.from.Position, f.scanned.Token, func(r *changes.RowImages) error {
		if visited == 0 { // this node may have learned of a column while the log settled
			if err := begin(); err != nil {
				return err
			}
		}
		e.wholeRow(r)
		if visited++; e.err != nil || visited%rowsPerCheck != 0 && time.Since(told) < resolvedEvery {
			return e.err
		}
		told, f.scanned = time.Now(), vnodes.Later(f.scanned, before(f.table, &row.Mutation{Token: r.Token, Key: r.Key}))
		if err := f.sendProgress(sink); err != nil {
			return err
		}
		if err := begin(); err != nil {
			return err
		}
		return sink.Flush()
	})
	if err != nil {
		return err
	}
	f.snapshot, f.layout.resent = false, false
	return f.sendProgress(sink)
}

// resendRows follows a page, and sends the rows again if their layout has changed. It waits for the time at which the
// feed was opened: the consumer may have had the changes before that, and would drop them as repeats after older rows.
func (f *Feed) resendRows(ctx context.Context, page *changes.Page, sink Sink) error {
	at := page.Resolved
	due := at.Compare(f.from.Position) >= 0 && (at.Time >= f.opened || page.Done)
	for due && f.follower != nil && f.layout.isStale() {
		f.from, f.snapshot = changes.Cursor{Position: at, Part: changes.WholeChange}, true
		if err := f.sendRows(ctx, sink); err != nil {
			return err
		}
	}
	return nil
}

// liveCells returns the cells of a row that have not expired.
func liveCells(v row.View, now int64) row.View {
	if !v.LiveAt(now) {
		return nil
	}
	var b row.Builder
	x := v.Index()
	for i := range x.Len() {
		if c := x.At(i); c.LiveAt(now) {
			b.Add(c)
		}
	}
	return b.Append(nil)
}

// wholeRow emits the event of a row, if it has one. A row that has values only in dropped columns doesn't exist. A consumer
// with an earlier layout may have it, and so gets its deletion.
func (e *encoder) wholeRow(r *changes.RowImages) {
	now, hidden := e.change.Time/1e6, e.unreadable
	missing := e.table.Missing().At(e.change.Time)
	was, is := liveCells(missing.Fill(r.Before.Cells), now), liveCells(missing.Fill(r.After.Cells), now)
	if !e.earlierLayout {
		was, is = hidden.Visible(was), hidden.Visible(is)
	}
	if e.snapshot {
		was = is
	}
	existed, exists := hidden.Visible(was).LiveAt(now), hidden.Visible(is).LiveAt(now)
	unchanged := bytes.Equal(was, is) && bytes.Equal(liveCells(r.Before.Statics, now), liveCells(r.After.Statics, now))
	op := "c"
	switch {
	case unchanged && !e.snapshot, !was.LiveAt(now) && !exists:
		return
	case !exists:
		op = "d"
	case e.snapshot:
		op = "r"
	case existed:
		op = "u"
	}
	if e.part < e.skip {
		e.part++
		return
	}
	e.beginRow(op, r, now)
	e.image(`,"before":`, r, &r.Before, op == "u" || op == "d")
	if e.image(`,"after":`, r, &r.After, exists); exists {
		e.expiries()
	}
	e.nulledColumns()
	e.finish()
}

// beginRow begins an event. Its key has the names that the columns had at first, and equal keys have equal bytes.
func (e *encoder) beginRow(op string, r *changes.RowImages, now int64) {
	current := &e.env.Row
	current.Token, current.Key, current.Now = r.Token, r.Key, now
	var err error
	if current.KeyValues, err = e.table.SplitPartitionKey(current.KeyValues, r.Key); err == nil {
		current.Clustering, e.arena, err = e.table.SplitClusteringInto(current.Clustering, e.arena[:0], r.Clustering)
	}
	e.buf = append(append(append(e.buf[:0], `{"op":"`...), op...), `","scope":"row","key":{`...)
	for i := 0; i < len(e.table.Log.KeyNames) && !e.fail(err); i++ {
		if i > 0 {
			e.buf = append(e.buf, ',')
		}
		e.buf = e.appendValue(append(types.AppendJSONString(e.buf, []byte(e.table.Log.KeyNames[i])), ':'), e.table.Columns[i])
	}
	e.buf = append(e.buf, '}')
}

// image appends a member with all columns of a row, or with null.
func (e *encoder) image(member string, r *changes.RowImages, image *changes.Image, exists bool) {
	if e.buf = append(e.buf, member...); !exists || e.err != nil {
		e.buf = append(e.buf, "null"...)
		return
	}
	current, hidden := &e.env.Row, e.unreadable
	if e.table.HasSpellings() {
		var err error
		if current.Clustering, e.arena, err = e.table.SplitClusteringInto(current.Clustering, e.arena[:0], r.Clustering); e.fail(err) {
			return
		}
		e.table.Respell(current.Clustering, image.Cells)
	}
	current.Cells.Reset(e.table.Missing().At(e.change.Time).Fill(hidden.Visible(image.Cells)))
	current.Static.Reset(hidden.Visible(image.Statics))
	e.buf = append(e.buf, '{')
	for _, c := range e.table.Columns {
		e.buf = e.appendColumn(e.buf, c)
	}
	e.buf = append(e.buf, '}')
}

// expiries appends when the current row and its values expire.
func (e *encoder) expiries() {
	current, last := &e.env.Row, int64(0)
	for i := range current.Cells.Len() {
		if c := current.Cells.At(i); c.LiveAt(current.Now) && last != row.Never {
			if last = max(last, c.Expiry); c.Expiry == row.NoExpiry {
				last = row.Never
			}
		}
	}
	if last != row.Never {
		e.number(`,"expires_at":`, last)
	}
	opening := `,"expiring":{`
	for _, c := range e.table.Columns[len(e.table.Log.KeyNames):] {
		x, first := &current.Cells, row.Never
		if c.Kind == schema.Static {
			x = &current.Static
		}
		for i, end := x.Span(c.ID); i < end; i++ {
			if cell := x.At(i); cell.LiveAt(current.Now) && cell.Expiry != row.NoExpiry {
				first = min(first, cell.Expiry)
			}
		}
		if first != row.Never {
			e.buf, opening = strconv.AppendInt(append(append(e.buf, opening...), e.names[c]...), first, 10), ","
		}
	}
	if opening == "," {
		e.buf = append(e.buf, '}')
	}
}
