package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/bench"
)

// addressFlag is where nodes are started.
func addressFlag() cli.Flag {
	return &cli.StringFlag{Name: "addresses",
		Usage: "`PREFIX` of the nodes' IPv4 addresses: the first three numbers", Value: "127.0.0"}
}

// Defaults of compare.
const (
	defaultOwnWarm  = 10  // seconds of each workload: a compiled program has a heap and pools to fill, no code to make
	defaultPeerWarm = 180 // seconds of each workload: what a JVM needs
	eachWarm        = 8   // seconds right before a workload is measured, on both: its table is new, and no cache has its rows
)

func benchCompareCommand(files fs.FS) *cli.Command {
	// What compare says itself: where it runs, and what is warmed.
	own := []string{"warmup", "pid", "reuse-data", "list"}
	flags := slices.DeleteFunc(workloadFlags(), func(f cli.Flag) bool { return slices.Contains(own, f.Names()[0]) })
	return &cli.Command{
		Name:  "compare",
		Usage: "run the same workloads on nodedb and another database or build, and compare them",
		Description: `Starts one system at a time, in the order nodedb, peer, peer, nodedb, and prints a table of ratios.
A full run takes up to 50 minutes, mostly to warm up the peer. The exit status is 1 if anything
failed; partial results are still printed.

--peer names a script that accepts the commands "start N", "wipe", "pids", "copy" and "disk", and
reads --peer-sync and --addresses from the variables SYNC and ADDRESSES. The repository has one for
Cassandra, node/bench/peer/cassandra, which requires Java 17, Maven and Python 3. The workload "load"
uses each system's own loader. If all workloads use the flights data set, disk usage is compared too.

--peer-binary compares with another build of nodedb instead. --sync and --nodedb-warmup then apply
to both. The script node/bench/peer/commits builds two commits and compares them this way.

After a start, each workload runs with 64 concurrent operations until its CPU time per operation has
not fallen by 5% for four windows of 10 s. --peer-warmup and --nodedb-warmup limit that time; a
limit below 50 s is always used in full. Each workload is then measured on a new table, once the
system is idle (below 8% of a core for --settle seconds, waiting at most 90 s) and after --warmup
seconds of load to fill the caches.

Examples:
  nodedb bench compare --peer node/bench/peer/cassandra --only insert,read,a,b --seconds 4
  nodedb bench compare --peer node/bench/peer/cassandra --nodes 3 --seconds 20 --half-rate
  nodedb bench compare --peer-binary ./nodedb-old --passes 4`,
		Flags: append(flags, addressFlag(),
			&cli.StringFlag{Name: "peer", Usage: "`COMMAND` that starts and stops the other database"},
			&cli.StringFlag{Name: "peer-binary", Usage: "compare with the build of nodedb in `FILE`, instead of a --peer"},
			&cli.StringFlag{Name: "binary", Usage: "measure the build of nodedb in `FILE` (default: this one)"},
			&cli.IntFlag{Name: "passes", Usage: "measure each system `N` times, in alternating order", Value: bench.DefaultPasses},
			&cli.Float64Flag{Name: "warmup",
				Usage: "run each workload for this many `SECONDS` just before measuring it", Value: eachWarm},
			&cli.Float64Flag{Name: "settle",
				Usage: "before each workload, wait until the system has been idle for this many `SECONDS`",
				Value: bench.DefaultSettle.Seconds()},
			&cli.IntFlag{Name: "nodes", Usage: "start `N` nodes of each system", Value: 1},
			&cli.StringFlag{Name: "sync", Usage: "commit log sync `MODE` of nodedb: batch or periodic", Value: "batch"},
			&cli.StringFlag{Name: "peer-sync", Usage: "commit log sync `MODE` of the peer: batch or periodic", Value: "periodic"},
			&cli.Float64Flag{Name: "peer-warmup",
				Usage: "warm up the peer for at most this many `SECONDS` per workload; 0 skips the warm-up", Value: defaultPeerWarm},
			&cli.BoolFlag{Name: "half-rate",
				Usage: "also run each workload at half of the peer's throughput, to compare latencies at equal load"},
			&cli.Float64Flag{Name: "nodedb-warmup",
				Usage: "warm up nodedb for at most this many `SECONDS` per workload", Value: defaultOwnWarm},
		),
		Action: func(c *cli.Context) error { return runCompare(c, files) },
	}
}

