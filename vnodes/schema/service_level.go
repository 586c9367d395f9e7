package schema

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of service levels.
const (
	MaxServiceLevels = 1000
	MaxShares        = 1000 // also the default
	MaxTimeout       = 24 * time.Hour
)

// The options of a service level, as Change.Options names them. The value "null" restores an option's default.
const (
	OptionShares   = "shares"
	OptionTimeout  = "timeout"
	OptionWorkload = "workload_type"
	OptionScans    = "allow_scans"
)

// serviceLevelsLayout is the version of a catalog that has service levels.
const serviceLevelsLayout = 14

// Workload is a service level's workload_type. It is stored. Of a role's levels, the highest Workload applies.
type Workload uint8

// The workload types.
const (
	WorkloadUnspecified Workload = iota
	WorkloadInteractive
	WorkloadBatch
)

var workloadNames = []string{"unspecified", "interactive", "batch"}

// String returns the value of workload_type.
func (w Workload) String() string { return workloadNames[w] }

// ServiceLevel says how the requests of the roles that it is attached to are scheduled, how long they may take,
// and whether they may scan tables.
type ServiceLevel struct {
	Name     string
	Shares   int           // 1 to MaxShares
	Timeout  time.Duration // 0: the node's timeouts apply
	Workload Workload
	NoScans  bool // allow_scans is false
}

// EffectiveLevel combines the service levels of a role and of the roles that it has been granted, as ScyllaDB does: the
// fewest shares, the shortest timeout, and batch before interactive. Scans are forbidden if any level forbids them. Name
// is the level that the shares come from, or "" if there is no level.
type EffectiveLevel struct {
	ServiceLevel
	TimeoutFrom, WorkloadFrom, ScansFrom string // names of levels
}

var defaultLevel = &EffectiveLevel{ServiceLevel: ServiceLevel{Shares: MaxShares}}

// EffectiveLevel returns what applies to a role's requests. It is never nil: an unknown role gets the defaults. The
// caller must not change it. Only the first call after a change of roles allocates or locks.
func (r *Roles) EffectiveLevel(role string) *EffectiveLevel {
	if len(r.allLevels()) > 0 {
		if a := r.Access(role); a != nil {
			return a.level
		}
	}
	return defaultLevel
}

func combineLevels(byName map[string]*Role, levels map[string]ServiceLevel, roles []string) *EffectiveLevel {
	e := defaultLevel
	for _, role := range roles {
		l, attached := levels[byName[role].ServiceLevel]
		if !attached {
			continue
		}
		if e == defaultLevel {
			e = &EffectiveLevel{l, l.Name, l.Name, l.Name}
		}
		if l.Shares < e.Shares {
			e.Shares, e.Name = l.Shares, l.Name
		}
		if l.Timeout != 0 && (e.Timeout == 0 || l.Timeout < e.Timeout) {
			e.Timeout, e.TimeoutFrom = l.Timeout, l.Name
		}
		if l.Workload > e.Workload {
			e.Workload, e.WorkloadFrom = l.Workload, l.Name
		}
		if l.NoScans && !e.NoScans {
			e.NoScans, e.ScansFrom = true, l.Name
		}
	}
	return e
}

func (r *Roles) allLevels() map[string]ServiceLevel {
	if r == nil {
		return nil
	}
	return r.levels
}

// ServiceLevels lists the service levels by name.
func (r *Roles) ServiceLevels() []ServiceLevel {
	return slices.SortedFunc(maps.Values(r.allLevels()), func(a, b ServiceLevel) int { return cmp.Compare(a.Name, b.Name) })
}

// ServiceLevel finds a service level.
func (r *Roles) ServiceLevel(name string) (ServiceLevel, error) {
	l, ok := r.allLevels()[name]
	if !ok {
		return l, dberr.With(dberr.UndefinedObject, missing("Service level %s doesn't exist", name))
	}
	return l, nil
}

// TimeoutOf checks the timeout of a service level or of USING TIMEOUT.
func TimeoutOf(d types.DurationValue) (time.Duration, error) {
	timeout := time.Duration(d.Nanos)
	if d.Months != 0 || d.Days != 0 || timeout <= 0 || timeout > MaxTimeout || timeout%time.Millisecond != 0 {
		return 0, invalid("A timeout must be from 1ms to %dh, in whole milliseconds and without days or months (got %s)",
			MaxTimeout/time.Hour, d.AppendText(nil))
	}
	return timeout, nil
}

// Set changes one option.
func (l *ServiceLevel) Set(option, value string) (err error) {
	null := strings.EqualFold(value, "null")
	switch option {
	case OptionShares:
		if null {
			l.Shares = MaxShares
		} else if l.Shares, err = strconv.Atoi(value); err != nil || l.Shares < 1 || l.Shares > MaxShares {
			return invalid("shares must be a number from 1 to %d (got %.40q)", MaxShares, value)
		}
	case OptionTimeout:
		if l.Timeout = 0; null {
			return nil
		}
		d, bad := types.ParseDuration(value)
		if bad != nil {
			return invalid("timeout must be a duration such as 500ms, or null (got %.40q)", value)
		}
		l.Timeout, err = TimeoutOf(d)
	case OptionWorkload:
		i := slices.Index(workloadNames, value)
		if i < 0 && !null {
			return invalid("workload_type must be 'interactive', 'batch' or null (got %.40q)", value)
		}
		l.Workload = Workload(max(i, 0))
	case OptionScans:
		l.NoScans = strings.EqualFold(value, "false")
		if !l.NoScans && !null && !strings.EqualFold(value, "true") {
			return invalid("allow_scans must be true, false or null (got %.40q)", value)
		}
	default:
		return invalid("Unknown option %.40q: a service level has shares, timeout, workload_type and allow_scans", option)
	}
	return err
}

