package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
)

const keyspaceAndTables = "[KEYSPACE [TABLE...]]"

type verbMaker func(name, args, usage string, action func(*cli.Context, remote.Node) error, flags ...cli.Flag) *cli.Command

// verbs are nodetool's. Each acts on the node that is asked.
func verbs(p Program) []*cli.Command {
	verb := func(name, args, usage string, action func(*cli.Context, remote.Node) error, flags ...cli.Flag) *cli.Command {
		return p.nodeCommand(&cli.Command{Name: name, ArgsUsage: args, Usage: usage, Flags: append(flags, commonOptions()...)}, func(c *cli.Context, n remote.Node) error {
			if !strings.Contains(args, "...") && c.NArg() > len(strings.Fields(args)) {
				return usageWithHelp(c, "%s takes no %q; a node is named by --host", name, c.Args().Get(c.NArg()-1))
			}
			return action(c, n)
		})
	}
	tag := &cli.StringFlag{Name: "tag", Aliases: []string{"t"}, Usage: "the snapshot's `NAME`"}
	all := []*cli.Command{
		verb("status", "[KEYSPACE]", "the members: state, load, share", ofInfo(printStatus), resolveOption()),
		verb("ring", "[KEYSPACE]", "all tokens", ofInfo(printRing), resolveOption()),
		verb("info", "", "the node: id, load, uptime, memory", ofInfo(printInfo), switchOption("tokens T", "list its tokens"),
			switchOption("out-of-range-ops O", noEffect("a node serves no token outside its ranges"))),
		verb("describecluster", "", "the cluster's name and schema versions", ofInfo(printCluster)),
		verb("gossipinfo", "", "what the node knows of each member", ofInfo(printGossip), resolveOption()),
		verb("netstats", "", "the ranges that the node copies", ofInfo(printStreams), switchOption("human-readable H", noEffect("no sizes are shown"))),
		verb("compactionstats", "", "compactions that run, and how far they are behind", ofInfo(printCompactions),
			humanOption(), switchOption("vtable V", noEffect("single compactions are not listed"))),
		verb("version", "", "the release of Cassandra that drivers are told", ofInfo(printVersion), switchOption("verbose v", "nodedb's release too")),
		verb("statusbinary", "", "whether the node serves CQL", ofInfo(printRunning)),
		verb("statusgossip", "", "whether the node gossips", ofInfo(printRunning)),
		verb("statushandoff", "", "whether the node keeps hints", handoffStatus),
		verb("proxyhistograms", "", "percentiles of the requests that the node coordinated", ofInfo(printProxyHistograms)),
		verb("tablestats", "[KEYSPACE[.TABLE]...]", "what the node holds of tables", tableStats, tableStatsOptions()...),
		verb("cfstats", "[KEYSPACE[.TABLE]...]", "the older name of tablestats", tableStats, tableStatsOptions()...),
		verb("cfhistograms", "[KEYSPACE TABLE]", "the older name of tablehistograms", tableHistograms),
		verb("tablehistograms", "[KEYSPACE TABLE]", "percentiles of a table's latencies and partitions", tableHistograms),
		verb("refresh", "KEYSPACE TABLE [FOLDER]", "load Cassandra's SSTables from FOLDER, or DATA/upload/KEYSPACE/TABLE, on this machine", refresh),
		verb("getendpoints", "KEYSPACE TABLE KEY", "the replicas of a partition", endpoints),
		verb("toppartitions", "[KEYSPACE TABLE MILLISECONDS]", "the most used of the cluster's 100 hottest partitions", topPartitions, &cli.UintFlag{Name: "k", Value: 10, Usage: "name `N`"},
			valueOption("a", "`SAMPLERS`: READS, WRITES or both"), valueOption("s", noEffect("the sampler has one size")),
			refusedValue("interval i", "there are no scheduled jobs; run the command from cron"),
			switchOption("list l", "list the scheduled jobs: none"), switchOption("stop t", "stop the scheduled jobs: none")),
		verb("flush", keyspaceAndTables, "write the memtable, which all tables share, to sorted files", post("/v1/flush")),
		verb("compact", keyspaceAndTables, "merge the sorted files of tables", post("/v1/compact"), compactOptions()...),
		verb("drain", "", "have the node finish its requests and stop", post("/v1/drain")),
		verb("repair", keyspaceAndTables, "compare all replicas of tables now, and repair them", nodetoolRepair, repairOptions()...),
		verb("snapshot", "[KEYSPACE[.TABLE]...]", "keep what the node holds now, as hard links", takeSnapshot, tag,
			valueOption("table cf column-family", "only this `TABLE` of the keyspace"), valueOption("ttl", "delete it after this `TIME`"),
			valueOption("kt-list kt kc kc.list", "only these `TABLES`: KEYSPACE.TABLE, with commas between them"),
			switchOption("skip-flush sf", noEffect("a snapshot always has all writes"))),
		verb("listsnapshots", "", "the node's snapshots", listSnapshots, switchOption("no-ttl nt", "only those that don't expire"),
			switchOption("ephemeral e", noEffect("there are no ephemeral snapshots"))),
		verb("clearsnapshot", "[KEYSPACE...]", "delete snapshots of the node", clearSnapshots, tag, &cli.BoolFlag{Name: "all", Usage: "all of them"},
			valueOption("older-than", "only those older than this `TIME`"), valueOption("older-than-timestamp", "only those taken before this `TIME` (RFC 3339)")),
	}
	all = slices.Concat(all, ringVerbs(verb), settingVerbs(verb))
	for _, v := range needless {
		all = append(all, needlessVerb(v[0], v[1]))
	}
	for _, cmd := range all {
		WithLogin(cmd)
	}
	return all
}

