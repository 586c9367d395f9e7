package cli

import (
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
)

// DoctorCommand is `nodedb doctor`.
func DoctorCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "doctor", Usage: "check a cluster or a machine for problems, and suggest fixes", ArgsUsage: "[HOST]",
		Description: `The exit status is 3 if a fault is found, and 0 if there are only warnings.

Examples:
  nodedb doctor 127.0.0.2
  nodedb doctor --config /etc/nodedb/nodedb.yaml`,
		Flags: []cli.Flag{&cli.StringFlag{Name: "config",
			Usage: "check whether a node with the configuration `FILE` could start on this machine, without " +
				"connecting to a node"}},
	}, func(c *cli.Context, n remote.Node) error {
		d, err := diagnose(c, n)
		if err != nil {
			return err
		}
		err = printResult(c, d, func() {
			for _, f := range d.Findings {
				fmt.Printf("%-8s %s %s.\n         %s\n", f.Severity, f.Subject, f.Problem, f.Fix)
			}
			fmt.Printf("Checks run: %d. Problems found: %d.\n", len(d.Checks), len(d.Findings))
		})
		if err == nil && slices.ContainsFunc(d.Findings, func(f doctor.Finding) bool { return f.Severity == doctor.Fault }) {
			return cli.Exit("", exitFault)
		}
		return err
	})
}

func diagnose(c *cli.Context, n remote.Node) (d doctor.Diagnosis, err error) {
	switch {
	case c.NArg() > 1:
		return d, usageWithHelp(c, "doctor accepts only one HOST")
	case c.NArg() == 1 && c.IsSet("host"):
		return d, errTwoHosts(c, c.Args().First())
	case c.IsSet("config"):
		settings, err := config.Load(c.String("config"), os.Environ(), nil)
		if err != nil {
			return d, err
		}
		return doctor.BeforeStart(settings), nil
	case c.NArg() == 1:
		n = n.At(c.Args().First())
	}
	return remote.Get[doctor.Diagnosis](c.Context, n, "/v1/doctor")
}
