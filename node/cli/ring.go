package cli

import (
	"io"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RingCommand is `nodedb ring`.
func RingCommand() *cli.Command {
	command := func(name, use, method, path string) *cli.Command {
		return withHostFlag(&cli.Command{
			Name: name, Usage: use, ArgsUsage: "[HOST]", Description: "Example: nodedb ring " + name + " 127.0.0.1",
			Flags: []cli.Flag{httpPort, jsonFlag(), allNodesFlag()},
			Action: func(c *cli.Context) error {
				var p api.RingPlan
				if err := callNode(c, method, c.Args().First(), path, &p); err != nil {
					return err
				}
				return printResult(c, p, func() { api.PrintPlan(stdout, &p, detailOf(c)) })
			},
		}, 0, anyNode)
	}
	return &cli.Command{
		Name:  "ring",
		Usage: "show token ownership, and plan, apply or cancel data movement",
		Description: `By default, a new node streams its data as soon as it joins. A node started with --rebalance manual
waits instead: "plan" shows what would move and the ownership before and after, and "apply" starts
the streaming.

Examples:
  nodedb ring plan 127.0.0.1
  nodedb ring apply 127.0.0.1`,
		Subcommands: []*cli.Command{
			ringShowCommand(),
			command("plan", "show the ownership now and after the waiting nodes have joined", http.MethodGet, "/v1/ring-plan"),
			command("apply", "start streaming to the waiting nodes", http.MethodPost, "/v1/ring-plan/apply"),
			command("cancel", "cancel joins and decommissions; joining nodes go back to waiting", http.MethodPost, "/v1/ring-plan/cancel"),
		},
	}
}

func ringShowCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name: "show", Usage: "show the nodes, their ownership and the data being streamed", ArgsUsage: "[HOST]",
		Description: "Example: nodedb ring show 127.0.0.1 --svg ring.svg",
		Flags: []cli.Flag{httpPort, jsonFlag(), allNodesFlag(),
			&cli.StringFlag{Name: "svg", Usage: "draw the ring as SVG into `FILE`; - is standard output"}},
		Action: func(c *cli.Context) error {
			if c.IsSet("svg") && (c.String("svg") == "" || c.Bool("json")) {
				return usage("--svg requires a FILE, and cannot be combined with --json")
			}
			var p api.RingPlan
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/ring-plan", &p); err != nil {
				return err
			}
			switch {
			case c.Bool("json"):
				return printJSON(p)
			case c.IsSet("svg"):
				return toFile(c.Context, c.String("svg"), func(out io.Writer) error { return api.DrawRing(out, &p) })
			}
			api.PrintRing(stdout, &p, detailOf(c))
			return nil
		},
	}, 0, anyNode)
}
