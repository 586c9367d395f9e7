package cli

import (
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/doctor"
)

// DoctorCommand is `nodedb doctor`.
func DoctorCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "doctor", Usage: "find what is wrong with a cluster or a machine, and say what to do", ArgsUsage: "[HOST]",
		Description: "Exits with 3 if there is a fault; warnings alone leave 0.\n\nExample: nodedb doctor 127.0.0.2",
		Flags:       []cli.Flag{&cli.StringFlag{Name: "config", Usage: "ask no node: see whether one with the settings in `FILE` could start on this machine"}},
	}, func(c *cli.Context, n remote.Node) error {
		d, err := diagnose(c, n)
		if err != nil {
			return err
		}
		err = printResult(c, d, func() {
			for _, f := range d.Findings {
				fmt.Printf("%-8s %s %s.\n         %s\n", f.Severity, f.Subject, f.Problem, f.Fix)
			}
			fmt.Printf("%d checks made, %d found.\n", len(d.Checks), len(d.Findings))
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
		return d, usageWithHelp(c, "doctor takes one HOST")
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
