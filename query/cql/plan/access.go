package plan

import (
	"fmt"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Need is a permission that a role must have to run a statement.
type Need struct {
	May schema.Permissions // one, or several of which any suffices
	On  schema.Resource
	// As is the role that must have the permission, if that is not the client's: the owner of a view.
	As string
	// Or, if not nil, suffices instead.
	Or *Need
}

// Access is a statement on roles and permissions. Who may run it depends on the roles that there are: the executor judges.
type Access struct {
	Statement   cql.Statement
	On          schema.Resource    // of permissions; nil: none is named
	Permissions schema.Permissions // those that there are for it
	// Grantee is set for PostgreSQL's GRANT and REVOKE in a database. The plan's Needs then say who may run it.
	Grantee string
}

// needs says what a role has to be granted for a statement that has been planned. Who may log in may run what needs nothing.
func (c *compiler) needs(st cql.Statement) []Need {
	one := func(p schema.Permissions, r schema.Resource) []Need { return []Need{{May: p, On: r}} }
	table := func(n cql.Name) schema.Resource { return schema.TableResource(c.changedKeyspace(n), n.Name) }
	tables := func(n cql.Name) schema.Resource { return schema.TablesResource(c.changedKeyspace(n)) }
	switch st := st.(type) {
	case *cql.Select:
		if readable(c.guarded(st.Table).Keyspace(), st.Table.Name) {
			return nil
		}
		if base := c.cdcBase(st.Table); base != nil {
			return one(schema.MaySelect, schema.TableResource(base.Keyspace, base.Name))
		}
		return one(schema.MaySelect, c.guarded(st.Table))
	case *cql.Insert:
		return c.writes(st, st.Table, st.IfNotExists)
	case *cql.Update:
		return c.writes(st, st.Table, st.IfExists || len(st.If) > 0)
	case *cql.Delete:
		return c.writes(st, st.Table, st.IfExists || len(st.If) > 0)
	case *cql.Batch:
		var all []Need
		for _, s := range st.Statements {
			all = append(all, c.needs(s)...)
		}
		return all
	case *cql.Transaction:
		return c.needs(&cql.Batch{Statements: st.Statements()})
	case *cql.Truncate:
		return one(schema.MayTruncate, table(st.Table))
	case *cql.CreateKeyspace:
		if schema.IsInternalKeyspace(st.Name) {
			return one(schema.MayCreate, schema.KeyspaceResource(st.Name))
		}
		return one(schema.MayCreate, schema.KeyspaceResource(""))
	case *cql.AlterKeyspace:
		return one(schema.MayAlter, schema.KeyspaceResource(st.Name))
	case *cql.DropKeyspace:
		return one(schema.MayDrop, schema.KeyspaceResource(st.Name))
	case *cql.CreateTable:
		return append(one(schema.MayCreate, tables(st.Table)), usageNeeds(c.schema.Catalog, table(st.Table))...)
	case *cql.AlterTable:
		return one(mayAlter(st), table(st.Table))
	case *cql.DropTable:
		return c.needsToDrop(table(st.Table))
	case *cql.CreateType:
		return one(schema.MayCreate, tables(st.Type))
	case *cql.AlterType:
		return one(schema.MayAlter, tables(st.Type))
	case *cql.DropType:
		return one(schema.MayDrop, tables(st.Type))
	case *cql.CreateIndex:
		return append(one(schema.MayAlter, table(st.Table)), IndexNeeds(c.schema.Catalog, table(st.Table))...)
	case *cql.DropIndex:
		return c.dropsIndex(st)
	case *cql.CreateView:
		return one(schema.MayAlter, schema.TableResource(c.table.Keyspace, c.table.Name))
	case *cql.AlterView:
		return one(schema.MayAlter, c.guarded(st.View))
	case *cql.DropView:
		return one(schema.MayAlter, c.guarded(st.View))
	case *cql.CreateFunction, *cql.DropFunction: // noted when they were planned
		return nil
	case *cql.Use, *cql.Describe, *cql.Unsupported:
		return nil
	case *cql.CreateRole, *cql.AlterRole, *cql.DropRole, *cql.GrantRole, *cql.Grant, *cql.ListRoles, *cql.ListPermissions,
		*cql.ChangeServiceLevel, *cql.ListServiceLevels: // see Access
		return nil
	}
	panic(fmt.Sprintf("plan: no permission rule is defined for %s", st.Kind())) // TestNeeds has all statements
}

// needsToDrop returns what a DROP TABLE requires. One that has nothing to do requires nothing.
func (c *compiler) needsToDrop(table schema.Resource) []Need {
	if _, gone := c.plan.Body.(*Nothing); gone {
		return nil
	}
	return []Need{{May: schema.MayDrop, On: table}}
}

// mayAlter returns the permission that an ALTER TABLE requires. Advancing sequences completes a load.
func mayAlter(st *cql.AlterTable) schema.Permissions {
	if st.AdvanceSequences {
		return schema.MayModify
	}
	return schema.MayAlter
}

// changedKeyspace returns the keyspace that a planned schema change is in. In a database, its name is that of a schema.
func (c *compiler) changedKeyspace(n cql.Name) string {
	if ch, ok := c.plan.Body.(*Change); ok {
		return ch.Keyspace
	}
	return c.in(n)
}

// in is the keyspace that a name is in.
func (c *compiler) in(n cql.Name) string {
	if n.Keyspace != "" {
		return c.schema.written(n.Keyspace)
	}
	return c.keyspace
}

// writes are the needs of a write. A condition tells what the row holds.
func (c *compiler) writes(st cql.Statement, n cql.Name, conditional bool) []Need {
	r := c.guarded(n)
	needs := []Need{{May: schema.MayModify, On: r}}
	if conditional {
		needs = []Need{{May: schema.MaySelect, On: r}, needs[0]}
	}
	t, err := c.lookup(n)
	if err != nil {
		return needs
	}
	if conditional && t.Masked() {
		needs = append(needs, Need{May: schema.MayUnmask, On: r})
	}
	return append(needs, writeNeeds(c.schema, t, st)...)
}

// dropsIndex needs what the index's table does; an index that isn't there needs nothing.
func (c *compiler) dropsIndex(st *cql.DropIndex) (needs []Need) {
	k, ok := c.schema.Keyspace(c.changedKeyspace(st.Index))
	if !ok {
		return nil
	}
	for t := range k.Tables.Having(schema.WithIndexes) {
		for _, x := range t.Indexes {
			if x.Name == st.Index.Name {
				needs = append(needs, Need{May: schema.MayAlter, On: schema.TableResource(k.Name, t.Name)})
			}
		}
	}
	return needs
}

// readable says whether everybody who may log in may read a system table: drivers and tools do.
func readable(keyspace, table string) bool {
	switch keyspace {
	case "system_schema", "system_virtual_schema", "system_traces":
		return true
	case "system_distributed":
		return table == "cdc_generation_timestamps" || table == "cdc_streams_descriptions_v2"
	case "system_views":
		return table == "declared_columns" || table == "table_kinds" || table == "statements"
	case "system":
		return table == "local" || table == "peers" || table == "peers_v2" || table == "size_estimates" || table == "table_estimates"
	}
	return false
}

// access plans a statement on roles and permissions; nil for others.
func (c *compiler) access(st cql.Statement) (*Access, error) {
	a := &Access{Statement: st}
	var on *cql.Resource
	var named []string
	switch st := st.(type) {
	case *cql.Grant:
		on, named = &st.On, st.Permissions
	case *cql.ListPermissions:
		on, named = st.On, st.Permissions
	case *cql.CreateRole, *cql.AlterRole, *cql.DropRole, *cql.GrantRole, *cql.ListRoles, *cql.ChangeServiceLevel:
	case *cql.ListServiceLevels:
		c.plan.Columns = serviceLevelColumns(st)
	default:
		return nil, nil
	}
	a.Permissions = permissionsOf(named)
	if on == nil {
		return a, nil
	}
	var err error
	if a.On, err = c.resource(on); err != nil {
		return nil, err
	}
	if _, grants := st.(*cql.Grant); !grants {
		return a, nil
	}
	if a.Permissions &= a.On.Applicable(); a.Permissions == 0 {
		kind := map[cql.ResourceKind]string{cql.AllRoles: "Role", cql.OneRole: "Role", cql.AllFunctions: "Function"}[on.Kind]
		if kind == "" {
			kind = "Data"
		}
		return nil, wire.Errorf(wire.CodeSyntax, "Resource type %sResource does not support any of the requested permissions", kind)
	}
	return a, nil
}

// permissionsOf is the set of some words; nil: all there are.
func permissionsOf(words []string) (p schema.Permissions) {
	for i, name := range schema.PermissionNames {
		if words == nil {
			p |= 1 << i
		}
		for _, w := range words {
			if w == name {
				p |= 1 << i
			}
		}
	}
	return p
}

func (c *compiler) resource(r *cql.Resource) (schema.Resource, error) {
	switch r.Kind {
	case cql.AllKeyspaces, cql.OneKeyspace:
		return schema.KeyspaceResource(r.Name.Keyspace), nil
	case cql.AllTables:
		return schema.TablesResource(r.Name.Keyspace), nil
	case cql.AllRoles, cql.OneRole:
		return schema.RoleResource(r.Name.Name), nil
	case cql.AllFunctions:
		return schema.FunctionsResource(r.Name.Keyspace), nil
	case cql.OneFunction:
		if found, err := c.signed(r.Name, r.Args); err == nil && len(found) == 1 {
			return found[0].Resource(c.in(r.Name)), nil
		}
		return nil, refuse(dberr.UndefinedFunction, r, "Function %s doesn't exist", r.Name)
	case cql.ManagementBean:
		return nil, at(r, "Permissions on MBeans are not supported: nodedb has no JMX")
	}
	if c.in(r.Name) == "" {
		return nil, refuse(dberr.UndefinedTable, r, noKeyspace)
	}
	return schema.TableResource(c.in(r.Name), r.Name.Name), nil
}
