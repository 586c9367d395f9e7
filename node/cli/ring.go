package cli

import (
	"bytes"
	"net/http"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RingCommand is `nodedb ring`.
func RingCommand() *cli.Command {
	command := func(name, use, method, path string) *cli.Command {
		return &cli.Command{
			Name: name, Usage: use, ArgsUsage: "[HOST]", OnUsageError: usageError,
			Flags: []cli.Flag{httpPort, &cli.BoolFlag{Name: "json", Usage: "for machines"}},
			Action: func(c *cli.Context) error {
				var p api.RingPlan
				if err := callNode(c, method, c.Args().First(), path, &p); err != nil {
					return err
				}
				if c.Bool("json") {
					return printJSON(p)
				}
				api.PrintPlan(os.Stdout, &p)
				return nil
			},
		}
	}
	return &cli.Command{
		Name:  "ring",
		Usage: "who owns what, and what moves between nodes: show, plan, apply, cancel",
		Description: "Nodes take their share of the data as they join. Those that are started with --rebalance manual wait: plan shows what would move and how even\n" +
			"the ring is before and after, apply has them join.\n\nExample: nodedb ring plan 127.0.0.1",
		OnUsageError: usageError,
		Subcommands: []*cli.Command{
			ringShowCommand(),
			command("plan", "show who owns how much, what moves, and what would if the nodes that wait joined", http.MethodGet, "/v1/ring-plan"),
			command("apply", "have the nodes that wait join", http.MethodPost, "/v1/ring-plan/apply"),
			command("cancel", "have nodes that join wait again, and those that leave stay", http.MethodPost, "/v1/ring-plan/cancel"),
		},
	}
}

func ringShowCommand() *cli.Command {
	return &cli.Command{
		Name: "show", Usage: "show where the nodes stand, who owns how much and what moves; --svg draws it", ArgsUsage: "[HOST]", OnUsageError: usageError,
		Description: "Example: nodedb ring show 127.0.0.1 --svg ring.svg",
		Flags:       []cli.Flag{httpPort, &cli.BoolFlag{Name: "json", Usage: "for machines"}, &cli.StringFlag{Name: "svg", Usage: "write a picture to `FILE`; - is standard output"}},
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return usage("ring show takes one HOST, got %q as well", c.Args().Get(1))
			}
			if c.IsSet("svg") && (c.String("svg") == "" || c.Bool("json")) {
				return usage("--svg takes a FILE, and goes without --json")
			}
			var p api.RingPlan
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/ring-plan", &p); err != nil {
				return err
			}
			switch {
			case c.Bool("json"):
				return printJSON(p)
			case c.String("svg") == "-":
				return api.DrawRing(os.Stdout, &p)
			case c.IsSet("svg"):
				var picture bytes.Buffer
				if err := api.DrawRing(&picture, &p); err != nil {
					return err
				}
				return os.WriteFile(c.String("svg"), picture.Bytes(), 0o644)
			}
			api.PrintRing(os.Stdout, &p)
			return nil
		},
	}
}
