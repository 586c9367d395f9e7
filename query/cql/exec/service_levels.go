package exec

import (
	"fmt"
	"strconv"
	"time"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

var serviceLevelOps = map[string]schema.Op{
	"CREATE": schema.CreateServiceLevel, "ALTER": schema.AlterServiceLevel, "DROP": schema.DropServiceLevel,
	"ATTACH": schema.AttachServiceLevel, "DETACH": schema.DetachServiceLevel,
}

func (r *roleRequest) changeServiceLevel(st *cql.ChangeServiceLevel) (*Result, error) {
	if !r.me.superuser() {
		return nil, refused("Only superusers can run %s", st.Kind())
	}
	ch := &schema.Change{Op: serviceLevelOps[st.Verb], IfExists: st.If, Options: map[string]string{}}
	if st.Level != nil {
		ch.Name = st.Level.Name
	}
	if st.Role != nil {
		ch.Role.Member = st.Role.Name
	}
	for _, option := range st.Options {
		if err := new(schema.ServiceLevel).Set(option.Name, option.Text); err != nil {
			return nil, plan.At(option, "%v", err)
		}
		ch.Options[option.Name] = option.Text
	}
	return r.changeRoles(ch)
}

// listServiceLevels is for superusers, except that each role may see what applies to itself.
func (r *roleRequest) listServiceLevels(st *cql.ListServiceLevels) (_ *Result, err error) {
	ofRole := st.Name != nil && (st.Attached || st.Effective)
	if !r.me.superuser() && (!ofRole || st.Name.Name != r.me.Name) {
		return nil, refused("Only superusers can list service levels; for your own, run LIST EFFECTIVE SERVICE LEVEL OF %s",
			types.QuoteName(r.me.Name))
	}
	roles := r.x.Catalog().Roles
	if ofRole && roles.Access(st.Name.Name) == nil {
		return nil, dberr.With(dberr.UndefinedObject, plan.At(st.Name, "Role %s doesn't exist", st.Name.Name))
	}
	out := &table{Result{Kind: ResultRows, Columns: r.columns}}
	switch {
	case st.Effective:
		err = out.effectiveLevel(roles, st.Name.Name)
	case ofRole:
		out.attachedLevels(roles, st.Name.Name)
	case st.Attached:
		out.attachedLevels(roles, roles.Names()...)
	case st.Name == nil:
		out.allLevels(roles.ServiceLevels())
	default:
		var level schema.ServiceLevel
		level, err = roles.ServiceLevel(st.Name.Name)
		out.row(append(levelValues(level), allowsScans(level))...)
	}
	if err != nil {
		return nil, err
	}
	return &out.Result, nil
}

func (t *table) effectiveLevel(roles *schema.Roles, role string) error {
	level := roles.EffectiveLevel(role)
	if level.Name == "" {
		return invalid("Role %s has no service level, so the defaults apply", role)
	}
	var timeout []byte
	if level.Timeout != 0 {
		timeout = types.DurationValue{Nanos: int64(level.Timeout)}.AppendText(nil)
	}
	t.row([]byte(schema.OptionWorkload), []byte(level.WorkloadFrom), []byte(level.Workload.String()))
	t.row([]byte(schema.OptionTimeout), []byte(level.TimeoutFrom), timeout)
	t.row([]byte(schema.OptionShares), []byte(level.Name), []byte(strconv.Itoa(level.Shares)))
	t.row([]byte(schema.OptionScans), []byte(level.ScansFrom), []byte(strconv.FormatBool(!level.NoScans)))
	return nil
}

func (t *table) attachedLevels(roles *schema.Roles, names ...string) {
	for _, name := range names {
		if role, _ := roles.Role(name); role.ServiceLevel != "" {
			t.row([]byte(name), []byte(role.ServiceLevel))
		}
	}
}

func (t *table) allLevels(levels []schema.ServiceLevel) {
	total := 0
	for _, level := range levels {
		total += level.Shares
	}
	for _, level := range levels {
		percentage := fmt.Appendf(nil, "%.2f%%", 100*float64(level.Shares)/float64(total))
		t.row(append(levelValues(level), percentage, allowsScans(level))...)
	}
}

func levelValues(level schema.ServiceLevel) [][]byte {
	var timeout, workload []byte
	if level.Timeout != 0 {
		timeout = types.AppendDuration(nil, types.DurationValue{Nanos: int64(level.Timeout)})
	}
	if level.Workload != schema.WorkloadUnspecified {
		workload = []byte(level.Workload.String())
	}
	return [][]byte{[]byte(level.Name), timeout, workload, types.AppendInt32(nil, int32(level.Shares))}
}

func allowsScans(level schema.ServiceLevel) []byte { return types.AppendBool(nil, !level.NoScans) }

// ScanRefusal is the error of a request that would scan a table, although a service level of its role forbids that.
func ScanRefusal(role, level, table string) error {
	return refused("Service level %[1]s forbids role %[2]s to scan, and this request would read all of %[3]s: "+
		"restrict the partition key or an indexed column, use another role, "+
		"or have a superuser run ALTER SERVICE LEVEL %[1]s WITH allow_scans = true", types.QuoteName(level), types.QuoteName(role), table)
}

// UsingTimeout returns a statement's USING TIMEOUT with some bound values, or 0.
func UsingTimeout(p *plan.Plan, values [][]byte, unset []bool, names []string) (_ time.Duration, err error) {
	if len(p.Timeouts) == 0 {
		return 0, nil
	}
	if values, unset, err = inMarkerOrder(p, values, unset, names); err != nil {
		return 0, err
	}
	return p.Timeout(&plan.Env{Values: values, Unset: unset})
}
