package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/bench"
)

// wideSettle is how long the servers must be idle before each of the many short measurements.
const wideSettle = 30 * time.Millisecond

func benchWideCommand() *cli.Command {
	return &cli.Command{
		Name:  "wide",
		Usage: "measure every feature through every interface, and list the worst ratios first",
		Description: `Starts nodes, and measures their CPU time per request and the rate, at QUORUM. Every answer is
checked, and the last writes are read back. The exit status is 1 if anything failed or was wrong.

CQL is compared with --peer, a script as for "nodedb bench compare". HTTP with bind parameters
(http) or constants (http-text), S3 and DynamoDB are compared with the same request in CQL plus an
empty HTTP handler. The shell and SQL on the PostgreSQL port are compared with CQL. With
--peer-binary, each interface is compared with itself on that build.

A run on one node takes about three minutes. Its measurements are short, so confirm a ratio with
more --seconds and --passes. The peer first runs all cases until its cost has stopped falling.

Examples:
  nodedb bench wide
  nodedb bench wide --only 'read,insert*' --interfaces http,sql --seconds 2 --seed 7
  nodedb bench wide --peer node/bench/peer/cassandra --nodes 3 --seconds 2
  nodedb bench wide --peer-binary ./nodedb-old --only delete --passes 4`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "only", Usage: "comma-separated `CASES` to run; * matches any text (default: all)"},
			&cli.BoolFlag{Name: "list", Usage: "list the cases and exit"},
			&cli.StringFlag{Name: "interfaces",
				Usage: "comma-separated `NAMES` of " + strings.Join(bench.WideInterfaces(), ", ") + "; cql always runs (default: all)"},
			&cli.Uint64Flag{Name: "seed", Usage: "derive the values, their sizes and the rows to read from `N` (default: a random number)"},
			&cli.IntFlag{Name: "nodes", Usage: "start `N` nodes; the replication factor is at most 3", Value: 1},
			&cli.Float64Flag{Name: "seconds", Usage: "run each measurement for this many `SECONDS`", Value: 0.35},
			&cli.IntFlag{Name: "passes", Usage: "measure each system `N` times", Value: 1},
			&cli.IntFlag{Name: "in-flight", Usage: "run `N` requests concurrently", Value: bench.DefaultInFlight},
			&cli.StringFlag{Name: "binary", Usage: "measure the build of nodedb in `FILE` (default: this one)"},
			&cli.StringFlag{Name: "peer-binary", Usage: "compare with the build of nodedb in `FILE`, instead of a --peer"},
			&cli.StringFlag{Name: "peer", Usage: "`COMMAND` that starts and stops the other database"},
			&cli.Float64Flag{Name: "peer-warmup",
				Usage: "warm up the peer for at most this many `SECONDS`; 0 skips the warm-up", Value: 1800},
			addressFlag(), jsonFlag(), quietFlag(),
		},
		Action: runWide,
	}
}

func runWide(c *cli.Context) error {
	if c.Bool("list") {
		_, err := fmt.Fprintln(c.App.Writer, strings.Join(bench.WideCases(), "\n"))
		return err
	}
	for _, name := range []string{"seconds", "passes"} {
		if c.Float64(name) <= 0 {
			return usage("--%s: expected a number greater than 0, got %v", name, c.Value(name))
		}
	}
	o := bench.WideOptions{Seed: c.Uint64("seed"), CompareOptions: bench.CompareOptions{
		Peer: c.String("peer"), PeerBinary: c.String("peer-binary"), PeerWarm: bench.Seconds(c.Float64("peer-warmup")),
		Passes: c.Int("passes"), Prefix: c.String("addresses"), Nodes: c.Int("nodes"), Sync: "batch", PeerSync: "periodic",
		Load: bench.Options{Seconds: bench.Seconds(c.Float64("seconds")), InFlight: []int{c.Int("in-flight")}, Settle: wideSettle},
	}}
	if !c.IsSet("seed") {
		o.Seed = uint64(rand.Uint32())
	}
	if c.IsSet("only") {
		o.Load.Workloads = strings.Split(c.String("only"), ",")
	}
	if c.IsSet("interfaces") {
		o.Interfaces = strings.Split(c.String("interfaces"), ",")
	}
	return ownNodes(c, func(ctx context.Context, binary string, progress io.Writer) (any, func(io.Writer) error, error) {
		o.Self, o.Binary, o.Load.Progress = binary, cmp.Or(c.String("binary"), binary), progress
		report, err := bench.Wide(ctx, o)
		if report == nil || len(report.Rows) == 0 {
			return nil, nil, err
		}
		return report, report.Print, err
	})
}
