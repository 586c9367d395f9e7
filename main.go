// Command nodedb is a peer-to-peer, wide-column database: one binary, the same on every host.
package main

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/node/care"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/demo"
	"github.com/nodedb/nodedb/node/doctor"
	"github.com/nodedb/nodedb/node/ops"
	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/shell"
	"github.com/nodedb/nodedb/query/client/unload"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// flights is the demo's data set: all flights that left New York City in 2013 (CC0).
//
//go:embed testdata/nycflights13
var flights embed.FS

// flightFiles are the files of flights alone.
func flightFiles() fs.FS {
	files, err := fs.Sub(flights, "testdata/nycflights13")
	if err != nil {
		panic(err) // only for an invalid name
	}
	return files
}

// Exit statuses (the shell and load document their own).
const (
	exitFailed = 1
	exitUsage  = 64
)

func main() {
	app := newApp()
	ops.Add(app, remote.Program{Me: &me, Interruptible: interruptible})
	err := app.Run(flagsFirst(app, os.Args))
	var exit cli.ExitCoder
	switch {
	case err == nil:
	case errors.As(err, &exit):
		if exit.Error() != "" {
			fmt.Fprintln(os.Stderr, "nodedb:", exit.Error())
		}
		os.Exit(exit.ExitCode())
	default:
		fmt.Fprintln(os.Stderr, "nodedb:", err)
		os.Exit(exitFailed)
	}
}

func newApp() *cli.App {
	return &cli.App{
		Name:            "nodedb",
		Usage:           "a peer-to-peer, wide-column database: one binary, no master",
		Version:         version(),
		HideHelpCommand: true,
		ExitErrHandler:  func(*cli.Context, error) {}, // main prints and exits
		OnUsageError:    usageError,
		Description: "Try it:          nodedb demo\n" +
			"One node:        nodedb start --data d1\n" +
			"Another:         nodedb start --listen 127.0.0.2 --data d2 --join 127.0.0.1\n" +
			"Ask any of them: nodedb shell 127.0.0.2 -e \"SELECT cluster_name FROM system.local\"",
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return usage("%q is not a command; see nodedb --help", c.Args().First())
			}
			return cli.ShowAppHelp(c)
		},
		Commands: append([]*cli.Command{startCommand(), demoCommand(), certs.Command()}, credentials.Commands(func(who credentials.Me) { me = who }, append([]*cli.Command{statusCommand(), removeCommand(), decommissionCommand(), recoverCommand(), ringCommand(), repairCommand(),
			shellCommand(), load.Command(interruptible), unload.Command(interruptible), migrate.Command(interruptible), bench.Command(flightFiles())}, care.Commands(openNode)...)...)...),
	}
}

// me is who the command's person is to the nodes.
var me credentials.Me

func usage(format string, args ...any) error {
	return cli.Exit(fmt.Sprintf(format, args...), exitUsage)
}

func usageError(_ *cli.Context, err error, _ bool) error {
	return usage("%v; see nodedb --help", err)
}

// version names the commit and its date, or says that the binary was built without them.
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	var revision, date, dirty string
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case "vcs.time":
			date = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				dirty = " (modified)"
			}
		}
	}
	if revision == "" && strings.HasPrefix(info.Main.Version, "v") { // by go install: a tag, or the date and the commit
		return info.Main.Version + ", " + runtime.Version()
	}
	if revision == "" {
		return "devel"
	}
	return fmt.Sprintf("%s of %s%s, %s", revision, date, dirty, runtime.Version())
}

