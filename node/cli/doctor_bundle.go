package cli

import (
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/bundle"
	"github.com/nodedb/nodedb/node/monitor/profiler"
)

func bundleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "bundle", Usage: "collect an archive for a bug report from all nodes, without rows or secrets"},
		&cli.StringFlag{Name: "output", Usage: "with --bundle: write to this new `FILE` (default: nodedb-bundle-TIME.zip)"},
		&cli.DurationFlag{Name: "for", Value: 10 * time.Second,
			Usage: "with --bundle: `DURATION` of the cpu, mutex and block profiles; 0 leaves them out"},
		&cli.DurationFlag{Name: "timeout", Value: statusTimeout,
			Usage: "with --bundle: wait this `DURATION` for each response of a node"},
	}
}

// saveBundle is `nodedb doctor --bundle`.
func saveBundle(c *cli.Context, n remote.Node) error {
	o := bundle.Options{Release: c.App.Version, Profile: c.Duration("for"), Timeout: c.Duration("timeout")}
	switch {
	case c.IsSet("config"):
		return usageWithHelp(c, "--bundle collects from running nodes, and cannot be combined with --config")
	case strings.HasSuffix(c.Args().First(), ".zip"):
		return usageWithHelp(c, "%q is not a HOST; name the archive with --output", c.Args().First())
	case o.Profile < 0 || o.Profile > profiler.MaxDuration:
		return usage("--for must be from 0 to %v; got %v", profiler.MaxDuration, o.Profile)
	case o.Timeout <= 0:
		return usage("--timeout must be above 0; got %v", o.Timeout)
	case c.NArg() == 1:
		at := c.Context.Value(namedNode{}).(func(string) remote.Node)
		n = at(c.Args().First())
	}
	if terminal(stderr) {
		stderr.Println("Collecting from all nodes…")
	}
	var manifest bundle.Manifest
	file, err := writeOutput(c, "bundle", "zip", func(out io.Writer) (err error) {
		manifest, err = bundle.Write(c.Context, out, n, o)
		return err
	})
	if err != nil {
		return err
	}
	return printResult(c, object{"file": file, "files": manifest.Files, "missing": manifest.Missing}, func() {
		for _, m := range manifest.Missing {
			stdout.Printf("Missing %s: %s\n", m.Path, m.Reason)
		}
		stdout.Printf("Saved %d files in %s.\n", len(manifest.Files), file)
		stdout.Println("The bundle has the nodes' addresses and the names in the schema, but no rows, statements or secrets.")
	})
}
