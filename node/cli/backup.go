package cli

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/node/config"
)

const (
	destinationHelp = "DESTINATION is a directory on this machine, or s3://BUCKET/PREFIX. S3 uses the usual AWS settings, " +
		"such as AWS_PROFILE and AWS_ENDPOINT_URL.\n\n"
	hostHelp        = "If the name of the HOST could also be a keyspace or a table, pass it with --host.\n\n"
	backupArguments = "DESTINATION [KEYSPACE[.TABLE]...]"
)

// tableName matches KEYSPACE[.TABLE], and any name in double quotes.
var tableName = regexp.MustCompile(`^\w*(\.\w*)?$|"`)

func throttleFlag() cli.Flag {
	return &cli.StringFlag{Name: "throttle", Value: "128MiB",
		Usage: "limit the transfer to `SIZE` per second; 0 means unlimited"}
}

func keyFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "key-file",
		Usage: "`FILE` with the key that encrypts the backups: 64 hexadecimal digits", EnvVars: []string{"NODEDB_BACKUP_KEY_FILE"}}
}

func backupIDFlag() cli.Flag {
	return &cli.StringFlag{Name: "id", Usage: "use the backup with this `ID` (default: the newest rows of each table)"}
}

func toTimeFlag() cli.Flag {
	return &cli.StringFlag{Name: "to",
		Usage: "replay the archived change logs up to `TIME`: 2026-01-31T10:00:00Z, a duration such as -90m, or latest"}
}

func scratchFlag() cli.Flag {
	return &cli.StringFlag{Name: "temp-dir",
		Usage: "`DIR` with space for one node's files (default: the system's temporary directory)"}
}

// BackupCommand is `nodedb backup`.
func BackupCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "backup", Usage: "back up a running cluster to a directory or S3; list, verify and mount backups", ArgsUsage: backupArguments + " [HOST]",
		Description: `Every node takes a snapshot. The command copies the files that the destination does not have yet,
and verifies all files of the backup. Rows that are damaged on one replica come from the others. A table
with too few sound replicas is left out, and the exit status is 3. An interrupted backup is discarded.

The change logs of tables with cdc are archived too, for nodedb restore --to. With --log-only, the
command copies only what those logs have gained, which is cheap enough to run every few minutes.

` + destinationHelp + hostHelp + `Examples:
  nodedb backup /mnt/backups 127.0.0.2 --keep 7
  nodedb backup s3://acme-backups/nodedb shop --key-file backup.key
  nodedb backup /mnt/backups --log-only`,
		Flags: []cli.Flag{databasesFlag(), keyFileFlag(), throttleFlag(), scratchFlag(),
			&cli.BoolFlag{Name: "no-encryption",
				Usage: "allow an unencrypted backup of nodes that use encryption at rest"},
			&cli.UintFlag{Name: "keep",
				Usage: "after the backup, delete all but the newest `N` backups of each table", DefaultText: "keep all"},
			&cli.BoolFlag{Name: "log-only", Usage: "take no backup, and only archive the new entries of the change logs"},
			&cli.StringFlag{Name: "snapshot", Usage: "copy the existing snapshot `NAME` instead of taking a new one"},
			&cli.BoolFlag{Name: "trust-destination", Usage: "reuse the files of earlier backups without reading them again"},
			&cli.StringFlag{Name: "unless-since",
				Usage: "take no backup if one that began since `TIME`, such as 2026-01-31T03:00:00Z, is complete"},
			&cli.BoolFlag{Name: "exclude-down", Usage: "skip the nodes that are down or stop answering"},
			&cli.StringSliceFlag{Name: "exclude-node",
				Usage: "skip the node at `ADDRESS`, which is down; can be repeated"},
			&cli.StringSliceFlag{Name: "exclude-datacenter",
				Usage: "skip the datacenter `NAME`, which is down, and the writes that only it has; can be repeated"}},
		Subcommands: []*cli.Command{
			p.localCommand(&cli.Command{Name: "list", Usage: "list the backups in a destination", ArgsUsage: "DESTINATION",
				Description: destinationHelp + "Example: nodedb backup list /mnt/backups", Flags: []cli.Flag{keyFileFlag()}}, listBackups),
			p.localCommand(&cli.Command{Name: "verify", Usage: "check a backup's files, rows and schema, without a cluster",
				ArgsUsage:   backupArguments,
				Description: destinationHelp + "Example: nodedb backup verify /mnt/backups",
				Flags:       []cli.Flag{databasesFlag(), backupIDFlag(), keyFileFlag(), scratchFlag(), throttleFlag()}}, verifyBackup),
			mountCommand(p),
		},
	}, takeBackup)
}

// openDestination opens the DESTINATION of a command, with its key if it has one.
func openDestination(c *cli.Context) (backup.Destination, error) {
	return openDestinationAt(c, c.Args().First())
}

func openDestinationAt(c *cli.Context, location string) (backup.Destination, error) {
	d, err := backup.OpenDestination(location)
	if err == nil && c.IsSet("key-file") {
		d, err = d.Encrypted(c.String("key-file"))
	}
	if err != nil {
		return d, usageWithHelp(c, "%v", err)
	}
	return d, nil
}

