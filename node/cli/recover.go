package cli

import (
	"fmt"
	"net/http"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// RecoverCommand is `nodedb recover`.
func RecoverCommand() *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Usage:     "go on without nodes that are gone for good, when they were most of the voters",
		ArgsUsage: "HOST",
		Description: "Without a majority of its voters a cluster reads and writes, and refuses changes of schema and ring. This ends that: it shows which nodes\n" +
			"don't answer and what goes with them, and asks. Run it on one side only: two groups of nodes that can't see each other, both recovered, are\n" +
			"two clusters. If any of the lost nodes can still be started, start it instead.\n\nExample: nodedb recover 127.0.0.1",
		OnUsageError: usageError,
		Flags:        []cli.Flag{httpPort, &cli.BoolFlag{Name: "yes", Usage: "don't ask"}, &cli.BoolFlag{Name: "json", Usage: "for machines"}},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return usage("recover takes a HOST that is up")
			}
			var plan api.Recovery
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/recovery", &plan); err != nil {
				return err
			}
			if !c.Bool("yes") {
				api.PrintRecovery(os.Stderr, &plan)
				if !confirmed(os.Stdin, os.Stderr) {
					return cli.Exit("nothing was changed; --yes goes on without asking", exitFailed)
				}
			}
			if err := callNode(c, http.MethodPost, c.Args().First(), fmt.Sprintf("/v1/recovery/run?lost=%d", len(plan.Lost)), &plan); err != nil {
				return err
			}
			if c.Bool("json") {
				return printJSON(plan)
			}
			api.PrintRecovery(os.Stdout, &plan)
			return nil
		},
	}
}

// confirmed asks a person on a terminal.
func confirmed(in, out *os.File) bool {
	if !terminal(in) {
		return false
	}
	_, _ = fmt.Fprint(out, "Go on? Type yes: ")
	var answer string
	_, _ = fmt.Fscanln(in, &answer)
	return answer == "yes"
}
