package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// restoreRoles makes the roles that are missing, and grants what was granted. A role that exists keeps its password.
// A restore of some tables grants only on those, and gives a role nothing else: no login, and no membership.
func (r *restoring) restoreRoles(ctx context.Context) error {
	live, err := r.liveState(ctx)
	if err != nil {
		return err
	}
	objects := r.securables()
	grants, grantees := r.cqlGrants(objects)
	var creates []string
	if r.allRoles {
		var memberships []string
		creates, memberships = r.wholeRoles(ctx, live.Roles)
		grants = append(memberships, grants...)
	} else {
		creates = r.bareRoles(grantees, objects, live.Roles)
	}
	if err := r.execute(ctx, creates); err != nil {
		return err
	}
	if err := r.grant(ctx, append(r.privilegeStatements(objects), grants...)); err != nil {
		return err
	}
	return r.noteRegained(ctx, live.Grants)
}

// wholeRoles returns the statements that create all roles, and those that give them their members and service levels.
func (r *restoring) wholeRoles(ctx context.Context, existing []string) (creates, grants []string) {
	catalog := r.roleCatalogs()[0]
	logins := r.loginsToRestore(ctx, catalog, existing)
	for _, name := range catalog.Roles.Names() {
		role, _ := catalog.Roles.Role(name)
		who := types.QuoteString(name)
		create := fmt.Sprintf("CREATE ROLE IF NOT EXISTS %s WITH LOGIN = %t AND SUPERUSER = %t", who, role.Login, role.Superuser)
		if l := logins[name]; l.hash != "" {
			create += " AND HASHED PASSWORD = " + types.QuoteString(l.hash) + keyOptions(l.keys)
		}
		creates = append(creates, create)
		for _, other := range role.MemberOf {
			grants = append(grants, "GRANT "+types.QuoteString(other)+" TO "+who)
		}
	}
	return creates, append(grants, serviceLevelStatements(catalog.Roles)...)
}

// bareRoles returns the statements that create the missing roles which have a privilege on what is restored.
func (r *restoring) bareRoles(grantees []string, objects []securable, existing []string) (creates []string) {
	var names []string
	for _, name := range r.roleCatalogs()[0].Roles.Names() {
		holds := func(o securable) bool { return len(o.known) > 0 && o.heldBy(name) != 0 }
		if !slices.Contains(existing, name) && (slices.Contains(grantees, name) || slices.ContainsFunc(objects, holds)) {
			names, creates = append(names, name), append(creates, "CREATE ROLE IF NOT EXISTS "+types.QuoteString(name))
		}
	}
	if names != nil {
		r.notes = append(r.notes, fmt.Sprintf("These roles have only their privileges on the restored tables, and cannot "+
			"log in: %s. Use ALTER ROLE … WITH LOGIN = true AND PASSWORD, or DROP ROLE.", strings.Join(names, ", ")))
	}
	return creates
}

// isRestored reports whether a resource is a table that is restored, or is in a keyspace that is restored as a whole.
func (r *restoring) isRestored(resource string) bool {
	kind, rest, _ := strings.Cut(resource, "/")
	keyspace, _, _ := strings.Cut(rest, "/")
	if kind != "roles" && slices.Contains(r.asked.whole, keyspace) {
		return true
	}
	keyspace, name := schema.TableOfResource(resource)
	return slices.ContainsFunc(r.tables, func(t *schema.Table) bool {
		isView := func(v *schema.View) bool { return v.Name == name }
		return t.Keyspace == keyspace && (t.Name == name || slices.ContainsFunc(t.Views, isView))
	})
}

// cqlGrants returns the grants that privilegeStatements leaves out, and the roles that get them.
func (r *restoring) cqlGrants(objects []securable) (grants, grantees []string) {
	catalog := r.roleCatalogs()[0]
	covered := map[string]bool{}
	for _, o := range objects {
		covered[o.resource] = true
		if len(o.known) > 0 && o.known[0].catalog == catalog {
			covered[o.known[0].resource] = true
		}
	}
	for _, name := range catalog.Roles.Names() {
		role, _ := catalog.Roles.Role(name)
		for _, resource := range slices.Sorted(maps.Keys(role.Granted)) {
			permissions := inCQL(catalog, resource, role.Granted[resource])
			now, ok := r.restoredResource(resource)
			if permissions == 0 || covered[resource] || !r.allRoles && !r.isRestored(now) {
				continue
			}
			grant := "GRANT " + strings.Join(permissions.Names(), ", ") + " ON " + spell(now) + " TO " + types.QuoteString(name)
			if ok {
				grants, grantees = append(grants, grant), append(grantees, name)
			} else {
				r.notes = append(r.notes, fmt.Sprintf("Skipped: %s: it was granted on another table of that name", grant))
			}
		}
	}
	return grants, grantees
}

