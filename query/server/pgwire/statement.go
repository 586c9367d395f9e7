package pgwire

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// statement is a prepared one.
type statement struct {
	plan    *plan.Plan // nil: the door answers by itself
	words   []string   // its first
	columns []query.ColumnSpec
	oids    []uint32 // of $1, $2, …
	places  []int    // for each of the plan's markers, which of those it is
	bytes   int
	charged int64 // to conn.kept
}

const maxWords = 16

func (c *conn) prepare(ctx context.Context, text string, oids []uint32) (*statement, error) {
	st := &statement{bytes: len(text) + 4*len(oids), oids: slices.Clone(oids), words: slices.DeleteFunc(syntax.Words(text, maxWords), func(w string) bool { return w == ";" })}
	if st.isOwn() {
		if len(st.words) > 1 && st.words[0] == "show" {
			st.columns = []query.ColumnSpec{{Name: st.words[1], Type: types.VarcharType}}
		}
		return st, nil
	}
	var hints []*types.Type
	for _, oid := range oids {
		hints = append(hints, hintOf(oid))
	}
	var err error
	if st.plan, err = c.server.Engine.PlanSQL(ctx, &c.session, text, hints); err != nil {
		return nil, cmp.Or(context.Cause(ctx), withHint(err, text))
	}
	switch body := st.plan.Body.(type) {
	case plan.SQL:
		if !body.Writes() {
			st.columns = st.plan.Columns
		}
	case *plan.Select, *plan.Describe:
		st.columns = st.plan.Columns
	case *plan.Access:
		if st.words[0] == "list" {
			return nil, errorf("0A000", "LIST is available only over the CQL protocol; query the tables in system_auth instead")
		}
	}
	for _, m := range st.plan.Markers {
		n, err := strconv.Atoi(strings.TrimPrefix(m.Name, "p"))
		if err != nil || n < 1 || n > syntax.MaxMarkers {
			return nil, errorf("42601", "bind parameters must be written as $1, $2, …")
		}
		st.oids = append(st.oids, make([]uint32, max(0, n-len(st.oids)))...)
		st.oids[n-1], st.places = cmp.Or(st.oids[n-1], oidOf(m.Type)), append(st.places, n-1)
	}
	st.bytes += 4 * len(st.oids)
	return st, nil
}

func (c *conn) keep(name string, st *statement) error {
	c.forget(name)
	st.bytes += len(name)
	bytes := st.bytes
	for _, other := range c.statements {
		bytes += other.bytes
	}
	if len(c.statements) == MaxStatements || bytes > maxPrepared {
		return errorf("54000", "a connection may keep at most %d prepared statements, "+
			"of %d MiB in total; close some", MaxStatements, maxPrepared>>20)
	}
	if err := c.retain(st.cost()); err != nil {
		return err
	}
	st.charged = st.cost()
	c.statements[name] = st
	return nil
}

// renew plans anew after the schema has changed.
func (c *conn) renew(ctx context.Context, st *statement) error {
	p, err := c.server.Engine.Renew(ctx, st.plan)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if !slices.EqualFunc(p.Columns, st.plan.Columns, func(a, b query.ColumnSpec) bool { return a.Name == b.Name && a.Type.Equal(b.Type) }) {
		return errorf("0A000", "cached plan must not change result type") // drivers know these words, and prepare anew
	}
	st.plan = p
	return nil
}
