package retention

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const rollupWindows = 24 // about so many windows make up 'keep_rollup'

var (
	fieldsAQuery = sizes.Vary("retention.fieldsAQuery", 100, 1)    // a statement has a limit on its columns
	rowsAPage    = sizes.Vary("retention.rowsAPage", 1000, 2)      // of a query's result
	bytesABatch  = sizes.Vary("retention.bytesABatch", 32<<10, 64) // of values
)

// Summariser writes the rollup tables of tables with 'keep_rollup' (schema.Keyspace.RollupTable). Its BeforeDrop is for
// Options. Summarising a window again writes the same rows. Its queries are SQL text, because other nodes receive their
// parts of a query in that form.
type Summariser struct {
	Engine func() *query.Engine
	Log    interface {
		Log
		CatchUp(context.Context) error
	}
	Now func() time.Time
	// AwaitWrites returns once the writes that have their timestamps by now have succeeded or timed out.
	AwaitWrites func(context.Context) error
}

// summary is a column of a rollup table.
type summary struct {
	name       string
	typ        *types.Type
	expression string // SQL
}

// saturated replaces the sums of doubles by ones that give an infinity where sum() fails. They add values that are
// scaled by a power of two, which changes no digit, and take for 0 the values that are too small for that.
func saturated(list []summary) []summary {
	const scale, limit = "power(CAST(2 AS double), 64)", "power(CAST(2 AS double), 960)"
	list = slices.Clone(list)
	for i, c := range list {
		if v, isSum := strings.CutPrefix(c.expression, "sum"); isSum && c.typ.Kind == types.Double {
			sum := fmt.Sprintf("sum(CASE WHEN abs%s < CAST('1e-280' AS double) THEN 0 ELSE %[1]s / %s END)", v, scale)
			list[i].expression = fmt.Sprintf("%s * CASE WHEN abs(%[1]s) < %s THEN %s ELSE CAST('Infinity' AS double) END",
				sum, limit, scale)
		}
	}
	return list
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func nameOf(t *schema.Table) string { return quote(t.Keyspace) + "." + quote(t.Name) }

func rollupsOf(t *schema.Table) cql.Name {
	return cql.Name{Keyspace: t.Keyspace, Name: t.CompanionName()}
}

// summariesOf returns the columns of a rollup table for the time or a field.
func summariesOf(t *schema.Table, c *schema.Column) []summary {
	v, at := quote(c.Name), quote(t.Clustering[0].Name)
	of := func(suffix, expression string) summary {
		return summary{c.Name + suffix, t.SummaryType(c, suffix), expression}
	}
	if c.Kind == schema.Clustering {
		return []summary{
			of(schema.RollupCount, "count(*)"),
			of(schema.RollupFirst, "min("+v+")"),
			of(schema.RollupLast, "max("+v+")"),
		}
	}
	if plan.MayHaveStaleMarks(t, c) {
		v = "nullif(" + v + ", 'NaN')"
	}
	sum := of(schema.RollupSum, "sum(CAST("+v+" AS decimal))")
	switch sum.typ.Kind {
	case types.Double:
		sum.expression = "sum(CAST(" + v + " AS double))"
	case types.Bigint:
		sum.expression = "CAST(" + sum.expression + " AS bigint)"
	}
	present := " FILTER (WHERE " + v + " IS NOT NULL)"
	return []summary{
		of(schema.RollupCount, "count("+v+")"),
		sum,
		of(schema.RollupMin, "min("+v+")"),
		of(schema.RollupMax, "max("+v+")"),
		of(schema.RollupFirst, "min_by("+v+", "+at+")"),
		of(schema.RollupLast, "max_by("+v+", "+at+")"),
		of(schema.RollupFirstAt, "min("+at+")"+present),
		of(schema.RollupLastAt, "max("+at+")"+present),
	}
}

func summariesOfAll(t *schema.Table, columns []*schema.Column) (list []summary) {
	for _, c := range columns {
		list = append(list, summariesOf(t, c)...)
	}
	return list
}

// summarised returns the time and the fields of a table.
func summarised(t *schema.Table) []*schema.Column {
	return slices.Concat(t.Clustering[:1], t.RolledUp())
}

// schemaWith returns the engine's schema, unless t's name means another table there. Statements find tables by name, and
// the engine's schema may be older or newer than t: they would then summarise the points of a truncated table.
func (s *Summariser) schemaWith(t *schema.Table) (*plan.Schema, error) {
	names := s.Engine().Executor().Schema()
	if now, ok := names.Catalog.Table(t.Keyspace, t.Name); !ok || now.Storage != t.Storage {
		return nil, errAltered
	}
	return names, nil
}

// run returns a page of a query of t.
func (s *Summariser) run(ctx context.Context, t *schema.Table, text string, p query.Params) (*query.Result, error) {
	if _, err := s.schemaWith(t); err != nil {
		return nil, err
	}
	p.Timestamp = query.NoTimestamp
	res, err := s.Engine().Query(ctx, &query.Session{Internal: true}, text, &p)
	if err == nil {
		_, err = s.schemaWith(t)
	}
	return res, err
}

// plan plans a write to t or to its rollup table.
func (s *Summariser) plan(t *schema.Table, write cql.Statement) (*plan.Plan, error) {
	names, err := s.schemaWith(t)
	if err != nil {
		return nil, err
	}
	return build.Plan(write, names, "")
}

// BeforeDrop summarises the windows [from, to) of a table.
func (s *Summariser) BeforeDrop(ctx context.Context, t *schema.Table, from, to int64) error {
	if t.Series.KeepRollup == 0 {
		return nil
	}
	rollups, err := s.prepareTable(ctx, t)
	if err != nil {
		return fmt.Errorf("rollup table %s: %w", t.CompanionName(), err)
	}
	if err := s.closeWindows(ctx, t, to); err != nil {
		return err
	}
	// A DELETE with a later timestamp removes the summary. One with an earlier timestamp must have removed the points.
	written := s.Now().UnixMicro()
	if err := s.AwaitWrites(ctx); err != nil {
		return err
	}
	oldest, _ := rollups.Series.PointRange(s.Now().Add(schema.ClosedFor))
	first, end := max(t.Series.WindowStart(from), oldest), t.Series.WindowStart(to)
	at := quote(t.Clustering[0].Name)
	next := fmt.Sprintf("SELECT min(%s) FROM %s points WHERE %[1]s >= ? AND %[1]s < ?", at, nameOf(t))
	for first < end {
		res, _, err := s.read(ctx, t, next, first, end)
		if err != nil {
			return err
		}
		found := valuesOf(res)[0][0]
		if found == nil {
			break
		}
		window := t.Series.WindowOf(types.Int64(found))
		first = t.Series.WindowStart(window + 1)
		for columns := range slices.Chunk(summarised(t), fieldsAQuery) {
			list := summariesOfAll(t, columns)
			err := s.summarise(ctx, t, window, list, written)
			if failed, ok := errors.AsType[*wire.Error](err); ok && failed.State == sqlstate.NumericValueOutOfRange {
				err = s.summarise(ctx, t, window, saturated(list), written)
			}
			if err != nil {
				return fmt.Errorf("summarise the window from %s: %w", t.Series.TimeOf(t.Series.WindowStart(window)), err)
			}
		}
	}
	return nil
}

// closeWindows commits the cluster to the expiry of the windows before to, since a DELETE leaves the rollups of a window
// that is not due.
func (s *Summariser) closeWindows(ctx context.Context, t *schema.Table, to int64) error {
	if t.Series.FirstOpen() >= to {
		return nil
	}
	state, _, err := propose(ctx, s.Log, t.Expire(to).Closing())
	if err != nil {
		return err
	}
	if now, ok := state.Catalog.TableByStorage(t.Storage); !ok || now.Series.FirstOpen() < to {
		return errAltered
	}
	return nil
}

// HasRows is for Options.
func (s *Summariser) HasRows(ctx context.Context, rollups *schema.Table) (bool, error) {
	first := build.Select(build.NameOf(rollups), nil, rollups.Clustering[0].Name)
	first.Limit = build.Int(1)
	p := &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp}
	res, err := s.Engine().RunBuilt(ctx, &query.Session{Internal: true}, first, p)
	return err == nil && res.RowCount > 0, err
}

