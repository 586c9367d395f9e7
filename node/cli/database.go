package cli

import (
	"net"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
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

// nameForRoute is storedName for a name that only a node reads. The node can tell DATABASE.SCHEMA.TABLE from a table
// with a dot in its own name, so it gets both unchanged.
func nameForRoute(c *cli.Context, name string) (string, error) {
	if databaseOf(c) == "" && !strings.Contains(name, `"`) {
		return name, nil
	}
	return storedName(c, databaseOf(c), name)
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
func tablesAndHost(c *cli.Context, n remote.Node, args []string) (_ remote.Node, names []string, err error) {
	names = args
	if len(args) == 0 || !hasThreeParts(args[len(args)-1]) || isHostName(c, args[len(args)-1]) {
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

// isHostName decides on an argument that could name a table or a host. Without --host, a name that resolves is a host.
func isHostName(c *cli.Context, argument string) bool {
	if c.IsSet("host") {
		return false
	}
	_, err := lookupHost(c.Context, argument)
	return err == nil
}
