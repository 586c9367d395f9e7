package exec

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// CDCRead asks for rows of a CDC table (see plan.CDCTable).
type CDCRead struct {
	plan.CDCSource
	Table *schema.Table
	// Windows are read in this order. Each has the changes of one stream from a time on.
	Windows []CDCWindow
	// Since is the time at which the WHERE clause begins, in microseconds. math.MinInt64: it names none.
	Since int64
	// Until is the time of the last changes, in microseconds. math.MaxInt64: now.
	Until int64
	// After is the result of Executor.LogShownAfter.
	After int64
	// Emit gets each row, in the order of Table's columns, with its write timestamp. It returns false to stop.
	Emit func(values [][]byte, timestamp int64) (more bool, err error)
	Warn func(text string)
}

// CDCWindow is a stream, and the time of its first changes. math.MinInt64: the oldest that the log has.
type CDCWindow struct {
	Stream int
	From   int64
}

// CDCReader computes the rows of a CDC table. It fails rather than leave out a change.
type CDCReader func(ctx context.Context, read *CDCRead) error

// LogShownAfter returns the time up to which a role may not read a table's changes, or 0. Point-in-time recovery logs
// deleted rows, which the table doesn't show to its readers. So only superusers read what was logged for recovery alone.
func (x *Executor) LogShownAfter(role string, t *schema.Table) (int64, error) {
	me := x.Catalog().Roles.Access(role)
	switch {
	case t.Log == nil, role == "", !x.authorizes, me != nil && me.Superuser:
		return 0, nil
	case t.LogsOnlyForRecovery():
		return 0, refused("Only superusers may read the change log of %s, which serves point-in-time recovery. "+
			"To read its later changes, run ALTER TABLE %s WITH cdc = true", t.FullName(), t.QuotedName())
	}
	return t.Log.Shown, nil
}

// cdcRows walks a CDC table. Its rows come in order, so they are not gathered as those of a system table are.
func (r *request) cdcRows(w *walk) error {
	t := w.sel.Table
	switch {
	case r.x.readCDC == nil: // the executors of SQL's scans and transactions have none
		return invalid("%s can be read only by a SELECT of CQL, outside a transaction. Leave out what only SQL has, "+
			"such as a join, or use nodedb changes", t.FullName())
	case w.sel.Reverse:
		return invalid("%s can be read only in ascending order of \"cdc$time\"", t.FullName())
	case w.o.unsortable:
		return wire.Errorf(wire.CodeInvalid, cannotSortPages)
	}
	read := &CDCRead{CDCSource: *w.sel.CDC, Table: t, Warn: func(text string) { r.warnings = append(r.warnings, text) }}
	var err error
	if read.After, err = r.x.LogShownAfter(r.params.Identity, read.Base); err != nil {
		return err
	}
	if len(read.Masks) > 0 {
		me, err := r.asker()
		if err != nil {
			return err
		}
		if me.may(schema.MayUnmask, schema.TableResource(t.Keyspace, read.Base.Name)) {
			read.Masks = nil
		}
	}
	if err := w.cdcWindows(read); err != nil {
		return err
	}
	r.env.Row.Table, r.env.Row.Now = t, r.env.Now
	full := false
	read.Emit = func(values [][]byte, timestamp int64) (more bool, err error) {
		r.env.Row.Written = timestamp
		full, err = w.cdcRow(values)
		return !full, err
	}
	if err := r.x.readCDC(r.ctx, read); err != nil || full {
		return err
	}
	if full, err := w.leaveVirtual(); err != nil || full {
		return err
	}
	return w.end(nil)
}

// cdcWindows sets the streams and times that the WHERE clause and the page state leave. They may be too wide.
func (w *walk) cdcWindows(read *CDCRead) error {
	where, env := w.sel.Where, &w.r.env
	between, empty, err := where.Slices(env)
	if err = cmp.Or(err, w.rankPartitions()); err != nil || empty {
		return err
	}
	from := int64(math.MinInt64)
	if read.Until = math.MaxInt64; len(between) > 0 {
		from, read.Until = cdcTime(between[0].Start, from), cdcTime(between[len(between)-1].End, read.Until)
	}
	read.Since = from
	var named []plan.Partition
	if where.Keys != nil {
		if named, err = where.Partitions(env); err != nil {
			return err
		}
	}
	tokens, empty, err := where.Range(env)
	if err != nil || empty {
		return err
	}
	places := map[int]*virtualRow{}
	for stream := range plan.CDCStreams {
		id, window := plan.CDCStream(stream), CDCWindow{stream, from}
		place := &virtualRow{token: vnodes.PartitionToken(id), key: id}
		isNamed := slices.ContainsFunc(named, func(p plan.Partition) bool { return bytes.Equal(p.Key, id) })
		if where.Keys != nil && !isNamed || !tokens.Contains(place.token) {
			continue
		}
		if w.after != nil && bytes.Equal(w.after.Key, id) {
			window.From = max(from, cdcTime(w.after.Clustering, from))
		} else if w.after != nil && !w.beyond(*place) {
			continue
		}
		read.Windows, places[stream] = append(read.Windows, window), place
	}
	slices.SortFunc(read.Windows, func(a, b CDCWindow) int { return w.compareVirtual(places[a.Stream], places[b.Stream]) })
	return nil
}

// cdcTime returns the time with which a clustering key or a bound begins, or open if it has none.
func cdcTime(key []byte, open int64) int64 {
	if len(key) == 0 {
		return open
	}
	id, _, err := types.TimeuuidType.DecodeKey(key, false)
	if err != nil || len(id) == 0 {
		return open
	}
	return types.TimeuuidMicros(id)
}

func (w *walk) cdcRow(values [][]byte) (full bool, err error) {
	v := virtualRow{token: vnodes.PartitionToken(values[0]), key: values[0], values: values}
	at := &w.r.env.Row
	at.Values, at.Token, at.Key = values, v.token, v.key
	if ok, err := w.sel.Where.MatchAll(&w.r.env); !ok || err != nil {
		return false, err
	}
	if v.clustering, err = w.sel.Table.AppendClustering(nil, values[1:3]); err != nil {
		return false, err
	}
	return w.visitVirtual(v)
}
