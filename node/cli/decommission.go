package cli

import (
	"net/http"
	"net/url"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/doctor"
)

// DecommissionCommand is `nodedb decommission`.
func DecommissionCommand() *cli.Command {
	return &cli.Command{
		Name:      "decommission",
		Usage:     "have a node hand its data over and leave the cluster",
		ArgsUsage: "HOST",
		Description: "The other nodes take over its ranges while it goes on serving; then it ends by itself, and its data directory can be deleted. The command\n" +
			"follows that; if it is stopped, the node leaves all the same. Any number of nodes can leave at once.\n\nExample: nodedb decommission 127.0.0.3",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			httpPort, &cli.BoolFlag{Name: "cancel", Usage: "call it off: the node stays"},
			&cli.BoolFlag{Name: "if-scaled-down", Usage: "for a Kubernetes preStop hook, without HOST: only if the StatefulSet no longer includes this pod"},
		},
		Action: func(c *cli.Context) error {
			if c.Bool("if-scaled-down") {
				return decommissionPod(c)
			}
			if c.NArg() != 1 {
				return usage("decommission takes the HOST that leaves")
			}
			query := "/decommission"
			if c.Bool("cancel") {
				query += "?cancel=true"
			}
			member, err := memberAt(c, c.Args().First())
			if err != nil {
				return err
			}
			return changeRing(c, http.MethodPost, c.Args().First(), member, query)
		},
	}
}

// RemoveCommand is `nodedb remove`.
func RemoveCommand() *cli.Command {
	return &cli.Command{
		Name:      "remove",
		Usage:     "give up a node that is gone for good",
		ArgsUsage: "ADDRESS|HOST_ID [HOST]",
		Description: "Others take over the ranges of a node that died, and copy them from its other replicas; what it alone had is lost. One that died while it\n" +
			"joined makes place in the line. Its host id is never admitted again. To put a new machine in its place, start that with\n" +
			"--replace ADDRESS instead: then only one node copies.\n\nExample: nodedb remove 127.0.0.3 127.0.0.1",
		OnUsageError: usageError,
		Flags:        []cli.Flag{httpPort},
		Action: func(c *cli.Context) error {
			if c.NArg() < 1 || c.NArg() > 2 {
				return usage("remove takes an ADDRESS or HOST_ID, as status shows it, and a HOST to ask")
			}
			return changeRing(c, http.MethodDelete, c.Args().Get(1), c.Args().First(), "")
		},
	}
}

// changeRing has something done with a member, and follows it until that is a member no more. What was called off ends at once.
func changeRing(c *cli.Context, method, host, member, rest string) error {
	var s api.Status
	if err := callNode(c, method, host, "/v1/ring/"+url.PathEscape(member)+rest, &s); err != nil {
		return err
	}
	if i := slices.IndexFunc(s.Nodes, func(n api.RingNode) bool { return n.PeerAddress == member }); i >= 0 &&
		!slices.ContainsFunc(s.Nodes, func(n api.RingNode) bool { return n.Address == member }) {
		member = s.Nodes[i].Address
	}
	ctx, cancel := interruptible()
	defer cancel()
	stalls := api.StallReporter{Out: os.Stderr, Terminal: terminal(os.Stderr)}
	if err := api.FollowMove(ctx, &s, member, os.Stderr, terminal(os.Stderr), func(host string, s *api.Status) error {
		if err := callNode(c, http.MethodGet, host, "/v1/ring", s); err != nil {
			return err
		}
		stalls.Observe(s, func(d *doctor.Diagnosis) error { return callNode(c, http.MethodGet, host, "/v1/doctor", d) })
		return nil
	}); err != nil {
		return err
	}
	api.PrintStatus(os.Stdout, &s)
	return nil
}
