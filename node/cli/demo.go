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
		Usage: "three nodes, a year of real flights, and a shell on them",
		Description: "Starts real nodes on 127.0.0.1, .2 and .3 (or on ports of 127.0.0.1, if that is the only loopback address),\n" +
			"loads every flight that left New York City in 2013, and opens a shell in which\n" +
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
				Binary: binary, Files: flights, Nodes: c.Int("nodes"), Dir: c.String("data"), Batch: c.Bool("batch"),
				Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
			})
		},
	}
}