func needlessVerb(name, why string) *cli.Command {
	return &cli.Command{Name: name, Usage: "not needed here", SkipFlagParsing: true, Action: func(c *cli.Context) error {
		out := os.Stdout
		if slices.ContainsFunc(c.Args().Slice(), func(arg string) bool { return arg == "-F" || strings.HasPrefix(arg, "--format") }) {
			fmt.Println("{}") // in JSON and YAML alike
			out = os.Stderr
		}
		_, err := fmt.Fprintf(out, "%s does nothing in nodedb: %s.\n", name, why)
		return err
	}}
}

// needless verbs succeed, so that scripts go on.
var needless = [][2]string{
	{"cleanup", "a node deletes what it owns no more by itself"},
	{"garbagecollect", "deleted data is purged by itself; see nodedb tombstones"},
	{"upgradesstables", "files of earlier releases are read as they are"},
	{"disableautocompaction", "compactions always run"},
	{"enableautocompaction", "compactions always run"},
	{"setcompactionthroughput", "compactions have no throttle"},
	{"getcompactionthroughput", "compactions have no throttle"},
	{"tpstats", "there are no thread pools; /metrics counts requests and those that were shed"},
}

// addNodetoolVerbs makes nodetool's verbs commands of app, where it has none of their name. Only nodetool's help lists
// them.
func addNodetoolVerbs(app *cli.App, p Program) {
	for _, verb := range verbs(p) {
		if app.Command(verb.Name) == nil {
			verb.Hidden = true
			app.Commands = append(app.Commands, verb)
		}
	}
}

// NodetoolCommand is `nodedb nodetool`.
func NodetoolCommand(p Program) *cli.Command {
	all := verbs(p)
	const usage = "snapshot, flush, drain, info and more, as nodetool spells and prints them; also as nodedb VERB"
	return &cli.Command{Name: "nodetool", Usage: usage, SkipFlagParsing: true, HideHelp: true, Action: func(c *cli.Context) error {
		tool := &cli.App{
			Name: "nodedb nodetool", HelpName: "nodedb nodetool", Usage: usage, UsageText: "nodedb nodetool [-h HOST] [-u USER -pw PASSWORD] VERB [ARGUMENTS]",
			Description: "JMX's port, -p, is ignored.\n\nExample: nodedb nodetool -h 127.0.0.2 status", Commands: all, ExitErrHandler: c.App.ExitErrHandler,
			Action: func(c *cli.Context) error {
				if c.Args().Present() {
					return usageWithHelp(c, "%q is no verb", c.Args().First())
				}
				return cli.ShowAppHelp(c)
			},
		}
		return tool.Run(append([]string{tool.Name}, respell(all, c.Args().Slice())...))
	}}
}

// respell gives nodetool's arguments, whose options stand anywhere, as the verb, our flags, and the rest.
func respell(all []*cli.Command, args []string) []string {
	valued := valuedOptions(all, args)
	var flags, words []string
	for i := 0; i < len(args); i++ {
		switch name := strings.TrimLeft(args[i], "-"); {
		case args[i] == "--":
			words, i = append(words, args[i+1:]...), len(args)
		case strings.HasPrefix(args[i], "--port="):
		case name == args[i] || strings.Trim(name, "0123456789.") == "": // a negative number is no option
			words = append(words, args[i])
		case !slices.Contains(valued, name) || i+1 == len(args):
			flags = append(flags, args[i])
		case name == "p" || name == "port":
			i++
		default:
			if ours, ok := map[string]string{"h": "host", "pw": "password"}[name]; ok {
				name = ours
			}
			flags, i = append(flags, "--"+name+"="+args[i+1]), i+1
		}
	}
	if len(words) == 0 {
		return nil
	}
	return slices.Concat(words[:1], flags, []string{"--"}, words[1:])
}
