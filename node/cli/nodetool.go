package cli

import (
	"fmt"
	"io"
	"net"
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
		return p.nodeCommand(&cli.Command{
			Name: name, ArgsUsage: args, Usage: usage, Description: verbExample(name), Flags: append(flags, commonOptions()...),
		}, func(c *cli.Context, n remote.Node) error {
			if i := slices.IndexFunc(c.Args().Slice(), isAddress); i >= 0 && strings.HasPrefix(args, "[KEYSPACE") {
				return usageWithHelp(c, "%q is not a keyspace or a table; select a node with --host", c.Args().Get(i))
			}
			if args == keyspaceAndTables && c.NArg() > 1 && strings.Contains(c.Args().First(), ".") {
				return usageWithHelp(c, "unexpected argument %q after a table; select a node with --host", c.Args().Get(1))
			}
			return action(c, n)
		})
	}
	tag := &cli.StringFlag{Name: "tag", Aliases: []string{"t"}, Usage: "the snapshot's `NAME`"}
	all := []*cli.Command{
		verb("status", "[KEYSPACE]", "show the state, load and ownership of each node", ofInfo(printStatus), resolveOption()),
		verb("ring", "[KEYSPACE]", "list all tokens and their nodes", ofInfo(printRing), resolveOption()),
		verb("info", "", "show the node's ID, load, uptime and memory", ofInfo(printInfo), switchOption("tokens T", "list the node's tokens"),
			switchOption("out-of-range-ops O", noEffect("a node serves no token outside its ranges"))),
		verb("describecluster", "", "show the cluster's name and schema versions", ofInfo(printCluster)),
		verb("gossipinfo", "", "show the gossip state of each node", ofInfo(printGossip), resolveOption()),
		verb("netstats", "", "show the ranges being streamed", ofInfo(printStreams), switchOption("human-readable H", noEffect("no sizes are shown"))),
		verb("compactionstats", "", "show running compactions and their backlog", ofInfo(printCompactions),
			humanOption(), switchOption("vtable V", noEffect("single compactions are not listed"))),
		verb("version", "", "show the Cassandra version that is reported to drivers", ofInfo(printVersion), switchOption("verbose v", "also show the nodedb release")),
		verb("statusbinary", "", "show whether the node serves CQL", ofInfo(printRunning)),
		verb("statusgossip", "", "show whether gossip is running", ofInfo(printRunning)),
		verb("statushandoff", "", "show whether hinted handoff is running", handoffStatus),
		verb("proxyhistograms", "", "show coordinator latency percentiles", ofInfo(printProxyHistograms)),
		verb("tablestats", "[KEYSPACE[.TABLE]...]", "show table statistics of the node", tableStats, tableStatsOptions()...),
		verb("cfstats", "[KEYSPACE[.TABLE]...]", "the older name of tablestats", tableStats, tableStatsOptions()...),
		verb("cfhistograms", "[KEYSPACE TABLE]", "the older name of tablehistograms", tableHistograms),
		verb("tablehistograms", "[KEYSPACE TABLE]", "show percentiles of a table's latencies and partition sizes", tableHistograms),
		verb("refresh", "KEYSPACE TABLE [DIR]", "load Cassandra SSTables from a local DIR (default: DATA/upload/KEYSPACE/TABLE)", refresh),
		verb("getendpoints", "KEYSPACE TABLE KEY", "show the replicas of a partition", endpoints),
		verb("toppartitions", "[KEYSPACE TABLE MILLISECONDS]", "show the most used partitions, out of the cluster's top 100", topPartitions, &cli.UintFlag{Name: "k", Value: 10, Usage: "show `N` partitions"},
			valueOption("a", "the `SAMPLERS` to use: READS, WRITES or both"), valueOption("s", noEffect("the sampler has one size")),
			refusedValue("interval i", "there are no scheduled jobs; run the command from cron"),
			switchOption("list l", "list the scheduled jobs: none"), switchOption("stop t", "stop the scheduled jobs: none")),
		verb("flush", keyspaceAndTables, "flush the memtable, which all tables share, to SSTables", post("/v1/flush")),
		verb("compact", keyspaceAndTables, "free the space of deleted data, and compact SSTables", post("/v1/compact"), compactOptions()...),
		verb("garbagecollect", keyspaceAndTables, "the same as compact", post("/v1/compact"),
			valueOption("granularity g", noEffect("deleted cells are always removed")),
			valueOption("jobs j", noEffect("tables are compacted one by one"))),
		verb("drain", "", "finish running requests and stop the node", post("/v1/drain")),
		verb("repair", keyspaceAndTables, "repair all replicas of tables now", nodetoolRepair, repairOptions()...),
		verb("snapshot", "[KEYSPACE[.TABLE]...]", "take a snapshot of the node's data, as hard links", takeSnapshot, tag,
			valueOption("table cf column-family", "only this `TABLE` of the keyspace"), valueOption("ttl", "delete it after this `TIME`"),
			valueOption("kt-list kt kc kc.list", "only these `TABLES`: KEYSPACE.TABLE, with commas between them"),
			switchOption("skip-flush sf", noEffect("a snapshot always has all writes"))),
		verb("listsnapshots", "", "list the node's snapshots", listSnapshots, switchOption("no-ttl nt", "only those that don't expire"),
			switchOption("ephemeral e", noEffect("there are no ephemeral snapshots"))),
		verb("clearsnapshot", "[KEYSPACE...]", "delete snapshots of the node", clearSnapshots, tag, &cli.BoolFlag{Name: "all", Usage: "delete all snapshots"},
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

// NodetoolVerbs returns the commands that follow `nodedb nodetool`.
func NodetoolVerbs() []*cli.Command { return verbs(ThisProcess()) }

// isAddress reports whether an argument is an IP address, with or without a port.
func isAddress(argument string) bool {
	if host, _, err := net.SplitHostPort(argument); err == nil {
		argument = host
	}
	return net.ParseIP(argument) != nil
}

func needlessVerb(name, why string) *cli.Command {
	return &cli.Command{Name: name, Usage: "does nothing: " + why, SkipFlagParsing: true, Description: verbExample(name), Action: func(c *cli.Context) error {
		var out io.Writer = stdout
		if slices.ContainsFunc(c.Args().Slice(), func(arg string) bool { return arg == "-F" || strings.HasPrefix(arg, "--format") }) {
			stdout.Println("{}") // in JSON and YAML alike
			out = stderr
		}
		_, err := fmt.Fprintf(out, "%s does nothing in nodedb: %s.\n", name, why)
		return err
	}}
}

// needless verbs succeed, so that scripts go on.
var needless = [][2]string{
	{"cleanup", "nodes automatically delete data that they no longer own"},
	{"upgradesstables", "files of earlier releases need no conversion"},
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

// exampleArguments are the arguments in the examples of those verbs that require some.
var exampleArguments = map[string]string{
	"clearsnapshot": "-t monday", "snapshot": "-t monday shop", "describering": "shop", "removenode": "status",
	"getendpoints": "shop orders 42", "refresh": "shop orders /backup/orders", "gettimeout": "read", "settimeout": "read 8000",
	"setlogginglevel": "root DEBUG", "setguardrailsconfig": "tables_warn_threshold 150", "settraceprobability": "0.001",
	"setmaxhintwindow": "3600000", "sethintedhandoffthrottlekb": "1024", "setbatchlogreplaythrottle": "1024",
	"setstreamthroughput": "200",
}

func verbExample(name string) string {
	return strings.TrimSpace("Example: nodedb nodetool -h 127.0.0.2 " + name + " " + exampleArguments[name])
}

const (
	nodetoolName  = "nodetool"
	nodetoolUsage = "run Cassandra's nodetool commands, such as snapshot, flush, drain and info"
)

func newNodetool(p Program) *cli.App {
	tool := &cli.App{
		Name: "nodedb nodetool", HelpName: "nodedb nodetool",
		Usage:     nodetoolUsage,
		UsageText: "nodedb nodetool [-h HOST] [-u USER -pw PASSWORD] COMMAND [ARGUMENTS]",
		Description: `The commands accept nodetool's options and print its output, so existing scripts keep working. The
JMX port, -p, is ignored. You can leave out "nodetool" if nodedb has no command of the same name.

Examples:
  nodedb nodetool -h 127.0.0.2 status
  nodedb flush --host 127.0.0.2`,
		Commands: verbs(p),
		Writer:   stdout, ErrWriter: stderr,
		Action: chooseCommand,
	}
	for _, verb := range tool.Commands {
		verb.Flags = append(verb.Flags, jmxPortOption())
	}
	explainMistakes(tool.Commands)
	return tool
}

// NodetoolCommand is `nodedb nodetool`.
func NodetoolCommand(p Program) *cli.Command {
	return &cli.Command{Name: nodetoolName, Usage: nodetoolUsage, SkipFlagParsing: true, HideHelp: true, Action: func(c *cli.Context) error {
		tool := newNodetool(p)
		tool.ExitErrHandler = c.App.ExitErrHandler
		return (&commandLine{nodetool: true}).run(tool, c.Args().Slice())
	}}
}
