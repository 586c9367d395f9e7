package cli

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/query/client/shell"
)

// ShellCommand is `nodedb shell`.
func ShellCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:      "shell",
		Usage:     "run CQL and SQL statements, interactively or from a script",
		ArgsUsage: "[HOST [PORT]]",
		Description: "On a terminal, without -e or -f, the shell is interactive: type HELP for statements and \\? for commands.\n\n" +
			"-e and -f can be repeated and mixed. They run in their order, in one session.\n\n" +
			"Example: nodedb shell 127.0.0.2 -e \"SELECT * FROM ks.t LIMIT 10\" --format json",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "e", Aliases: []string{"execute"}, Usage: "run `STATEMENTS` and exit"},
			&cli.StringFlag{Name: "f", Aliases: []string{"file"}, Usage: "run the statements in `FILE` and exit; - is standard input"},
			&cli.BoolFlag{Name: "continue-on-error", Usage: "go on after a failed statement; by default, a script ends there"},
			&cli.BoolFlag{Name: "stop-on-error", Hidden: true, Usage: noEffect("a script ends at its first error by default")},
			&cli.StringFlag{Name: "set", Aliases: []string{"v", "variable"},
				Usage: "set a variable, given as `NAME=VALUE`, which statements use as :'NAME'; can be repeated"},
			&cli.StringFlag{Name: "k", Aliases: []string{"keyspace"}, Usage: "use `KEYSPACE`"},
			&cli.StringFlag{Name: "format", Usage: "output `FORMAT`: " + strings.Join(shell.Formats, ", "), Value: "table"},
			&cli.BoolFlag{Name: "json", Usage: "the same as --format json"},
			&cli.StringFlag{
				Name: "language", Value: "auto",
				Usage: "`LANGUAGE` of statements: auto (CQL, and SQL for what CQL lacks) or sql (PostgreSQL's)",
			},
			&cli.DurationFlag{Name: "connect-timeout", Value: 5 * time.Second, Usage: "how long to wait for the connection"},
			&cli.DurationFlag{Name: "request-timeout", Value: 30 * time.Second, Usage: "how long to wait for each page of a result; if it is given, also for schema changes and writes"},
		},
		Action: runShell,
	}, 0, anyNode)
}

// scriptsOf returns those of -e and -f that are not empty, in their order.
func scriptsOf(c *cli.Context) (scripts []shell.Script) {
	for _, f := range occurrences(c, "e", "f") {
		switch {
		case f.value == "":
		case f.name() == "e":
			scripts = append(scripts, shell.Script{Text: f.value})
		default:
			scripts = append(scripts, shell.Script{File: f.value})
		}
	}
	return scripts
}

func runShell(c *cli.Context) error {
	if c.Bool("stop-on-error") && c.Bool("continue-on-error") {
		return usage("--stop-on-error and --continue-on-error exclude each other")
	}
	o := shell.Options{
		Port: os.Getenv("CQLSH_PORT"), Keyspace: c.String("k"), Scripts: scriptsOf(c), Format: c.String("format"),
		User: me.User, Password: me.Password, TLS: me.TLS, ConnectTimeout: c.Duration("connect-timeout"), RequestTimeout: c.Duration("request-timeout"),
		AwaitsLongWork: !c.IsSet("request-timeout"),
		Stdin:          os.Stdin, Stdout: stdout, Stderr: stderr, StdinTerminal: terminal(os.Stdin), StdoutTerminal: terminal(stdout),
		StderrTerminal: terminal(stderr), NoColor: os.Getenv("NO_COLOR") != "", Version: version(), Language: c.String("language"),
		Database: databaseOf(c), ContinueOnError: c.Bool("continue-on-error"), Variables: map[string]string{},
	}
	for _, f := range occurrences(c, "set") {
		name, value, ok := strings.Cut(f.value, "=")
		if !ok {
			return usageWithHelp(c, "--set requires NAME=VALUE")
		}
		o.Variables[name] = value
	}
	if c.Bool("json") {
		if c.IsSet("format") && o.Format != "json" {
			return usage("--json and --format %s exclude each other", o.Format)
		}
		o.Format = "json"
	}
	if o.Port == "" {
		o.Port = me.Port
	}
	if host := cmp.Or(os.Getenv("CQLSH_HOST"), me.Host); host != "" {
		o.Hosts = []string{host}
	}
	if hosts := hostArguments(c); len(hosts) > 0 {
		o.Hosts = hosts[:1]
	}
	if c.NArg() > 1 {
		o.Port = c.Args().Get(1)
		if _, own, _ := config.SplitAddress(c.Args().First()); own != 0 && strconv.Itoa(own) != o.Port {
			printWarning("PORT has no effect on " + c.Args().First() + ", which has its own port")
		}
	}
	if len(o.Hosts) == 0 {
		local := localNode()
		o.TLS = me.TLS
		o.Hosts, o.Port = []string{local.LocalHost()}, cmp.Or(o.Port, strconv.Itoa(local.NativeTransportPort))
	}
	if _, err := strconv.ParseUint(o.Port, 10, 16); o.Port != "" && err != nil {
		return usage("invalid port %q: use a number from 1 to 65535", o.Port)
	}
	if c.IsSet("e") && len(o.Scripts) == 0 {
		return nil
	}
	if len(o.Scripts) > 0 || !o.StdinTerminal {
		defer warnOfEscapes(o.Format)
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM) // Ctrl-C is the shell's own
	defer cancel()
	if code := shell.Run(ctx, o); code != 0 {
		return cli.Exit("", code)
	}
	return nil
}