func runCompare(c *cli.Context, files fs.FS) error {
	if (c.String("peer") == "") == (c.String("peer-binary") == "") {
		return usageWithHelp(c, "compare requires --peer COMMAND or --peer-binary FILE, but not both")
	}
	if c.Int("passes") < 1 {
		return usage("--passes: expected a number greater than 0, got %d", c.Int("passes"))
	}
	for _, name := range []string{"sync", "peer-sync"} {
		if s := c.String(name); s != "batch" && s != "periodic" {
			return usage("--%s: expected batch or periodic, got %q", name, s)
		}
	}
	load, err := benchOptions(c, files)
	if err != nil {
		return err
	}
	load.Settle = bench.Seconds(c.Float64("settle"))
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, cancel := benchInterruptible()
	defer cancel()
	result, err := bench.Compare(ctx, bench.CompareOptions{
		Binary: cmp.Or(c.String("binary"), binary), PeerBinary: c.String("peer-binary"), Passes: c.Int("passes"),
		Load: load, Peer: c.String("peer"), Prefix: c.String("addresses"), Nodes: c.Int("nodes"), Sync: c.String("sync"),
		PeerSync: c.String("peer-sync"), Warm: bench.Seconds(c.Float64("nodedb-warmup")), PeerWarm: bench.Seconds(c.Float64("peer-warmup")), Half: c.Bool("half-rate"),
	})
	switch {
	case errors.Is(err, bench.ErrOptions):
		return usage("%v", err)
	case result == nil:
		return err
	case c.Bool("json"):
		return errors.Join(writeJSON(c.App.Writer, result), err)
	default:
		return errors.Join(result.Print(c.App.Writer), err)
	}
}

func benchLimitsCommand(files fs.FS) *cli.Command {
	return &cli.Command{
		Name:  "limits",
		Usage: "compare nodedb with the limits of this machine",
		Description: `Measures the storage engine (Pebble) alone, the loopback network, and a CQL server that does no
work, and shows nodedb next to each.

Examples:
  nodedb bench limits --seconds 5`,
		Flags: []cli.Flag{
			addressFlag(), dataFlag(), jsonFlag(), quietFlag(),
			&cli.Float64Flag{Name: "seconds", Usage: "run each measurement for this many `SECONDS`", Value: 3},
			&cli.IntFlag{Name: "in-flight", Usage: "run `N` CQL operations concurrently", Value: bench.DefaultInFlight},
		},
		Action: func(c *cli.Context) error { return runLimits(c, files) },
	}
}

func runLimits(c *cli.Context, files fs.FS) error {

	o := bench.LimitOptions{Files: files, Prefix: c.String("addresses"), Dir: c.String("data"), Seconds: bench.Seconds(c.Float64("seconds")), InFlight: c.Int("in-flight")}
	return ownNodes(c, func(ctx context.Context, binary string, progress io.Writer) (any, func(io.Writer) error, error) {
		o.Binary, o.Progress = binary, progress
		limits, err := bench.Limits(ctx, o)
		if len(limits) == 0 {
			return nil, nil, err
		}
		return limits, func(out io.Writer) error { return bench.PrintLimits(out, limits) }, err
	})
}

func benchGrowthCommand() *cli.Command {
	return &cli.Command{
		Name:  "growth",
		Usage: "measure how the cost of a request changes as the cluster or the data grows",
		Description: `Starts nodes for each size and runs the same load on them. A ratio of 1 means that the cost does not
grow. A full run takes half an hour and 5 GB of disk; --only and --max-size shorten it.

Examples:
  nodedb bench growth --only tables,vnodes --seconds 5`,
		Flags: []cli.Flag{
			addressFlag(), dataFlag(), jsonFlag(), quietFlag(),
			&cli.StringFlag{Name: "only",
				Usage: "comma-separated `DIMENSIONS` to grow: " + strings.Join(bench.DimensionNames(), ", ") + " (default: all)"},
			&cli.Int64Flag{Name: "max-size", Usage: "skip sizes above `N`"},
			&cli.Float64Flag{Name: "seconds", Usage: "run each measurement for this many `SECONDS`", Value: 5},
			&cli.IntFlag{Name: "in-flight",
				Usage: "run `N` operations concurrently on the smallest cluster, and more on larger ones", Value: bench.DefaultInFlight},
		},
		Action: func(c *cli.Context) error {
			o := bench.GrowthOptions{
				Prefix: c.String("addresses"), Dir: c.String("data"), Most: c.Int64("max-size"), Seconds: bench.Seconds(c.Float64("seconds")), InFlight: c.Int("in-flight"),
			}
			if c.IsSet("only") {
				o.Only = strings.Split(c.String("only"), ",")
			}
			return ownNodes(c, func(ctx context.Context, binary string, progress io.Writer) (any, func(io.Writer) error, error) {
				o.Binary, o.Progress = binary, progress
				list, err := bench.MeasureGrowth(ctx, o)
				if err != nil && len(list) == 0 {
					return nil, nil, err
				}
				return list, func(out io.Writer) error { return bench.PrintGrowth(out, list) }, err
			})
		},
	}
}

