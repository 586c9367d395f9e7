// Package ops has the commands of who runs a cluster: nodetool's verbs, the doctor, and the files that packages and monitoring are made of. It may import node and
// its packages. Start reading at Add; OPERATING.md is the manual.
package ops

import (
	"fmt"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/doctor"
	"github.com/nodedb/nodedb/node/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// exitFault is the status of a doctor that found one.
const exitFault = 3

// Add gives an application the operators' commands. nodetool's verbs are its own, too, where it has none of their name; only nodetool's help lists them.
func Add(app *cli.App, p remote.Program) {
	known := func(me credentials.Me) { *p.Me = me }
	app.Commands = append(app.Commands, credentials.Commands(known, append(backup.Commands(p), doctorCommand(p), settingsCommand(p))...)...)
	app.Commands = append(app.Commands, nodetoolCommand(credentials.Commands(known, verbs(p)...)), generateCommand(), versionCommand(p))
	for _, verb := range credentials.Commands(known, verbs(p)...) {
		if verb.Hidden = true; app.Command(verb.Name) == nil {
			app.Commands = append(app.Commands, verb)
		}
	}
}

func versionCommand(p remote.Program) *cli.Command {
	return p.Local(&cli.Command{Name: "version", Usage: "show this binary's commit, and the newest formats that it reads"}, func(c *cli.Context) error {
		formats := map[string]int{"storage": storage.Format, "metadata": int(metalog.EntryVersion), "backup": backup.Version}
		return remote.Show(c, map[string]any{"release": c.App.Version, "formats": formats}, func() {
			fmt.Printf("nodedb %s\nformats: storage %d, metadata %d, backup %d\n", c.App.Version, formats["storage"], formats["metadata"], formats["backup"])
		})
	})
}

func doctorCommand(p remote.Program) *cli.Command {
	return p.Command(&cli.Command{
		Name: "doctor", Usage: "find what is wrong with a cluster or a machine, and say what to do", ArgsUsage: "[HOST]",
		Description: "Exits with 3 if there is a fault; warnings alone leave 0.\n\nExample: nodedb doctor 127.0.0.2",
		Flags:       []cli.Flag{&cli.StringFlag{Name: "config", Usage: "ask no node: see whether one with the settings in `FILE` could start on this machine"}},
	}, func(c *cli.Context, n remote.Node) error {
		d, err := diagnose(c, n)
		if err != nil {
			return err
		}
		err = remote.Show(c, d, func() {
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
		return d, remote.Usage(c, "doctor takes one HOST")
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
