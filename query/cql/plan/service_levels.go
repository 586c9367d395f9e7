package plan

import (
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// serviceLevelColumns returns the result columns of a LIST: ScyllaDB's, and then allow_scans.
func serviceLevelColumns(st *cql.ListServiceLevels) []ColumnSpec {
	column := func(name string, t *types.Type) ColumnSpec {
		return ColumnSpec{Keyspace: "system_auth", Table: "service_levels", Name: name, Type: t}
	}
	text := func(name string) ColumnSpec { return column(name, types.VarcharType) }
	switch {
	case st.Attached:
		return []ColumnSpec{text("role"), text("service_level")}
	case st.Effective:
		return []ColumnSpec{text("service_level_option"), text("effective_service_level"), text("value")}
	}
	columns := []ColumnSpec{
		text("service_level"), column("timeout", types.DurationType),
		text("workload_type"), column("shares", types.IntType),
	}
	if st.Name == nil {
		columns = append(columns, text("percentage of all service level shares"))
	}
	return append(columns, column(schema.OptionScans, types.BooleanType))
}

// addTimeout plans a USING TIMEOUT, which may be nil.
func (c *compiler) addTimeout(timeout cql.Expr) error {
	if timeout == nil {
		return nil
	}
	x, err := c.expr(timeout, types.DurationType, "[timeout]")
	if err != nil {
		return err
	}
	if m, ok := timeout.(*cql.Marker); !ok {
		_, err = timeoutOf(x, &Env{})
	} else if spec := &c.plan.Markers[m.Index]; spec.Table == "" { // of a batch or a TRUNCATE
		spec.Keyspace, spec.Table = batchName, batchName
	}
	c.plan.Timeouts = append(c.plan.Timeouts, x)
	return err
}

// Timeout returns the shortest USING TIMEOUT of the statement. It returns 0 if there is none, or if its value is unset.
func (p *Plan) Timeout(env *Env) (shortest time.Duration, _ error) {
	for _, x := range p.Timeouts {
		timeout, err := timeoutOf(x, env)
		if err != nil {
			return 0, err
		}
		shortest = ShorterTimeout(shortest, timeout)
	}
	return shortest, nil
}

// ShorterTimeout returns the shorter of two timeouts, where 0 is none.
func ShorterTimeout(a, b time.Duration) time.Duration {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func timeoutOf(x *Expr, env *Env) (time.Duration, error) {
	value, err := x.Eval(env)
	if err != nil || IsUnset(value) {
		return 0, err
	}
	duration, err := types.DecodeDuration(value)
	if err != nil || len(value) == 0 {
		return 0, x.Errorf("A timeout must be a duration, and cannot be null")
	}
	timeout, err := schema.TimeoutOf(duration)
	if err != nil {
		return 0, x.Errorf("%v", err)
	}
	return timeout, nil
}
