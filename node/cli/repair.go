package cli

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RepairCommand is `nodedb repair`.
func RepairCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "repair",
		Usage:     "show when tables were last repaired, or repair a table now",
		ArgsUsage: "status [HOST] | KEYSPACE.TABLE --now|--verify [HOST]",
		Description: `Nodes repair their replicas in the background, once per anti_entropy_target, so you do not need to
schedule repairs. "status" shows when each table was last repaired. For a materialized view or an
index, each node also checks the entries against the base table.

With --verify, the exit status is 3 if replicas differ.

Examples:
  nodedb repair status 127.0.0.2
  nodedb repair nyc.flights --now 127.0.0.2
  nodedb repair nyc.flights --verify 127.0.0.2`,
		Flags: []cli.Flag{
			databaseFlag(),
			&cli.BoolFlag{Name: "now", Usage: "compare all replicas of the table and repair the differences"},
			&cli.BoolFlag{Name: "verify", Usage: "compare all replicas of the table and only report the differences"},
			&cli.BoolFlag{Name: "ranges", Usage: "with status: show each token range"},
			internalTablesFlag(), jsonFlag(),
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: repair,
	}, 1, anyNode)
}

func repair(c *cli.Context) error {
	what, host := c.Args().Get(0), c.Args().Get(1)
	if c.NArg() < 1 || c.NArg() > 2 {
		return usageWithHelp(c, "repair requires status or KEYSPACE.TABLE, and accepts one HOST")
	}
	if what == "status" {
		if c.Bool("now") || c.Bool("verify") {
			return usage("--now and --verify require a KEYSPACE.TABLE instead of status")
		}
		return repairStatus(c, host)
	}
	what, err := nameForRoute(c, what)
	if err != nil {
		return err
	}
	keyspace, name, ok := strings.Cut(what, ".")
	switch {
	case !ok && closest(what, []string{"status"}) != "":
		return usage("unknown command %q; did you mean \"nodedb repair status\"?", what)
	case !ok || keyspace == "" || name == "":
		return usage("repair: expected status or KEYSPACE.TABLE, got %q", what)
	case c.Bool("now") == c.Bool("verify"):
		return usage("repair %s: pass either --now to repair the table or --verify to only report differences",
			c.Args().First())
	case c.Bool("ranges"):
		return usage("--ranges is valid only with repair status")
	case c.Bool("all"):
		return usage("--all is valid only with repair status")
	}
	return repairTable(c, host, "/v1/repair/"+url.PathEscape(keyspace)+"/"+url.PathEscape(name))
}

func repairStatus(c *cli.Context, host string) error {
	var s api.RepairStatus
	if err := callNode(c, http.MethodGet, host, "/v1/repair", &s); err != nil {
		return err
	}
	return printResult(c, s, func() { api.PrintRepairStatus(stdout, &s, c.Bool("ranges"), c.Bool("all")) })
}

// repairTable follows a repair or a verification to its end. The exit status is 3 where replicas differ, 1 where not all could be compared.
func repairTable(c *cli.Context, host, path string) error {
	ctx, cancel := interruptible()
	defer cancel()
	verify := c.Bool("verify")
	if verify {
		path += "?verify=true"
	}
	body, err := openNode(ctx, c, http.MethodPost, host, path)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	p, err := api.FollowRepair(body, stderr, terminal(stderr))
	if err != nil {
		return err
	}
	err = printResult(c, p, func() { api.PrintRepair(stdout, p, verify) })
	for _, problem := range p.Problems {
		stderr.Println("nodedb: not compared:", problem)
	}
	switch {
	case err != nil:
		return err
	case verify && p.Differs():
		return cli.Exit("", exitDiffers)
	case len(p.Problems) > 0:
		return cli.Exit("not all replicas were compared; check nodedb status, and run the command again", exitFailed)
	}
	return nil
}
