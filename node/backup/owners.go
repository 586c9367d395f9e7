package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	cqlplan "github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// securable is an object of a database that is restored.
type securable struct {
	resource   string
	kind, name string // as SQL spells them
	privileges schema.Permissions
	known      []knownObject // by those of roleCatalogs that have the object
}

// knownObject is an object under the name that it has in one catalog.
type knownObject struct {
	catalog  *schema.Catalog
	resource string
}

func (k knownObject) grantedTo(role string) schema.Permissions {
	return k.catalog.Roles.GrantedTo(role, k.resource)
}

// newSecurable describes an object. find returns its resource in a catalog, or nil; without find, its name decides.
func (r *restoring) newSecurable(
	on schema.Resource, kind, name string, privileges schema.Permissions, find func(*schema.Catalog) schema.Resource,
) securable {
	o := securable{resource: on[0], kind: kind, name: name, privileges: privileges}
	for _, c := range r.roleCatalogs() {
		if find != nil {
			on = find(c)
		}
		if on != nil && c.OwnerPermissions(on[0]) != 0 {
			o.known = append(o.known, knownObject{c, on[0]})
		}
	}
	return o
}

func qualifiedSQL(keyspace, name string) string {
	return schema.QuoteSQL(keyspace) + "." + schema.QuoteSQL(name)
}

// securables lists the restored objects of databases. A table comes before the sequences of its columns.
func (r *restoring) securables() (list []securable) {
	for _, keyspace := range r.asked.keyspaces() {
		if r.asked.as != "" || !r.asked.backup.HasPrivileges(keyspace) {
			continue
		}
		if k := r.asked.backup.Keyspaces[keyspace]; slices.Contains(r.asked.whole, keyspace) ||
			r.asked.live.Keyspaces[keyspace] == nil {
			list = slices.Concat(list, r.schemaAndDatabase(k, k), r.enumsAndViews(k))
		}
		for _, t := range r.tables {
			if t.Keyspace == keyspace {
				list = append(list, r.tableAndSerials(t)...)
			}
		}
	}
	return list
}

// schemaAndDatabase returns what a keyspace of the backup stands for, under the names of the keyspace that it becomes.
func (r *restoring) schemaAndDatabase(from, to *schema.Keyspace) (list []securable) {
	if from.Place.Schema == dbname.Public && to.Place.Schema == dbname.Public {
		list = append(list, r.newSecurable(schema.DatabaseResource(from.Place.Database), "DATABASE",
			schema.QuoteSQL(to.Place.Database), schema.DatabasePrivileges, nil))
	}
	return append(list, r.newSecurable(schema.SchemaResource(from.Name), "SCHEMA", schema.QuoteSQL(to.Name),
		schema.SchemaPrivileges, nil))
}

func (r *restoring) enumsAndViews(k *schema.Keyspace) (list []securable) {
	for _, name := range slices.Sorted(maps.Keys(k.Enums)) {
		list = append(list, r.newSecurable(schema.EnumResource(k.Name, name), "TYPE", qualifiedSQL(k.Name, name), 0, nil))
	}
	for _, name := range slices.Sorted(maps.Keys(k.SQLViews)) {
		on := schema.TableResource(k.Name, name)
		find := func(c *schema.Catalog) schema.Resource {
			// Another query must not get the view's owner and its readers.
			if schema.Unmarked(c.SQLView(k.Name, name)) != schema.Unmarked(k.SQLViews[name]) {
				return nil
			}
			return on
		}
		list = append(list, r.newSecurable(on, "TABLE", qualifiedSQL(k.Name, name), schema.TablePrivileges, find))
	}
	return list
}

func (r *restoring) tableAndSerials(t *schema.Table) (list []securable) {
	add := func(kind, name string, privileges schema.Permissions, resource func(*schema.Table) schema.Resource) {
		find := func(c *schema.Catalog) schema.Resource {
			then, ok := c.Table(t.Keyspace, t.Name)
			if !ok || then.ID != t.ID {
				then = tableWithID(c, t.ID)
			}
			if then == nil {
				return nil
			}
			return resource(then)
		}
		list = append(list, r.newSecurable(resource(t), kind, qualifiedSQL(t.Keyspace, name), privileges, find))
	}
	privileges := schema.TablePrivileges
	if t.Options.IsSequence() {
		privileges = schema.SequencePrivileges
	}
	add("TABLE", t.Name, privileges,
		func(then *schema.Table) schema.Resource { return schema.TableResource(then.Keyspace, then.Name) })
	for _, c := range t.Columns {
		if _, ok := cqlplan.SequenceOf(c); ok {
			add("SEQUENCE", cqlplan.SequenceName(t, c), schema.SequencePrivileges,
				func(then *schema.Table) schema.Resource { return then.SerialResource(c) })
		}
	}
	return list
}

// heldBy returns the grant that a role gets back. A privilege that was revoked around the restored time stays revoked.
// REQUIRES: the object is known.
func (o securable) heldBy(role string) schema.Permissions {
	held := o.known[0].grantedTo(role)
	if held&schema.Owns == 0 {
		held &= o.known[len(o.known)-1].grantedTo(role)
	}
	return held
}

