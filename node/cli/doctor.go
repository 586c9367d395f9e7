package cli

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"slices"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
)

// DoctorCommand is `nodedb doctor`.
func DoctorCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "doctor", Usage: "check a cluster or a machine for problems, and suggest fixes", ArgsUsage: "[HOST]",
		Description: `The exit status is 3 if a fault is found, and 0 if there are only warnings. In a cluster of several
racks or datacenters, it also says for each keyspace what the loss of each would stop.

With --bundle, the exit status is 0 if the archive was written. Nodes that did not answer are listed.

Examples:
  nodedb doctor 127.0.0.2
  nodedb doctor --bundle --output report.zip
  nodedb doctor --config /etc/nodedb/nodedb.yaml`,
		Flags: append(bundleFlags(), allNodesFlag(), &cli.StringFlag{Name: "config",
			Usage: "check whether a node with the configuration `FILE` could start on this machine, without " +
				"connecting to a node"}),
	}, func(c *cli.Context, n remote.Node) error {
		switch {
		case c.NArg() == 1 && c.IsSet("host"):
			return errTwoHosts(c, c.Args().First())
		case c.Bool("bundle"):
			return saveBundle(c, n)
		case slices.ContainsFunc([]string{"output", "for", "timeout"}, c.IsSet):
			return usageWithHelp(c, "--output, --for and --timeout require --bundle")
		}
		d, err := diagnose(c, n)
		if err != nil {
			return err
		}
		err = printResult(c, d, func() {
			printFindings(stdout, d.Findings, detailOf(c))
			printExposures(d.Exposures)
			stdout.Printf("Checks run: %d. Problems found: %d.\n", len(d.Checks), len(d.Findings))
		})
		if err == nil && slices.ContainsFunc(d.Findings, func(f doctor.Finding) bool { return f.Severity == doctor.Fault }) {
			return cli.Exit("", exitFault)
		}
		return err
	})
}

// printFindings writes each finding with its fix. Of a check that many nodes fail, a summary has only the first
// finding, and the other addresses.
func printFindings(w io.Writer, findings []doctor.Finding, detail api.Detail) {
	nodes := map[string][]string{} // by check
	for _, f := range findings {
		host, _, _ := config.SplitAddress(f.Subject)
		if net.ParseIP(host) != nil && !slices.Contains(nodes[f.Check], f.Subject) {
			nodes[f.Check] = append(nodes[f.Check], f.Subject)
		}
	}
	for _, f := range findings {
		failing := nodes[f.Check]
		grouped := detail == api.Summary && len(failing) > api.NotableNodes && slices.Contains(failing, f.Subject)
		if grouped && f.Subject != failing[0] {
			continue
		}
		_, _ = fmt.Fprintf(w, "%-8s %s %s.\n         %s\n", f.Severity, cmp.Or(f.FullSubject, f.Subject), f.Problem, f.Fix)
		if grouped {
			_, _ = fmt.Fprintf(w, "         %d more nodes fail this check (see --all): %s.\n",
				len(failing)-1, api.ListNames(failing[1:]))
		}
	}
}

// printExposures writes what the loss of a datacenter or rack would stop. Long lists of names are cut short.
func printExposures(all []doctor.Exposure) {
	for _, e := range all {
		stdout.Printf("\n%s %s, after the loss of\n", english.PluralWord(len(e.Keyspaces), "Keyspace", ""), api.ListNames(e.Keyspaces))
		for _, o := range e.Outages {
			kind, names := "datacenter", o.Datacenters
			if len(names) == 0 {
				kind, names = "rack", o.Racks
			}
			if len(names) > 1 {
				kind = "any one " + kind + " of"
			}
			stdout.Printf("  %s %s:\n    %s\n", kind, api.ListNames(names), o.Summary)
		}
	}
	if len(all) > 0 {
		stdout.Println()
	}
}

func diagnose(c *cli.Context, n remote.Node) (d doctor.Diagnosis, err error) {
	switch {
	case c.IsSet("config"):
		if c.Args().Present() {
			printWarning("HOST has no effect with --config")
		}
		settings, err := config.Load(c.String("config"), os.Environ(), nil)
		if err != nil {
			return d, err
		}
		d = doctor.BeforeStart(settings)
		diagnoseStore(c.Context, settings, &d)
		return d, nil
	case c.NArg() == 1:
		n = n.At(c.Args().First())
	}
	return remote.Get[doctor.Diagnosis](c.Context, n, "/v1/doctor")
}
