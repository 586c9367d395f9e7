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
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	// closedFor is how long coordinators have refused a window's points before it is summarised. It covers writes that
	// are under way, and the difference between clocks.
	closedFor = time.Minute

	fieldsAQuery  = 100      // a statement has a limit on its columns
	rowsAPage     = 1000     // of a query's result
	bytesABatch   = 32 << 10 // of values
	rollupWindows = 24       // about so many windows make up 'keep_rollup'
)

// Summariser writes the rollup tables of tables with 'keep_rollup' (schema.Keyspace.RollupTable). Its BeforeDrop is for
// Options. It uses only statements, as a client could. Summarising a window again writes the same rows.
type Summariser struct {
	Engine func() *query.Engine
	Log    interface {
		Log
		CatchUp(context.Context) error
	}
	Now func() time.Time
}

// summary is a column of a rollup table.
type summary struct{ name, cqlType, expression string }

// saturated replaces the sums of doubles by ones that give an infinity where sum() fails. They add values that are
// scaled by a power of two, which changes no digit, and take for 0 the values that are too small for that.
func saturated(list []summary) []summary {
	const scale, limit = "power(CAST(2 AS double), 64)", "power(CAST(2 AS double), 960)"
	list = slices.Clone(list)
	for i, c := range list {
		if v, isSum := strings.CutPrefix(c.expression, "sum"); isSum && c.cqlType == "double" {
			sum := fmt.Sprintf("sum(CASE WHEN abs%s < CAST('1e-280' AS double) THEN 0 ELSE %[1]s / %s END)", v, scale)
			list[i].expression = fmt.Sprintf("%s * CASE WHEN abs(%[1]s) < %s THEN %s ELSE CAST('Infinity' AS double) END",
				sum, limit, scale)
		}
	}
	return list
}

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func nameOf(keyspace, table string) string { return quote(keyspace) + "." + quote(table) }

