package pgwire

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A CQL plan gives each bind parameter the type of its column, whatever type the client has declared. That is right for
// an assignment, but `k = $1` with 1.5 must not find the integer key 2. The choice is made for each set of values,
// because with 2.0 the statement has to stay the plain write that it is with 2.

// avoidRounding gives a portal's statement SQL's plan if CQL's would compare a column with a rounded parameter. If only
// CQL can run the statement, it is refused.
func (c *conn) avoidRounding(ctx context.Context, st *statement, m *pgproto3.Bind) error {
	if st.plan == nil {
		return nil
	}
	if _, isSQL := st.plan.Body.(plan.SQL); isSQL {
		return nil
	}
	defer c.message.ReleaseTo(c.message.Used())
	var compared comparedMarkers
	for i, at := range st.places {
		value, oid, to := m.Parameters[at], st.oids[at], st.plan.Markers[i].Type
		if value == nil || !mayRound(hintOf(oid), to) {
			continue
		}
		if compared == nil {
			compared = comparedIn(st.plan)
		}
		if !compared[i] {
			continue
		}
		if err := c.charge(3 * (types.ParseBytes(to, value) + arrayBytes(value, oid))); err != nil {
			return err
		}
		if !isExact(value, oid, formatOf(m.ParameterFormatCodes, at), to, c.input(st.plan)) {
			return c.planUnrounded(ctx, st, i)
		}
	}
	return nil
}

// planUnrounded replaces a statement's plan, whose i-th marker cannot hold its value.
func (c *conn) planUnrounded(ctx context.Context, st *statement, i int) error {
	refusal := errorf(sqlstate.DatatypeMismatch, "parameter $%d is compared with a column of type %s, which cannot hold "+
		"its value exactly, and this statement runs as CQL; send a value of the column's type",
		st.places[i]+1, st.plan.Markers[i].Type)
	if !st.plan.Rules.Has(dialect.SQLFirst) || !syntax.IsWrite(st.source.text) {
		return refusal
	}
	var hints []*types.Type
	for _, oid := range st.oids {
		hints = append(hints, hintOf(oid))
	}
	p, err := c.server.Engine.In(c.state.Session().Transaction).PlanOnlySQL(ctx, st.settings, st.source.text, st.keyspace, hints)
	if err != nil {
		return interrupted(ctx, refusal)
	}
	st.plan, st.places, st.oids = p, nil, slices.Clone(st.oids)
	return st.numberMarkers()
}

// mayRound reports whether a conversion can change a value. It leaves out doubles for a float column and microseconds
// for a timestamp: such a parameter names the row that an INSERT of it wrote.
func mayRound(from, to *types.Type) bool {
	if from == nil {
		return false
	}
	if from.IsArray() && to.Kind == types.List {
		from, to = from.Elems[0], to.Elems[0]
	}
	isFloat := from.Kind == types.Float || from.Kind == types.Double
	switch to.Kind {
	case types.Tinyint, types.Smallint, types.Int, types.Bigint, types.Varint:
		return isFloat || from.Kind == types.Decimal
	case types.Decimal:
		return isFloat
	case types.Date:
		return from.Kind == types.Timestamp
	}
	return false
}

// isExact reports whether a parameter keeps its value as the type to. A value that is not valid for its declared type
// counts as exact: binding it reports the error, if there is one.
func isExact(b []byte, oid uint32, format int16, to *types.Type, in eval.Input) bool {
	from := hintOf(oid)
	given, err := decodeIn(b, oid, format, from, in)
	if err != nil {
		return true
	}
	converted, err := decodeIn(b, oid, format, to, in)
	if err != nil {
		return false
	}
	back, err := eval.CastValueIn(converted, to, from, in.Zone)
	return err == nil && from.Compare(given, back) == 0
}

// comparedMarkers is a set of a CQL plan's markers: those that WHERE or IF compares with a column.
type comparedMarkers map[int]bool

func comparedIn(p *plan.Plan) comparedMarkers {
	set := comparedMarkers{}
	switch body := p.Body.(type) {
	case *plan.Select:
		set.addWhere(body.Where)
	case *plan.Write:
		if p.Kind != "INSERT" {
			set.addWrite(body)
		}
	case *plan.Batch:
		for _, w := range body.Writes {
			set.addWrite(w)
		}
	}
	return set
}

func (set comparedMarkers) addWrite(w *plan.Write) {
	if !w.Marker { // an INSERT has its key in Where, but assigns it
		set.addWhere(w.Where)
	}
	if w.If != nil {
		for _, c := range w.If.List {
			set.add(c.Value, c.ListOf, c.Key)
			set.add(c.Values...)
		}
	}
}

func (set comparedMarkers) addWhere(w *plan.Where) {
	if w == nil {
		return
	}
	relations := slices.Concat(w.Keys, w.Tokens, w.Filters)
	for _, r := range w.Clustering {
		relations = append(relations, r.Relations...)
	}
	for _, r := range relations {
		set.add(r.ListOf, r.Key)
		for _, o := range append([]plan.Operand{r.Operand}, r.List...) {
			set.add(o.Whole)
			set.add(o.Parts...)
		}
	}
}

func (set comparedMarkers) add(exprs ...*plan.Expr) {
	for _, e := range exprs {
		switch {
		case e == nil, e.Op == plan.OpCall:
		case e.Op == plan.OpMarker:
			set[e.Index] = true
		default:
			set.add(e.Args...)
		}
	}
}
