package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"text/tabwriter"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/bench"
	"github.com/nodedb/nodedb/query/wire"
)

// BenchCommand is `nodedb bench`; files hold the flights.
func BenchCommand(files fs.FS) *cli.Command {
	return &cli.Command{
		Name:      "bench",
		Usage:     "benchmark a nodedb or Cassandra cluster",
		ArgsUsage: "[HOST[:PORT] …]",
		Description: `Runs workloads against a cluster, and reports throughput, latency and CPU time. Each run drops and
recreates its tables, in a keyspace of its own. Values are derived from their row's key, so every
read is verified.

The exit status is 1 if an operation failed or a read returned a wrong value.

Examples:
  nodedb bench --list
  nodedb bench 127.0.0.1 --only insert,read,a --seconds 10
  nodedb bench 127.0.0.1 127.0.0.2 127.0.0.3 --only insert --rate 20000`,
		Flags:  workloadFlags(),
		Action: func(c *cli.Context) error { return runBench(c, files) },
		Subcommands: []*cli.Command{
			benchCompareCommand(files), benchWideCommand(), benchLimitsCommand(files), benchGrowthCommand(), benchVolumeCommand(),
			benchSoakCommand(), benchNullCommand(),
		},
	}
}

// workloadFlags are those that say what load is put on.
func workloadFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "only", Usage: "comma-separated `WORKLOADS` to run", Value: "insert,read"},
		&cli.BoolFlag{Name: "list", Usage: "list the workloads and exit"},
		&cli.Float64Flag{Name: "seconds",
			Usage: "measure each workload for this many `SECONDS`", Value: bench.DefaultSeconds.Seconds()},
		&cli.Float64Flag{Name: "warmup",
			Usage: "run each workload for this many `SECONDS` before measuring it", Value: 2},
		&cli.Int64Flag{Name: "ops", Usage: "stop after `N` operations, even if time is left"},
		&cli.Int64Flag{Name: "rows", Usage: "write `N` rows before the workload (default: depends on the workload)"},
		&cli.IntSliceFlag{
			Name:  "in-flight",
			Usage: "run `N` operations concurrently, over all connections; a list such as 1,8,64 measures each", Value: cli.NewIntSlice(bench.DefaultInFlight),
		},
		&cli.IntFlag{Name: "connections", Usage: "open `N` connections, spread over the hosts (default: one per host; gocql: two)"},
		&cli.Float64Flag{Name: "rate",
			Usage: "send `N` operations per second, and measure latency from each one's scheduled start (default: as " +
				"fast as possible)"},
		&cli.StringFlag{Name: "keys",
			Usage: "key `DISTRIBUTION`: " + strings.Join(bench.Distributions(), ", ") + " (default: depends on the workload)"},
		&cli.StringFlag{Name: "driver",
			Usage: "`NAME` of the client: " + strings.Join(bench.Drivers(), ", "), Value: bench.DefaultDriver},
		&cli.IntFlag{Name: "protocol", Usage: "`VERSION` of the CQL protocol, 3 to 5 (default: 4; gocql: 5)"},
		&cli.StringFlag{Name: "consistency", Usage: "consistency `LEVEL` of reads and writes", Value: "QUORUM"},
		&cli.IntFlag{Name: "replication", Usage: "replication `FACTOR` (default: 3, or the number of hosts if that is lower)"},
		&cli.StringFlag{Name: "keyspace",
			Usage: "`NAME` of the keyspace; tables in it that are named after a workload are dropped", Value: bench.DefaultKeyspace},
		&cli.BoolFlag{Name: "reuse-data",
			Usage: "reuse the rows of an earlier run with the same --rows"},
		&cli.IntSliceFlag{Name: "pid",
			Usage: "`PID` of a server process whose CPU time is measured (default: the local processes that listen " +
				"on the hosts)"},
		jsonFlag(),
		&cli.BoolFlag{Name: "quiet", Usage: "do not show progress"},
	}
}

// benchOptions reads the flags.
func benchOptions(c *cli.Context, files fs.FS) (bench.Options, error) {
	for _, name := range []string{"seconds", "ops", "rows", "connections", "rate", "replication"} {
		if n := fmt.Sprint(c.Value(name)); c.IsSet(name) && (n == "0" || strings.HasPrefix(n, "-")) {
			return bench.Options{}, usage("--%s: expected a number greater than 0, got %s", name, n)
		}
	}
	level, err := consistency.ParseLevel(c.String("consistency"))
	if err != nil {
		return bench.Options{}, usage("--consistency: %v", err)
	}
	if level == consistency.Any {
		return bench.Options{}, usage("--consistency: ANY is not valid for reads; use ONE or higher")
	}
	o := bench.Options{
		Hosts: splitHosts(hostArguments(c)...), Workloads: strings.Split(c.String("only"), ","), Driver: c.String("driver"),
		Version: wire.Version(c.Int("protocol")), Conns: c.Int("connections"), InFlight: c.IntSlice("in-flight"),
		Rate: c.Float64("rate"), Seconds: bench.Seconds(c.Float64("seconds")), Ops: c.Int64("ops"),
		Warm: bench.Seconds(c.Float64("warmup")), Rows: c.Int64("rows"), Keys: c.String("keys"), Replication: c.Int("replication"), Consistency: level,
		Keyspace: c.String("keyspace"), Keep: c.Bool("reuse-data"), Pids: c.IntSlice("pid"), Files: files,
	}
	if len(o.Pids) == 0 {
		o.Pids = nil
	}
	if !c.Bool("quiet") {
		o.Progress, o.Terminal = stderr, isatty.IsTerminal(stderr.Fd())
	}
	return o, nil
}

// runBench is the command without a subcommand.
func runBench(c *cli.Context, files fs.FS) error {
	if c.Bool("list") {
		if c.Args().Present() {
			printWarning("HOST has no effect with --list")
		}
		return listWorkloads(c.App.Writer)
	}
	o, err := benchOptions(c, files)
	if err != nil {
		return err
	}
	ctx, cancel := benchInterruptible()
	defer cancel()
	r, err := bench.Run(ctx, o)
	if errors.Is(err, bench.ErrOptions) {
		return usage("%v", err)
	}
	if r != nil && len(r.Results) > 0 {
		if c.Bool("json") {
			err = errors.Join(writeJSON(c.App.Writer, r), err)
		} else {
			err = errors.Join(r.Print(c.App.Writer), err)
		}
	}
	return err
}

// benchInterruptible ends with SIGINT or SIGTERM.
func benchInterruptible() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}

// listWorkloads shows the workloads.
func listWorkloads(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, l := range bench.Workloads {
		keys := ""
		if l.Keys != "" {
			keys = fmt.Sprintf("%d rows, %s keys", l.Rows, l.Keys)
		}
		_, _ = fmt.Fprintf(w, "%s\t%s\t%s\n", l.Name, l.About, keys) // Flush reports the error
	}
	return w.Flush()
}
