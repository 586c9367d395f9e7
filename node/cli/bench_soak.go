package cli

import (
	"cmp"
	"context"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/bench/soak"
	"github.com/nodedb/nodedb/node/config"
)

func benchSoakCommand() *cli.Command {
	return &cli.Command{
		Name:  "soak",
		Usage: "run checked workloads for hours while nodes fail, and show what grows",
		Description: `Starts three nodes on this machine, and checks a mixed workload whose live data stays constant.
Nodes are killed, damaged, added and removed. Repair, purging, scrubbing and backups run so often
that two hours hold about a year of them. At the end, the last backup is restored and checked.

--fill gives the test a real size. Each node gets SIZE of rows and a tenth of that as memory. Those
rows are read, overwritten and deleted at half of what the cluster can serve. Maintenance and faults
then take longer: with 5GiB, the test needs 60 GiB of disk space, and an hour or more for each cycle.

The exit status is 1 if a write is lost, a deleted row returns, the cluster does not recover by
itself, or the run is interrupted. A run of four cycles, or 20 minutes without --fill, also fails if disk space, memory,
files, metadata or CPU per request grow by over 20% from its second quarter to its last.

Examples:
  nodedb bench soak --duration 5m
  nodedb bench soak --duration 2h --seed 7 --data /mnt/disk --output soak-results
  nodedb bench soak --duration 1h --fill 5GiB`,
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "duration", Usage: "run the workloads for this `DURATION`", Value: 2 * time.Hour},
			&cli.Int64Flag{Name: "seed",
				Usage: "derive the values, the times of faults and the damage from `N` (default: a random number)"},
			&cli.IntFlag{Name: "rate", Usage: "insert `N` rows per second in each of the ten workloads", Value: 5},
			&cli.StringFlag{Name: "fill", Usage: "first load `SIZE` of rows into each node, such as 5GiB"},
			&cli.StringFlag{Name: "output",
				Usage: "write plots, samples and events to `DIR` during the run (default: soak-DATE-TIME)"},
			addressFlag(), dataFlag(), jsonFlag(), quietFlag(),
		},
		Action: runSoak,
	}
}

func runSoak(c *cli.Context) error {
	o := soak.Options{
		Prefix: c.String("addresses"), Dir: c.String("data"), Duration: c.Duration("duration"), Seed: c.Int64("seed"),
		Rate: c.Int("rate"), Output: cmp.Or(c.String("output"), time.Now().Format("soak-20060102-150405")),
	}
	first, _ := netip.ParseAddr(o.Prefix + ".1") // an invalid address is not a loopback address
	switch {
	case o.Duration < soak.MinDuration:
		return usage("--duration: expected at least %s, got %s", soak.MinDuration, o.Duration)
	case o.Rate < 1 || o.Rate > soak.MaxRate:
		return usage("--rate: expected a number from 1 to %d, got %d", soak.MaxRate, o.Rate)
	case !first.IsLoopback():
		return usage("--addresses: expected a loopback prefix such as 127.0.5, got %q", o.Prefix)
	}
	if c.IsSet("fill") {
		size, err := config.ParseSize(c.String("fill"))
		if err != nil || size < soak.MinFill || size > soak.MaxFill {
			return usage("--fill: expected a size from %dMiB to %dGiB, got %q",
				soak.MinFill>>20, soak.MaxFill>>30, c.String("fill"))
		}
		o.Fill = int64(size)
	}
	if !c.IsSet("seed") {
		o.Seed = int64(rand.Int32())
	}
	// The test's nodes must not inherit the settings of a real node, such as its tablespaces or backup destination.
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "NODEDB_") {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	return ownNodes(c, func(ctx context.Context, binary string, progress io.Writer) (any, func(io.Writer) error, error) {
		o.Binary, o.Progress = binary, progress
		report, err := soak.Run(ctx, o)
		if report == nil {
			return nil, nil, err
		}
		return report, report.Print, err
	})
}
