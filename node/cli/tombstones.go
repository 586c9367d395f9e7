package cli

import (
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// TombstonesCommand is `nodedb tombstones`.
func TombstonesCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:        "tombstones",
		Usage:       "show what tables take, what of it is deleted or expired, and what its purging waits for",
		Description: "Nothing has to be run: it goes gc_grace_seconds later, once all replicas agree.\n\nExample: nodedb tombstones 127.0.0.2 --nodes",
		Flags:       []cli.Flag{&cli.BoolFlag{Name: "nodes", Usage: "a line for each node of each table"}},
		Action: func(c *cli.Context) error {
			var s api.Space
			if err := getJSON(c, c.Args().First(), "/v1/tables", &s); err != nil {
				return err
			}
			return printResult(c, s, func() { api.PrintSpace(c.App.Writer, &s, c.Bool("nodes")) })
		},
	})
}