// read returns the first page of a query of some ticks. It reads all replicas if it can, since a point that was
// written at ONE may not have been repaired yet, and else a quorum.
func (s *Summariser) read(
	ctx context.Context, t *schema.Table, text string, first, end int64,
) (res *query.Result, p query.Params, err error) {
	p = query.Params{Values: [][]byte{types.AppendInt64(nil, first), types.AppendInt64(nil, end)}, PageSize: rowsAPage}
	for _, p.Level = range []consistency.Level{consistency.All, consistency.Quorum} {
		if res, err = s.run(ctx, t, text, p); err == nil {
			break
		}
	}
	return res, p, err
}

// valuesOf returns the values of each row of a result.
func valuesOf(res *query.Result) (rows [][][]byte) {
	rest := res.Rows
	for range res.RowCount {
		values := make([][]byte, len(res.Columns))
		for i := range values {
			size := int(types.Int32(rest))
			if rest = rest[4:]; size >= 0 {
				values[i], rest = rest[:size:size], rest[size:]
			}
		}
		rows = append(rows, values)
	}
	return rows
}

var errExpired = errors.New("another node has expired the window, or the table was truncated")

// summarise writes some columns of one window's rows.
func (s *Summariser) summarise(ctx context.Context, t *schema.Table, window int64, list []summary, written int64) error {
	var keys []string
	for _, c := range t.PartitionKey {
		keys = append(keys, quote(c.Name))
	}
	at := quote(t.Clustering[0].Name)
	keys = append(keys, fmt.Sprintf("time_bucket(%d, CAST(%s AS bigint))", t.Series.Ticks(t.Series.Rollup), at))
	selected, names := slices.Clone(keys), append(build.Names(t.PartitionKey), t.Clustering[0].Name)
	for _, c := range list {
		selected, names = append(selected, c.expression), append(names, c.name)
	}
	text := fmt.Sprintf("SELECT %s FROM %s points WHERE %s >= ? AND %[3]s < ? GROUP BY %s",
		strings.Join(selected, ", "), nameOf(t), at, strings.Join(keys, ", "))
	res, p, err := s.read(ctx, t, text, t.Series.WindowStart(window), t.Series.WindowStart(window+1))
	if err != nil {
		return err
	}
	// All points were read before the first page. They were all there if the window has not expired even now.
	if err := s.Log.CatchUp(ctx); err != nil {
		return err
	}
	if now, ok := s.Log.State().Catalog.TableByStorage(t.Storage); !ok || now.Series.Oldest > window {
		return errExpired
	}
	insert, err := s.plan(t, build.Insert(rollupsOf(t), names...))
	for err == nil {
		if err = s.write(ctx, insert, valuesOf(res), written); err != nil || res.PageState == nil {
			break
		}
		p.PageState = res.PageState
		res, err = s.run(ctx, t, text, p)
	}
	return err
}

