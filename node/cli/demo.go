package cli

import (
	"io/fs"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/demo"
)

// DemoCommand is `nodedb demo`.
func DemoCommand(flights fs.FS) *cli.Command {
	return &cli.Command{
		Name:  "demo",
		Usage: "start a local cluster with sample data, and open a shell",
		Description: "Starts three nodes on 127.0.0.1, .2 and .3 (or on different ports, if 127.0.0.1 is the only loopback address),\n" +
			"loads every flight that left New York City in 2013, and opens a shell. In the shell, \\kill 2, \\start 2,\n" +
			"\\add and \\status control the nodes.\n\n" +
			"With --datacenters 2, there are three nodes in east and three in west. \\kill east, \\failover and\n" +
			"\\start east show the loss and the return of a datacenter.\n\n" +
			"With --batch, the demo runs a failure test instead. It kills, restarts and replaces nodes during writes, and\n" +
			"checks the data after each step. The exit status is 0 only if all steps pass.\n\n" +
			"Example: nodedb demo --batch",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "batch", Usage: "run the failure test instead of opening a shell"},
			&cli.IntFlag{Name: "nodes", Value: 3, Usage: "number of nodes in each datacenter"},
			&cli.IntFlag{Name: "datacenters", Value: 1, Usage: "number of datacenters, 1 or 2"},
			&cli.StringFlag{Name: "data", Usage: "keep the nodes' data in `DIR` (default: a temporary directory, removed on exit)"},
		},
		Action: func(c *cli.Context) error {
			if err := demo.CheckOptions(c.Int("nodes"), c.Int("datacenters"), c.Bool("batch")); err != nil {
				return usage("%v", err)
			}
			if err := ignoreCAKey(); err != nil {
				return err
			}
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			ctx, cancel := interruptible()
			defer cancel()
			return demo.Run(ctx, demo.Options{
				Binary: binary, Files: flights, Nodes: c.Int("nodes"), Dir: c.String("data"), Batch: c.Bool("batch"),
				Datacenters: c.Int("datacenters"), Stdin: os.Stdin, Stdout: stdout, Stderr: stderr,
			})
		},
	}
}
