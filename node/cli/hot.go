package cli

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// keyWidth is how much of a key people are shown.
const keyWidth = 60

// HotCommand is `nodedb hot`.
func HotCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "hot",
		Usage: "show the most read and written partitions in the cluster",
		Description: `Nodes sample their requests only while this command runs. The columns "reads shared"
and "writes combined" show how many requests needed no message to the replicas of their own.
The totals include the requests of internal tables, such as change logs.
Below the table is advice for partitions that keep growing, and for ordered tables with ascending keys.

Examples:
  nodedb hot 127.0.0.2 --watch`,
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "duration", Value: 2 * time.Second,
				Usage: "sample for this `DURATION`, at most 20s"},
			&cli.IntFlag{Name: "top", Value: 10, Usage: "show `N` partitions, at most 100"},
			&cli.BoolFlag{Name: "watch", Usage: "repeat until Ctrl-C"},
			internalTablesFlag(),
		},
		Action: func(c *cli.Context) error {
			path := fmt.Sprintf("/v1/hot?for=%dms&top=%d", c.Duration("duration").Milliseconds(), c.Int("top"))
			if c.Bool("all") {
				path += "&internal=true"
			}
			for {
				var h api.Hot
				if err := getJSON(c, c.Args().First(), path, &h); err != nil {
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
	if anew && isatty.IsTerminal(stdout.Fd()) {
		tty.Control(stdout, tty.ClearScreen)
	}
	rate := func(n int64) int64 { return int64(float64(n)/h.Seconds + 0.5) }
	stdout.Printf("%d reads and %d writes per second, over %g s\n", rate(h.Reads), rate(h.Writes), h.Seconds)
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"table", "partition", "reads/s", "writes/s", "share",
		"reads shared", "writes combined", "replicas"})
	for _, p := range h.Partitions {
		share := 100 * float64(p.Reads+p.Writes) / float64(h.Reads+h.Writes)
		key := text.Snip(strings.Map(printable, p.Partition), keyWidth, "…")
		out.AppendRow(table.Row{h.FullNames.Of(p.Table), key, rate(p.Reads), rate(p.Writes), fmt.Sprintf("%.1f%%", share),
			percentOf(p.SharedReads, p.Reads), percentOf(p.CombinedWrites, p.Writes),
			strings.Join(p.Replicas, " ")})
	}
	if len(h.Partitions) > 0 {
		stdout.Println(out.Render())
	}
	for _, p := range h.Partitions {
		if p.Grows {
			key := text.Snip(strings.Map(printable, p.Partition), keyWidth, "…")
			stdout.Printf("Partition %s of %s keeps growing: most writes add a row at one end. %s\n",
				key, h.FullNames.Of(p.Table), doctor.BucketAdvice)
		}
	}
	for _, name := range h.Ascending {
		stdout.Printf("Table %s has ascending keys: most writes go to one end of the table. %s\n",
			h.FullNames.Of(name), doctor.ShardAdvice)
	}
	for _, why := range h.Unheard {
		stdout.Println("Not counted:", why)
	}
}

// percentOf formats a share of requests. Both numbers are sampled, so the part may exceed the whole.
func percentOf(part, whole int64) string {
	if whole == 0 {
		return "-"
	}
	return fmt.Sprintf("%d%%", 100*min(part, whole)/whole)
}

// printable keeps a key from steering the terminal.
func printable(r rune) rune {
	if unicode.IsControl(r) {
		return unicode.ReplacementChar
	}
	return r
}
