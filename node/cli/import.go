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
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

const importDescription = `Copies keyspaces, types, tables and indexes, then the rows, in parallel. SOURCE is a node of the
source cluster. HOST is a node of the target cluster (default: the node on this machine). Values
keep their write time and TTL. The import names the columns for which the source reports neither,
such as collections before Cassandra 5. --hidden-ttl decides when their values expire.

An interrupted import resumes when you run the same command again. After a complete import, another
run copies what has changed and deletes rows that the source no longer has. Writes and deletes that
applications made in the target are kept. --follow repeats the import until you stop it.

CQL does not expose tombstones or the write time of a primary key, so these are not copied. A row's
key gets the time of its oldest value; a row without values gets a timestamp just above the last one
imported. Counters are set to the source's values. Later runs leave counters alone unless you pass
--counters, because applications may have updated them in the target.

Use --dual-writes while the application writes to both clusters, as through the ZDM proxy. The source
is then the authority: after the copy, all rows are compared, and those that differ are corrected.
--verify reads a differing row again for the time of --write-delay before it reports the row, or
corrects it with --correct. With dual writes, it accepts other write times, and can resume.

The source can also be a directory with the snapshots of one or more nodes, as nodetool snapshot
writes them (Cassandra 3 to 5, any compression). Rows are merged by write time, and tombstones and
TTLs are kept. Every SSTable in the directory is read, or reported in an error.

A row that the target rejects, for example for a timestamp in nanoseconds, is reported and skipped,
and the exit status is 2. With --verify or --dual-writes, the exit status is 3 if any row differs,
and 4 if some rows changed too often to be compared.

Examples:
  nodedb import 10.1.0.5 10.0.0.1 --check --roles
  nodedb import 10.1.0.5 10.0.0.1 --only shop,nyc.flights --follow
  nodedb import 10.1.0.5 10.0.0.1 --only shop,nyc.flights --verify
  nodedb import /backup/monday 10.0.0.1`

// ImportCommand is `nodedb import`.
func ImportCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:        "import",
		Usage:       "copy keyspaces from Cassandra, ScyllaDB, nodedb or Cassandra snapshots",
		ArgsUsage:   "SOURCE|DIR [HOST]",
		Description: importDescription,
		Flags: append([]cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "only",
				Usage: "comma-separated `NAMES` to import, each KEYSPACE or KEYSPACE.TABLE (default: all)"},
			&cli.BoolFlag{Name: "schema-only", Usage: "create the keyspaces, types, tables, indexes and views, and copy no rows"},
			&cli.BoolFlag{Name: "follow", Usage: "keep importing changes until stopped"},
			&cli.BoolFlag{Name: "verify", Usage: "compare all rows and report the differences, without writing"},
			&cli.BoolFlag{Name: "correct", Usage: "with --verify, give the rows that differ the source's values"},
			&cli.BoolFlag{Name: "dual-writes",
				Usage: "copy while the application writes to both clusters, then compare and correct all rows"},
			&cli.DurationFlag{Name: "write-delay", Value: migrate.DefaultWriteDelay,
				Usage: "longest `TIME` that a write takes to reach both clusters; only a difference that lasts so long counts"},
			&cli.BoolFlag{Name: "finish", Usage: "copy nothing, and refuse later imports into these tables; run it at the switch"},
			&cli.BoolFlag{Name: "counters", Usage: "set counters to the source's values even if an earlier run imported them"},
			&cli.BoolFlag{Name: "ignore-local-writes",
				Usage: "also delete rows that were written to the target and are missing in the source; use it only " +
					"before applications use the target"},
			&cli.StringFlag{Name: "snapshot", Usage: "in a directory, read only the snapshot with this `TAG`"},
			&cli.StringFlag{Name: "future-timestamps", Value: string(migrate.ReportFuture),
				Usage: "`POLICY` for a row with a timestamp over 24 hours ahead: report (skip it), clamp (read the " +
					"timestamp as nanoseconds) or keep (store it unchanged; later writes to its cells have no effect)"},
			&cli.Float64Flag{Name: "rate",
				Usage: "read at most `N` rows per second (default: unlimited, but slower while the source responds " +
					"slowly)"},
			&cli.IntFlag{Name: "parallel", Value: migrate.DefaultParallel, Usage: "read `N` token ranges in parallel"},
			&cli.StringFlag{Name: "replication",
				Usage: "replication `MAP` for new keyspaces (default: the source's, limited by the number of nodes)"},
			&cli.StringFlag{Name: "source-user",
				Usage: "log in to the source as `NAME`", EnvVars: []string{"NODEDB_SOURCE_USERNAME"}},
			&cli.StringFlag{Name: "source-password",
				Usage: "`PASSWORD` for the source; the variable is safer than the flag", EnvVars: []string{"NODEDB_SOURCE_PASSWORD"}},
			&cli.BoolFlag{Name: "source-tls", Usage: "connect to the source with TLS"},
			&cli.StringFlag{Name: "source-ca",
				Usage: "`FILE` with the CA certificate of the source, if the system does not trust it; implies " +
					"--source-tls"},
			&cli.IntFlag{Name: "port", Value: 9042,
				Usage: "CQL `PORT` of HOST; for the source, use SOURCE:PORT", EnvVars: []string{"NODEDB_NATIVE_TRANSPORT_PORT", "CQLSH_PORT"}},
			&cli.BoolFlag{Name: "json", Usage: "print the summary as JSON on standard output"},
		}, importSourceFlags()...),
		Action: func(c *cli.Context) error {
			ctx, cancel := interruptible()
			defer cancel()
			collectLessOften()
			return runImport(ctx, c)
		},
	}, 1, "`HOST[:PORT]` of a node of the target cluster (default: the node on this machine)")
}