// write runs a statement for some rows at QUORUM, and leaves out their NULLs.
func (s *Summariser) write(ctx context.Context, statement *plan.Plan, rows [][][]byte, written int64) error {
	var batch []exec.BatchItem
	size := 0
	for i, values := range rows {
		unset := make([]bool, len(values))
		for k, v := range values {
			unset[k], size = v == nil, size+4+len(v)
		}
		batch = append(batch, exec.BatchItem{Plan: statement, Values: values, Unset: unset})
		if size < bytesABatch && i < len(rows)-1 {
			continue
		}
		p := &query.Params{Level: consistency.Quorum, Timestamp: written}
		if _, err := s.Engine().Executor().Batch(ctx, cql.Unlogged, batch, p); err != nil {
			return err
		}
		batch, size = nil, 0
	}
	return nil
}

var errAltered = errors.New("the table was altered, truncated or dropped meanwhile")

// prepareTable creates a table's rollup table, or gives it the columns and the retention that it lacks.
func (s *Summariser) prepareTable(ctx context.Context, t *schema.Table) (*schema.Table, error) {
	if now, ok := s.Log.State().Catalog.TableByStorage(t.Storage); !ok || now.Epoch != t.Epoch {
		return nil, errAltered // its rollup table may have gone with it, or have other masks
	}
	find := func() (named, rollups *schema.Table) {
		if k := s.Log.State().Catalog.Keyspaces[t.Keyspace]; k != nil {
			return k.Tables.Get(t.CompanionName()), k.Companion(t)
		}
		return nil, nil
	}
	for _, st := range changesOf(t, find) {
		if err := s.Engine().ChangeSchema(ctx, &query.Session{Internal: true}, st); err != nil {
			return nil, err
		}
	}
	if _, rollups := find(); rollups != nil {
		return rollups, (schema.RollupPair{Source: t, Rollups: rollups}).CheckTypes()
	}
	return nil, errors.New("another table has that name: rename or drop it, or remove 'keep_rollup'")
}

