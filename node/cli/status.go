package cli

import (
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// StatusCommand is `nodedb status`.
func StatusCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:         "status",
		Usage:        "show each node's state, data size and pending hints, or a table's size on each node",
		ArgsUsage:    "[KEYSPACE.TABLE] [HOST]",
		Description:  "Example: nodedb status 127.0.0.2 --json",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			databaseFlag(), allNodesFlag(),
			&cli.BoolFlag{Name: "json", Usage: "print JSON"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: tableStatusOr(show("/v1/ring", func(c *cli.Context, s *api.Status) {
			api.PrintStatusWithin(stdout, s, api.StatusWidthOf(stdout), detailOf(c))
		})),
	}, 1, anyNode)
}

func allNodesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Usage: "list every node of a large cluster instead of a summary"}
}

func detailOf(c *cli.Context) api.Detail { return api.Detail(c.Bool("all")) }

// show is a command that prints what one node answers.
func show[T any](path string, write func(*cli.Context, *T)) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() > 1 {
			return usage("unexpected argument %q: %s accepts only one HOST", c.Args().Get(1), c.Command.Name)
		}
		if c.NArg() == 1 && c.IsSet("host") {
			return errTwoHosts(c, c.Args().First())
		}
		var s T
		if err := callNode(c, http.MethodGet, c.Args().First(), path, &s); err != nil {
			return err
		}
		return printResult(c, s, func() { write(c, &s) })
	}
}

// tableStatusOr is `nodedb status KS.T [HOST]`; without a table it is ring.
func tableStatusOr(ring cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if !namesTable(c) {
			return ring(c)
		}
		name, err := storedName(c, databaseOf(c), c.Args().First())
		if err != nil {
			return err
		}
		var s api.Space
		if err := getJSON(c, c.Args().Get(1), "/v1/tables", &s); err != nil {
			return fmt.Errorf("cannot get the status of table %s (if you meant a host, its name does not resolve): %w",
				c.Args().First(), err)
		}
		for _, spelt := range []string{name, strings.ToLower(name)} {
			for i, t := range s.Tables {
				if t.Keyspace+"."+t.Table == spelt {
					s.Tables = s.Tables[i : i+1]
					maps.DeleteFunc(s.FullNames, func(stored, _ string) bool { return stored != spelt })
					return printResult(c, s, func() { api.PrintTableStatus(c.App.Writer, &s, detailOf(c)) })
				}
			}
		}
		return fmt.Errorf("table %s does not exist: nodedb tombstones lists all tables", c.Args().First())
	}
}

// namesTable reports whether the first argument is one. Alone, it may be a host: see isHostName.
func namesTable(c *cli.Context) bool {
	if databaseOf(c) != "" && c.NArg() > 0 || strings.Contains(c.Args().First(), `"`) {
		return true
	}
	if name := c.Args().First(); strings.Count(name, ".") != 1 && !hasThreeParts(name) || c.NArg() > 2 {
		return false
	}
	return c.NArg() == 2 || !isHostName(c, c.Args().First())
}