func (op Op) isOnServiceLevel() bool { return op >= CreateServiceLevel && op <= DetachServiceLevel }

// setsScans reports whether the change names the option allow_scans.
func (c *Change) setsScans() bool {
	_, named := c.Options[OptionScans]
	return named && c.Op.isOnServiceLevel()
}

// forbidsScans reports whether some service level forbids scans.
func (r *Roles) forbidsScans() bool {
	for _, l := range r.allLevels() {
		if l.NoScans {
			return true
		}
	}
	return false
}

// applyServiceLevel is applyRole for the changes of service levels.
func (c *Catalog) applyServiceLevel(ch *Change) (*Catalog, error) {
	level, err := c.Roles.ServiceLevel(ch.Name)
	switch exists, creates := err == nil, ch.Op == CreateServiceLevel; {
	case ch.IfExists && exists == creates:
		return c, nil
	case creates:
		level, err = ServiceLevel{Name: ch.Name, Shares: MaxShares}, c.Roles.checkNewLevel(ch.Name)
	case ch.Op == DetachServiceLevel:
		err = nil
	}
	if err != nil {
		return c, err
	}
	e, levels := rolesEdit{byName: maps.Clone(c.Roles.all())}, maps.Collect(maps.All(c.Roles.allLevels()))
	switch ch.Op {
	case CreateServiceLevel, AlterServiceLevel:
		for _, option := range slices.Sorted(maps.Keys(ch.Options)) {
			if err := level.Set(option, ch.Options[option]); err != nil {
				return c, err
			}
		}
		levels[ch.Name] = level
	case DropServiceLevel:
		delete(levels, ch.Name)
		for name, role := range c.Roles.all() {
			if role.ServiceLevel == ch.Name {
				e.own(name).ServiceLevel = ""
			}
		}
	default:
		role, ok := c.Roles.Role(ch.Role.Member)
		if !ok {
			return c, dberr.With(dberr.UndefinedObject, missing("Role %s doesn't exist", ch.Role.Member))
		}
		if role.ServiceLevel != level.Name {
			e.own(role.Name).ServiceLevel = level.Name
		}
	}
	if !e.changed && maps.Equal(levels, c.Roles.allLevels()) {
		return c, nil
	}
	return c.withRoles(e.byName, levels), nil
}

func (r *Roles) checkNewLevel(name string) error {
	switch _, exists := r.allLevels()[name]; {
	case exists:
		return dberr.With(dberr.DuplicateObject, invalid("Service level %s already exists", name))
	case name == "" || len(name) > maxRoleName:
		return invalid("A service level's name must be 1 to %d bytes long (got %d)", maxRoleName, len(name))
	case len(r.allLevels()) >= MaxServiceLevels:
		return invalid("Cannot create the service level: the limit of %d service levels is reached", MaxServiceLevels)
	}
	return nil
}

// noScansFlag is added to the stored workload of a level that forbids scans, in a catalog of version 16.
const noScansFlag = 4

// appendLevels writes what follows the roles in a catalog of version 14, and nothing if there is no service level:
//
//	| count, then by name | name | shares | timeout, ms | workload, noScansFlag | | map from roles to their levels |
func (r *Roles) appendLevels(dst []byte) []byte {
	if len(r.allLevels()) == 0 {
		return dst
	}
	dst = appendNumber(dst, len(r.levels))
	for _, l := range r.ServiceLevels() {
		flags := int(l.Workload)
		if l.NoScans {
			flags |= noScansFlag
		}
		dst = appendNumber(appendString(dst, l.Name), l.Shares)
		dst = appendNumber(appendNumber(dst, int(l.Timeout.Milliseconds())), flags)
	}
	attached := map[string]string{}
	for name, role := range r.byName {
		if role.ServiceLevel != "" {
			attached[name] = role.ServiceLevel
		}
	}
	return appendMap(dst, attached)
}

// serviceLevels reads the service levels, and attaches them to the roles.
func (r *reader) serviceLevels(roles map[string]*Role) map[string]ServiceLevel {
	levels := map[string]ServiceLevel{}
	for n := r.count("service levels"); n > 0 && r.Err == nil; n-- {
		l := ServiceLevel{Name: r.string("service level"), Shares: int(r.number("shares", MaxShares))}
		l.Timeout = time.Duration(r.number("timeout", uint64(MaxTimeout.Milliseconds()))) * time.Millisecond
		flags := r.number("workload type", uint64(WorkloadBatch)|noScansFlag)
		l.Workload, l.NoScans = Workload(flags&^noScansFlag), flags&noScansFlag != 0
		if levels[l.Name] = l; l.Name == "" || l.Shares == 0 || l.Workload > WorkloadBatch {
			r.fail("service level")
		}
	}
	for role, level := range r.stringMap("attached service levels") {
		if _, ok := levels[level]; !ok || roles[role] == nil {
			r.fail("attached service levels")
			break
		}
		roles[role].ServiceLevel = level
	}
	return levels
}
