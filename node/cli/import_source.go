package cli

import (
	"crypto/tls"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/client/migrate"
)

var sourceLevels = []consistency.Level{
	consistency.One, consistency.LocalOne, consistency.Two, consistency.Three,
	consistency.LocalQuorum, consistency.Quorum, consistency.EachQuorum, consistency.All,
}

// importSourceFlags are read by readSourceFlags and runImportCheck.
func importSourceFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "check",
			Usage: "write nothing; report what would not be imported, the tables that need care, and the disk space " +
				"needed. The exit status is 3 if there is a problem"},
		&cli.IntFlag{Name: "http-port", Value: 8181, EnvVars: []string{"NODEDB_HTTP_PORT"},
			Usage: "HTTP `PORT` of HOST, from which --check reads the free disk space"},
		&cli.BoolFlag{Name: "roles",
			Usage: "also copy roles with their password hashes, memberships and grants; no role is overwritten"},
		&cli.StringFlag{Name: "hidden-ttl",
			Usage: "`POLICY` for columns whose TTL the source does not report, such as collections before Cassandra 5: " +
				"keep (they never expire) or row (they expire with the row's newest other value, or else after the " +
				"default TTL). The default is keep, but a table with a default TTL and only such columns requires a choice"},
		&cli.StringFlag{Name: "source-consistency", Value: consistency.LocalQuorum.String(),
			Usage: "consistency `LEVEL` at which the source is scanned"},
		&cli.StringFlag{Name: "source-cert", Usage: "`FILE` with a client certificate for the source; implies --source-tls"},
		&cli.StringFlag{Name: "source-key", Usage: "`FILE` with the private key of --source-cert"},
	}
}

// readSourceFlags completes the options with the flags that apply only to a running source.
func readSourceFlags(c *cli.Context, o *migrate.Options) error {
	for _, flag := range []string{"check", "roles"} {
		if c.Bool(flag) && isFolder(c.Args().First()) {
			return usage("--%s requires a running SOURCE, not a directory", flag)
		}
	}
	switch o.Roles = c.Bool("roles"); {
	case c.Bool("check") && (o.Verify || o.Follow || o.Finish):
		return usage("--check cannot be combined with --verify, --follow or --finish")
	case o.Roles && (o.Verify || o.Finish):
		return usage("--roles cannot be combined with --verify or --finish; --check --roles compares the roles")
	}
	o.HiddenTTL = migrate.HiddenTTLPolicy(c.String("hidden-ttl"))
	if !slices.Contains([]migrate.HiddenTTLPolicy{"", migrate.KeepHidden, migrate.RowHidden}, o.HiddenTTL) {
		return usage("--hidden-ttl: expected keep or row, got %q", o.HiddenTTL)
	}
	level, err := consistency.ParseLevel(c.String("source-consistency"))
	if err != nil || !slices.Contains(sourceLevels, level) {
		return usage("--source-consistency: expected one of %v, got %q", sourceLevels, c.String("source-consistency"))
	}
	o.From.Consistency = uint16(level)
	certFile, keyFile := c.String("source-cert"), c.String("source-key")
	if (certFile == "") != (keyFile == "") {
		return usage("--source-cert and --source-key require each other; they may name the same PEM file")
	}
	if certFile == "" {
		return nil
	}
	pair, err := readKeyPair(certFile, keyFile)
	if err != nil {
		return usage("--source-cert and --source-key: %v", err)
	}
	if o.From.Connect.TLS == nil {
		o.From.Connect.TLS = &tls.Config{}
	}
	o.From.Connect.TLS.Certificates = []tls.Certificate{pair}
	return nil
}

func rolesSummary(r *migrate.RoleSummary) string {
	return fmt.Sprintf("roles: %d new, %d skipped, %d grants", len(r.Created), len(r.Skipped), r.Grants)
}
