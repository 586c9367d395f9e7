package ddl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file reads and writes the existing rows of a table that is altered.

var (
	pageRows     = sizes.Vary("ddl.pageRows", 1000, 2)
	parallelRows = sizes.Vary("ddl.parallelRows", 32, 1) // writes in flight while a new column is filled
)

// querier runs the queries of a script. They see the node's newest schema, without the steps that have yet to run.
type querier struct {
	ctx      context.Context
	engine   Engine
	params   *exec.Params // of the statement
	keyspace string
	memory   *budget.Meter
	asClient bool     // see Statement.StepsAsClient
	warnings []string // of the last page
}

func (q *querier) paramsAt(level consistency.Level) *exec.Params {
	if q.asClient {
		return new(*q.params)
	}
	return &exec.Params{
		Level: level, PageSize: pageRows, Timestamp: exec.NoTimestamp, Effects: q.params.Effects, Operation: q.params.Operation,
		Began: q.params.Began, Filling: q.params.Filling,
	}
}

// planSQL plans a query under the node's newest schema.
func (q *querier) planSQL(text string) (*plan.Plan, error) {
	return planIn(q.engine.Schema(), q.keyspace, text)
}

func planIn(names *plan.Schema, keyspace, text string) (*plan.Plan, error) {
	parsed, bad := syntax.Parse(text)
	if bad != nil {
		return nil, wire.From(wire.CodeSyntax, bad)
	}
	return sql.Prepare(text, parsed, names, keyspace, nil)
}

type rowFunc func(columns []plan.ColumnSpec, row [][]byte) error

// eachRow runs a SQL statement. The values are of stored types.
func (q *querier) eachRow(text string, level consistency.Level, visit rowFunc) error {
	defer q.memory.ReleaseTo(q.memory.Used())
	p, err := q.planSQL(text)
	if err != nil {
		return err
	}
	return q.eachRowOf(q.ctx, p, level, visit)
}

func (q *querier) eachRowOf(ctx context.Context, p *plan.Plan, level consistency.Level, visit rowFunc) error {
	params := q.paramsAt(level)
	params.OwnRead = params.Filling != exec.FillsTable // the query of CREATE TABLE … AS is the client's
	for {
		res, err := q.engine.Run(ctx, p, params)
		if err != nil {
			return err
		}
		q.warnings = res.Warnings
		rest := res.Rows
		for range res.RowCount {
			row := make([][]byte, len(res.Columns))
			for i := range row {
				n := int(types.Int32(rest[:4]))
				if rest = rest[4:]; n >= 0 {
					row[i], rest = rest[:n:n], rest[n:]
				}
			}
			if err := visit(res.Columns, row); err != nil {
				return err
			}
		}
		if params.PageState = res.PageState; res.PageState == nil {
			return nil
		}
	}
}

// count runs a SQL statement whose result is one number.
func (q *querier) count(text string, level consistency.Level) (n int64, err error) {
	err = q.eachRow(text, level, func(_ []plan.ColumnSpec, row [][]byte) error {
		n = types.Int64(row[0])
		return nil
	})
	return n, err
}

// fill runs the INSERT of the first rows of a table that the script has created, and counts them.
func (q *querier) fill(insert string, level consistency.Level, how exec.Filling) (int64, error) {
	defer func(usual *exec.Params) { q.params = usual }(q.params)
	q.params = new(*q.params)
	q.params.Filling = how
	return q.count(insert, level)
}

// addFence adds the step that separates a schema change from the work on rows that depends on it. After it, each write
// to the table is in the rows, or is checked under the new schema.
func (s *script) addFence(t *schema.Table) {
	s.addWork(func() error { return s.engine.Fence(s.ctx, t) })
}

// scanFenced runs a scan that must see every write before a fence. A plain write may have reached only one replica, so
// the scan reads all of them if it can. The fence has brought a transactional table's writes to a quorum.
func (ch columnChange) scanFenced(scan func(consistency.Level) error) error {
	if !ch.table.MayGetPlainWrites() {
		return scan(consistency.Quorum)
	}
	if standby, ok := errors.AsType[*vnodes.StandbyError](ch.script.engine.RequireAwaited(ch.table)); ok {
		ch.script.notice("datacenter %s is on standby: rows of table %s that were written only there are neither checked nor "+
			"given a default when it returns", standby.Datacenter, ch.table.Name)
	}
	if err := scan(consistency.All); err == nil || ch.script.ctx.Err() != nil {
		return err
	}
	if err := scan(consistency.Quorum); err != nil {
		return err
	}
	ch.script.notice("table %s could not be read at consistency level ALL, so it was read at QUORUM: "+
		"rows that were written at a lower level may have been missed", ch.table.Name)
	return nil
}

