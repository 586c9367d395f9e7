package sql

import (
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Past says at which time a scan reads its table. The node that was queried evaluates it once for a run, and the scan's
// CQL then reads the table's history.
type Past struct {
	versions bool
	from, to moment
	all      bool
}

// moment is a time: an expression, or else a duration before the statement.
type moment struct {
	expr *eval.Expr
	ago  time.Duration
}

// reading makes a SELECT read the past, unless p is nil. Its times are replaced: see exec.Params.Period.
func (p *Past) reading(st *cql.Select) *cql.Select {
	if p != nil {
		if st.Versions = p.versions; !p.versions {
			st.AsOf = build.Text("-0s")
		}
	}
	return st
}

func (p *Past) explain() string {
	switch {
	case p == nil:
		return ""
	case p.all:
		return " for all versions"
	case p.versions:
		return " for versions between " + p.from.String() + " and " + p.to.String()
	}
	return " as of " + p.to.String()
}

func (m moment) String() string {
	if m.expr != nil {
		return m.expr.String()
	}
	return m.ago.String() + " ago"
}

// Period evaluates the times. now is that of the statement, in microseconds.
func (p *Past) Period(x *eval.Run, now int64) (period plan.Period) {
	switch period.To = p.to.eval(x, now); {
	case p.all:
		period.From = schema.AllVersions
	case p.versions:
		period.From = p.from.eval(x, now)
	}
	return period
}

func (m moment) eval(x *eval.Run, now int64) int64 {
	if m.expr == nil {
		return max(now-m.ago.Microseconds(), 1)
	}
	v := x.Scalar(m.expr)
	if v.Null[0] {
		eval.FailAs(sqlstate.InvalidParameterValue, "the time at which a table is read must not be null")
	}
	return max(v.I[0], 1)
}

// inThePast has the tables that are bound until restore is called read at a time. nil changes nothing.
func (b *binder) inThePast(t *syntax.SystemTime) (restore func()) {
	before := b.past
	if t != nil {
		b.past = &Past{versions: t.Versions, all: t.To == nil, from: b.moment(t.From), to: b.moment(t.To)}
	}
	return func() { b.past = before }
}

func (b *binder) moment(e *syntax.Expr) moment {
	if e == nil {
		return moment{}
	}
	relative := e.Kind == syntax.String && strings.HasPrefix(e.Text, "-")
	if relative {
		if ago, ok := plan.ParseAgo(e.Text[1:]); ok {
			return moment{ago: ago}
		}
	}
	if e.Kind == syntax.Call && e.Text == "now" && len(e.Args) == 0 { // now() has only milliseconds, and may be before the last write
		return moment{}
	}
	x := b.newBlock(relation{node: &operators.One{}}, &scope{}).expr(e)
	switch b.at = e.At; {
	case !x.Fixed():
		eval.FailAs(sqlstate.FeatureNotSupported, "the time at which a table is read must be the same for the whole statement: "+
			"it cannot have a subquery or a volatile function")
	case relative || x.Type.Kind == types.Duration:
		x = b.function("+", b.currentTime("current_timestamp", nil), b.convert(x, interval))
	case !b.loose[x] && !x.Type.IsText() && x.Type.Kind != types.Timestamp && x.Type.Kind != types.Date:
		eval.FailAs(sqlstate.DatatypeMismatch, "the time at which a table is read must be a timestamp or an interval, "+
			"but %s is of type %s", x, eval.TypeName(x.Type))
	}
	return moment{expr: b.convert(x, instant)}
}

// checkDefinition refuses a table of WITH that was computed for another time than its reader's.
func (b *binder) checkDefinition(f *syntax.From, d *definition) {
	if b.at = f.At; b.past != d.past {
		eval.FailAs(sqlstate.FeatureNotSupported, "%s is defined by WITH outside of the clause that reads it at another time: "+
			"put AS OF SYSTEM TIME into its definition, and not here", f.Name)
	}
}

// refuseMasksFromThePast keeps a role that sees masks from copying them back into the table as values.
func (b *binder) refuseMasksFromThePast() {
	t := b.written
	if t != nil && t.Masked() && slices.ContainsFunc(b.Scans, func(s *Scan) bool { return s.Past != nil && s.Table.ID == t.ID }) {
		b.plan.Needs = append(b.plan.Needs, plan.Need{May: schema.MayUnmask, On: schema.TableResource(t.Keyspace, t.Name)})
	}
}
