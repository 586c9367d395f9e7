package plan

import (
	"strings"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// AsOf is the time of AS OF SYSTEM TIME.
type AsOf struct {
	at    int64         // a constant, in microseconds, which is finer than a timestamp
	ago   time.Duration // or a constant before now
	value *Expr         // or a timestamp
}

func (c *compiler) asOf(st *cql.Select, s *Select) (err error) {
	if st.AsOf == nil {
		return nil
	}
	if c.table.View != nil || c.table.Virtual || s.Near != nil {
		return at(st.AsOf, "AS OF SYSTEM TIME is not supported on materialized views, system tables or vector searches")
	}
	s.AsOf = &AsOf{}
	if constant, ok := st.AsOf.(*cql.Constant); ok && constant.Type == cql.String {
		if exact, err := time.Parse(time.RFC3339Nano, constant.Text); err == nil {
			s.AsOf.at = max(exact.UnixMicro(), 1)
			return nil
		}
		if before, ok := strings.CutPrefix(constant.Text, "-"); ok {
			if s.AsOf.ago, ok = parseAgo(before); !ok {
				return at(st.AsOf, "Invalid time '%s': expected a duration such as '-90s', '-1h30m' or '-2d', or a timestamp", constant.Text)
			}
			return nil
		}
	}
	s.AsOf.value, err = c.expr(st.AsOf, types.TimestampType, "[as_of]")
	return err
}

func parseAgo(text string) (time.Duration, bool) {
	unit := time.Duration(1)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		text, unit = days+"h", 24
	}
	d, err := time.ParseDuration(text)
	return d * unit, err == nil && d >= 0 && d < (1<<63-1)/24
}

// Time evaluates the clause, in microseconds. The result is above 0.
func (a *AsOf) Time(env *Env, now int64) (int64, error) {
	switch {
	case a.at != 0:
		return a.at, nil
	case a.value == nil:
		return max(now-a.ago.Microseconds(), 1), nil
	}
	value, err := a.value.Eval(env)
	if err == nil && len(value) != 8 {
		err = wire.Errorf(wire.CodeInvalid, "Invalid null or unset value for AS OF SYSTEM TIME")
	}
	if err != nil {
		return 0, err
	}
	const latest = (1<<63 - 1) / 1000
	return max(min(max(types.Int64(value), 0), latest)*1000, 1), nil
}