// flagsFirst moves flags before positional arguments, where urfave/cli looks for them: `shell HOST -e x` is as good as `shell -e x HOST`.
func flagsFirst(app *cli.App, args []string) []string {
	at := slices.IndexFunc(args[min(1, len(args)):], func(a string) bool { return !strings.HasPrefix(a, "-") }) + 1
	if at == 0 {
		return args
	}
	cmd := app.Command(args[at])
	if cmd == nil || cmd.SkipFlagParsing {
		return args
	}
	for at+1 < len(args) { // bench compare
		i := slices.IndexFunc(cmd.Subcommands, func(sub *cli.Command) bool { return sub.HasName(args[at+1]) })
		if i < 0 {
			break
		}
		cmd, at = cmd.Subcommands[i], at+1
	}
	var flags, rest []string
	for i := at + 1; i < len(args); i++ {
		a := args[i]
		switch {
		case a == "--":
			rest = append(rest, args[i+1:]...)
			i = len(args)
		case len(a) < 2 || a[0] != '-':
			rest = append(rest, a)
		default:
			flags = append(flags, a)
			if takesValue(cmd, a) && i+1 < len(args) {
				i++
				flags = append(flags, args[i])
			}
		}
	}
	out := append(slices.Clone(args[:at+1]), flags...)
	if len(rest) > 0 {
		out = append(append(out, "--"), rest...)
	}
	return out
}

func takesValue(cmd *cli.Command, arg string) bool {
	name := strings.TrimLeft(arg, "-")
	if strings.Contains(name, "=") {
		return false
	}
	for _, f := range cmd.Flags {
		if slices.Contains(f.Names(), name) {
			_, isBool := f.(*cli.BoolFlag)
			return !isBool
		}
	}
	return false
}

// interruptible ends with SIGINT, SIGTERM, or SIGHUP: a terminal that is closed. nohup's word stands.
func interruptible() (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(context.Background(), signals...)
}

func startCommand() *cli.Command {
	flags := []cli.Flag{&cli.StringFlag{Name: "config", Usage: "YAML `FILE` with the same settings", EnvVars: []string{"NODEDB_CONFIG"}}}
	for _, k := range config.Keys() {
		usage := fmt.Sprintf("%s (default: %s; %s)", k.Help, k.Default, k.Variable())
		if k.Default == "" {
			usage = fmt.Sprintf("%s (%s)", k.Help, k.Variable())
		}
		flags = append(flags, &cli.StringFlag{Name: k.Flag(), Usage: usage})
	}
	flags = append(flags, &cli.BoolFlag{Name: "secure", Usage: "turn on logins, permissions and TLS; without --tls-cert the keys are made in DATA/tls"})
	return &cli.Command{
		Name:  "start",
		Usage: "run a node",
		Description: "Without --join it founds a cluster of one. With --join it joins the cluster it finds there, or founds one together with\n" +
			"a majority of the list. A node that has data knows its cluster and ignores --join.\n\n" +
			"Example: nodedb start --listen 127.0.0.2 --data d2 --join 127.0.0.1",
		Flags:        flags,
		OnUsageError: usageError,
		Action:       start,
	}
}

func start(c *cli.Context) error {
	if c.Args().Present() {
		return usage("start takes no arguments, got %q; see nodedb start --help", c.Args().First())
	}
	storage.HugePages()
	given := map[string]string{}
	for _, k := range config.Keys() {
		if c.IsSet(k.Flag()) {
			given[k.Name] = c.String(k.Flag())
		}
	}
	read := config.Load
	if c.Bool("secure") {
		read = node.SecureConfig
	}
	cfg, err := read(c.String("config"), os.Environ(), given)
	if err != nil {
		return usage("%v", err)
	}
	logger, level := newLogger(cfg)
	for _, name := range config.Unknown(os.Environ()) {
		logger.Warn("this variable is no setting; see nodedb start --help", "variable", name)
	}
	signal.Ignore(syscall.SIGPIPE) // who read the log has gone: no reason to end
	ctx, cancel := interruptible()
	defer cancel()
	failed := make(chan error, 1)
	begun := time.Now()
	node.BoundGarbage()
	resting := node.RestAfterLoad(ctx)
	defer func() { cancel(); <-resting }()
	n, err := node.Start(ctx, node.Options{
		Config: cfg, Logger: logger, LogLevel: level, Release: version(), Backup: backup.Scheduled,
		Progress:      func(line string) { logger.Info(line) },
		Fatal:         func(err error) { failed <- err },
		Administrator: func(name, password string) { showAdministrator(cfg, name, password) },
	})
	if err != nil {
		if ctx.Err() != nil {
			return cli.Exit("stopped before the node was up", exitFailed)
		}
		return err
	}
	logger.Info("node is up", "listen", cfg.Listen, "cql", cfg.NativeTransportPort, "http", cfg.HTTPPort, "commitlog_sync", cfg.CommitlogSync, "after", time.Since(begun).Round(time.Millisecond))
	select {
	case err := <-failed:
		if errors.Is(err, node.ErrLeft) || errors.Is(err, node.ErrDrained) {
			cancel()
			logger.Info(err.Error())
			return n.Close(context.Background())
		}
		return fmt.Errorf("the node stopped itself: %w", err)
	case <-ctx.Done():
	}
	cancel() // a second signal ends the process at once
	logger.Info("draining")
	return n.Close(context.Background())
}