// noteRegained names what the restore has granted to roles that existed, because it may have been revoked on purpose.
func (r *restoring) noteRegained(ctx context.Context, before map[string][]string) error {
	live, err := r.liveState(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		regained := slices.DeleteFunc(live.Grants[name], func(grant string) bool {
			_, had := slices.BinarySearch(before[name], grant)
			return had
		})
		if len(regained) > 0 {
			r.notes = append(r.notes, fmt.Sprintf("The existing role %s got back %s. REVOKE what it should no longer have.",
				name, strings.Join(regained, ", ")))
		}
	}
	return nil
}

// login is what a role logs in with.
type login struct {
	hash string
	keys []int64
}

// loginsToRestore returns the logins of a catalog's roles, without the access keys that a later backup or archive run
// shows as ended. It notes the logins that come back, because the destination may not know of all revocations.
func (r *restoring) loginsToRestore(ctx context.Context, catalog *schema.Catalog, existing []string) map[string]login {
	var known []*schema.Catalog
	passwords := catalog
	if l, err := loadTimeline(ctx, r.store); err == nil {
		at := r.time()
		if r.past != nil {
			at = r.past.at
		}
		if known = l.catalogsSince(at); !hasPasswords(catalog) {
			passwords = cmp.Or(l.passwordsAt(at), catalog)
			known = append(known, catalog)
		}
	} else {
		r.notes = append(r.notes, fmt.Sprintf("Later backups could not be searched for revoked access keys: %v.", err))
	}
	logins, names := map[string]login{}, []string(nil)
	for _, name := range catalog.Roles.Names() {
		role, ok := passwords.Roles.Role(name)
		if !ok || role.Hash == "" {
			continue
		}
		keys := slices.Clone(role.AccessKeys())
		for _, c := range known {
			if later, ok := c.Roles.Role(name); ok && c.Epoch >= catalog.Epoch {
				keys = slices.DeleteFunc(keys, func(key int64) bool {
					return later.Hash != role.Hash && hasPasswords(c) || !slices.Contains(later.AccessKeys(), key)
				})
			}
		}
		if logins[name] = (login{role.Hash, keys}); !role.Login || slices.Contains(existing, name) {
			continue
		}
		if names = append(names, name); len(keys) < len(role.AccessKeys()) {
			r.notes = append(r.notes, fmt.Sprintf("Access keys of %s that were ended after the backup are not restored.", name))
		}
	}
	if names != nil {
		r.notes = append(r.notes, fmt.Sprintf("These roles can log in again with the backup's passwords and access keys: %s. "+
			"If you have ended any of that access since, use ALTER ROLE … WITH PASSWORD, or DROP ROLE.", strings.Join(names, ", ")))
	}
	return logins
}

// hasPasswords is false for the catalog of a partial backup.
func hasPasswords(c *schema.Catalog) bool {
	return slices.ContainsFunc(c.Roles.Names(), func(name string) bool {
		role, _ := c.Roles.Role(name)
		return role.Hash != ""
	})
}

// passwordsAt returns the last catalog up to a time that has passwords, or nil.
func (l *timeline) passwordsAt(at int64) (last *schema.Catalog) {
	var newest int64
	consider := func(c *schema.Catalog, taken int64) {
		if newest <= taken && taken <= at && hasPasswords(c) {
			last, newest = c, taken
		}
	}
	for _, m := range l.backups {
		consider(m.state.Catalog, m.time())
	}
	for _, r := range l.runs {
		consider(r.catalog, r.Time)
	}
	return last
}

// catalogsSince returns the catalogs from a time on. Their epochs can't tell: a change of roles leaves the epoch as it is.
func (l *timeline) catalogsSince(at int64) (catalogs []*schema.Catalog) {
	for _, m := range l.backups {
		if m.time() >= at {
			catalogs = append(catalogs, m.state.Catalog)
		}
	}
	for _, r := range l.runs {
		if r.Time >= at {
			catalogs = append(catalogs, r.catalog)
		}
	}
	return catalogs
}

