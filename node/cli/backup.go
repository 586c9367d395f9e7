package cli

import (
	"fmt"
	"regexp"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup"
)

const (
	destinationHelp = "PLACE is a folder on this machine, or s3://BUCKET/PREFIX with the usual AWS settings (AWS_PROFILE, AWS_ENDPOINT_URL, …).\n\n"
	hostHelp        = "A HOST whose name could be a keyspace's or a table's goes by --host.\n"
	backupArguments = "PLACE [KEYSPACE[.TABLE]...]"
)

// tableName matches KEYSPACE[.TABLE].
var tableName = regexp.MustCompile(`^\w*(\.\w*)?$`)

func throttleFlag() cli.Flag {
	return &cli.StringFlag{Name: "throttle", Value: "128MiB", Usage: "at most so many `BYTES` a second; 0: no bound"}
}

func keyFileFlag() cli.Flag {
	return &cli.StringFlag{Name: "key-file", Usage: "all in PLACE is encrypted by the key in `FILE`: 64 hexadecimal digits", EnvVars: []string{"NODEDB_BACKUP_KEY_FILE"}}
}

func backupIDFlag() cli.Flag {
	return &cli.StringFlag{Name: "id", Usage: "the backup with this `ID` (default: the newest)"}
}

func scratchFlag() cli.Flag {
	return &cli.StringFlag{Name: "temp-dir", Aliases: []string{"scratch"}, Usage: "`FOLDER` with room for one node's files (default: the temporary one)"}
}

// BackupCommand is `nodedb backup`.
func BackupCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "backup", Usage: "copy a running cluster to a folder or an S3 bucket; list and verify what is there", ArgsUsage: backupArguments + " [HOST]",
		Description: "All nodes take a snapshot. Files that PLACE doesn't have yet are copied, and read back.\n" + hostHelp + destinationHelp + "Example: nodedb backup /mnt/backups 127.0.0.2 --keep 7",
		Flags: []cli.Flag{keyFileFlag(), throttleFlag(),
			&cli.BoolFlag{Name: "no-encryption", Aliases: []string{"plain"}, Usage: "without a key, though the nodes encrypt their data"},
			&cli.UintFlag{Name: "keep", Usage: "afterwards delete all but the newest `N` backups", DefaultText: "keep all"},
			&cli.StringFlag{Name: "snapshot", Usage: "copy the snapshot `NAME` that the nodes have, instead of a new one"},
			&cli.StringSliceFlag{Name: "exclude-node", Aliases: []string{"without"}, Usage: "leave out the node at `ADDRESS`, which is down"}},
		Subcommands: []*cli.Command{
			p.localCommand(&cli.Command{Name: "list", Usage: "show the backups in a place", ArgsUsage: "PLACE", Description: destinationHelp + "Example: nodedb backup list /mnt/backups", Flags: []cli.Flag{keyFileFlag()}}, listBackups),
			p.localCommand(&cli.Command{Name: "verify", Usage: "a restore drill without a cluster: check all files of a backup, read all rows, and plan its schema", ArgsUsage: backupArguments,
				Description: destinationHelp + "Example: nodedb backup verify /mnt/backups", Flags: []cli.Flag{backupIDFlag(), keyFileFlag(), scratchFlag(), throttleFlag()}}, verifyBackup),
		},
	}, takeBackup)
}

// openDestination opens the PLACE of a command, with its key if it has one.
func openDestination(c *cli.Context) (backup.Destination, error) {
	d, err := backup.OpenDestination(c.Args().First())
	if err == nil && c.IsSet("key-file") {
		d, err = d.Encrypted(c.String("key-file"))
	}
	if err != nil {
		return d, usageWithHelp(c, "%v", err)
	}
	return d, nil
}

// prepareTransfer opens the destination, reads --throttle in bytes a second, and lowers the priority of the process.
func prepareTransfer(c *cli.Context) (backup.Destination, int64, error) {
	d, err := openDestination(c)
	if err != nil {
		return d, 0, err
	}
	throttle, err := humanize.ParseBytes(c.String("throttle"))
	if err != nil || throttle > 0 && throttle < 4<<10 {
		return d, 0, usageWithHelp(c, "--throttle: want 0, or a size from 4KiB such as 64MiB, got %q", c.String("throttle"))
	}
	if c.App.Metadata[SharedProcess] != true {
		backup.LowerPriority()
	}
	return d, int64(throttle), nil
}

func takeBackup(c *cli.Context, n remote.Node) error {
	n, names, err := trailingHost(c, n, c.Args().Tail(), tableName)
	if err != nil {
		return err
	}
	d, throttle, err := prepareTransfer(c)
	if err != nil {
		return err
	}
	if c.String("snapshot") != "" && len(names) > 0 {
		return usageWithHelp(c, "a snapshot is copied whole: name tables when you restore")
	}
	s, err := d.Take(c.Context, n, backup.TakeOptions{
		Tables: names, Snapshot: c.String("snapshot"), Without: c.StringSlice("exclude-node"),
		Plain: c.Bool("no-encryption"), Throttle: throttle,
	})
	if err != nil {
		return err
	}
	if err := printResult(c, s, func() { fmt.Println("Backup", s) }); err != nil || c.Uint("keep") == 0 {
		return err
	}
	return d.Prune(c.Context, int(min(c.Uint("keep"), 1<<30)), s.ID)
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
			fmt.Println(s)
		}
		if len(summaries) == 0 {
			fmt.Println("There is no backup in", c.Args().First())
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
	s, err := d.Verify(c.Context, readOptions(c, c.Args().Tail(), throttle))
	if err != nil {
		return err
	}
	return printResult(c, s, func() {
		fmt.Printf("Backup %s\nAll files are whole; %s rows of all replicas were read. The schema can be restored.\n", s, humanize.Comma(s.Rows))
		for _, note := range s.Notes {
			fmt.Println(note)
		}
	})
}
