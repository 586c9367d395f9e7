package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file turns the permissions of a statement's CQL plans into the privileges that PostgreSQL requires.

var writePrivileges = map[string]schema.Permissions{
	"INSERT": schema.MayInsert, "UPDATE": schema.MayUpdate, "DELETE": schema.MayDelete,
}

// narrowWrite replaces a plan's need for MODIFY with the privilege of one kind of write. It leaves MODIFY where an
// INSERT of the named columns could overwrite something.
func narrowWrite(p *plan.Plan, t *schema.Table, kind string, named []string, updates bool) {
	overwrites := !t.Transactional() || len(t.Statics) > 0 ||
		t.HiddenKey() != nil && slices.Contains(named, t.HiddenKey().Name)
	if !p.Catalog.HasPrivileges(t.Keyspace) || overwrites {
		return
	}
	on := schema.TableResource(t.Keyspace, t.Name)
	for i, n := range p.Needs {
		if n.May == schema.MayModify && n.On[0] == on[0] {
			p.Needs[i].May = writePrivileges[kind]
		}
	}
	if updates {
		p.Needs = append(p.Needs, plan.Need{May: schema.MayUpdate, On: on})
	}
}

// readAsOwner has a view's owner, if it has one, answer for what the view reads: the plan's needs from first on. The
// reader requires SELECT on the view instead. Masks, functions and sequences still depend on the reader.
func readAsOwner(p *plan.Plan, first int, view schema.Resource) {
	owner := p.Catalog.Roles.OwnerOf(view)
	if owner == "" {
		return
	}
	for i := first; i < len(p.Needs); i++ {
		if n := &p.Needs[i]; n.May == schema.MaySelect && n.As == "" {
			n.As = owner
		}
	}
	p.Needs = append(p.Needs, plan.Need{May: schema.MaySelect, On: view})
}

// needsToReplace returns what CREATE OR REPLACE VIEW requires besides CREATE. Only its owner may replace a view,
// because the new query runs with the owner's privileges.
func needsToReplace(catalog *schema.Catalog, keyspace, name string) []plan.Need {
	switch view := schema.TableResource(keyspace, name); {
	case catalog.Roles.OwnerOf(view) != "":
		return []plan.Need{{May: schema.Owns, On: view}}
	case catalog.HasPrivileges(keyspace) && catalog.SQLView(keyspace, name) == "":
		return nil
	}
	return []plan.Need{{May: schema.MayDrop, On: schema.TablesResource(keyspace)}}
}