// showAdministrator tells who started the node, and no log, how to log in.
func showAdministrator(c *config.Config, name, password string) {
	to := c.Listen
	if c.ClientEncryption != "none" && c.TLSCA != "" {
		to += " --tls-ca " + strconv.Quote(c.TLSCA)
	}
	fmt.Printf("\nThe first administrator is %s, the password %s\nIt is shown this once. To change it: nodedb shell %s -u %s -e \"ALTER ROLE %s WITH PASSWORD = '…'\"\n\n", name, password, to, name, name)
}

func newLogger(cfg *config.Config) (*slog.Logger, *slog.LevelVar) {
	level := new(slog.LevelVar)
	_ = level.UnmarshalText([]byte(cfg.LogLevel)) // validated
	o := &slog.HandlerOptions{Level: level}
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, o)), level
	}
	return slog.New(slog.NewTextHandler(os.Stderr, o)), level
}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:         "status",
		Usage:        "show the ring: who is up, load, schema epoch, pending hints; or what a table takes on each node",
		ArgsUsage:    "[KEYSPACE.TABLE] [HOST]",
		Description:  "Example: nodedb status 127.0.0.2 --json",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "json", Usage: "for machines"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: care.Status(openNode, show("/v1/ring", func(_ *cli.Context, s *node.Status) { node.PrintStatus(os.Stdout, s) })),
	}
}

// statusTimeout is how long a command waits for the node asked: a little longer than a removal takes at most, which waits for others.
const statusTimeout = 25 * time.Second

// show is a command that prints what one node answers.
func show[T any](path string, write func(*cli.Context, *T)) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() > 1 {
			return usage("%s takes one HOST, got %q as well", c.Command.Name, c.Args().Get(1))
		}
		var s T
		if err := callNode(c, http.MethodGet, c.Args().First(), path, &s); err != nil {
			return err
		}
		if c.Bool("json") {
			return printJSON(s)
		}
		write(c, &s)
		return nil
	}
}

// callNode asks a node's HTTP API; host "" is 127.0.0.1.
func callNode(c *cli.Context, method, host, path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	body, err := openNode(ctx, c, method, host, path)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("the answer of %s: %w", nodeAddress(c, host), err)
	}
	return nil
}

func nodeAddress(c *cli.Context, host string) string {
	if host == "" {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, strconv.Itoa(c.Int("http-port")))
}

// maxProblem bounds what is read of an error, in bytes.
const maxProblem = 64 << 10

