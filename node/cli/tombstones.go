package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// TombstonesCommand is `nodedb tombstones`.
func TombstonesCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "tombstones",
		Usage: "show table sizes, tombstones and expired rows, and what delays their purging",
		Description: `Nodes purge tombstones and expired rows automatically, once gc_grace_seconds has passed and the
replicas have been repaired.

Examples:
  nodedb tombstones 127.0.0.2 --nodes`,
		Flags: []cli.Flag{&cli.BoolFlag{Name: "nodes", Usage: "show each node separately"}, internalTablesFlag()},
		Action: func(c *cli.Context) error {
			var s api.Space
			if err := getJSON(c, c.Args().First(), "/v1/tables", &s); err != nil {
				return err
			}
			return printResult(c, s, func() { api.PrintSpace(c.App.Writer, &s, c.Bool("nodes"), c.Bool("all")) })
		},
	})
}

func internalTablesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Usage: "also list internal tables, such as change logs and indexes"}
}
