package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The import of roles only runs CREATE ROLE and GRANT, so it cannot lock anyone out. A role of the target may be
// somebody else's despite its name. It therefore gets grants and members only if an interrupted import could have left
// it as it is: see role.partOf.

const (
	defaultSuperuser = "cassandra" // and its default password
	maxHashCost      = 12          // auth.MaxCost, which clients may not import
	cqlPermissions   = schema.MayInsert - 1
)

// RoleSummary is what Options.Roles has done, or with Check would do. The notes have the reasons.
type RoleSummary struct {
	Created []string `json:"created"`
	Skipped []string `json:"skipped"`
	Grants  int      `json:"grants"` // GRANT statements, of permissions and of roles
}

type role struct {
	hash              string
	login, superuser  bool
	restricted        bool // to datacenters or addresses
	memberOf, members []string
	granted           map[string][]string // permissions by resource
}

// without returns the names of a that b lacks.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(name string) bool { return slices.Contains(b, name) })
}

// partOf reports whether a role has the source's salted hash and options, and nothing that the source's role lacks.
func (r *role) partOf(source *role) bool {
	for resource, permissions := range r.granted {
		if len(without(permissions, source.granted[resource])) > 0 {
			return false
		}
	}
	return r.hash == source.hash && r.login == source.login && r.superuser == source.superuser &&
		len(without(r.memberOf, source.memberOf)) == 0 && len(without(r.members, source.members)) == 0
}

// refusedWith reports whether a server has answered with one of some errors. CodeInvalid includes an unknown table.
func refusedWith(err error, codes ...wire.ErrorCode) bool {
	refusal, ok := errors.AsType[*wire.Error](err)
	return ok && slices.Contains(codes, refusal.Code)
}

func readSet(value []byte) (all []string) {
	if len(value) == 0 {
		return nil
	}
	for it := types.NewList(types.VarcharType, true).Elements(value); it.Next(); {
		all = append(all, string(it.Value()))
	}
	return all
}

// readRoles reads a cluster's roles. ScyllaDB 6 has moved them to the keyspace system, and left stale tables behind.
func readRoles(ctx context.Context, s *session.Session) (map[string]*role, error) {
	const query = "SELECT role, salted_hash, can_login, is_superuser, member_of FROM %s.roles"
	keyspace := "system"
	rows, err := s.Rows(ctx, fmt.Sprintf(query, keyspace))
	if refusedWith(err, wire.CodeInvalid) || err == nil && len(rows) == 0 {
		keyspace = "system_auth"
		rows, err = s.Rows(ctx, fmt.Sprintf(query, keyspace))
	}
	if err != nil {
		return nil, err
	}
	roles := map[string]*role{}
	for _, r := range rows {
		roles[string(r[0])] = &role{hash: string(r[1]), login: string(r[2]) == "\x01", superuser: string(r[3]) == "\x01",
			memberOf: readSet(r[4]), granted: map[string][]string{}}
	}
	for name, r := range roles {
		for _, of := range r.memberOf {
			if group := roles[of]; group != nil {
				group.members = append(group.members, name)
			}
		}
	}
	if rows, err = s.Rows(ctx, "SELECT role, resource, permissions FROM "+keyspace+".role_permissions"); err != nil {
		return nil, err
	}
	for _, r := range rows {
		if one := roles[string(r[0])]; one != nil {
			one.granted[string(r[1])] = readSet(r[2])
		}
	}
	for table, column := range map[string]string{"network_permissions": "dcs", "cidr_permissions": "cidr_groups"} {
		rows, err := s.Rows(ctx, "SELECT role, "+column+" FROM system_auth."+table)
		if err != nil && !refusedWith(err, wire.CodeInvalid) {
			return nil, err
		}
		for _, r := range rows {
			if one := roles[string(r[0])]; one != nil && len(readSet(r[1])) > 0 {
				one.restricted = true
			}
		}
	}
	return roles, nil
}

// rolePlan is what the import of roles has to do.
type rolePlan struct {
	RoleSummary
	o        *Options
	note     func(string, ...any)
	imported map[string]*role
	grants   []string
	earlier  roleHistory
}

