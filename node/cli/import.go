package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/migrate"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
)

const importDescription = `From a running Cassandra, ScyllaDB or nodedb, over its own protocol: keyspaces, types, tables and indexes, then the rows, in parallel. Values keep
their write time and the end of their time to live, elements of collections too (from Cassandra 5 and nodedb; older servers don't tell them).
SOURCE is one of its nodes, HOST one of this cluster's (default 127.0.0.1).

Stopped or killed, the same command goes on where it was. Run again after its end, it writes what has changed, and deletes what the source has no
more. What an application has written or deleted here since stays. --follow does that until it is stopped; --verify writes nothing, and exits with 3 if anything differs.

Not brought, since no server tells them over its protocol: when a row's key was written (it gets the time of its oldest value; a row without values gets
a timestamp just above the last one imported, never the current time), and tombstones of what is gone.
Counters are set to the source's values by adding what is missing; a run after one that ended leaves them alone unless --counters is given,
because they may have been counted on here.

SOURCE may be a folder, too: a snapshot of one node, or the folders of several, as nodetool snapshot writes them (Cassandra 3 to 5, with any of its
compressions). Their rows are merged by write time, deletions and ends are kept. Every SSTable below the folder is read, or named in an error.

A row that this cluster refuses, for example for a timestamp in nanoseconds, is named and left out. The others are imported, and the exit status is 2.

Example: nodedb import 10.1.0.5 10.0.0.1 --only shop,nyc.flights --follow
         nodedb import 10.1.0.5 10.0.0.1 --only shop,nyc.flights --verify
         nodedb import /backup/monday 10.0.0.1`

// ImportCommand is `nodedb import`.
func ImportCommand() *cli.Command {
	return &cli.Command{
		Name:         "import",
		Usage:        "bring keyspaces from a running Cassandra, ScyllaDB or nodedb",
		ArgsUsage:    "SOURCE|FOLDER [HOST]",
		Description:  importDescription,
		OnUsageError: func(_ *cli.Context, err error, _ bool) error { return usage("%v; see nodedb import --help", err) },
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "only", Usage: "`NAMES` of keyspaces, and of tables as KEYSPACE.TABLE, joined by commas (default: all)"},
			&cli.BoolFlag{Name: "follow", Usage: "go on bringing what changes, until stopped"},
			&cli.BoolFlag{Name: "verify", Usage: "write nothing; compare all rows, and say where they differ"},
			&cli.BoolFlag{Name: "counters", Usage: "set counters to the source's values, though an earlier run has brought them"},
			&cli.BoolFlag{Name: "ignore-local-writes", Usage: "no application uses this cluster yet: delete rows that were written to it and that the source lacks"},
			&cli.StringFlag{Name: "snapshot", Usage: "of a FOLDER, read only the snapshot with this `TAG`"},
			&cli.StringFlag{Name: "future-timestamps", Value: string(migrate.ReportFuture),
				Usage: "`POLICY` for a row with a timestamp over 24 hours ahead: report (leave it out), clamp (read the timestamp as nanoseconds) " +
					"or keep (store it as it is: later writes to its cells lose)"},
			&cli.Float64Flag{Name: "rate", Usage: "read at most `N` rows a second (default: any number, and fewer while the source answers slowly)"},
			&cli.IntFlag{Name: "parallel", Value: migrate.DefaultParallel, Usage: "`N` ranges of tokens at once"},
			&cli.StringFlag{Name: "replication", Usage: "`MAP` of keyspaces that are made (default: the source's, as far as there are nodes)"},
			&cli.StringFlag{Name: "source-user", Usage: "log in to the source as `NAME`", EnvVars: []string{"NODEDB_SOURCE_USERNAME"}},
			&cli.StringFlag{Name: "source-password", Usage: "with `PASSWORD`; better given as the variable", EnvVars: []string{"NODEDB_SOURCE_PASSWORD"}},
			&cli.BoolFlag{Name: "source-tls", Usage: "the source wants TLS"},
			&cli.StringFlag{Name: "source-ca", Usage: "`FILE` with the certificate that signed the source's, if the system doesn't know it; implies --source-tls"},
			&cli.IntFlag{Name: "port", Value: 9042, Usage: "CQL `PORT` of HOST; the source's is given as SOURCE:PORT", EnvVars: []string{"NODEDB_NATIVE_TRANSPORT_PORT", "CQLSH_PORT"}},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON on standard output"},
		},
		Action: func(c *cli.Context) error {
			ctx, cancel := interruptible()
			defer cancel()
			return runImport(ctx, c)
		},
	}
}

