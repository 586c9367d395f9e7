package plan

import (
	"strings"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// AsOf is the clause AS OF SYSTEM TIME or FOR SYSTEM_TIME.
type AsOf struct {
	from *moment // nil unless it has BETWEEN
	to   moment
	all  bool
}

// Period is an evaluated AsOf, in microseconds: schema.Table's VersionsFrom and AsOf.
type Period struct{ From, To int64 }

type moment struct {
	at    int64         // a constant, in microseconds, which is finer than a timestamp
	ago   time.Duration // or a constant before now
	value *Expr         // or a timestamp
}

// usePast checks that a SELECT's table has a past, and replaces the table by that of its versions if those are read.
func (c *compiler) usePast(st *cql.Select) error {
	t := c.table
	switch {
	case st.AsOf == nil && !st.Versions:
		return nil
	case t.View != nil || t.Virtual:
		return at(st.Table, "Cannot read the past of %s: materialized views and system tables have no history", t.FullName())
	case !t.Has(schema.TraitHistory):
		return at(st.Table, "Table %s keeps no history. %s", t.FullName(), t.HistoryAdvice())
	case !st.Versions:
		return nil
	}
	versions, err := t.Versions()
	if err != nil {
		return at(st.Table, "%v", err)
	}
	c.table = versions
	for i, col := range versions.Columns {
		c.ordinal[col] = i
	}
	return nil
}

func (c *compiler) asOf(st *cql.Select, s *Select) (err error) {
	switch {
	case st.AsOf == nil && !st.Versions:
		return nil
	case s.Near != nil:
		return at(st.Table, "A vector search cannot read the past of a table")
	case s.Reverse && st.Versions:
		return refuse(dberr.UnsupportedClause, st.OrderBy[0].Column,
			"In CQL, ORDER BY cannot reverse the versions of FOR SYSTEM_TIME")
	case st.AsOf == nil:
		s.AsOf = &AsOf{all: true}
		return nil
	}
	s.AsOf = &AsOf{}
	if st.Since != nil {
		from, err := c.moment(st.Since, "[since]")
		if err != nil {
			return err
		}
		s.AsOf.from = &from
	}
	s.AsOf.to, err = c.moment(st.AsOf, "[as_of]")
	return err
}

func (c *compiler) moment(e cql.Expr, name string) (m moment, err error) {
	if call, ok := e.(*cql.Call); ok && call.Name.Name == "now" && call.Name.Keyspace == "" && len(call.Args) == 0 {
		return m, nil
	}
	if constant, ok := e.(*cql.Constant); ok && constant.Type == cql.String {
		if exact, err := time.Parse(time.RFC3339Nano, constant.Text); err == nil {
			return moment{at: max(exact.UnixMicro(), 1)}, nil
		}
		if before, ok := strings.CutPrefix(constant.Text, "-"); ok {
			if m.ago, ok = ParseAgo(before); !ok {
				return m, at(e, "Invalid time '%s': expected a duration such as '-90s', '-1h30m' or '-2d', or a timestamp", constant.Text)
			}
			return m, nil
		}
	}
	m.value, err = c.expr(e, types.TimestampType, name)
	return m, err
}

// ParseAgo reads a duration such as 90s, 1h30m or 2d.
func ParseAgo(text string) (time.Duration, bool) {
	unit := time.Duration(1)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		text, unit = days+"h", 24
	}
	d, err := time.ParseDuration(text)
	return d * unit, err == nil && d >= 0 && d < (1<<63-1)/24
}

// ParseTime reads a time as commands and routes accept it: "now", a time in RFC 3339, or a duration before now such as
// -90m or -2d. Both now and the result are in Unix microseconds.
func ParseTime(text string, now int64) (at int64, ok bool) {
	if text == "now" {
		return now, true
	}
	if before, relative := strings.CutPrefix(text, "-"); relative {
		ago, ok := ParseAgo(before)
		return now - ago.Microseconds(), ok
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	return t.UnixMicro(), err == nil
}

// Versions reports whether the clause, which may be nil, is FOR SYSTEM_TIME.
func (a *AsOf) Versions() bool { return a != nil && (a.all || a.from != nil) }

// Period evaluates the clause.
func (a *AsOf) Period(env *Env, now int64) (p Period, err error) {
	if p.To, err = a.to.eval(env, now); a.all {
		p.From = schema.AllVersions
	}
	if err == nil && a.from != nil {
		p.From, err = a.from.eval(env, now)
	}
	return p, err
}

// eval returns a time above 0.
func (m *moment) eval(env *Env, now int64) (int64, error) {
	switch {
	case m.at != 0:
		return m.at, nil
	case m.value == nil:
		return max(now-m.ago.Microseconds(), 1), nil
	}
	value, err := m.value.Eval(env)
	if err == nil && len(value) != 8 {
		err = wire.Errorf(wire.CodeInvalid, "Invalid null or unset value for the time at which the table is read")
	}
	if err != nil {
		return 0, err
	}
	const latest = (1<<63 - 1) / 1000
	return max(min(max(types.Int64(value), 0), latest)*1000, 1), nil
}