// lackingColumns returns the columns that a rollup table lacks, and those of its columns that lack the mask of their
// source. rollups is nil if there is no such table yet.
func lackingColumns(t, rollups *schema.Table) (missing, unmasked []cql.ColumnDef) {
	for _, source := range summarised(t) {
		for _, c := range summariesOf(t, source) {
			var existing *schema.Column
			if rollups != nil {
				existing, _ = rollups.Column(c.name)
			}
			column := build.Define(c.name, c.typ)
			if source.Mask != nil {
				column.Mask = build.Call("mask_null")
			}
			if existing == nil {
				missing = append(missing, column)
			} else if existing.Mask == nil && source.Mask != nil {
				unmasked = append(unmasked, cql.ColumnDef{Name: column.Name, Mask: column.Mask})
			}
		}
	}
	return missing, unmasked
}

func seconds(key string, d time.Duration) cql.Pair {
	return cql.Pair{Key: key, Value: fmt.Sprintf("%ds", d/time.Second)}
}

func changesOf(t *schema.Table, find func() (named, rollups *schema.Table)) (statements []cql.Statement) {
	named, rollups := find()
	name, series := rollupsOf(t), build.MapOption("series", seconds("keep", t.Series.KeepRollup))
	missing, unmasked := lackingColumns(t, rollups)
	if named == nil {
		var key []cql.ColumnDef
		for _, c := range slices.Concat(t.PartitionKey, t.Clustering[:1]) {
			key = append(key, build.Define(c.Name, c.Type))
		}
		if unit := t.Options.Map("series")["unit"]; unit != "" {
			series.Map = append(series.Map, cql.Pair{Key: "unit", Value: unit})
		}
		window := max(1, t.Series.KeepRollup/rollupWindows/t.Series.Window) * t.Series.Window
		series.Map = append(series.Map, seconds("window", window))
		create := build.CreateTable(name, key[:len(key)-1], key[len(key)-1:], missing,
			series, build.Option("comment", "Rollups of the expired points of "+t.Name))
		create.IfNotExists = true
		return []cql.Statement{create}
	}
	if rollups != nil && missing != nil {
		statements = append(statements, build.AddColumns(name, missing))
	}
	for _, column := range unmasked {
		statements = append(statements, &cql.AlterTable{Table: name, Alter: &column})
	}
	if rollups != nil && rollups.Series.Keep != t.Series.KeepRollup {
		statements = append(statements, build.SetOptions(name, series))
	}
	return statements
}
