package cli

import (
	"cmp"
	"slices"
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
		Flags: []cli.Flag{allNodesFlag()},
		Action: func(c *cli.Context) error {
			var all api.Tablespaces
			if err := getJSON(c, c.Args().First(), "/v1/tablespaces", &all); err != nil {
				return err
			}
			return printResult(c, all, func() { printTablespaces(&all, detailOf(c)) })
		},
	})
}

// notableTablespaces returns the first of the tablespaces that are not ok, and then of those with the least room.
func notableTablespaces(all []api.Tablespace) []api.Tablespace {
	order := []string{"full", "failing", "missing", "moving", "ok"}
	return slices.SortedStableFunc(slices.Values(all), func(a, b api.Tablespace) int {
		return cmp.Or(slices.Index(order, a.State)-slices.Index(order, b.State), cmp.Compare(a.FreeBytes, b.FreeBytes))
	})[:min(len(all), api.NotableNodes)]
}

func printTablespaces(all *api.Tablespaces, detail api.Detail) {
	out, nodes := table.NewWriter(), map[string]bool{}
	for _, t := range all.Tablespaces {
		nodes[t.Node] = true
	}
	if detail.Summarizes(len(nodes)) {
		out.SetCaption("Those with a problem or the least free space come first; --all lists all %d.", len(all.Tablespaces))
		short := api.Tablespaces{Tablespaces: notableTablespaces(all.Tablespaces), FullNames: all.FullNames}
		if len(all.Unheard) > 0 {
			short.Unheard = []string{api.ListNames(all.Unheard)}
		}
		all = &short
	}
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"node", "tablespace", "directory", "state", "size", "waiting", "free", "tables"})
	for _, t := range all.Tablespaces {
		out.AppendRow(table.Row{t.Node, t.Name, t.Directory, t.State, humanize.IBytes(t.Bytes), humanize.IBytes(t.WaitingBytes),
			humanize.IBytes(t.FreeBytes), strings.Map(printable, all.FullNames.Join(t.Tables, " "))})
	}
	stdout.Println(out.Render())
	for _, t := range all.Tablespaces {
		if t.Error != "" {
			stdout.Printf("%s cannot move files to %s: %s\n", t.Node, t.Name, t.Error)
		}
	}
	for _, node := range all.Unheard {
		stdout.Println("No answer from", node)
	}
}