// openNode asks a node's HTTP API and gives the body of a good answer.
func openNode(ctx context.Context, c *cli.Context, method, host, path string) (io.ReadCloser, error) {
	addr := nodeAddress(c, host)
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, nil)
	if err != nil {
		return nil, usage("%v", err)
	}
	resp, err := me.Do(req)
	if err != nil {
		return nil, fmt.Errorf("no node answers at %s: %w", addr, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	var problem struct{ Detail string }
	if json.Unmarshal(text, &problem) == nil && problem.Detail != "" {
		return nil, fmt.Errorf("%s: %s", addr, problem.Detail)
	}
	if len(text) > 0 && resp.StatusCode == http.StatusBadRequest { // a port that wants TLS
		return nil, fmt.Errorf("%s: %s", addr, strings.TrimSpace(string(text)))
	}
	return nil, fmt.Errorf("%s answered %s: is it a nodedb node?", addr, resp.Status)
}

var httpPort = &cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the nodes", EnvVars: []string{"NODEDB_HTTP_PORT"}}

func removeCommand() *cli.Command {
	return &cli.Command{
		Name:      "remove",
		Usage:     "give up a node that is gone for good",
		ArgsUsage: "ADDRESS|HOST_ID [HOST]",
		Description: "Others take over the ranges of a node that died, and copy them from its other replicas; what it alone had is lost. One that died while it\n" +
			"joined makes place in the line. Its host id is never admitted again. To put a new machine in its place, start that with\n" +
			"--replace ADDRESS instead: then only one node copies.\n\nExample: nodedb remove 127.0.0.3 127.0.0.1",
		OnUsageError: usageError,
		Flags:        []cli.Flag{httpPort},
		Action: func(c *cli.Context) error {
			if c.NArg() < 1 || c.NArg() > 2 {
				return usage("remove takes an ADDRESS or HOST_ID, as status shows it, and a HOST to ask")
			}
			return changeRing(c, http.MethodDelete, c.Args().Get(1), c.Args().First(), "")
		},
	}
}

func recoverCommand() *cli.Command {
	return &cli.Command{
		Name:      "recover",
		Usage:     "go on without nodes that are gone for good, when they were most of the voters",
		ArgsUsage: "HOST",
		Description: "Without a majority of its voters a cluster reads and writes, and refuses changes of schema and ring. This ends that: it shows which nodes\n" +
			"don't answer and what goes with them, and asks. Run it on one side only: two groups of nodes that can't see each other, both recovered, are\n" +
			"two clusters. If any of the lost nodes can still be started, start it instead.\n\nExample: nodedb recover 127.0.0.1",
		OnUsageError: usageError,
		Flags:        []cli.Flag{httpPort, &cli.BoolFlag{Name: "yes", Usage: "don't ask"}, &cli.BoolFlag{Name: "json", Usage: "for machines"}},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return usage("recover takes a HOST that is up")
			}
			var plan node.Recovery
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/recovery", &plan); err != nil {
				return err
			}
			if !c.Bool("yes") {
				node.PrintRecovery(os.Stderr, &plan)
				if !confirmed(os.Stdin, os.Stderr) {
					return cli.Exit("nothing was changed; --yes goes on without asking", exitFailed)
				}
			}
			if err := callNode(c, http.MethodPost, c.Args().First(), fmt.Sprintf("/v1/recovery/run?lost=%d", len(plan.Lost)), &plan); err != nil {
				return err
			}
			if c.Bool("json") {
				return printJSON(plan)
			}
			node.PrintRecovery(os.Stdout, &plan)
			return nil
		},
	}
}

func ringCommand() *cli.Command {
	command := func(name, use, method, path string) *cli.Command {
		return &cli.Command{
			Name: name, Usage: use, ArgsUsage: "[HOST]", OnUsageError: usageError,
			Flags: []cli.Flag{httpPort, &cli.BoolFlag{Name: "json", Usage: "for machines"}},
			Action: func(c *cli.Context) error {
				var p node.RingPlan
				if err := callNode(c, method, c.Args().First(), path, &p); err != nil {
					return err
				}
				if c.Bool("json") {
					return printJSON(p)
				}
				node.PrintPlan(os.Stdout, &p)
				return nil
			},
		}
	}
	return &cli.Command{
		Name:  "ring",
		Usage: "who owns what, and what moves between nodes: show, plan, apply, cancel",
		Description: "Nodes take their share of the data as they join. Those that are started with --rebalance manual wait: plan shows what would move and how even\n" +
			"the ring is before and after, apply has them join.\n\nExample: nodedb ring plan 127.0.0.1",
		OnUsageError: usageError,
		Subcommands: []*cli.Command{
			ringShowCommand(),
			command("plan", "show who owns how much, what moves, and what would if the nodes that wait joined", http.MethodGet, "/v1/ring-plan"),
			command("apply", "have the nodes that wait join", http.MethodPost, "/v1/ring-plan/apply"),
			command("cancel", "have nodes that join wait again, and those that leave stay", http.MethodPost, "/v1/ring-plan/cancel"),
		},
	}
}

