package cli

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
)

// numericSetting is a setting as nodetool's getVERB and setVERB have it: a number in a unit of their own.
type numericSetting struct {
	verb, setting string
	unit          string
	bytes         float64 // of one unit; 0: it is no size
	says          string  // what get prints
}

const (
	milliseconds = "MILLISECONDS"
	megabits     = "MEGABITS"
)

var numericSettings = []numericSetting{
	{"traceprobability", "trace_probability", "PROBABILITY", 0, "Current trace probability: %s"},
	{"maxhintwindow", "max_hint_window", milliseconds, 0, "Current max hint window: %s ms"},
	{"hintedhandoffthrottlekb", "hinted_handoff_throttle", "KIB", 1 << 10, "Hinted handoff throttle: %s KB/s"},
	{"batchlogreplaythrottle", "batchlog_replay_throttle", "KIB", 1 << 10, "Batchlog replay throttle: %s KB/s"},
	{"streamthroughput", "stream_throughput_outbound", megabits, 1e6 / 8, "Current stream throughput: %s Mb/s"},
}

func settingVerbs(verb verbMaker) []*cli.Command {
	all := []*cli.Command{
		verb("gettimeout", "read|range|write", "show a request timeout", ofTimeout(numericSetting.get)),
		verb("settimeout", "read|range|write "+milliseconds, "change a request timeout", ofTimeout(numericSetting.set)),
		verb("getlogginglevels", "", "show log_level", getLogLevel),
		verb("setlogginglevel", "[root LEVEL]", "change log_level; without arguments, take that change back", setLogLevel),
		verb("getguardrailsconfig", "[NAME]", "show guardrails", getGuardrails,
			valueOption("category c", "only `KIND`: thresholds, flags, values or others"), switchOption("expand", noEffect("names are always whole"))),
		verb("setguardrailsconfig", "NAME VALUE", "change a guardrail; NAME is the name of its setting", setGuardrail),
	}
	for _, k := range numericSettings {
		var get, set []cli.Flag
		if k.unit == megabits {
			get = []cli.Flag{switchOption("mib m", "in MiB/s"), switchOption("precise-mbit d", "with all digits"),
				switchOption("entire-sstable-throughput e", "in MiB/s: all streams share one limit")}
			set = []cli.Flag{switchOption("mib m", "the value is in MiB/s"),
				refusedSwitch("entire-sstable-throughput e", "all streams share one limit; set it with -m")}
		}
		all = append(all, verb("get"+k.verb, "", "show "+k.setting, k.get, get...), verb("set"+k.verb, k.unit, "change "+k.setting, k.set, set...))
	}
	return all
}

func (k numericSetting) get(c *cli.Context, n remote.Node) error {
	s, err := getSetting(c, n, k.setting)
	if err != nil {
		return err
	}
	number, digits := s.Value, 3
	if c.Bool("precise-mbit") {
		digits = 6
	}
	if c.Bool("mib") || c.Bool("entire-sstable-throughput") {
		k.bytes, k.says = 1<<20, "Current stream throughput: %s MiB/s"
	}
	if d, err := time.ParseDuration(s.Value); err == nil && k.unit == milliseconds {
		number = fmt.Sprint(d.Milliseconds())
	} else if size, err := config.ParseSize(s.Value); err == nil && k.bytes > 0 {
		number = humanize.FtoaWithDigits(float64(size)/k.bytes, digits)
	}
	return printResult(c, s, func() { stdout.Printf(k.says+"\n", number) })
}

func (k numericSetting) set(c *cli.Context, n remote.Node) error {
	if c.Bool("mib") {
		k.bytes = 1 << 20
	}
	value := c.Args().Get(max(0, c.NArg()-1))
	number, err := strconv.ParseFloat(value, 64)
	switch {
	case err != nil || number < 0:
		return usageWithHelp(c, "%s requires %s", c.Command.Name, c.Command.ArgsUsage)
	case number == 0 && k.unit == "KIB": // no bound to nodetool, but the default to these settings
		value = "1024GiB"
	case k.unit == milliseconds:
		value += "ms"
	case k.bytes > 0:
		value = fmt.Sprintf("%.0f", number*k.bytes)
	}
	return setQuietly(c, n, k.setting, value)
}