// prepareTransfer opens the destination, and reads --throttle in bytes a second.
func prepareTransfer(c *cli.Context) (backup.Destination, int64, error) {
	d, err := openDestination(c)
	if err != nil {
		return d, 0, err
	}
	throttle, err := readThrottle(c)
	return d, throttle, err
}

func readThrottle(c *cli.Context) (int64, error) {
	throttle, err := config.ParseSize(c.String("throttle"))
	if err != nil || throttle > 0 && throttle < 4<<10 {
		return 0, usageWithHelp(c, "--throttle: expected 0, or a size of at least 4KiB such as 64MiB, got %q", c.String("throttle"))
	}
	return throttle, nil
}

func takeBackup(c *cli.Context, n remote.Node) error {
	n, names, err := tablesAndHost(c, n, c.Args().Tail())
	if err != nil {
		return err
	}
	d, throttle, err := prepareTransfer(c)
	if err != nil {
		return err
	}
	if c.String("snapshot") != "" && len(names) > 0 {
		return usageWithHelp(c, "--snapshot copies the whole snapshot; remove the table names, and select tables when you restore")
	}
	o := backup.TakeOptions{
		Tables: names, Snapshot: c.String("snapshot"), Without: c.StringSlice("exclude-node"),
		WithoutDatacenters: c.StringSlice("exclude-datacenter"), Plain: c.Bool("no-encryption"), Throttle: throttle,
		Scratch: c.String("temp-dir"), ExcludeDown: c.Bool("exclude-down"), TrustDestination: c.Bool("trust-destination"),
	}
	if text := c.String("unless-since"); text != "" {
		if o.UnlessSince, err = time.Parse(time.RFC3339, text); err != nil {
			return usageWithHelp(c, "--unless-since: expected a time such as 2026-01-31T03:00:00Z, got %q", text)
		}
		if c.IsSet("snapshot") || c.Bool("log-only") {
			return usageWithHelp(c, "--unless-since cannot be combined with --snapshot or --log-only")
		}
	}
	if c.Bool("log-only") {
		return archiveLogs(c, n, d, o)
	}
	s, err := d.Take(c.Context, n, o)
	if err != nil {
		return err
	}
	err = printResult(c, s, func() { printLines(append(s.Notes, "Backup "+s.String())) })
	if err == nil && c.Uint("keep") > 0 {
		err = d.Prune(c.Context, int(min(c.Uint("keep"), 1<<30)), s.ID)
	}
	return cmp.Or(err, failIfMissing(&s, "the backup is incomplete; it lacks"))
}

func archiveLogs(c *cli.Context, n remote.Node, d backup.Destination, o backup.TakeOptions) error {
	if c.IsSet("keep") || c.IsSet("snapshot") {
		return usageWithHelp(c, "--log-only takes no backup, so it cannot be combined with --keep or --snapshot")
	}
	s, err := d.ArchiveLogs(c.Context, n, o)
	if s.Time.IsZero() {
		return err
	}
	return cmp.Or(err, printResult(c, s, func() { printLines(append(s.Notes, s.String())) }))
}

func printLines(lines []string) {
	for _, line := range lines {
		stdout.Println(line)
	}
}

// printTimes lists the times to which the tables of a backup can be restored.
func printTimes(s *backup.Summary) {
	for _, table := range slices.Sorted(maps.Keys(s.Times)) {
		stdout.Printf("  %s can be restored to any time from %s\n", s.FullNames.Of(table), s.Times[table])
	}
}

func listBackups(c *cli.Context) error {
	d, err := openDestination(c)
	if err != nil {
		return err
	}
	summaries, err := d.List(c.Context)
	if err != nil {
		return err
	}
	return printResult(c, summaries, func() {
		for _, s := range summaries {
			stdout.Println(s)
			printTimes(&s)
		}
		if len(summaries) == 0 {
			stdout.Println("There is no backup in", c.Args().First())
		}
	})
}

func readOptions(c *cli.Context, tables []string, throttle int64) backup.ReadOptions {
	return backup.ReadOptions{ID: c.String("id"), Tables: tables, Scratch: c.String("temp-dir"), Throttle: throttle}
}

func verifyBackup(c *cli.Context) error {
	d, throttle, err := prepareTransfer(c)
	if err != nil {
		return err
	}
	names, err := storedNames(c, c.Args().Tail())
	if err != nil {
		return err
	}
	s, err := d.Verify(c.Context, readOptions(c, names, throttle))
	if err != nil {
		return err
	}
	verdict := "The schema can be restored."
	if len(s.Missing) > 0 {
		verdict = "A part of the backup cannot be restored."
	}
	files := "All files are intact"
	if len(s.Damaged) > 0 {
		files = "Some files are damaged"
	}
	err = printResult(c, s, func() {
		stdout.Printf("Backup %s\n%s; %s rows were read, counting every replica. %s\n", s, files, humanize.Comma(s.Rows), verdict)
		printTimes(&s)
		printLines(s.Notes)
	})
	return cmp.Or(err, failIfMissing(&s, "a restore of this backup would lack"))
}

// failIfMissing ends a command with the names of what the backup has, and a restore leaves out.
func failIfMissing(s *backup.Summary, heading string) error {
	if len(s.Missing) == 0 {
		return nil
	}
	return cli.Exit(heading+":\n  "+strings.Join(s.Missing, "\n  "), exitMissing)
}
