package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/shell"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// singleValued are the text flags of which a command can use only one value. Those under "" are shared by many commands.
var singleValued = map[string]string{
	"": "host port ca-key username password-file tls-ca tls-cert tls-key database format config data output listen " +
		"key-file temp-dir throttle start-token end-token",
	"shell":  "k language",
	"load":   "table names header last-line short-rows quote decimal sheet keyspace precision delimiter encoding escape",
	"unload": "table tokens",
	"import": "snapshot future-timestamps replication source-user source-ca source-cert source-key source-consistency " +
		"hidden-ttl",
	"backup":     "snapshot unless-since id to",
	"restore":    "id to as from-cluster",
	"undrop":     "id as",
	"statements": "sort cancel",
	"changes": "to from encoding until name position-file sink-username sink-secret-file sasl sink-tls-ca sink-tls-cert " +
		"sink-tls-key max-record-size",
	"bench": "keys driver consistency keyspace addresses peer peer-binary binary sync peer-sync fill",
	"undo":  "from to", "ring": "svg", "scrub": "encryption-key-file encryption-key-command", "verify": "digest archive",
	"cert": "dir", "tablestats": "sort", "cfstats": "sort", "toppartitions": "s interval", "compact": "partition",
	"garbagecollect": "granularity jobs", "repair": "job-threads", "snapshot": "tag ttl", "rebuild": "tokens sources",
	"clearsnapshot": "older-than older-than-timestamp", "getguardrailsconfig": "category",
}

// everyCommand returns an empty command line for each command, subcommand and verb of nodetool.
func everyCommand() (lines []commandLine) {
	var add func(parent commandLine)
	add = func(parent commandLine) {
		for _, cmd := range parent.cmd.Subcommands {
			if !cmd.SkipFlagParsing {
				l := commandLine{nodetool: parent.nodetool, path: append(slices.Clip(parent.path), cmd.Name), cmd: cmd}
				lines = append(lines, l)
				add(l)
			}
		}
	}
	add(commandLine{cmd: asCommand(newApp(Commands(nil)))})
	add(commandLine{cmd: asCommand(newNodetool(ThisProcess())), nodetool: true})
	return lines
}

func TestEveryFlagIsClassified(t *testing.T) {
	exists := map[string]bool{}
	for _, l := range everyCommand() {
		single := strings.Fields(singleValued[""] + " " + singleValued[l.path[0]])
		for _, f := range l.cmd.Flags {
			name := f.Names()[0]
			exists[dashed(name)], exists[l.command()+" "+dashed(name)] = true, true
			_, isText := f.(*cli.StringFlag) // Other flags, and settings, are classified by their type.
			if isText && l.command() != "start" && ruleOf(l.command(), f) == (flagRule{}) && !slices.Contains(single, name) {
				t.Errorf("%s %s: add it to flagRules if its values add up, or else to singleValued", l.command(), dashed(name))
			}
		}
	}
	for key := range flagRules {
		if !exists[key] {
			t.Errorf("flagRules has %s, which does not exist", key)
		}
	}
	for _, m := range modes {
		for name := range strings.FieldsSeq(m.unused) {
			if !exists[m.command+" "+dashed(name)] {
				t.Errorf("modes has %s %s, which does not exist", m.command, dashed(name))
			}
		}
	}
}

func TestNoValueOfAnyFlagIsLost(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, empty := range everyCommand() {
		for _, f := range empty.cmd.Flags {
			for _, alias := range f.Names() {
				if !empty.nodetool || nodetoolSpellings[alias] == "" {
					checkFlag(t, empty, f, dashed(alias))
				}
			}
		}
	}
}

