package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

func databaseFlag() cli.Flag {
	return &cli.StringFlag{Name: "database", Aliases: []string{"d"},
		Usage: "work inside the database `NAME`, where a table is named TABLE or SCHEMA.TABLE"}
}

// databasesFlag is databaseFlag for a command that works on several databases.
func databasesFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "database", Aliases: []string{"d"}, KeepSpace: true,
		Usage: "work inside the database `NAME`, where a table is named TABLE or SCHEMA.TABLE; can be repeated"}
}

// databasesOf returns the command's databases, at least one. "" is the default database, which has the keyspaces.
func databasesOf(c *cli.Context) (databases []string) {
	given := c.StringSlice("database")
	if len(given) == 0 {
		name, _ := c.Value("database").(string)
		given = []string{name}
	} else if c.App.Metadata[commandLineKey] != nil { // the library has split each name at its commas
		given = nil
		for _, f := range occurrences(c, "database") {
			given = append(given, f.value)
		}
	}
	for _, name := range given {
		if name == dbname.Default {
			name = ""
		}
		if !slices.Contains(databases, name) {
			databases = append(databases, name)
		}
	}
	return databases
}

// databaseOf is databasesOf for a command that works on one database.
func databaseOf(c *cli.Context) string { return databasesOf(c)[0] }

// isKeyspaceAndTable reports whether a name needs no parsing to be KEYSPACE[.TABLE]. Its case is then kept.
func isKeyspaceAndTable(database, name string) bool {
	return database == "" && !strings.Contains(name, `"`) && strings.Count(name, ".") < 2
}

// storedName returns KEYSPACE.TABLE for a table that is named in a database, which may be "".
func storedName(c *cli.Context, database, name string) (string, error) {
	if name == "" || isKeyspaceAndTable(database, name) {
		return name, nil
	}
	table, err := dbname.ParseTable(database, name)
	if err != nil {
		return "", usageWithHelp(c, "%v", err)
	}
	return table.Stored(), nil
}

// nameForRoute is storedName for a name that only a node reads. It leaves DATABASE.SCHEMA.TABLE to the node, whose
// schema tells that from a table with a dot in its own name.
func nameForRoute(c *cli.Context, name string) (string, error) {
	if databaseOf(c) != "" || strings.Contains(name, `"`) {
		return storedName(c, databaseOf(c), name)
	}
	return name, nil
}

// listedKeyspace is a part of what /v1/schema has about a keyspace.
type listedKeyspace struct {
	Name, Database, Schema string
}

// schemaTimeout bounds the request of keyspacesAt, whose node may not be the one that the command is for.
const schemaTimeout = 5 * time.Second

// keyspacesAt returns a node's keyspaces, or none if the node does not answer. The command's own request reports that.
func keyspacesAt(c *cli.Context, host string) []listedKeyspace {
	ctx, cancel := context.WithTimeout(c.Context, schemaTimeout)
	defer cancel()
	body, err := openNode(ctx, c, http.MethodGet, host, "/v1/schema")
	if err != nil {
		return nil
	}
	defer func() { _ = body.Close() }()
	var listed struct{ Keyspaces []listedKeyspace }
	if json.NewDecoder(body).Decode(&listed) != nil {
		return nil
	}
	return listed.Keyspaces
}

// storedNames is storedName for a selection of tables in each of the command's databases. An empty selection is the
// whole database, or the whole cluster for the default database.
func storedNames(c *cli.Context, names []string) (stored []string, err error) {
	for _, database := range databasesOf(c) {
		if len(names) == 0 {
			if database == "" {
				return nil, nil
			}
			stored = append(stored, dbname.Keyspace(database, dbname.Public))
		}
		for _, name := range names {
			if name, err = storedName(c, database, name); err != nil {
				return nil, err
			}
			stored = append(stored, name)
		}
	}
	return stored, nil
}

// tablesAndHost reads the arguments [KEYSPACE[.TABLE]...] [HOST].
func tablesAndHost(c *cli.Context, n remote.Node, args []string, more ...schemaSource) (_ remote.Node, names []string, err error) {
	names = args
	if len(args) == 0 || !hasThreeParts(args[len(args)-1]) || isHostName(c, args[len(args)-1], more...) {
		if n, names, err = trailingHost(c, n, args, tableName); err != nil {
			return n, nil, err
		}
	}
	names, err = storedNames(c, names)
	return n, names, err
}

// hasThreeParts reports whether an argument has the form DATABASE.SCHEMA.TABLE, as the name of a host may too.
func hasThreeParts(argument string) bool {
	_, err := dbname.ParseTable("", argument)
	return err == nil && strings.Count(argument, ".") == 2
}

// lookupHost is replaced by tests.
var lookupHost = net.DefaultResolver.LookupHost

// schemaSource lists the schemas of databases, as far as they can be read.
type schemaSource func(*cli.Context) []schema.Place

// nodeSchemas is the schemaSource of the default node.
func nodeSchemas(c *cli.Context) (places []schema.Place) {
	for _, k := range keyspacesAt(c, c.String("host")) {
		places = append(places, schema.Place{Database: k.Database, Schema: cmp.Or(k.Schema, k.Name)})
	}
	return places
}

// isHostName decides on an argument that could name a table or a host. Without --host, a name that resolves is a host,
// unless it begins with a database and one of its schemas. Where DNS resolves any name, as with a wildcard search domain,
// the database suffices: a mistyped schema must not select all tables.
func isHostName(c *cli.Context, argument string, more ...schemaSource) bool {
	resolves := func(name string) bool {
		_, err := lookupHost(c.Context, name)
		return err == nil
	}
	if c.IsSet("host") || !resolves(argument) {
		return false
	}
	if !hasThreeParts(argument) {
		return true
	}
	table, _ := dbname.ParseTable("", argument)
	isDatabase := false
	for _, source := range append(more, nodeSchemas) {
		for _, place := range source(c) {
			if place.Database == table.Database && place.Schema == table.Schema {
				return false
			}
			isDatabase = isDatabase || place.Database != "" && place.Database == table.Database
		}
	}
	return !isDatabase || !resolves(table.Database+"."+table.Schema+".invalid")
}