// addFill adds the step that writes a new column's default to the existing rows. The values get a timestamp from
// before the column existed, so they replace no concurrent write and bring back no row that is deleted meanwhile.
// A second pass fills the rows that were deleted after that timestamp, and written again without the default.
func (ch columnChange) addFill(term string, timestamp int64) error {
	s, t, c := ch.script, ch.table, ch.column
	key := slices.Concat(t.PartitionKey, t.Clustering)
	if slices.ContainsFunc(key, func(c *schema.Column) bool { return c.Mask != nil }) {
		if err := s.need(t, schema.MayUnmask); err != nil {
			return err
		}
	}
	value, err := cql.ParseTerm(term)
	if err != nil {
		return s.placed(err)
	}
	update := build.Update(build.NameOf(t), build.Equal(build.Names(key)...), c.Name)
	update.Set[0].Value, update.Using.TTL = value, build.Int(0)
	fill := func(level consistency.Level) error {
		write, err := planCQL(update, s.engine.Schema())
		if err != nil {
			return err
		}
		writeAt := func(ctx context.Context, key [][]byte, timestamp int64) error {
			params := s.rows.paramsAt(consistency.Quorum)
			params.Values, params.Timestamp = key, timestamp
			_, err := s.engine.Run(ctx, write, params)
			return err
		}
		err = ch.eachNullRow(level, func(ctx context.Context, key [][]byte) error { return writeAt(ctx, key, timestamp) })
		if err != nil {
			return err
		}
		return ch.eachNullRow(level, func(ctx context.Context, key [][]byte) error {
			params := s.rows.paramsAt(level)
			params.Values = key
			deleted, err := s.engine.LastDeletion(ctx, write, params)
			if err != nil || deleted < timestamp {
				return err
			}
			return writeAt(ctx, key, deleted+1)
		})
	}
	s.addWork(func() error { return ch.scanFenced(fill) })
	return nil
}

// eachNullRow visits the primary keys of the rows that have no value in the column, several at a time.
func (ch columnChange) eachNullRow(level consistency.Level, visit func(ctx context.Context, key [][]byte) error) error {
	group, ctx := errgroup.WithContext(ch.script.ctx)
	group.SetLimit(parallelRows)
	err := ch.script.eachLastingRow(ctx, ch.table, level, []string{ch.column.Name}, func(key, values [][]byte) {
		if values[0] == nil || ch.column.Mask != nil { // a mask may hide a null
			group.Go(func() error { return visit(ctx, key) })
		}
	})
	return cmp.Or(group.Wait(), err)
}

// eachLastingRow visits the primary key and some other columns of each row. It fails at a row that expires, which a value
// that is written without its TTL would outlive.
func (s *script) eachLastingRow(
	ctx context.Context, t *schema.Table, level consistency.Level, others []string, visit func(key, values [][]byte),
) error {
	key := build.Names(slices.Concat(t.PartitionKey, t.Clustering))
	st := build.Select(build.NameOf(t), nil, slices.Concat(key, others)...)
	for _, c := range t.Regulars {
		st.Selectors = append(st.Selectors, cql.Selector{Expr: build.Call("ttl", build.Column(c.Name))})
	}
	read, err := planCQL(st, s.engine.Schema())
	if err != nil {
		return err
	}
	return s.rows.eachRowOf(ctx, read, level, func(columns []plan.ColumnSpec, row [][]byte) error {
		expires := t.Options.DefaultTTL > 0
		for i := len(key) + len(others); i < len(row); i++ {
			expires = expires || hasTTL(columns[i].Type, row[i])
		}
		if expires {
			return s.errorf(sqlstate.FeatureNotSupported, "rows of table %s have a TTL, which this statement would lose: "+
				"create a new table, or add the column without DEFAULT and then SET DEFAULT for later rows", t.Name)
		}
		if row[len(key)-1] != nil { // otherwise the partition has only static values
			visit(row[:len(key)], row[len(key):][:len(others)])
		}
		return context.Cause(ctx)
	})
}

// hasTTL reads the result of ttl(), which is a list for a collection.
func hasTTL(t *types.Type, value []byte) bool {
	if value == nil || t.Kind != types.List {
		return value != nil
	}
	for elements := t.Elements(value); elements.Next(); {
		if elements.Value() != nil {
			return true
		}
	}
	return false
}

// addUpdate is addFill for what a write with an old timestamp cannot fill: a transactional table, or an identity column.
func (ch columnChange) addUpdate() error {
	s, t := ch.script, ch.table
	fill := func(level consistency.Level) error {
		_, err := s.rows.count(fmt.Sprintf("UPDATE %s SET %s = DEFAULT WHERE %[2]s IS NULL", nameOf(t), quote(ch.column.Name)), level)
		return err
	}
	return s.addWorkWithout(t, unvalidated(t), func() error { return ch.scanFenced(fill) })
}
