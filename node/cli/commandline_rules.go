package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
)

// repetition says what a flag means when it is given several times.
type repetition int

const (
	keepLast     repetition = iota // The last value is used, with a warning.
	joinValues                     // The values form one comma-separated list, without repeated items.
	appendValues                   // The values form one comma-separated list, in which the place of an item matters.
	keepAll                        // The command reads all values, from a slice flag or with occurrences.
	runForEach                     // The command runs once for each value.
)

// flagRule says how the values of a flag are read.
type flagRule struct {
	repeat  repetition
	anyText bool // A value may be empty, or look like a flag that the command doesn't have.
}

// flagRules has the rules that don't follow from a flag's type, by "COMMAND --FLAG", or by "--FLAG" for all commands.
// Commands are named without "nodetool". TestEveryFlagIsClassified lists the text flags that have the zero rule.
var flagRules = map[string]flagRule{
	"--password":               {anyText: true},
	"import --source-password": {anyText: true},
	"load --null":              {anyText: true},
	"unload --query":           {anyText: true},
	"shell -e":                 {repeat: keepAll, anyText: true},
	"shell --set":              {repeat: keepAll},
	"shell -f":                 {repeat: keepAll},

	"--interfaces":       {repeat: joinValues},
	"--only":             {repeat: joinValues},
	"--tls-node-names":   {repeat: joinValues},
	"changes --streams":  {repeat: joinValues},
	"load --columns":     {repeat: appendValues},
	"load --dates":       {repeat: appendValues},
	"load --key":         {repeat: joinValues},
	"snapshot --kt-list": {repeat: joinValues},
	"snapshot --table":   {repeat: joinValues},
	"toppartitions -a":   {repeat: joinValues},

	"access-key --revoke":   {repeat: runForEach},
	"check-bucket --bucket": {repeat: runForEach},
	"clearsnapshot --tag":   {repeat: runForEach},
	"failback --to":         {repeat: runForEach},
	"rebuild --keyspace":    {repeat: runForEach},
}

func ruleOf(command string, f cli.Flag) flagRule {
	name := f.Names()[0]
	if slice, ok := f.(cli.DocGenerationSliceFlag); ok && slice.IsSliceFlag() {
		return flagRule{repeat: keepAll}
	}
	if k, _ := config.Lookup(strings.ReplaceAll(name, "-", "_")); command == "start" && k.List {
		return flagRule{repeat: joinValues}
	}
	return cmp.Or(flagRules[command+" "+dashed(name)], flagRules[dashed(name)])
}

// emptyIsHarmful reports whether a flag's default would direct a change that can't be undone at something that the user
// hasn't named. Other empty values only get a warning, because scripts pass them to get the default.
func emptyIsHarmful(c *cli.Context, command, flag string) bool {
	switch command {
	case "restore":
		return c.Bool("merge") && slices.Contains([]string{"as", "to", "id", "database"}, flag)
	case "import":
		return slices.ContainsFunc([]string{"finish", "ignore-local-writes", "dual-writes", "correct"}, c.Bool) &&
			(flag == "only" || flag == "database")
	case "clearsnapshot":
		return flag == "older-than"
	case "decommission", "drain":
		return flag == "host"
	case "failback":
		return flag == "to" && len(occurrences(c, flag)) > 1
	}
	return false
}

// acceptShortHost are the commands that read -h HOST as psql, nodetool status and pg_isready do. The others name --host
// and stop, so that a user who inserts -h into "decommission HOST" to get the help never removes a node.
var acceptShortHost = []string{"shell", "status", "health"}

// mode is a way to run a command in which some of its flags have no effect. Flags that contradict each other are
// refused by the command itself.
type mode struct {
	command string
	name    string // It completes "--FLAG has no effect".
	applies func(*cli.Context) bool
	unused  string // The flags' names are separated by spaces.
}

const loginFlags = "ca-key username password tls-ca tls-cert tls-key tls-node-names"

var modes = []mode{
	modeWith("start", "ephemeral", "data"),
	{"shell", "in a database, whose language is SQL", func(c *cli.Context) bool {
		return databaseOf(c) != "" && c.String("language") != "sql"
	}, "language"},
	modeWithout("load", "create", "names"),
	{"load", "on line protocol, which uses --http-port", loadsLines, "port"},
	{"load", "except on line protocol; use --port", func(c *cli.Context) bool { return !loadsLines(c) }, "http-port"},
	modeWith("unload", "query", "parallel"),
	modeWith("import", "verify", "replication counters"),
	{"import", "with --verify", func(c *cli.Context) bool { return c.Bool("verify") && !c.Bool("correct") },
		"ignore-local-writes"},
	modeWith("import", "finish", "replication counters ignore-local-writes future-timestamps rate parallel"),
	modeWithout("import", "check", "http-port"),
	{"import", "on a directory", func(c *cli.Context) bool { return isFolder(c.Args().First()) },
		"source-user source-password source-tls source-ca source-cert source-key source-consistency " +
			"rate parallel ignore-local-writes"},
	modeWith("backup", "log-only", "trust-destination"),
	modeOffline("backup list"),
	modeOffline("backup verify"),
	modeOffline("backup mount"),
	modeWithout("changes", "to", "sink-username sink-secret-file sasl sink-tls-ca sink-tls-cert sink-tls-key max-record-size"),
	modeWith("undo", "list", "deletions yes"),
	{"status", "without a table", func(c *cli.Context) bool { return c.NArg() == 0 }, "database"},
	modeWith("doctor", "config", "host http-port "+loginFlags),
	modeWith("doctor", "bundle", "all"),
	modeWith("ring show", "svg", "all"),
	{"repair", "on repair status", func(c *cli.Context) bool { return c.Args().First() == "status" }, "database"},
	modeWith("scrub", "data", "http-port "+loginFlags),
	modeWithout("scrub", "data", "encryption-key-file encryption-key-command"),
	modeWith("bench", "list", "only seconds warmup ops rows in-flight connections rate keys driver protocol consistency "+
		"replication keyspace reuse-data pid json host "+loginFlags),
	modeWith("bench compare", "peer-binary", "peer-sync peer-warmup"),
}

func loadsLines(c *cli.Context) bool {
	files, _ := filesAndHost(c.Args().Slice())
	return isLineProtocol(c, files)
}

func isOn(c *cli.Context, flag string) bool { return c.Value(flag) != "" && c.Value(flag) != false }

func modeWith(command, flag, unused string) mode {
	return mode{command, "with " + dashed(flag), func(c *cli.Context) bool { return isOn(c, flag) }, unused}
}

func modeWithout(command, flag, unused string) mode {
	return mode{command, "without " + dashed(flag), func(c *cli.Context) bool { return !isOn(c, flag) }, unused}
}

func modeOffline(command string) mode {
	return mode{command, "on " + command + ", which connects to no node", func(*cli.Context) bool { return true }, loginFlags}
}
