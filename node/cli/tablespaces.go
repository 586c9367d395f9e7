package cli

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// TablespacesCommand is `nodedb tablespaces`.
func TablespacesCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "tablespaces",
		Usage: "show each node's tablespaces, their free space, and the files that have yet to move",
		Description: `The data directory is the tablespace "default". The setting tablespaces adds others, and
ALTER TABLE … WITH tablespace = 'NAME' moves a table to one.

Examples:
  nodedb tablespaces 127.0.0.2`,
		Action: func(c *cli.Context) error {
			var all api.Tablespaces
			if err := getJSON(c, c.Args().First(), "/v1/tablespaces", &all); err != nil {
				return err
			}
			return printResult(c, all, func() { printTablespaces(&all) })
		},
	})
}

func printTablespaces(all *api.Tablespaces) {
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"node", "tablespace", "directory", "state", "size", "waiting", "free", "tables"})
	for _, t := range all.Tablespaces {
		out.AppendRow(table.Row{t.Node, t.Name, t.Directory, t.State, humanize.IBytes(t.Bytes), humanize.IBytes(t.WaitingBytes),
			humanize.IBytes(t.FreeBytes), strings.Map(printable, strings.Join(t.Tables, " "))})
	}
	fmt.Println(out.Render())
	for _, t := range all.Tablespaces {
		if t.Error != "" {
			fmt.Printf("%s cannot move files to %s: %s\n", t.Node, t.Name, t.Error)
		}
	}
	for _, node := range all.Unheard {
		fmt.Println("No answer from", node)
	}
}
