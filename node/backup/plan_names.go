package backup

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A name DATABASE.SCHEMA.TABLE reaches its table only if the database exists, and the table's keyspace is its schema.
// This file makes sure of both.

// addDatabases adds the missing databases of the restored schemas, in a mount or if tables were asked for by such names.
func (p *planner) addDatabases() {
	if p.as != "" || len(p.reach) == 0 && !p.unlogged {
		return
	}
	for _, name := range p.keyspaces() {
		principal := p.backup.Keyspaces[name].Principal()
		if p.live.Keyspaces[principal] == nil && p.backup.Keyspaces[principal] != nil {
			p.databases = append(p.databases, principal)
		}
	}
}

// checkReach refuses a name that would not reach its table. The plan has created the keyspaces by now.
func (p *planner) checkReach() error {
	for _, name := range p.reach {
		if name.Database == "" {
			continue
		}
		if cause := p.unreachable(name); cause != "" {
			return fmt.Errorf("cannot restore a table as %s: %s, or choose another name with --as. Nothing was written", name, cause)
		}
	}
	for _, from := range p.keyspaces() {
		k := p.catalog.Keyspaces[p.keyspaceName(from)]
		if database := k.Place.Database; p.nodes != nil && database != "" && !p.catalog.HasDatabase(database) {
			p.note("The cluster has no database %s. Until it has, name the tables of its schema %s as %s.TABLE.",
				database, k.Place.Schema, k.Name)
		}
	}
	return nil
}

// unreachable says why a name would not reach its table and what to do, or returns "".
func (p *planner) unreachable(name dbname.Table) string {
	principal := dbname.Keyspace(name.Database, dbname.Public)
	switch exists := p.catalog.HasDatabase(name.Database); {
	case exists && p.catalog.NameOf(name.Keyspace(), name.Name) == name:
		return ""
	case !exists && p.live.Keyspaces[principal] != nil:
		return fmt.Sprintf("%s is a keyspace and has no schemas. Use the form %[1]s.TABLE", principal)
	case !exists:
		return fmt.Sprintf("database %s does not exist. Run CREATE DATABASE %s first", name.Database, schema.QuoteSQL(name.Database))
	case p.live.Keyspaces[name.Keyspace()] != nil:
		return fmt.Sprintf("the keyspace %s is in the way of the schema. Drop that keyspace", name.Keyspace())
	}
	return fmt.Sprintf("database %s has no schema %s. Run CREATE SCHEMA %s in it first",
		name.Database, name.Schema, schema.QuoteSQL(name.Schema))
}