func ringShowCommand() *cli.Command {
	return &cli.Command{
		Name: "show", Usage: "show where the nodes stand, who owns how much and what moves; --svg draws it", ArgsUsage: "[HOST]", OnUsageError: usageError,
		Description: "Example: nodedb ring show 127.0.0.1 --svg ring.svg",
		Flags:       []cli.Flag{httpPort, &cli.BoolFlag{Name: "json", Usage: "for machines"}, &cli.StringFlag{Name: "svg", Usage: "write a picture to `FILE`; - is standard output"}},
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return usage("ring show takes one HOST, got %q as well", c.Args().Get(1))
			}
			if c.IsSet("svg") && (c.String("svg") == "" || c.Bool("json")) {
				return usage("--svg takes a FILE, and goes without --json")
			}
			var p node.RingPlan
			if err := callNode(c, http.MethodGet, c.Args().First(), "/v1/ring-plan", &p); err != nil {
				return err
			}
			switch {
			case c.Bool("json"):
				return printJSON(p)
			case c.String("svg") == "-":
				return node.DrawRing(os.Stdout, &p)
			case c.IsSet("svg"):
				var picture bytes.Buffer
				if err := node.DrawRing(&picture, &p); err != nil {
					return err
				}
				return os.WriteFile(c.String("svg"), picture.Bytes(), 0o644)
			}
			node.PrintRing(os.Stdout, &p)
			return nil
		},
	}
}

// confirmed asks a person on a terminal.
func confirmed(in, out *os.File) bool {
	if !terminal(in) {
		return false
	}
	_, _ = fmt.Fprint(out, "Go on? Type yes: ")
	var answer string
	_, _ = fmt.Fscanln(in, &answer)
	return answer == "yes"
}

func decommissionCommand() *cli.Command {
	return &cli.Command{
		Name:      "decommission",
		Usage:     "have a node hand its data over and leave the cluster",
		ArgsUsage: "HOST",
		Description: "The other nodes take over its ranges while it goes on serving; then it ends by itself, and its data directory can be deleted. The command\n" +
			"follows that; if it is stopped, the node leaves all the same. Any number of nodes can leave at once.\n\nExample: nodedb decommission 127.0.0.3",
		OnUsageError: usageError,
		Flags:        []cli.Flag{httpPort, &cli.BoolFlag{Name: "cancel", Usage: "call it off: the node stays"}},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return usage("decommission takes the HOST that leaves")
			}
			query := "/decommission"
			if c.Bool("cancel") {
				query += "?cancel=true"
			}
			return changeRing(c, http.MethodPost, c.Args().First(), c.Args().First(), query)
		},
	}
}

// changeRing has something done with a member, and follows it until that is a member no more. What was called off ends at once.
func changeRing(c *cli.Context, method, host, member, rest string) error {
	var s node.Status
	if err := callNode(c, method, host, "/v1/ring/"+url.PathEscape(member)+rest, &s); err != nil {
		return err
	}
	ctx, cancel := interruptible()
	defer cancel()
	stalls := node.StallReporter{Out: os.Stderr, Terminal: terminal(os.Stderr)}
	if err := node.FollowMove(ctx, &s, member, os.Stderr, terminal(os.Stderr), func(host string, s *node.Status) error {
		if err := callNode(c, http.MethodGet, host, "/v1/ring", s); err != nil {
			return err
		}
		stalls.Observe(s, func(d *doctor.Diagnosis) error { return callNode(c, http.MethodGet, host, "/v1/doctor", d) })
		return nil
	}); err != nil {
		return err
	}
	node.PrintStatus(os.Stdout, &s)
	return nil
}

