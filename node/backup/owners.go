package backup

import (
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
	resource   schema.Resource // in the backup
	kind, name string          // as SQL spells them
	privileges schema.Permissions
}

// securables lists the restored objects of databases. A table comes before the sequences of its columns.
func (r *restoring) securables() (list []securable) {
	catalog := r.state.Catalog
	for _, keyspace := range r.asked.keyspaces() {
		if r.asked.as != "" || !catalog.HasPrivileges(keyspace) {
			continue
		}
		k, in := catalog.Keyspaces[keyspace], schema.QuoteSQL(keyspace)
		add := func(on schema.Resource, kind, name string, privileges schema.Permissions) {
			list = append(list, securable{on, kind, in + "." + schema.QuoteSQL(name), privileges})
		}
		if slices.Contains(r.asked.whole, keyspace) || r.asked.live.Keyspaces[keyspace] == nil {
			if name := k.Place.Database; k.Place.Schema == dbname.Public {
				list = append(list, securable{schema.DatabaseResource(name), "DATABASE", schema.QuoteSQL(name),
					schema.DatabasePrivileges})
			}
			list = append(list, securable{schema.SchemaResource(keyspace), "SCHEMA", in, schema.SchemaPrivileges})
			for _, name := range slices.Sorted(maps.Keys(k.Enums)) {
				add(schema.EnumResource(keyspace, name), "TYPE", name, 0)
			}
			for _, name := range slices.Sorted(maps.Keys(k.SQLViews)) {
				add(schema.TableResource(keyspace, name), "TABLE", name, schema.TablePrivileges)
			}
		}
		for _, t := range k.Tables.Sorted() {
			i := slices.IndexFunc(r.tables, func(restored *schema.Table) bool { return restored.ID == t.ID })
			if i < 0 {
				continue
			}
			privileges := schema.TablePrivileges
			if t.Options.IsSequence() {
				privileges = schema.SequencePrivileges
			}
			add(schema.TableResource(keyspace, t.Name), "TABLE", r.tables[i].Name, privileges)
			for _, c := range t.Columns {
				if _, ok := cqlplan.SequenceOf(c); ok {
					add(schema.SerialResource(t, c), "SEQUENCE", cqlplan.SequenceName(r.tables[i], c),
						schema.SequencePrivileges)
				}
			}
		}
	}
	return list
}

// statements returns the SQL that gives the object its owner, and the SQL for the privileges that CQL cannot grant.
func (o securable) statements(catalog *schema.Catalog) (owners, grants []string) {
	object, resource := o.kind+" "+o.name, o.resource[0]
	add := func(verb string, p schema.Permissions, grantee string) {
		if p != 0 {
			grants = append(grants, verb+" "+strings.Join(p.Names(), ", ")+" ON "+object+" "+grantee)
		}
	}
	for _, role := range append(catalog.Roles.Names(), schema.PublicRole) {
		held, who := catalog.Roles.GrantedTo(role, resource), schema.QuoteSQL(role)
		initial := (*schema.Roles)(nil).GrantedTo(role, resource) // what the role has before these grants
		switch {
		case role == schema.PublicRole:
			who = "PUBLIC"
		case held&schema.Owns != 0:
			owners, initial = append(owners, "ALTER "+object+" OWNER TO "+who), catalog.OwnerPermissions(resource)
			add("REVOKE", initial&^held&^o.privileges, "FROM "+types.QuoteString(role))
		default:
			initial = inCQL(catalog, resource, held)
		}
		add("REVOKE", initial&^held&o.privileges, "FROM "+who)
		add("GRANT", held&^initial&o.privileges, "TO "+who)
	}
	return owners, grants
}

// inCQL returns the part of a grant that CQL's GRANT restores.
func inCQL(catalog *schema.Catalog, resource string, held schema.Permissions) schema.Permissions {
	keyspace, name, _ := strings.Cut(strings.TrimPrefix(resource, "data/"), "/")
	switch _, isTable := catalog.Table(keyspace, name); {
	case !isTable && catalog.OwnerPermissions(resource) != 0:
		return 0
	case held&schema.Owns != 0:
		held &^= catalog.OwnerPermissions(resource)
	}
	return held & schema.CQLPermissions
}