// inDoubt reports whether the object's owner or privileges at the restored time are uncertain.
func (o securable) inDoubt() bool {
	if len(o.known) < 2 {
		return len(o.known) == 0
	}
	a, b := o.known[0], o.known[1]
	roles := slices.Concat(a.catalog.Roles.Names(), b.catalog.Roles.Names(), []string{schema.PublicRole})
	return slices.ContainsFunc(roles, func(role string) bool { return a.grantedTo(role) != b.grantedTo(role) })
}

// privilegeStatements returns the statements that give objects their owners, and then their privileges.
func (r *restoring) privilegeStatements(objects []securable) []string {
	var creates, owners, grants, doubtful []string
	for _, o := range objects {
		if o.inDoubt() {
			doubtful = append(doubtful, o.name)
		}
		if len(o.known) == 0 {
			continue
		}
		for _, role := range o.known[0].catalog.Roles.Names() {
			held := o.heldBy(role)
			if held == 0 {
				continue
			}
			create := "CREATE ROLE IF NOT EXISTS " + types.QuoteString(role)
			if _, restored := r.roleCatalogs()[0].Roles.Role(role); !restored && !slices.Contains(creates, create) {
				creates = append(creates, create)
				r.notes = append(r.notes, "Role "+role+" may be newer than the restored time, so its login is not restored.")
			}
			if held&schema.Owns != 0 {
				owners = append(owners, "ALTER "+o.kind+" "+o.name+" OWNER TO "+schema.QuoteSQL(role))
			}
			grants = append(grants, o.grantsTo(role, held)...)
		}
		grants = append(grants, o.grantsTo(schema.PublicRole, o.heldBy(schema.PublicRole))...)
	}
	if len(doubtful) > 0 {
		r.notes = append(r.notes, fmt.Sprintf("Check the owners and privileges of these objects, which the destination "+
			"doesn't know exactly for the restored time: %.2000s.", strings.Join(doubtful, ", ")))
	}
	return slices.Concat(creates, owners, grants)
}

// grantsTo returns the statements that leave a role with a grant, once the object has its owner.
func (o securable) grantsTo(role string, held schema.Permissions) (list []string) {
	catalog, resource, who := o.known[0].catalog, o.known[0].resource, schema.QuoteSQL(role)
	add := func(verb string, p schema.Permissions, grantee string) {
		if p != 0 {
			list = append(list, verb+" "+strings.Join(p.Names(), ", ")+" ON "+o.kind+" "+o.name+" "+grantee)
		}
	}
	initial, ofCQL := o.initial(role), inCQL(catalog, resource, held)
	switch {
	case role == schema.PublicRole:
		who, ofCQL = "PUBLIC", 0
	case held&schema.Owns != 0:
		initial = catalog.OwnerPermissions(resource)
		add("REVOKE", initial&^held&^o.privileges, "FROM "+types.QuoteString(role))
	}
	add("REVOKE", initial&^held&o.privileges, "FROM "+who)
	add("GRANT", held&^initial&^ofCQL&o.privileges, "TO "+who)
	add("GRANT", ofCQL, "TO "+types.QuoteString(role))
	return list
}

// initial returns what a role has on the object when a restore has created it.
func (o securable) initial(role string) schema.Permissions {
	return (*schema.Roles)(nil).GrantedTo(role, o.resource)
}

// revokeFromPublic is for a restore without roles. It closes the databases and schemas that the restore creates to
// PUBLIC, as far as their originals were closed.
func (r *restoring) revokeFromPublic(ctx context.Context) error {
	var revokes []string
	resumed := slices.ContainsFunc(r.tables,
		func(t *schema.Table) bool { return r.targets[t].existed && r.targets[t].incomplete })
	for _, from := range r.asked.keyspaces() {
		to := r.asked.keyspaceName(from)
		created := r.asked.live.Keyspaces[to] == nil || resumed && slices.Contains(r.asked.whole, from)
		if !created || !r.outcome.HasPrivileges(to) {
			continue
		}
		for _, o := range r.schemaAndDatabase(r.asked.backup.Keyspaces[from], r.outcome.Keyspaces[to]) {
			if len(o.known) > 0 {
				kept := o.heldBy(schema.PublicRole) & o.initial(schema.PublicRole)
				revokes = append(revokes, o.grantsTo(schema.PublicRole, kept)...)
			}
		}
	}
	return r.grant(ctx, revokes)
}

// inCQL returns the part of a grant that CQL's GRANT restores.
func inCQL(catalog *schema.Catalog, resource string, held schema.Permissions) schema.Permissions {
	switch _, isTable := catalog.Table(schema.TableOfResource(resource)); {
	case !isTable && catalog.OwnerPermissions(resource) != 0:
		return 0
	case held&schema.Owns != 0:
		held &^= catalog.OwnerPermissions(resource)
	}
	return held & schema.CQLPermissions
}
