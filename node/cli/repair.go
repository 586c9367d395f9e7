package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RepairCommand is `nodedb repair`.
func RepairCommand() *cli.Command {
	return &cli.Command{
		Name:      "repair",
		Usage:     "show when replicas last agreed, or compare them now",
		ArgsUsage: "status [HOST] | KEYSPACE.TABLE --now|--verify [HOST]",
		Description: "Nodes compare and repair their replicas by themselves, once in anti_entropy_target: nothing has to be run. status shows when all\n" +
			"replicas of each table last agreed; --now compares a table at once and repairs what differs; --verify only says what does, and\n" +
			"exits with 3 if anything does. Name a materialized view or an index, and each node also checks its entries against its rows.\n\nExample: nodedb repair nyc.flights --verify 127.0.0.2",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "now", Usage: "compare all replicas of the table and repair them"},
			&cli.BoolFlag{Name: "verify", Usage: "compare all replicas of the table, change nothing"},
			&cli.BoolFlag{Name: "ranges", Usage: "status: a line for each range"},
			&cli.BoolFlag{Name: "json", Usage: "for machines"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: repair,
	}
}

func repair(c *cli.Context) error {
	what, host := c.Args().Get(0), c.Args().Get(1)
	if c.NArg() < 1 || c.NArg() > 2 {
		return usage("repair takes status or KEYSPACE.TABLE, and a HOST to ask; see nodedb repair --help")
	}
	if what == "status" {
		if c.Bool("now") || c.Bool("verify") {
			return usage("repair status takes neither --now nor --verify")
		}
		return repairStatus(c, host)
	}
	keyspace, name, ok := strings.Cut(what, ".")
	switch {
	case !ok || keyspace == "" || name == "":
		return usage("repair: want KEYSPACE.TABLE, got %q", what)
	case c.Bool("now") == c.Bool("verify"):
		return usage("repair %s: say --now to repair it, or --verify to look only", what)
	case c.Bool("ranges"):
		return usage("--ranges belongs to repair status")
	}
	return repairTable(c, host, "/v1/repair/"+url.PathEscape(keyspace)+"/"+url.PathEscape(name))
}

func repairStatus(c *cli.Context, host string) error {
	var s api.RepairStatus
	if err := callNode(c, http.MethodGet, host, "/v1/repair", &s); err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(s)
	}
	api.PrintRepairStatus(os.Stdout, &s, c.Bool("ranges"))
	return nil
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
	p, err := api.FollowRepair(body, os.Stderr, terminal(os.Stderr))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(p)
	} else {
		api.PrintRepair(os.Stdout, p, verify)
	}
	for _, problem := range p.Problems {
		fmt.Fprintln(os.Stderr, "nodedb: not compared:", problem)
	}
	switch {
	case err != nil:
		return err
	case verify && p.Differs():
		return cli.Exit("", exitDiffers)
	case len(p.Problems) > 0:
		return cli.Exit("not all replicas were compared", exitFailed)
	}
	return nil
}