// exitDiffers is the status of a check that found a difference.
const exitDiffers = 3

func repairCommand() *cli.Command {
	return &cli.Command{
		Name:      "repair",
		Usage:     "show when replicas last agreed, or compare them now",
		ArgsUsage: "status [HOST] | KEYSPACE.TABLE --now|--verify [HOST]",
		Description: "Nodes compare and repair their replicas by themselves, once in anti_entropy_target: nothing has to be run. status shows when all\n" +
			"replicas of each table last agreed; --now compares a table at once and repairs what differs; --verify only says what does, and\n" +
			"exits with 3 if anything does. Name a materialized view or an index, and each node also checks its entries against its rows.\n\nExample: nodedb repair nyc.flights --verify 127.0.0.2",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "now", Usage: "compare all replicas of the table and repair them"},
			&cli.BoolFlag{Name: "verify", Usage: "compare all replicas of the table, change nothing"},
			&cli.BoolFlag{Name: "ranges", Usage: "status: a line for each range"},
			&cli.BoolFlag{Name: "json", Usage: "for machines"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: repair,
	}
}

func repair(c *cli.Context) error {
	what, host := c.Args().Get(0), c.Args().Get(1)
	if c.NArg() < 1 || c.NArg() > 2 {
		return usage("repair takes status or KEYSPACE.TABLE, and a HOST to ask; see nodedb repair --help")
	}
	if what == "status" {
		if c.Bool("now") || c.Bool("verify") {
			return usage("repair status takes neither --now nor --verify")
		}
		return repairStatus(c, host)
	}
	keyspace, name, ok := strings.Cut(what, ".")
	switch {
	case !ok || keyspace == "" || name == "":
		return usage("repair: want KEYSPACE.TABLE, got %q", what)
	case c.Bool("now") == c.Bool("verify"):
		return usage("repair %s: say --now to repair it, or --verify to look only", what)
	case c.Bool("ranges"):
		return usage("--ranges belongs to repair status")
	}
	return repairTable(c, host, "/v1/repair/"+url.PathEscape(keyspace)+"/"+url.PathEscape(name))
}

func repairStatus(c *cli.Context, host string) error {
	var s node.RepairStatus
	if err := callNode(c, http.MethodGet, host, "/v1/repair", &s); err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(s)
	}
	node.PrintRepairStatus(os.Stdout, &s, c.Bool("ranges"))
	return nil
}

func printJSON(v any) error {
	enc := json.NewEncoder(os.Stdout)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// repairTable follows a repair or a verification to its end. The exit status is 3 where replicas differ, 1 where not all could be compared.
func repairTable(c *cli.Context, host, path string) error {
	ctx, cancel := interruptible()
	defer cancel()
	verify := c.Bool("verify")
	if verify {
		path += "?verify=true"
	}
	body, err := openNode(ctx, c, http.MethodPost, host, path)
	if err != nil {
		return err
	}
	defer body.Close()
	p, err := node.FollowRepair(body, os.Stderr, terminal(os.Stderr))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(p)
	} else {
		node.PrintRepair(os.Stdout, p, verify)
	}
	for _, problem := range p.Problems {
		fmt.Fprintln(os.Stderr, "nodedb: not compared:", problem)
	}
	switch {
	case err != nil:
		return err
	case verify && p.Differs():
		return cli.Exit("", exitDiffers)
	case len(p.Problems) > 0:
		return cli.Exit("not all replicas were compared", exitFailed)
	}
	return nil
}