func runImport(ctx context.Context, c *cli.Context) error {
	o, err := importOptions(c)
	if err != nil {
		return err
	}
	live := isatty.IsTerminal(os.Stderr.Fd())
	o.Progress = importProgress(os.Stderr, live)
	o.Rejected = func(r migrate.Rejection) { fmt.Fprintln(os.Stderr, clearLine(live)+r.String()) }
	told := 0
	o.Passed = func(s migrate.Summary) {
		if o.Follow {
			for ; told < len(s.Notes); told++ {
				fmt.Fprintln(os.Stderr, clearLine(live)+s.Notes[told])
			}
			fmt.Fprintf(os.Stderr, "%sin step with %s: %d rows, %d written, %d deleted%s\n", clearLine(live), s.InStep.Format(time.DateTime+" UTC"), s.Rows, s.Written, s.Deleted,
				rejectedRows(&s))
		}
	}
	run := migrate.Run
	if folder := c.Args().First(); isFolder(folder) {
		if o.Follow {
			return usage("--follow is for a SOURCE that runs")
		}
		run = func(ctx context.Context, o migrate.Options) (migrate.Summary, error) {
			return migrate.RunFolder(ctx, o, folder)
		}
	} else if o.Snapshot != "" {
		return usage("--snapshot is for a FOLDER, and %s is none", folder)
	}
	summary, err := run(ctx, o)
	fmt.Fprint(os.Stderr, clearLine(live))
	if errors.Is(err, migrate.ErrOptions) {
		return usage("%v", err)
	}
	if c.Bool("json") {
		if err := json.NewEncoder(os.Stdout).Encode(summary); err != nil {
			return err
		}
	}
	for _, note := range summary.Notes[told:] {
		fmt.Fprintln(os.Stderr, note)
	}
	for _, d := range summary.Examples {
		fmt.Fprintln(os.Stderr, d)
	}
	if err == nil || summary.Rows > 0 {
		fmt.Fprintln(os.Stderr, importSummary(&summary, o.Verify))
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return cli.Exit("stopped; the same command goes on from here", 1)
	case err != nil:
		return err
	case summary.Different > 0:
		return cli.Exit("", exitDiffers)
	case summary.Rejected > 0:
		return cli.Exit("", exitRejects)
	}
	return nil
}

// isFolder tells a snapshot's folder from a host.
func isFolder(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

func importSummary(s *migrate.Summary, verify bool) string {
	if verify {
		return fmt.Sprintf("%d tables, %d rows compared in %.1f s: %d differ", s.Tables, s.Rows, s.Seconds, s.Different)
	}
	line := fmt.Sprintf("%d tables, %d rows read in %.1f s, %d written, %d deleted", s.Tables, s.Rows, s.Seconds, s.Written, s.Deleted)
	if s.Newer > 0 {
		line += fmt.Sprintf("; %d values were written here by others, and stay", s.Newer)
	}
	if s.Kept > 0 {
		line += fmt.Sprintf("; %d rows were changed in this cluster, and still differ from the source", s.Kept)
	}
	return line + rejectedRows(s)
}

func rejectedRows(s *migrate.Summary) string {
	if s.Rejected == 0 {
		return ""
	}
	return fmt.Sprintf("; %d rows were refused, and are not imported", s.Rejected)
}

func clearLine(live bool) string {
	if live {
		return "\r\x1b[K"
	}
	return ""
}

// importProgressInterval is how often progress is told where no terminal shows it.
const importProgressInterval = 10 * time.Second

func importProgress(w io.Writer, live bool) func(migrate.Progress) {
	told := time.Now()
	return func(p migrate.Progress) {
		switch {
		case live:
			_, _ = fmt.Fprint(w, clearLine(true), p)
		case time.Since(told) > importProgressInterval:
			told = time.Now()
			_, _ = fmt.Fprintln(w, p)
		}
	}
}

func importOptions(c *cli.Context) (migrate.Options, error) {
	args := c.Args().Slice()
	if len(args) < 1 || len(args) > 2 {
		return migrate.Options{}, usage("import takes a SOURCE, and a HOST of this cluster; see nodedb import --help")
	}
	host := ""
	if len(args) == 2 {
		host = args[1]
	}
	o := migrate.Options{
		From: session.Options{Hosts: args[:1], Connect: wire.ClientOptions{Stranger: true, User: c.String("source-user"), Password: c.String("source-password")}},
		To:   session.Options{Hosts: []string{cqlAddress(c, host)}},
		Rate: c.Float64("rate"), Parallel: c.Int("parallel"), Replication: c.String("replication"),
		Counters: c.Bool("counters"), Verify: c.Bool("verify"), Follow: c.Bool("follow"),
		IgnoreLocalWrites: c.Bool("ignore-local-writes"),
		Snapshot:          c.String("snapshot"),
		Future:            migrate.FuturePolicy(c.String("future-timestamps")),
	}
	if o.Future != migrate.ReportFuture && o.Future != migrate.ClampFuture && o.Future != migrate.KeepFuture {
		return o, usage("--future-timestamps is report, clamp or keep, not %q", o.Future)
	}
	if c.String("only") != "" {
		o.Only = strings.Split(c.String("only"), ",")
	}
	if c.Bool("source-tls") || c.String("source-ca") != "" {
		o.From.Connect.TLS = &tls.Config{}
	}
	if file := c.String("source-ca"); file != "" {
		pem, err := os.ReadFile(file)
		if err != nil {
			return o, usage("--source-ca: %v", err)
		}
		o.From.Connect.TLS.RootCAs = x509.NewCertPool()
		if !o.From.Connect.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return o, usage("--source-ca: %s has no certificate", file)
		}
	}
	return o, nil
}
