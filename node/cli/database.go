package cli

import (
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

// databaseOf returns the command's database, or "" for the default one, which has the keyspaces.
func databaseOf(c *cli.Context) string {
	if name := c.String("database"); name != dbname.Default {
		return name
	}
	return ""
}

// storedName returns KEYSPACE.TABLE for a table of the command's database. Without a database or double quotes, it
// returns name.
func storedName(c *cli.Context, name string) (string, error) {
	if databaseOf(c) == "" && !strings.Contains(name, `"`) || name == "" {
		return name, nil
	}
	keyspace, table, err := load.SplitTableIn(databaseOf(c), name)
	if err != nil {
		return "", usageWithHelp(c, "invalid table name %q: expected TABLE or SCHEMA.TABLE", name)
	}
	return keyspace + "." + table, nil
}

// storedNames is storedName for a selection of tables. Inside a database, an empty selection is the whole database.
func storedNames(c *cli.Context, names []string) (stored []string, err error) {
	if len(names) == 0 && databaseOf(c) != "" {
		return []string{dbname.Keyspace(databaseOf(c), dbname.Public)}, nil
	}
	for _, name := range names {
		if name, err = storedName(c, name); err != nil {
			return nil, err
		}
		stored = append(stored, name)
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