func checkFlag(t *testing.T, empty commandLine, f cli.Flag, alias string) {
	name, rule := dashed(f.Names()[0]), ruleOf(empty.command(), f)
	expect := func(want string, warns bool, words ...string) {
		l := empty
		err := l.read(append([]string{"x", "y", "z"}, words...))
		if got := strings.Join(l.normalForm(), " "); err != nil || got != want+" -- x y z" || warns != (l.warnings != nil) {
			t.Errorf("%s %q: got %s, warnings %q, error %v", l.command(), words, got, l.warnings, err)
		}
	}
	if _, isSwitch := f.(*cli.BoolFlag); isSwitch {
		expect(name+"=true "+name+"=false", true, name, alias, "false")
		return
	}
	if rule.repeat == joinValues || rule.repeat == appendValues {
		expect(name+"=a "+name+"=a,b", false, name, "a", alias, "b")
	} else {
		expect(name+"=a "+name+"=b", rule.repeat == keepLast, name, "a", alias, "b")
	}
	if rule.repeat != appendValues {
		expect(name+"=a "+name+"=a", false, name, "a", alias, "a")
	}
	expect(name+"=", !rule.anyText, alias, "")
	expect(name+"=-5m", false, alias, "-5m")
	expect(name+"="+name, false, alias+"="+name)
	for _, next := range empty.cmd.Flags[:min(20, len(empty.cmd.Flags))] {
		if l := empty; l.read([]string{alias, dashed(next.Names()[0])}) == nil {
			t.Errorf("%s %s reads the flag %s as its value", l.command(), alias, next.Names()[0])
		}
	}
}

func TestNoCommandIgnoresSurplusArguments(t *testing.T) {
	for _, l := range everyCommand() {
		if strings.Contains(l.cmd.ArgsUsage, "...") || strings.Contains(l.cmd.ArgsUsage, "…") || l.cmd.Subcommands != nil {
			continue
		}
		if l.arguments = strings.Fields("a b c d"); l.checkArguments() == nil {
			t.Errorf("%s ignores an argument", l.command())
		}
	}
}

func TestNoSubcommandIgnoresItsParentsFlags(t *testing.T) {
	for _, parent := range everyCommand() {
		for _, sub := range parent.cmd.Subcommands {
			for _, f := range parent.cmd.Flags {
				l := parent
				err := l.read(l.findCommand([]string{dashed(f.Names()[0]), "true", sub.Name}))
				if err != nil || l.cmd != sub || len(l.flags)+len(l.warnings) != 1 {
					t.Errorf("%s loses %s: %v", l.command(), f.Names()[0], err)
				}
			}
		}
	}
}

