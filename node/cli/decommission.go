package cli

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
)

// DecommissionCommand is `nodedb decommission`.
func DecommissionCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "decommission",
		Usage:     "stream a running node's data to the others and remove it from the cluster",
		ArgsUsage: "HOST",
		Description: `The node keeps serving requests while it streams its data. It then exits, and you can delete its
data directory. The command shows the progress; interrupting the command does not stop the
decommission. Several nodes can leave at the same time.

Examples:
  nodedb decommission 127.0.0.3
  nodedb decommission 127.0.0.3 --cancel`,
		Flags: []cli.Flag{
			httpPort, &cli.BoolFlag{Name: "cancel", Usage: "cancel the decommission; the node stays in the cluster"},
			&cli.BoolFlag{Name: "if-scaled-down",
				Usage: "for a Kubernetes preStop hook: decommission the local node only if its StatefulSet no longer " +
					"includes this pod"},
		},
		Action: func(c *cli.Context) error {
			if c.Bool("if-scaled-down") {
				return decommissionPod(c)
			}
			hosts := hostArguments(c)
			if len(hosts) != 1 {
				return usageWithHelp(c, "decommission requires one HOST: the node that leaves")
			}
			query := "/decommission"
			if c.Bool("cancel") {
				query += "?cancel=true"
			}
			member, err := memberAt(c, hosts[0])
			if err != nil {
				return err
			}
			return changeRing(c, http.MethodPost, hosts[0], member, query)
		},
	}, 0, "`HOST[:PORT]` of the node that leaves")
}

// RemoveCommand is `nodedb remove`.
func RemoveCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "remove",
		Usage:     "remove a permanently lost node from the cluster",
		ArgsUsage: "ADDRESS|HOST_ID [HOST]",
		Description: `The remaining nodes stream the lost node's token ranges from the other replicas. Its host ID can
never rejoin. If the node may have the only copy of some rows, the command changes nothing without
--accept-data-loss. It also removes a node that died while it was joining. HOST is any running node.

To put a new machine in the lost node's place, start it with --replace ADDRESS instead. Then only
the new node receives data.

Examples:
  nodedb remove 127.0.0.3 127.0.0.1`,
		Flags: []cli.Flag{httpPort, acceptRemovalLoss()},
		Action: func(c *cli.Context) error {
			if c.NArg() < 1 || c.NArg() > 2 {
				return usageWithHelp(c, "remove requires the lost node's ADDRESS or HOST_ID, as nodedb status shows it, and accepts one HOST")
			}
			return removeMember(c, c.Args().Get(1), c.Args().First())
		},
	}, 1, anyNode)
}

func acceptRemovalLoss() cli.Flag {
	return &cli.BoolFlag{Name: "accept-data-loss", Usage: "remove the node although it may have the only copy of some rows"}
}

// removeMember removes a lost member through the node at host.
func removeMember(c *cli.Context, host, member string) error {
	query := ""
	if c.Bool("accept-data-loss") {
		query = "?accept_data_loss=true"
	}
	return changeRing(c, http.MethodDelete, host, member, query)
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
	stalls := api.StallReporter{Out: stderr, Terminal: terminal(stderr)}
	if err := api.FollowMove(ctx, &s, member, stderr, terminal(stderr), func(host string, s *api.Status) error {
		if err := callNode(c, http.MethodGet, host, "/v1/ring", s); err != nil {
			return err
		}
		stalls.Observe(s, func(d *doctor.Diagnosis) error { return callNode(c, http.MethodGet, host, "/v1/doctor", d) })
		return nil
	}); err != nil {
		return err
	}
	api.PrintStatus(stdout, &s)
	return nil
}