// summariesOf returns the columns of a rollup table for the time or a field.
func summariesOf(t *schema.Table, c *schema.Column) []summary {
	v, own, at, atType := quote(c.Name), c.Type.String(), quote(t.Clustering[0].Name), t.Clustering[0].Type.String()
	if c.Kind == schema.Clustering {
		return []summary{
			{c.Name + schema.RollupCount, "bigint", "count(*)"},
			{c.Name + schema.RollupFirst, own, "min(" + v + ")"},
			{c.Name + schema.RollupLast, own, "max(" + v + ")"},
		}
	}
	sum := summary{c.Name + schema.RollupSum, "decimal", "sum(CAST(" + v + " AS decimal))"}
	switch c.Type.Kind {
	case types.Float, types.Double:
		sum.cqlType, sum.expression = "double", "sum(CAST("+v+" AS double))"
	case types.Tinyint, types.Smallint, types.Int:
		sum.cqlType, sum.expression = "bigint", "CAST("+sum.expression+" AS bigint)"
	}
	present := " FILTER (WHERE " + v + " IS NOT NULL)"
	return []summary{
		{c.Name + schema.RollupCount, "bigint", "count(" + v + ")"},
		sum,
		{c.Name + schema.RollupMin, own, "min(" + v + ")"},
		{c.Name + schema.RollupMax, own, "max(" + v + ")"},
		{c.Name + schema.RollupFirst, own, "min_by(" + v + ", " + at + ")"},
		{c.Name + schema.RollupLast, own, "max_by(" + v + ", " + at + ")"},
		{c.Name + schema.RollupFirstAt, atType, "min(" + at + ")" + present},
		{c.Name + schema.RollupLastAt, atType, "max(" + at + ")" + present},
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

func (s *Summariser) run(ctx context.Context, text string, p query.Params) (*query.Result, error) {
	p.Timestamp = query.NoTimestamp
	return s.Engine().Query(ctx, &query.Session{Internal: true}, text, &p)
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
	oldest, _ := rollups.Series.PointRange(s.Now().Add(closedFor))
	first, end := max(t.Series.WindowStart(from), oldest), t.Series.WindowStart(to)
	at := quote(t.Clustering[0].Name)
	next := fmt.Sprintf("SELECT min(%s) FROM %s points WHERE %[1]s >= ? AND %[1]s < ?", at, nameOf(t.Keyspace, t.Name))
	for first < end {
		res, _, err := s.read(ctx, next, first, end)
		if err != nil {
			return err
		}
		found := valuesOf(res)[0][0]
		if found == nil {
			break
		}
		window := t.Series.WindowOf(types.Int64(found))
		first = t.Series.WindowStart(window + 1)
		written := s.Now().UnixMicro()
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

// HasRows is for Options.
func (s *Summariser) HasRows(ctx context.Context, rollups *schema.Table) (bool, error) {
	text := fmt.Sprintf("SELECT %s FROM %s LIMIT 1", quote(rollups.Clustering[0].Name), nameOf(rollups.Keyspace, rollups.Name))
	res, err := s.run(ctx, text, query.Params{Level: consistency.Quorum})
	return err == nil && res.RowCount > 0, err
}

// read returns the first page of a query of some ticks. It reads all replicas if it can, since a point that was
// written at ONE may not have been repaired yet, and else a quorum.
func (s *Summariser) read(ctx context.Context, text string, first, end int64) (res *query.Result, p query.Params, err error) {
	p = query.Params{Values: [][]byte{types.AppendInt64(nil, first), types.AppendInt64(nil, end)}, PageSize: rowsAPage}
	for _, p.Level = range []consistency.Level{consistency.All, consistency.Quorum} {
		if res, err = s.run(ctx, text, p); err == nil {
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
	var names []string
	for _, c := range t.PartitionKey {
		names = append(names, quote(c.Name))
	}
	at := quote(t.Clustering[0].Name)
	keys := append(slices.Clone(names), fmt.Sprintf("time_bucket(%d, CAST(%s AS bigint))", t.Series.Ticks(t.Series.Rollup), at))
	selected, names := slices.Clone(keys), append(names, at)
	for _, c := range list {
		selected, names = append(selected, c.expression), append(names, quote(c.name))
	}
	text := fmt.Sprintf("SELECT %s FROM %s points WHERE %s >= ? AND %[3]s < ? GROUP BY %s",
		strings.Join(selected, ", "), nameOf(t.Keyspace, t.Name), at, strings.Join(keys, ", "))
	res, p, err := s.read(ctx, text, t.Series.WindowStart(window), t.Series.WindowStart(window+1))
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
	insert, err := s.Engine().Prepare(ctx, &query.Session{Internal: true}, fmt.Sprintf("INSERT INTO %s (%s) VALUES (?%s)",
		nameOf(t.Keyspace, t.CompanionName()), strings.Join(names, ", "), strings.Repeat(", ?", len(names)-1)), "")
	for err == nil {
		if err = s.write(ctx, &insert.ID, valuesOf(res), written); err != nil || res.PageState == nil {
			break
		}
		p.PageState = res.PageState
		res, err = s.run(ctx, text, p)
	}
	return err
}

// write inserts rows at QUORUM, and leaves out their NULLs.
func (s *Summariser) write(ctx context.Context, insert *[16]byte, rows [][][]byte, written int64) error {
	var batch []query.BatchStatement
	size := 0
	for i, values := range rows {
		unset := make([]bool, len(values))
		for k, v := range values {
			unset[k], size = v == nil, size+4+len(v)
		}
		batch = append(batch, query.BatchStatement{ID: insert, Values: values, Unset: unset})
		if size < bytesABatch && i < len(rows)-1 {
			continue
		}
		p := &query.Params{Level: consistency.Quorum, Timestamp: written}
		if _, err := s.Engine().Batch(ctx, &query.Session{Internal: true}, query.BatchUnlogged, batch, p); err != nil {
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
			return k.Tables[t.CompanionName()], k.Companion(t)
		}
		return nil, nil
	}
	for _, text := range changesOf(t, find) {
		if _, err := s.run(ctx, text, query.Params{Level: consistency.Quorum}); err != nil {
			return nil, err
		}
	}
	if _, rollups := find(); rollups != nil {
		return rollups, nil
	}
	return nil, errors.New("another table has that name: rename or drop it, or remove 'keep_rollup'")
}

const summaryMask = " MASKED WITH mask_null()"

// lackingColumns returns the definitions of the columns that a rollup table lacks, and the names of its columns that
// lack the mask of their source. rollups is nil if there is no such table yet.
func lackingColumns(t, rollups *schema.Table) (missing, unmasked []string) {
	for _, source := range summarised(t) {
		for _, c := range summariesOf(t, source) {
			var existing *schema.Column
			if rollups != nil {
				existing, _ = rollups.Column(c.name)
			}
			switch {
			case existing == nil && source.Mask != nil:
				missing = append(missing, quote(c.name)+" "+c.cqlType+summaryMask)
			case existing == nil:
				missing = append(missing, quote(c.name)+" "+c.cqlType)
			case existing.Mask == nil && source.Mask != nil:
				unmasked = append(unmasked, quote(c.name))
			}
		}
	}
	return missing, unmasked
}

func changesOf(t *schema.Table, find func() (named, rollups *schema.Table)) (statements []string) {
	named, rollups := find()
	name, keep := nameOf(t.Keyspace, t.CompanionName()), fmt.Sprintf("'keep': '%ds'", t.Series.KeepRollup/time.Second)
	missing, unmasked := lackingColumns(t, rollups)
	if named == nil {
		var key, columns []string
		for _, c := range slices.Concat(t.PartitionKey, t.Clustering[:1]) {
			key, columns = append(key, quote(c.Name)), append(columns, quote(c.Name)+" "+c.Type.String())
		}
		window := max(1, t.Series.KeepRollup/rollupWindows/t.Series.Window) * t.Series.Window
		if unit := t.Options.Map("series")["unit"]; unit != "" {
			keep += ", 'unit': " + types.QuoteString(unit)
		}
		return []string{fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s, PRIMARY KEY ((%s), %s)) WITH series = {%s, 'window': '%ds'} "+
			"AND comment = %s", name, strings.Join(append(columns, missing...), ", "), strings.Join(key[:len(key)-1], ", "),
			key[len(key)-1], keep, window/time.Second, types.QuoteString("Rollups of the expired points of "+t.Name))}
	}
	if rollups != nil && missing != nil {
		statements = append(statements, fmt.Sprintf("ALTER TABLE %s ADD IF NOT EXISTS (%s)", name, strings.Join(missing, ", ")))
	}
	for _, column := range unmasked {
		statements = append(statements, fmt.Sprintf("ALTER TABLE %s ALTER %s%s", name, column, summaryMask))
	}
	if rollups != nil && rollups.Series.Keep != t.Series.KeepRollup {
		statements = append(statements, fmt.Sprintf("ALTER TABLE %s WITH series = {%s}", name, keep))
	}
	return statements
}