// TestCommandLines compares what a command gets from the library: the value of one flag, and the arguments.
func TestCommandLines(t *testing.T) {
	for _, c := range []struct{ line, flag, want, says string }{
		{"start --join a --join b,a", "join", "a,b []", ""},
		{"start --ignore-dead-nodes a --ignore-dead-nodes b", "ignore-dead-nodes", "a,b []", ""},
		{"start --data a --data b", "data", "b []", "--data is given more than once"},
		{"start --data --secure", "", "", "--data requires a value, but --secure follows"},
		{"start --data --secrue", "", "", "--data requires a value"},
		{"start --encryption-key-file=", "encryption-key-file", " []", "has an empty value"},
		{"start --secure False", "secure", "false []", ""},
		{"start --ephemeral --data d", "data", "d []", "--data has no effect with --ephemeral"},
		{"start --ephemeral=false --data d", "data", "d []", ""},
		{"load f --key a h --key b --create", "key", "a,b [f h]", ""},
		{"load f --dates a=dmy --dates mdy", "dates", "a=dmy,mdy [f]", ""},
		{"load f --http-port 1", "http-port", "1 [f]", "--http-port has no effect"},
		{"load f --format lp --port 1", "port", "1 [f]", "--port has no effect"},
		{"load --null -- -- -f", "null", "-- [-f]", ""},
		{"shell -p --secret", "password", "--secret []", ""},
		{"undo k.t -p --dry-run", "", "", "-p requires a value"},
		{"backup d --exclude-node a --exclude-node b", "exclude-node", "[a b] [d]", ""},
		{"backup --key-file list list d", "key-file", "list [d]", ""},
		{"backup --keep 1 list d", "json", "false [d]", "--keep has no effect on backup list"},
		{"backup d list", "json", "false [d list]", ""},
		{"changes --database d digest", "database", "d []", ""},
		{"restore d --merge --as=", "", "", "--as has an empty value; give"},
		{"--host h status", "host", "h []", ""},
		{"-h h status k.t", "host", "h [k.t]", ""},
		{"shell -h10.0.0.1 -e x", "", "", "use --host HOST"},
		{"shell -p -h x", "password", "-h [x]", ""},
		{"decommission -h h:1", "", "", "write --host HOST"},
		{"ring -h h:1 show", "", "", "write --host HOST"},
		{"start -h ::1", "", "", "takes no value"},
		{"-h localhost", "", "", "takes no value"},
		{"cert ca d", "", "", `unexpected argument "d"`},
		{"recover --host h --accept-data-loss false", "accept-data-loss", "false []", ""},
		{"setguardrailsconfig g --json false", "json", "true [g false]", "is read as an argument"},
		{"nodetool -u repair -pw --x -h h getendpoints k t -1", "password", "--x [k t -1]", ""},
		{"nodetool -p 7199 -h h status", "host", "h []", "there is no JMX port"},
		{"nodetool -h --json drain", "", "", "-h requires a value"},
		{"nodetool -h= drain", "", "", "--host has an empty value; give"},
		{"nodetool -h h flsh", "", "", "did you mean"},
		{"nodetool -h drain", "", "", "requires a command"},
	} {
		var got string
		said := capture(t, func() {
			if parsed, err := parse(t, strings.Fields("nodedb "+c.line)...); err != nil {
				fmt.Println(err)
			} else {
				got = fmt.Sprint(parsed.String(c.flag), " ", parsed.Args().Slice())
			}
		})
		if got != c.want || !strings.Contains(said, c.says) || c.says == "" && said != "" {
			t.Errorf("%s: got %q and %q, want %q and %q", c.line, got, said, c.want, c.says)
		}
	}
}

func TestShortHostWorksOrIsExplained(t *testing.T) {
	for _, l := range everyCommand() {
		if l.nodetool {
			continue
		}
		if err := l.read([]string{"-h", "a"}); err != nil {
			t.Fatal(err)
		}
		err := l.resolveShortHost()
		works := err == nil && slices.Equal(l.normalForm(), []string{"--host=a"})
		if works != slices.Contains(acceptShortHost, l.command()) || works == (err != nil) {
			t.Errorf("%s -h a: got %q and error %v", l.command(), l.normalForm(), err)
		}
	}
}

func TestShellKeepsTheOrderOfScripts(t *testing.T) {
	c, err := parse(t, "nodedb", "shell", "-f", "a,b", "--execute", "-- comment", "-e", "", "--file", "-", "-e", "--k=1\nx")
	if err != nil {
		t.Fatal(err)
	}
	want := []shell.Script{{File: "a,b"}, {Text: "-- comment"}, {File: "-"}, {Text: "--k=1\nx"}}
	if got := scriptsOf(c); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOverriddenPortIsReportedOnce(t *testing.T) {
	c, err := parse(t, "nodedb", "status", "--http-port", "1")
	if err != nil {
		t.Fatal(err)
	}
	said := capture(t, func() {
		for _, host := range []string{"h", "h:1", "::2", "h:2", "h:2"} {
			nodeAddress(c, host)
		}
	})
	if said != "nodedb: warning: --http-port has no effect on h:2, which has its own port\n" {
		t.Errorf("got %q", said)
	}
}

func TestDatabaseNamesKeepTheirCommas(t *testing.T) {
	for _, command := range []string{"backup", "backup verify", "backup mount", "restore"} {
		c, err := parse(t, strings.Fields("nodedb "+command+" dir --database a,b -d c")...)
		if err != nil {
			t.Fatal(err)
		}
		if got := databasesOf(c); !slices.Equal(got, []string{"a,b", "c"}) {
			t.Errorf("%s: got %q", command, got)
		}
	}
}
