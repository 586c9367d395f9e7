package cli

import (
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RecoverCommand is `nodedb recover`.
func RecoverCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "recover",
		Usage:     "recover a cluster that has permanently lost most of its metadata voters, or a datacenter",
		ArgsUsage: "HOST",
		Description: `Metadata voters are the nodes that agree on changes to the schema and the ring. Without a majority
of them, a cluster still serves reads and writes, but rejects those changes. This command lists the
unreachable nodes and the data lost with them, asks for confirmation, and continues without them.
HOST is any running node.

It also gives up a datacenter that is on standby and unreachable, and takes a lost datacenter out of
the replication of each keyspace.

If a lost node can still be started, start it instead. If a datacenter may come back, use nodedb
failover. Never run this command on both sides of a network partition: that creates two separate
clusters.

Examples:
  nodedb recover 127.0.0.1`,
		Flags: []cli.Flag{httpPort, &cli.BoolFlag{Name: "accept-data-loss",
			Usage: "give up the unreachable nodes and their data without a question"}, jsonFlag()},
		Action: func(c *cli.Context) error {
			if len(hostArguments(c)) != 1 {
				return usageWithHelp(c, "recover requires one HOST: a running node")
			}
			var plan api.Recovery
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/recovery", &plan); err != nil {
				return err
			}
			if !c.Bool("accept-data-loss") {
				api.PrintRecovery(stderr, &plan)
				if !confirmed(os.Stdin, stderr) {
					return cli.Exit("nothing was changed; pass --accept-data-loss to recover without confirmation", exitFailed)
				}
			}
			run := fmt.Sprintf("/v1/recovery/run?lost=%d&accept_data_loss=true", len(plan.Lost))
			if err := callNode(c, http.MethodPost, c.Args().First(), run, &plan); err != nil {
				return err
			}
			return printResult(c, plan, func() { api.PrintRecovery(stdout, &plan) })
		},
	}, 0, "`HOST[:PORT]` of a running node")
}

// confirmed asks a person on a terminal.
func confirmed(in *os.File, out io.Writer) bool {
	if !terminal(in) {
		return false
	}
	_, _ = fmt.Fprint(out, "Type yes to continue: ")
	var answer string
	_, _ = fmt.Fscanln(in, &answer)
	return answer == "yes"
}