func setQuietly(c *cli.Context, n remote.Node, name, value string) error {
	s, err := changeSetting[api.Setting](c, n, nodeSettings, name, &value)
	if err != nil {
		return err
	}
	return printResult(c, s, func() {})
}

func ofTimeout(do func(numericSetting, *cli.Context, remote.Node) error) func(*cli.Context, remote.Node) error {
	return func(c *cli.Context, n remote.Node) error {
		kind := c.Args().First()
		if !slices.Contains([]string{"read", "range", "write"}, kind) {
			return usageWithHelp(c, "expected read, range or write, got %q", kind)
		}
		return do(numericSetting{setting: kind + "_request_timeout", unit: milliseconds, says: "Current timeout for type " + kind + ": %s ms"}, c, n)
	}
}

func getLogLevel(c *cli.Context, n remote.Node) error {
	s, err := getSetting(c, n, "log_level")
	if err != nil {
		return err
	}
	return printResult(c, s, func() {
		stdout.Printf("\n%-50s%10s\n%-50s%10s\n", "Logger Name", "Log Level", "ROOT", strings.ToUpper(s.Value))
	})
}

func setLogLevel(c *cli.Context, n remote.Node) error {
	if !slices.Contains([]string{"", "root", "org.apache.cassandra"}, strings.ToLower(c.Args().First())) {
		return usageWithHelp(c, "the log has a single level; pass root LEVEL")
	}
	level := strings.ToLower(c.Args().Get(1))
	switch level {
	case "trace", "all":
		level = "debug"
	case "":
		s, err := changeSetting[api.Setting](c, n, nodeSettings, "log_level", nil)
		if err != nil {
			return err
		}
		return printResult(c, s, func() {})
	}
	return setQuietly(c, n, "log_level", level)
}

func getGuardrails(c *cli.Context, n remote.Node) error {
	all, err := remote.Get[api.Settings](c.Context, n, "/v1/settings")
	if err != nil {
		return err
	}
	named := slices.DeleteFunc(all.Settings, func(s api.Setting) bool {
		return !config.Key{Name: s.Name}.Guardrail() || c.NArg() > 0 && s.Name != c.Args().First()
	})
	if len(named) == 0 {
		return usageWithHelp(c, "%q is not a guardrail; leave out the name to list all guardrails", c.Args().First())
	}
	if category := c.String("category"); category != "" {
		if !slices.Contains([]string{"thresholds", "flags", "values", "others"}, category) {
			return usageWithHelp(c, "--category accepts thresholds, flags, values or others, got %q", category)
		}
		named = slices.DeleteFunc(named, func(s api.Setting) bool { return guardrailCategory(s) != category })
	}
	return printResult(c, named, func() {
		for _, s := range named {
			stdout.Printf("%-48s %s\n", s.Name, shown(s.Value))
		}
	})
}

func guardrailCategory(s api.Setting) string {
	switch s.Name[strings.LastIndex(s.Name, "_")+1:] {
	case "threshold":
		return "thresholds"
	case "warned", "disallowed", "ignored":
		if s.Value != "true" && s.Value != "false" {
			return "values"
		}
		return "flags"
	case "enabled":
		return "flags"
	}
	return "others"
}

func setGuardrail(c *cli.Context, n remote.Node) error {
	if k := (config.Key{Name: c.Args().First()}); c.NArg() != 2 || !k.Guardrail() {
		return usageWithHelp(c, "setguardrailsconfig requires a NAME that getguardrailsconfig lists, and a VALUE")
	}
	return setQuietly(c, n, c.Args().First(), c.Args().Get(1))
}
