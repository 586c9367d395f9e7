package cli

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes"
)

// ofInfo is a verb that prints some of what a node knows of itself and the others.
func ofInfo(write func(*cli.Context, *api.Info)) func(*cli.Context, remote.Node) error {
	return func(c *cli.Context, n remote.Node) error {
		info, err := remote.Get[api.Info](c.Context, n, "/v1/node?keyspace="+url.QueryEscape(c.Args().First()))
		if err != nil {
			return err
		}
		slices.SortFunc(info.Members, func(a, b api.MemberInfo) int {
			return cmp.Or(cmp.Compare(a.DC, b.DC), vnodes.CompareAddresses(a.Address, b.Address))
		})
		show, err := addressFormat(c, n)
		if err != nil {
			return err
		}
		for i := range info.Members {
			info.Members[i].Address = show(info.Members[i].Address)
		}
		return printResult(c, info, func() { write(c, &info) })
	}
}

// states are nodetool's words for ours.
var states = map[string]struct{ status, mode string }{
	"up": {"Up", "Normal"}, "down": {"Down", "Normal"}, "joining": {"Up", "Joining"}, "leaving": {"Up", "Leaving"}, "removing": {"Down", "Leaving"},
}

func formatLoad(m *api.MemberInfo) string {
	if m.LoadBytes == 0 {
		return "?"
	}
	return humanize.IBytes(m.DataBytes) // Unlike in Cassandra, the load counts the memtables.
}

func self(info *api.Info) *api.MemberInfo {
	if i := slices.IndexFunc(info.Members, func(m api.MemberInfo) bool { return m.HostID == info.HostID }); i >= 0 {
		return &info.Members[i]
	}
	return &api.MemberInfo{} // it has just left
}

func printDatacenter(dc string) {
	stdout.Printf("Datacenter: %s\n%s\n", dc, strings.Repeat("=", len("Datacenter: ")+len(dc)))
}

func printStatus(_ *cli.Context, info *api.Info) {
	const line = "%.1s%.1s  %-15s  %-10s  %-6v  %-6s  %-36s  %s\n"
	for i, m := range info.Members {
		if i == 0 || m.DC != info.Members[i-1].DC {
			printDatacenter(m.DC)
			stdout.Printf("Status=Up/Down\n|/ State=Normal/Leaving/Joining/Moving\n"+line, "-", "-", "Address", "Load", "Tokens", "Owns", "Host ID", "Rack")
		}
		stdout.Printf(line, states[m.State].status, states[m.State].mode, m.Address, formatLoad(&m), m.Tokens, fmt.Sprintf("%.1f%%", 100*m.Owns), m.HostID, m.Rack)
	}
}

func printRing(_ *cli.Context, info *api.Info) {
	const line = "%-15s  %-10s  %-6s  %-7s  %-10s  %-7s  %v\n"
	owners := map[int64]*api.MemberInfo{}
	for i, m := range info.Members {
		for _, text := range m.Positions {
			token, _ := strconv.ParseInt(text, 10, 64)
			owners[token] = &m
		}
		if i+1 < len(info.Members) && info.Members[i+1].DC == m.DC {
			continue
		}
		printDatacenter(m.DC)
		stdout.Printf(line, "Address", "Rack", "Status", "State", "Load", "Owns", "Token")
		for _, token := range slices.Sorted(maps.Keys(owners)) {
			o := owners[token]
			stdout.Printf(line, o.Address, o.Rack, states[o.State].status, states[o.State].mode, formatLoad(o), fmt.Sprintf("%.2f%%", 100*o.Owns), token)
		}
		clear(owners)
	}
}

func printInfo(c *cli.Context, info *api.Info) {
	m := self(info)
	for _, line := range [][2]any{
		{"ID", info.HostID}, {"Gossip active", true}, {"Native Transport active", true}, // a node that answers has both
		{"Load", formatLoad(m)}, {"Generation No", info.Started.Unix()}, {"Uptime (seconds)", info.Uptime},
		{"Heap Memory (MB)", fmt.Sprintf("%.2f / %.2f", float64(info.Heap)/(1<<20), float64(info.Memory)/(1<<20))},
		{"Data Center", m.DC}, {"Rack", m.Rack}, {"Release", info.Release},
	} {
		stdout.Printf("%-23s: %v\n", line[0], line[1])
	}
	if c.Bool("tokens") {
		for _, token := range m.Positions {
			stdout.Printf("%-23s: %s\n", "Token", token)
		}
	}
}

func printCluster(_ *cli.Context, info *api.Info) {
	stdout.Printf("Cluster Information:\n\tName: %s\n\tPartitioner: org.apache.cassandra.dht.Murmur3Partitioner\n\tSchema versions:\n", info.Cluster)
	versions := map[string][]string{}
	for _, m := range info.Members {
		version := cmp.Or(m.Schema, "UNREACHABLE")
		versions[version] = append(versions[version], m.Address)
	}
	for _, version := range slices.Sorted(maps.Keys(versions)) {
		stdout.Printf("\t\t%s: [%s]\n\n", version, strings.Join(versions[version], ", "))
	}
}

func printGossip(_ *cli.Context, info *api.Info) {
	for _, m := range info.Members {
		stdout.Printf("/%s\n  STATUS:%s\n  LOAD:%d\n  SCHEMA:%s\n  DC:%s\n  RACK:%s\n  HOST_ID:%s\n  RPC_READY:%t\n",
			m.Address, strings.ToUpper(states[m.State].mode), m.DataBytes, m.Schema, m.DC, m.Rack, m.HostID, states[m.State].status == "Up")
	}
}

func printStreams(_ *cli.Context, info *api.Info) {
	m := self(info)
	stdout.Println("Mode:", strings.ToUpper(states[m.State].mode))
	if m.Ranges > 0 {
		stdout.Printf("Receiving %d ranges. Already received %d ranges\n", m.Ranges, m.Copied)
	}
	if !slices.ContainsFunc(info.Members, func(m api.MemberInfo) bool { return m.Ranges > 0 }) {
		stdout.Println("Not sending any streams.")
	}
}

func printCompactions(c *cli.Context, info *api.Info) {
	stdout.Printf("pending tasks: %d\npending bytes: %s\n", info.Compactions, formatSize(c, info.CompactionDebt))
}

func printVersion(c *cli.Context, info *api.Info) {
	stdout.Println("ReleaseVersion:", info.Compatible)
	if c.Bool("verbose") {
		stdout.Println("nodedb:", info.Release)
	}
}