// serviceLevelStatements returns the statements that create the missing service levels, and attach them to their roles.
func serviceLevelStatements(roles *schema.Roles) (statements []string) {
	for _, level := range roles.ServiceLevels() {
		create := fmt.Sprintf("CREATE SERVICE LEVEL IF NOT EXISTS %s WITH shares = %d AND workload_type = '%s'",
			types.QuoteString(level.Name), level.Shares, level.Workload)
		if level.Timeout != 0 {
			create += fmt.Sprintf(" AND timeout = %dms", level.Timeout.Milliseconds())
		}
		if level.NoScans {
			create += " AND allow_scans = false"
		}
		statements = append(statements, create)
	}
	for _, name := range roles.Names() {
		if role, _ := roles.Role(name); role.ServiceLevel != "" {
			statements = append(statements,
				"ATTACH SERVICE LEVEL "+types.QuoteString(role.ServiceLevel)+" TO "+types.QuoteString(name))
		}
	}
	return statements
}

// rolesAround returns the last catalog up to a time, and the first one after it if there is one. It passes over the runs
// of earlier releases, which have no roles.
func (l *timeline) rolesAround(at int64, base *schema.Catalog) []*schema.Catalog {
	for _, s := range l.stored {
		switch {
		case s.catalog.Roles == nil:
		case s.time <= at:
			base = s.catalog
		default:
			return []*schema.Catalog{base, s.catalog}
		}
		if s.time == at && s.catalog == base { // nothing is in doubt
			break
		}
	}
	return []*schema.Catalog{base}
}

// roleCatalogs returns the catalogs from which privileges are restored. The first has the roles.
func (r *restoring) roleCatalogs() []*schema.Catalog {
	if r.past != nil {
		return r.past.roles
	}
	return []*schema.Catalog{r.state.Catalog}
}

// grant runs statements on privileges, and notes those that the cluster refuses.
func (r *restoring) grant(ctx context.Context, statements []string) error {
	for _, grant := range statements {
		err := r.node.Execute(ctx, grant)
		if refusal, ok := errors.AsType[*remote.Refusal](err); ok && refusal.Status == http.StatusBadRequest { // of a table that isn't restored, or granted already
			r.notes = append(r.notes, fmt.Sprintf("Skipped: %s: %s", grant, refusal.Detail))
		} else if err != nil {
			return err
		}
	}
	return nil
}

// keyOptions returns the clause of CREATE ROLE that gives a role some access keys, so that revoked ones stay revoked.
func keyOptions(keys []int64) string {
	var added, options []string
	for _, key := range keys {
		if key != schema.FirstAccessKey {
			added = append(added, strconv.FormatInt(key, 10))
		}
	}
	if added != nil {
		options = append(options, fmt.Sprintf("'%s': '%s'", schema.OptionAddKeys, strings.Join(added, ",")))
	}
	if len(added) == len(keys) {
		options = append(options, fmt.Sprintf("'%s': '%d'", schema.OptionRevokeKeys, schema.FirstAccessKey))
	}
	if options == nil {
		return ""
	}
	return " AND OPTIONS = {" + strings.Join(options, ", ") + "}"
}

// restoredResource follows a table of the backup to the name that it had at the restored time. It reports false if the
// table is not restored, and another one is under its name. A copy that is made with --as gets no grants.
func (r *restoring) restoredResource(resource string) (_ string, ok bool) {
	keyspace, name := schema.TableOfResource(resource)
	granted, isTable := r.roleCatalogs()[0].Table(keyspace, name)
	if !isTable || r.asked.as != "" {
		return resource, true
	}
	if i := slices.IndexFunc(r.tables, func(t *schema.Table) bool { return t.ID == granted.ID }); i >= 0 {
		return schema.TableResource(keyspace, r.tables[i].Name)[0], true
	}
	return resource, !slices.ContainsFunc(r.tables, func(t *schema.Table) bool { return nameOf(t) == nameOf(granted) })
}

// spell gives the name of a resource as GRANT wants it.
func spell(name string) string {
	kind, rest, _ := strings.Cut(name, "/")
	keyspace, inner, _ := strings.Cut(rest, "/")
	switch ks := types.QuoteName(keyspace); {
	case rest == "":
		return map[string]string{"data": "ALL KEYSPACES", "roles": "ALL ROLES", "functions": "ALL FUNCTIONS"}[kind]
	case kind == "roles":
		return "ROLE " + types.QuoteString(rest)
	case kind == "functions" && inner == "":
		return "ALL FUNCTIONS IN KEYSPACE " + ks
	case kind == "functions":
		return "FUNCTION " + ks + "." + inner // its signature
	case inner == "":
		return "KEYSPACE " + ks
	case inner == "*":
		return "ALL TABLES IN KEYSPACE " + ks
	default:
		_, table := schema.TableOfResource(name)
		return "TABLE " + ks + "." + types.QuoteName(cmp.Or(table, inner))
	}
}