// planRoles writes nothing.
func (m *migration) planRoles(ctx context.Context) (*rolePlan, error) {
	const reading = "reading its roles, which requires a superuser or SELECT on system_auth"
	source, err := readRoles(ctx, m.from)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSource, reading, err)
	}
	target, err := readRoles(ctx, m.to)
	if err != nil {
		return nil, fmt.Errorf("import: the target: %s: %w", reading, err)
	}
	earlier, err := m.state().loadRoleHistory(ctx)
	if err != nil {
		return nil, fmt.Errorf("import: the target: reading which roles were imported before: %w", err)
	}
	p := newRolePlan(m.o, m.note, source, target, earlier)
	m.summary.Roles = &p.RoleSummary
	return p, nil
}

func newRolePlan(o *Options, note func(string, ...any), source, target map[string]*role, earlier roleHistory) *rolePlan {
	p := &rolePlan{o: o, note: note, imported: map[string]*role{}, earlier: earlier}
	p.Created, p.Skipped = []string{}, []string{}
	for _, name := range slices.Sorted(maps.Keys(source)) {
		if !p.admit(name, source[name], target[name]) {
			p.Skipped = append(p.Skipped, name)
			continue
		}
		if p.imported[name] = source[name]; target[name] == nil {
			p.Created = append(p.Created, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.imported)) {
		here := target[name]
		if here == nil {
			p.grants = append(p.grants, p.grantsOf(name, &role{})...)
		} else if grants := p.grantsOf(name, here); len(grants) > 0 {
			p.grants = append(p.grants, grants...)
			note("role %s: it exists here, and gets the grants that it lacks: %s", name, strings.Join(grants, "; "))
		}
	}
	p.Grants = len(p.grants)
	return p
}

// admit reports whether a role is imported, and removes from it what cannot be. here is nil if the target lacks it.
func (p *rolePlan) admit(name string, r, here *role) bool {
	cost, err := bcrypt.Cost([]byte(r.hash))
	unusable, confined := r.hash != "" && (err != nil || cost > maxHashCost), r.login && r.restricted
	if r.login = r.login && !confined; unusable {
		r.hash = ""
	}
	switch {
	case name == defaultSuperuser && bcrypt.CompareHashAndPassword([]byte(r.hash), []byte(defaultSuperuser)) == nil:
		p.note("role %s: skipped, because it has the default password. If it is needed, create it with another", name)
		return false
	case here == nil && p.earlier.roles[name]:
		p.note("role %s: skipped, because it was dropped here after its import. To import it again, first run: %s",
			name, forgetRole(name))
		return false
	case here != nil && !here.partOf(r):
		p.note("role %s: skipped, because it exists here with another password, other options, or further grants or "+
			"members. It is unchanged. To replace it, DROP ROLE it here and import again", name)
		return false
	case here != nil:
		return true
	case unusable:
		p.note("role %s: skipped its password, whose hash is not bcrypt with a cost of at most %d: set one with "+
			"ALTER ROLE", name, maxHashCost)
	case r.login && r.hash == "":
		p.note("role %s: it has no password in the source: set one with ALTER ROLE", name)
	case r.login:
		p.note("imported passwords have no SCRAM verifier, so the PostgreSQL port requests them in clear text: use " +
			"TLS there, or set them again with ALTER ROLE")
	}
	if confined {
		p.note("role %s: it gets LOGIN = false, because the source restricts it to datacenters or addresses, which "+
			"nodedb cannot. ALTER ROLE … WITH LOGIN = true admits it from anywhere", name)
	}
	if r.superuser {
		p.note("role %s: it becomes a superuser of this cluster, as do its members", name)
	} else if r.login && len(r.granted)+len(r.memberOf) == 0 {
		p.note("role %s: it has no permissions. If the source does not enforce any, GRANT what it needs here", name)
	}
	return true
}

// grantsOf returns the statements that give a role what it lacks here.
func (p *rolePlan) grantsOf(name string, here *role) (grants []string) {
	r, to := p.imported[name], " TO "+types.QuoteString(name)
	add := func(resource, grant string) bool {
		if p.earlier.covers(name, resource) {
			p.note("role %s: skipped a grant that may have been revoked here. If it is needed, run: %s", name, grant)
			return false
		}
		grants = append(grants, grant)
		return true
	}
	for _, group := range without(r.memberOf, here.memberOf) {
		if p.imported[group] == nil {
			p.note("role %s: skipped its membership in %s, which is not imported", name, group)
			continue
		}
		add("roles", "GRANT "+types.QuoteString(group)+to)
	}
	for _, resource := range slices.Sorted(maps.Keys(r.granted)) {
		lacking := without(r.granted[resource], here.granted[resource])
		on, skipped := p.resource(resource), without(lacking, cqlPermissions.Names())
		if on == "" {
			skipped = lacking
		}
		if len(skipped) > 0 {
			p.note("role %s: skipped %s on %s: only CQL's permissions on imported keyspaces, tables and roles are "+
				"copied", name, strings.Join(skipped, ", "), resource)
		}
		if lacking = without(lacking, skipped); len(lacking) == 0 {
			continue
		}
		if add(resource, "GRANT "+strings.Join(lacking, ", ")+" ON "+on+to) && !strings.Contains(resource, "/") {
			p.note("role %s: its grant on %s also covers those that are not imported", name, on)
		}
	}
	return grants
}

// resource returns a resource as GRANT names it, or "" if it is not imported.
func (p *rolePlan) resource(name string) string {
	kind, rest, _ := strings.Cut(name, "/")
	keyspace, inner, _ := strings.Cut(rest, "/")
	wanted := func(table string) bool {
		return schema.IsSystem(keyspace) || p.o.wants(keyspace, table) && !p.o.internal(keyspace)
	}
	switch quoted := types.QuoteName(keyspace); {
	case rest == "":
		return map[string]string{"data": "ALL KEYSPACES", "roles": "ALL ROLES", "functions": "ALL FUNCTIONS"}[kind]
	case kind == "roles" && p.imported[rest] != nil:
		return "ROLE " + types.QuoteString(rest)
	case kind == "functions" && inner == "" && wanted(""):
		return "ALL FUNCTIONS IN KEYSPACE " + quoted
	case kind != "data" || !wanted(""):
	case inner == "":
		return "KEYSPACE " + quoted
	case inner == "*":
		return "ALL TABLES IN KEYSPACE " + quoted
	default:
		if _, table := schema.TableOfResource(name); table != "" && wanted(table) {
			return "TABLE " + quoted + "." + types.QuoteName(table)
		}
	}
	return ""
}

// importRoles follows makeSchema, because a grant requires its table.
func (m *migration) importRoles(ctx context.Context) error {
	if !m.o.Roles || m.passes > 0 {
		return nil
	}
	p, err := m.planRoles(ctx)
	if err != nil {
		return err
	}
	p.Grants = 0
	for i, name := range p.Created {
		r := p.imported[name]
		// With IF NOT EXISTS, a role that somebody has created meanwhile would get the grants.
		create := fmt.Sprintf("CREATE ROLE %s WITH LOGIN = %t AND SUPERUSER = %t",
			types.QuoteString(name), r.login, r.superuser)
		if r.hash != "" {
			create += " AND HASHED PASSWORD = " + types.QuoteString(r.hash)
		}
		if _, err := m.to.Exec(ctx, create); err != nil {
			p.Created = p.Created[:i]
			return fmt.Errorf("import: creating the role %s: %w; run the command again as a superuser", name, err)
		}
	}
	for _, grant := range p.grants {
		_, err := m.to.Exec(ctx, grant)
		switch {
		case err == nil:
			p.Grants++
		case refusedWith(err, wire.CodeInvalid, wire.CodeSyntax, wire.CodeUnauthorized):
			m.note("skipped %s: %v", grant, err)
		default:
			return fmt.Errorf("import: %s: %w", grant, err)
		}
	}
	return m.state().saveRoleHistory(ctx, p.imported, m.selectedNames())
}