func runImport(ctx context.Context, c *cli.Context) error {
	o, err := importOptions(c)
	if err != nil {
		return err
	}
	if o.Database = databaseOf(c); len(o.Only) > 0 {
		if o.Only, err = storedNames(c, o.Only); err != nil {
			return err
		}
	}
	live := isatty.IsTerminal(stderr.Fd())
	o.Progress = importProgress(stderr, live)
	o.Rejected = func(r migrate.Rejection) {
		eraseProgress()
		stderr.Println(r.String())
	}
	told := 0
	o.Passed = func(s migrate.Summary) {
		if o.Follow {
			eraseProgress()
			for ; told < len(s.Notes); told++ {
				stderr.Println(s.Notes[told])
			}
			stderr.Println(passLine(&s))
		}
	}
	run := migrate.Run
	if folder := c.Args().First(); isFolder(folder) {
		if o.Database != "" {
			return usage("--database requires a running SOURCE, not a directory")
		}
		if o.Follow {
			return usage("--follow requires a running SOURCE, not a directory")
		}
		run = func(ctx context.Context, o migrate.Options) (migrate.Summary, error) {
			return migrate.RunFolder(ctx, o, folder)
		}
	} else if strings.ContainsAny(folder, `/\`) {
		return usage("%s is not a directory; the source must be a host, or a directory with a snapshot", folder)
	} else if o.Snapshot != "" {
		return usage("--snapshot requires a directory as the source, but %s is not a directory", folder)
	}
	if c.Bool("check") {
		return runImportCheck(ctx, c, o)
	}
	summary, err := run(ctx, o)
	eraseProgress()
	if errors.Is(err, migrate.ErrOptions) {
		return usage("%v", err)
	}
	if c.Bool("json") {
		if err := json.NewEncoder(stdout).Encode(summary); err != nil {
			return err
		}
	}
	for _, note := range summary.Notes[told:] {
		stderr.Println(note)
	}
	if summary.Roles != nil {
		stderr.Println(rolesSummary(summary.Roles))
	}
	printDifferences(&summary)
	if err == nil || summary.Rows > 0 {
		stderr.Println(importSummary(&summary, &o) + comparedRows(&summary, &o, err))
	}
	if err != nil && ctx.Err() != nil {
		return cli.Exit("import interrupted; run the same command to resume", 1)
	}
	return importStatus(&summary, err)
}

// isFolder tells a snapshot's folder from a host.
func isFolder(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// passLine reports a pass of --follow. Scripts wait for the words "caught up", so no other line may have them.
func passLine(s *migrate.Summary) string {
	counts := fmt.Sprintf("so far %d rows read, %d written, %d deleted%s", s.Rows, s.Written, s.Deleted, rejectedRows(s))
	if len(s.Behind) > 0 {
		return fmt.Sprintf("still behind: %s; %s", strings.Join(s.Behind, "; "), counts)
	}
	return fmt.Sprintf("caught up with %s: %s", s.InStep.Format(time.DateTime+" UTC"), counts)
}

func importSummary(s *migrate.Summary, o *migrate.Options) string {
	if o.SchemaOnly {
		return fmt.Sprintf("%d tables exist in the target; no rows were copied", s.Tables)
	}
	if o.Finish {
		return fmt.Sprintf("%d tables accept no further import", s.Tables)
	}
	if o.Verify {
		return fmt.Sprintf("%d tables, %d rows compared in %.1f s: %d differ", s.Tables, s.Rows, s.Seconds, s.Different)
	}
	line := fmt.Sprintf("%d tables, %d rows read in %.1f s, %d written, %d deleted", s.Tables, s.Rows, s.Seconds, s.Written, s.Deleted)
	if s.Newer > 0 {
		line += fmt.Sprintf("; %d values written by other clients of this cluster were kept", s.Newer)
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
	return fmt.Sprintf("; %d rows were rejected and not imported", s.Rejected)
}

// importProgressInterval is how often progress is told where no terminal shows it.
const importProgressInterval = 10 * time.Second

func importProgress(w io.Writer, live bool) func(migrate.Progress) {
	told := time.Now()
	return func(p migrate.Progress) {
		switch {
		case live:
			tty.Control(w, tty.EraseLine)
			_, _ = fmt.Fprint(w, p)
		case time.Since(told) > importProgressInterval:
			told = time.Now()
			_, _ = fmt.Fprintln(w, p)
		}
	}
}

func importOptions(c *cli.Context) (migrate.Options, error) {
	args := c.Args().Slice()
	if len(args) < 1 || len(args) > 2 {
		return migrate.Options{}, usageWithHelp(c, "import requires a SOURCE, and accepts one HOST of the target cluster")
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
		Finish:            c.Bool("finish"),
		Snapshot:          c.String("snapshot"),
		Future:            migrate.FuturePolicy(c.String("future-timestamps")),
	}
	if o.Future != migrate.ReportFuture && o.Future != migrate.ClampFuture && o.Future != migrate.KeepFuture {
		return o, usage("--future-timestamps: expected report, clamp or keep, got %q", o.Future)
	}
	if o.SchemaOnly = c.Bool("schema-only"); o.SchemaOnly && (o.Finish || o.Verify || o.Follow || c.Bool("dual-writes")) {
		return o, usage("--schema-only cannot be combined with --finish, --verify, --follow or --dual-writes")
	}
	if o.Finish && (o.Verify || o.Follow) {
		return o, usage("--finish cannot be combined with --verify or --follow")
	}
	if err := setComparisonOptions(c, &o); err != nil {
		return o, err
	}
	if c.String("only") != "" {
		o.Only = strings.Split(c.String("only"), ",")
	}
	if c.Bool("source-tls") || c.String("source-ca") != "" {
		o.From.Connect.TLS = &tls.Config{}
	}
	if file := c.String("source-ca"); file != "" {
		pem, err := textfile.Read(file)
		if err != nil {
			return o, usage("--source-ca: %v", err)
		}
		o.From.Connect.TLS.RootCAs = x509.NewCertPool()
		if !o.From.Connect.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return o, usage("--source-ca: %s contains no PEM certificate", file)
		}
	}
	err := readSourceFlags(c, &o)
	return o, err
}
