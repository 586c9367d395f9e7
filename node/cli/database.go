package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/load"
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

// storedName returns KEYSPACE.TABLE for a table of the command's database. Without a database or double quotes, it
// returns name.
func storedName(c *cli.Context, name string) (string, error) {
	return storedNameIn(c, databaseOf(c), name)
}

func storedNameIn(c *cli.Context, database, name string) (string, error) {
	if database == "" && !strings.Contains(name, `"`) || name == "" {
		return name, nil
	}
	keyspace, table, err := load.SplitTableIn(database, name)
	if err != nil {
		return "", usageWithHelp(c, "invalid table name %q: expected TABLE or SCHEMA.TABLE", name)
	}
	return keyspace + "." + table, nil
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
			if name, err = storedNameIn(c, database, name); err != nil {
				return nil, err
			}
			stored = append(stored, name)
		}
	}
	return stored, nil
}

// tablesAndHost reads the arguments [KEYSPACE[.TABLE]...] [HOST].
func tablesAndHost(c *cli.Context, n remote.Node, args []string) (_ remote.Node, names []string, err error) {
	if n, names, err = trailingHost(c, n, args, tableName); err == nil {
		names, err = storedNames(c, names)
	}
	return n, names, err
}
