package cli

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
)

// ringVerbs show and change which nodes hold which ranges.
func ringVerbs(verb verbMaker) []*cli.Command {
	const whole = "whole keyspaces are rebuilt, from all replicas; leave the option out"
	return []*cli.Command{
		verb("describering", "KEYSPACE", "show the token ranges of a keyspace and their replicas", describeRing),
		verb("decommission", "", "stream the node's data to the others and leave the cluster", decommissionSelf,
			switchOption("force f", "accepted, but a decommission that leaves too few replicas is still refused")),
		verb("removenode", "HOST_ID|status|force", "remove a dead node, or show the removals in progress", removeNode,
			acceptRemovalLoss()),
		verb("rebuild", "[DATACENTER]", "wait until changes of replication have streamed their data, then repair", rebuild,
			valueOption("keyspace ks", "only this `KEYSPACE`"), refusedValue("tokens ts", whole), refusedValue("sources s", whole),
			switchOption("exclude-local-dc", noEffect("all replicas are compared"))),
	}
}

func nodeInfo(c *cli.Context, n remote.Node) (api.Info, error) {
	return remote.Get[api.Info](c.Context, n, "/v1/node")
}

// addressFormat returns the function that shows an address as --resolve-ip and --print-port say.
func addressFormat(c *cli.Context, n remote.Node) (func(address string) string, error) {
	var port api.Setting
	if c.Bool("print-port") {
		var err error
		if port, err = getSetting(c, n, "storage_port"); err != nil {
			return nil, err
		}
	}
	return func(address string) string {
		host, own, err := net.SplitHostPort(address)
		if err != nil {
			host, own = address, port.Value
		}
		if c.Bool("resolve-ip") {
			if names, _ := net.DefaultResolver.LookupAddr(c.Context, host); len(names) > 0 { // else the address is its name
				host = strings.TrimSuffix(names[0], ".")
			}
		}
		if own == "" {
			return host
		}
		return net.JoinHostPort(host, own)
	}, nil
}

func describeRing(c *cli.Context, n remote.Node) error {
	if c.NArg() != 1 {
		return usageWithHelp(c, "describering requires a KEYSPACE")
	}
	info, err := remote.Get[api.Info](c.Context, n, "/v1/node?ranges=true&keyspace="+url.QueryEscape(c.Args().First()))
	if err != nil {
		return err
	}
	show, err := addressFormat(c, n)
	if err != nil {
		return err
	}
	members := map[string]api.MemberInfo{}
	for _, m := range info.Members {
		members[m.HostID] = m
	}
	return printResult(c, info.Ranges, func() {
		stdout.Printf("Schema Version:%s\nTokenRange: \n", self(&info).Schema)
		for _, r := range info.Ranges {
			var addresses, details []string
			for _, id := range r.Replicas {
				m := members[id]
				addresses = append(addresses, show(m.Address))
				details = append(details, fmt.Sprintf("EndpointDetails(host:%s, datacenter:%s, rack:%s)", show(m.Address), m.DC, m.Rack))
			}
			stdout.Printf("\tTokenRange(start_token:%s, end_token:%s, endpoints:[%s], rpc_endpoints:[%[3]s], endpoint_details:[%s])\n",
				r.Start, r.End, strings.Join(addresses, ", "), strings.Join(details, ", "))
		}
	})
}

func decommissionSelf(c *cli.Context, n remote.Node) error {
	info, err := nodeInfo(c, n)
	if err != nil {
		return err
	}
	return changeRing(c, http.MethodPost, c.String("host"), info.HostID, "/decommission")
}

func removeNode(c *cli.Context, n remote.Node) error {
	what := c.Args().First()
	switch what {
	case "":
		return usageWithHelp(c, "removenode requires a HOST_ID, or status")
	case "status", "force":
	default:
		return removeMember(c, c.String("host"), what)
	}
	info, err := nodeInfo(c, n)
	if err != nil {
		return err
	}
	removing := slices.DeleteFunc(info.Members, func(m api.MemberInfo) bool { return m.State != "removing" })
	if what == "force" && len(removing) > 0 {
		return fmt.Errorf("the removal of %s can't be forced: it ends when its ranges are streamed; nodedb doctor says what it waits for",
			removing[0].Address)
	}
	return printResult(c, removing, func() {
		if len(removing) == 0 {
			stdout.Println("RemovalStatus: No token removals in process.")
		}
		for _, m := range removing {
			stdout.Printf("RemovalStatus: Removing node %s (%s).\n", m.HostID, m.Address)
		}
	})
}

// rebuildPoll is how often rebuild asks whether streaming has ended.
const rebuildPoll = time.Second

// rebuild returns when the node has all data of its ranges. A change of replication streams by itself.
func rebuild(c *cli.Context, n remote.Node) error {
	for told := false; ; told = true {
		info, err := nodeInfo(c, n)
		if err != nil {
			return err
		}
		dc := c.Args().First()
		if dc != "" && !slices.ContainsFunc(info.Members, func(m api.MemberInfo) bool { return m.DC == dc }) {
			return fmt.Errorf("there is no datacenter %s; nodetool status lists them", dc)
		}
		if !info.Moving {
			return repairTables(c, n, strings.Fields(c.String("keyspace")), false)
		}
		if !told {
			stderr.Println("Waiting for a change of replication to stream its data; nodedb status shows the progress.")
		}
		if clock.Sleep(c.Context, rebuildPoll) != nil {
			return c.Err()
		}
	}
}

// checkRepairScope refuses the options that would keep a repair away from some node.
func checkRepairScope(c *cli.Context, info *api.Info) error {
	const why = "a repair compares all replicas, and the option leaves out %s; run it without the option"
	for _, m := range info.Members {
		excluded := map[string]bool{
			"in-local-dc": c.Bool("in-local-dc") && m.DC != self(info).DC,
			"in-dc":       c.IsSet("in-dc") && !slices.Contains(c.StringSlice("in-dc"), m.DC),
			"in-hosts":    c.IsSet("in-hosts") && !slices.Contains(c.StringSlice("in-hosts"), m.Address),
		}
		for _, option := range []string{"in-local-dc", "in-dc", "in-hosts"} {
			if excluded[option] {
				return notSupported(option, fmt.Sprintf(why, m.Address))
			}
		}
	}
	return nil
}