func demoCommand() *cli.Command {
	return &cli.Command{
		Name:  "demo",
		Usage: "three nodes, a year of real flights, and a shell on them",
		Description: "Starts real nodes on 127.0.0.1, .2 and .3, loads every flight that left New York City in 2013, and opens a shell in which\n" +
			"\\kill 2, \\start 2, \\add and \\status act on the nodes. With --batch it plays the whole story by itself (load, same\n" +
			"answers everywhere, kill -9 under load, hints, a node down for longer than hints reach and repaired by anti-entropy,\n" +
			"kill -9 of all) and exits 0 only if every step held.\n\n" +
			"Example: nodedb demo --batch",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "batch", Usage: "play the story without a person"},
			&cli.IntFlag{Name: "nodes", Value: 3, Usage: "how many nodes"},
			&cli.StringFlag{Name: "data", Usage: "keep the nodes' data in `DIR` (default: a temporary folder, removed at the end)"},
		},
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return usage("demo takes no arguments, got %q", c.Args().First())
			}
			if err := demo.CheckOptions(c.Int("nodes"), c.Bool("batch")); err != nil {
				return usage("%v", err)
			}
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			ctx, cancel := interruptible()
			defer cancel()
			return demo.Run(ctx, demo.Options{
				Binary: binary, Files: flightFiles(), Nodes: c.Int("nodes"), Dir: c.String("data"), Batch: c.Bool("batch"),
				Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
			})
		},
	}
}

func shellCommand() *cli.Command {
	return &cli.Command{
		Name:      "shell",
		Usage:     "ask any node, in CQL",
		ArgsUsage: "[HOST [PORT]]",
		Description: "Without -e or -f, and on a terminal, it is interactive: HELP lists what it knows.\n\n" +
			"Example: nodedb shell 127.0.0.2 -e \"SELECT * FROM ks.t LIMIT 10\" --format json",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "e", Aliases: []string{"execute"}, Usage: "run `STATEMENTS` and leave"},
			&cli.StringFlag{Name: "f", Aliases: []string{"file"}, Usage: "run the statements of `FILE` and leave; - is standard input"},
			&cli.StringFlag{Name: "k", Aliases: []string{"keyspace"}, Usage: "use `KEYSPACE`"},
			&cli.StringFlag{Name: "format", Usage: strings.Join(shell.Formats, "|"), Value: "table"},
			&cli.DurationFlag{Name: "connect-timeout", Value: 5 * time.Second, Usage: "how long to wait for the connection"},
			&cli.DurationFlag{Name: "request-timeout", Value: 30 * time.Second, Usage: "how long to wait for a page of an answer"},
		},
		Action: runShell,
	}
}

func runShell(c *cli.Context) error {
	if c.NArg() > 2 {
		return usage("shell takes HOST and PORT, got %q as well", c.Args().Get(2))
	}
	o := shell.Options{
		Port: os.Getenv("CQLSH_PORT"), Keyspace: c.String("k"), Execute: c.String("e"), File: c.String("f"), Format: c.String("format"),
		User: me.User, Password: me.Password, TLS: me.TLS, ConnectTimeout: c.Duration("connect-timeout"), RequestTimeout: c.Duration("request-timeout"),
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, StdinTerminal: terminal(os.Stdin), StdoutTerminal: terminal(os.Stdout),
		StderrTerminal: terminal(os.Stderr), NoColor: os.Getenv("NO_COLOR") != "", Version: version(),
	}
	if o.Port == "" {
		o.Port = me.Port
	}
	if host := cmp.Or(os.Getenv("CQLSH_HOST"), me.Host); host != "" {
		o.Hosts = []string{host}
	}
	if c.NArg() > 0 {
		o.Hosts = []string{c.Args().Get(0)}
	}
	if c.NArg() > 1 {
		o.Port = c.Args().Get(1)
	}
	if _, err := strconv.ParseUint(o.Port, 10, 16); o.Port != "" && err != nil {
		return usage("shell: want a port from 1 to 65535, got %q", o.Port)
	}
	if c.IsSet("e") && o.Execute == "" {
		return nil
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM) // Ctrl-C is the shell's own
	defer cancel()
	if code := shell.Run(ctx, o); code != 0 {
		return cli.Exit("", code)
	}
	return nil
}

// terminal reports whether a file is one that a person sits at.
func terminal(f *os.File) bool { return isatty.IsTerminal(f.Fd()) }
