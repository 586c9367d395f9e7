package cli

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/vnodes/base/textfile"
)

// Each option of Cassandra's nodetool either works, has nothing to do here, or is refused. Names are written as
// "NAME ALIAS...".

func switchOption(names, usage string) *cli.BoolFlag {
	list := strings.Fields(names)
	return &cli.BoolFlag{Name: list[0], Aliases: list[1:], Usage: usage}
}

func valueOption(names, usage string) *cli.StringFlag {
	list := strings.Fields(names)
	return &cli.StringFlag{Name: list[0], Aliases: list[1:], Usage: usage}
}

// noEffect is the usage of an option that is accepted and has nothing to do.
func noEffect(why string) string { return "no effect: " + why }

func refusedSwitch(names, why string) cli.Flag {
	f := switchOption(names, "not supported: "+why)
	f.Action = func(*cli.Context, bool) error { return notSupported(f.Name, why) }
	return f
}

func refusedValue(names, why string) cli.Flag {
	f := valueOption(names, "not supported: "+why)
	f.Action = func(*cli.Context, string) error { return notSupported(f.Name, why) }
	return f
}

func notSupported(option, why string) error { return usage("--%s is not supported: %s", option, why) }

// commonOptions are those of every verb, beside the host and the login.
func commonOptions() []cli.Flag {
	file := valueOption("password-file pwf", "read the password from `FILE`, which has lines of USER PASSWORD")
	file.Action = readPasswordFile
	return []cli.Flag{switchOption("print-port pp", "show addresses with the storage port"), file}
}

func readPasswordFile(c *cli.Context, file string) error {
	text, err := textfile.Read(file)
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) == 2 && words[0] == c.String("username") {
			warnUnused(c, "with --password-file", "password")
			return c.Set("password", words[1])
		}
	}
	return fmt.Errorf("%s has no line for the user %q: name a user with -u", file, c.String("username"))
}

func resolveOption() cli.Flag {
	return switchOption("resolve-ip r", "show host names instead of addresses")
}

func humanOption() cli.Flag { return switchOption("human-readable H", "sizes with units") }

func tokenOptions(why string) []cli.Flag {
	return []cli.Flag{refusedValue("start-token st", why), refusedValue("end-token et", why)}
}

func compactOptions() []cli.Flag {
	const whole = "whole tables are compacted; leave the option out"
	return append(tokenOptions(whole), refusedValue("partition", whole), refusedSwitch("user-defined", whole),
		switchOption("split-output s", noEffect("the output is always split")))
}

func repairOptions() []cli.Flag {
	own := noEffect("a repair schedules its own work")
	return append(tokenOptions("one run repairs all ranges; leave the option out, and run it once"),
		switchOption("full", noEffect("each repair is full")),
		switchOption("partitioner-range pr", noEffect("one run repairs all ranges")),
		switchOption("preview prv", "only report what differs"),
		switchOption("validate vd", "only report what differs"),
		switchOption("force", "succeed although replicas are down"),
		switchOption("paxos-only", "repair nothing: lightweight transactions need no repair of their own"),
		switchOption("in-local-dc local", "accepted if the cluster has one datacenter"),
		&cli.StringSliceFlag{Name: "in-dc", Aliases: []string{"dc"}, Usage: "accepted if all datacenters are named"},
		&cli.StringSliceFlag{Name: "in-hosts", Aliases: []string{"hosts"}, Usage: "accepted if all nodes are named"},
		refusedSwitch("pull pl", "a repair writes to all replicas that differ; leave the option out"),
		refusedSwitch("trace tr", "repairs are not traced; the command prints its progress"),
		switchOption("dc-parallel dcpar", own), switchOption("sequential seq", own),
		switchOption("optimise-streams os", own), valueOption("job-threads j", own),
		switchOption("skip-paxos", noEffect("there is no such step")),
		switchOption("ignore-unreplicated-keyspaces iuk", noEffect("such keyspaces are no error")))
}

// parsePeriod reads a duration of Go, or a number of days as Cassandra writes it: 3d.
func parsePeriod(c *cli.Context, option string) (time.Duration, error) {
	text := c.String(option)
	if text == "" {
		return 0, nil
	}
	if number, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseUint(number, 10, 16); err == nil {
			return time.Duration(days) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, usageWithHelp(c, "--%s requires a time such as 30m, 12h or 3d, got %q", option, text)
	}
	return d, nil
}

// nodetoolSpellings are the names that mean another flag after "nodedb nodetool" than they do elsewhere.
var nodetoolSpellings = map[string]string{"h": "host", "p": "port", "pw": "password"}

func jmxPortOption() cli.Flag {
	return &cli.StringFlag{Name: "port", Hidden: true, Usage: noEffect("there is no JMX port; --http-port selects a port")}
}

// nodetoolGlobalOptions are the options that are known before the verb is.
func nodetoolGlobalOptions() []cli.Flag {
	return WithLogin(&cli.Command{Flags: append(commonOptions(), hostFlag(anyNode), httpPort, jmxPortOption())}).Flags
}