func benchVolumeCommand() *cli.Command {
	return &cli.Command{
		Name:  "volume",
		Usage: "fill a node, and measure write amplification, startup time and idle cost",
		Description: `Writes rows of 1 KB in random token order. Disk writes are taken from the metric
nodedb_storage_written_bytes, which covers the commit log, flushes and compactions.

Examples:
  nodedb bench volume --gb 10`,
		Flags: []cli.Flag{
			addressFlag(), dataFlag(), jsonFlag(), quietFlag(),
			&cli.Float64Flag{Name: "gb", Usage: "write `N` gigabytes (10^9 bytes) of rows", Value: 10},
			&cli.IntFlag{Name: "steps", Usage: "report `N` intermediate results", Value: 10},
			&cli.IntFlag{Name: "in-flight", Usage: "run `N` writes concurrently", Value: bench.DefaultFillInFlight},
			&cli.Float64Flag{Name: "idle", Usage: "observe the idle node for this many `SECONDS`", Value: 30},
			&cli.Float64Flag{Name: "settle",
				Usage: "consider the node settled after this many `SECONDS` without disk writes", Value: 10},
			&cli.StringFlag{Name: "sync", Usage: "commit log sync `MODE`: batch or periodic", Value: "batch"},
		},
		Action: func(c *cli.Context) error {
			o := bench.VolumeOptions{
				Prefix: c.String("addresses"), Dir: c.String("data"), Sync: c.String("sync"), Bytes: int64(c.Float64("gb") * 1e9), Steps: c.Int("steps"),
				InFlight: c.Int("in-flight"), Idle: bench.Seconds(c.Float64("idle")), Quiet: bench.Seconds(c.Float64("settle")),
			}
			return ownNodes(c, func(ctx context.Context, binary string, progress io.Writer) (any, func(io.Writer) error, error) {
				o.Binary, o.Progress = binary, progress
				v, err := bench.MeasureVolume(ctx, o)
				if v == nil {
					return nil, nil, err
				}
				return v, func(out io.Writer) error { return v.Print(out) }, err
			})
		},
	}
}

func dataFlag() cli.Flag {
	return &cli.StringFlag{Name: "data",
		Usage: "create the temporary data in `DIR` (default: the system's temporary directory)"}
}

func quietFlag() cli.Flag {
	return &cli.BoolFlag{Name: "quiet", Usage: "do not show progress"}
}

// ownNodes runs a subcommand that starts nodes of its own, and prints what it gave, with an error too: what was measured before it took its time. print is nil
// where that is nothing.
func ownNodes(c *cli.Context, run func(ctx context.Context, binary string, progress io.Writer) (result any, report func(io.Writer) error, err error)) error {
	if err := ignoreCAKey(); err != nil {
		return err
	}
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	var progress io.Writer
	if !c.Bool("quiet") {
		progress = stderr
	}
	ctx, cancel := benchInterruptible()
	defer cancel()
	result, report, err := run(ctx, binary, progress)
	switch {
	case errors.Is(err, bench.ErrOptions):
		return usage("%v", err)
	case report == nil:
		return err
	case c.Bool("json"):
		return errors.Join(err, writeJSON(c.App.Writer, result))
	default:
		return errors.Join(err, report(c.App.Writer))
	}
}

func benchNullCommand() *cli.Command {
	return &cli.Command{
		Name:  "null",
		Usage: "run a CQL server that does no work, to measure the client and the protocol",
		Description: `The server answers every statement with an empty result. Point nodedb bench at it from another
terminal.

Examples:
  nodedb bench null --listen 127.0.0.9:9042
  nodedb bench 127.0.0.9 --only insert`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "listen", Usage: "listen on `HOST:PORT`", Value: "127.0.0.1:9042"},
			&cli.BoolFlag{Name: "http", Usage: "serve HTTP with an empty handler, instead of CQL"},
		},
		Action: func(c *cli.Context) error {
			ctx, cancel := benchInterruptible()
			defer cancel()
			return bench.ServeNull(ctx, c.String("listen"), c.Bool("http"))
		},
	}
}
