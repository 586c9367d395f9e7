package cli

import (
	"fmt"
	"os"
	"strings"
	"time"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// keyWidth is how much of a key people are shown.
const keyWidth = 60

// HotCommand is `nodedb hot`.
func HotCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:        "hot",
		Usage:       "show the partitions that are read and written most, now, in all of the cluster",
		Description: "Nodes count only while somebody looks.\n\nExample: nodedb hot 127.0.0.2 --watch",
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "duration", Aliases: []string{"for"}, Value: 2 * time.Second, Usage: "count for this `TIME`, at most 20s"},
			&cli.IntFlag{Name: "top", Value: 10, Usage: "name `N` partitions, at most 100"},
			&cli.BoolFlag{Name: "watch", Usage: "again and again, until Ctrl-C"},
		},
		Action: func(c *cli.Context) error {
			for {
				var h api.Hot
				if err := getJSON(c, c.Args().First(), fmt.Sprintf("/v1/hot?for=%dms&top=%d", c.Duration("duration").Milliseconds(), c.Int("top")), &h); err != nil {
					return err
				}
				if err := printResult(c, h, func() { printHot(&h, c.Bool("watch")) }); err != nil || !c.Bool("watch") {
					return err
				}
			}
		},
	})
}

func printHot(h *api.Hot, anew bool) {
	if anew && isatty.IsTerminal(os.Stdout.Fd()) {
		fmt.Print("\x1b[H\x1b[J")
	}
	rate := func(n int64) int64 { return int64(float64(n)/h.Seconds + 0.5) }
	fmt.Printf("%d reads and %d writes a second, over %g s\n", rate(h.Reads), rate(h.Writes), h.Seconds)
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "partition", "reads/s", "writes/s", "of all", "replicas"})
	for _, p := range h.Partitions {
		share := 100 * float64(p.Reads+p.Writes) / float64(h.Reads+h.Writes)
		key := text.Snip(strings.Map(printable, p.Partition), keyWidth, "…")
		out.AppendRow(table.Row{p.Table, key, rate(p.Reads), rate(p.Writes), fmt.Sprintf("%.1f%%", share), strings.Join(p.Replicas, " ")})
	}
	if len(h.Partitions) > 0 {
		fmt.Println(out.Render())
	}
	for _, why := range h.Unheard {
		fmt.Println("Not counted:", why)
	}
}

// printable keeps a key from steering the terminal.
func printable(r rune) rune {
	if unicode.IsControl(r) {
		return unicode.ReplacementChar
	}
	return r
}
