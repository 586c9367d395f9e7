package cli

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// RestoreCommand is `nodedb restore`.
func RestoreCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "restore", Usage: "restore a backup into a cluster of any size", ArgsUsage: backupArguments + " [HOST]",
		Description: `Creates the keyspaces, types, tables and indexes, and writes the rows with their original timestamps
and TTLs. If a restore is interrupted, run the same command again. Each table comes from its newest complete
copy. At the end, the schema is compared with the backup's. If rows or definitions may be missing,
the exit status is 3.

With --to, tables that have a change log are restored as they were at a time, with whole transactions.
nodedb backup list shows the times that are possible.

` + destinationHelp + hostHelp + `Examples:
  nodedb restore /mnt/backups 127.0.0.2
  nodedb restore /mnt/backups shop.orders --as shop.orders_before
  nodedb restore /mnt/backups shop --as shop_before --to 2026-01-31T10:00:00Z`,
		Flags: []cli.Flag{databasesFlag(), backupIDFlag(), toTimeFlag(), keyFileFlag(), scratchFlag(), throttleFlag(),
			&cli.StringFlag{Name: "as", Usage: "restore under another `NAME`: KEYSPACE, KEYSPACE.TABLE, DATABASE or DATABASE.SCHEMA.TABLE"},
			&cli.BoolFlag{Name: "merge", Usage: "restore into existing tables; their newer writes and deletes are kept"},
			&cli.BoolFlag{Name: "yes", Usage: "allow a merge that may bring back deleted rows; otherwise only a terminal can confirm it"},
			&cli.BoolFlag{Name: "unlogged-from-backup",
				Usage: "with --to, restore tables without a change log as the last backup before the time has them"},
			&cli.BoolFlag{Name: "roles",
				Usage: "also restore the permissions on the tables, and with a whole cluster all roles; an existing role keeps its password"},
			&cli.StringFlag{Name: "from-cluster", Usage: "accept a backup of another cluster, which has this `NAME`"}},
	}, restore)
}

func restore(c *cli.Context, n remote.Node) error {
	n, names, err := tablesAndHost(c, n, c.Args().Tail(), backupSchemas)
	if err != nil {
		return err
	}
	if c.Bool("roles") && c.String("as") != "" {
		return usageWithHelp(c, "--roles cannot be combined with --as, because permissions refer to the original table names")
	}
	if c.Bool("unlogged-from-backup") && c.String("to") == "" {
		return usageWithHelp(c, "--unlogged-from-backup requires --to")
	}
	as := c.String("as")
	// Otherwise, --as names a database or a keyspace.
	if len(names) > 0 && strings.Contains(names[0], ".") || hasThreeParts(as) {
		if as, err = storedName(c, databaseOf(c), as); err != nil {
			return err
		}
	}
	d, throttle, err := prepareTransfer(c)
	if err != nil {
		return err
	}
	s, advice, err := d.Restore(c.Context, n, backup.RestoreOptions{
		ReadOptions: readOptions(c, names, throttle),
		As:          as,
		Reach:       namesToReach(c, names),
		To:          c.String("to"),
		Unlogged:    c.Bool("unlogged-from-backup"),
		Merge:       c.Bool("merge"),
		Roles:       c.Bool("roles"),
		FromCluster: c.String("from-cluster"),
		Command:     repeatedCommand(c, n, "restore", c.Args().First()),
		Confirm:     confirmMerge(c),
	})
	if err != nil {
		return err
	}
	lines := append(slices.Clone(s.Notes), fmt.Sprintf("Restored from backup %s: %s", s.ID, s.FullNames.Join(s.Tables, ", ")))
	if !s.AsOf.IsZero() {
		lines = append(lines, fmt.Sprintf("Logged writes replayed: %s, up to %s.", humanize.Comma(s.Replayed), s.AsOf.Format(time.RFC3339Nano)))
	}
	if s.RowCounts != nil {
		lines = append(lines, fmt.Sprintf("Rows written: %s. Hidden by newer writes or deletes: %s.", humanize.Comma(s.Written), humanize.Comma(s.Hidden)))
	}
	s.Notes = append(s.Notes, advice...)
	err = printResult(c, s, func() { stdout.Println(strings.Join(append(lines, advice...), "\n")) })
	return cmp.Or(err, failIfMissing(&s, "the restore is incomplete; the cluster lacks"))
}

// confirmMerge returns the RestoreOptions.Confirm of a command with --yes. Only a terminal is asked.
func confirmMerge(c *cli.Context) func(warning string) bool {
	return func(warning string) bool {
		if c.Bool("yes") {
			return true
		}
		stderr.Println(warning)
		return terminal(os.Stdin) && terminal(stderr) && confirmed(os.Stdin, stderr)
	}
}

// namesToReach returns the names of the form DATABASE.SCHEMA.TABLE that the restored tables are to have.
func namesToReach(c *cli.Context, stored []string) (reach []dbname.Table) {
	as, given := c.String("as"), c.Args().Tail()
	if as != "" {
		given = []string{as}
	}
	for _, text := range given {
		name, err := dbname.ParseTable("", text)
		if err == nil && name.Database != "" && (as != "" || slices.Contains(stored, name.Stored())) { // and so is no host
			reach = append(reach, name)
		}
	}
	return reach
}

// backupSchemas is the schemaSource of the command's destination. The restore itself reports what cannot be read.
func backupSchemas(c *cli.Context) []schema.Place {
	d, err := openDestination(c)
	if err != nil {
		return nil
	}
	places, _ := d.Schemas(c.Context)
	return places
}

// repeatedCommand is the beginning of another restore or undrop into the same cluster, for a shell. It leaves out the password.
func repeatedCommand(c *cli.Context, n remote.Node, command ...string) string {
	words := slices.Concat([]string{"nodedb"}, command, []string{"--host", n.Host})
	for _, flag := range []string{
		"http-port", "ca-key", "username", "tls-ca", "tls-cert", "tls-key", "tls-node-names", "key-file", "from-cluster", "temp-dir",
	} {
		if c.IsSet(flag) {
			words = append(words, "--"+flag, fmt.Sprint(c.Value(flag)))
		}
	}
	if c.Bool("allow-insecure") {
		words = append(words, "--allow-insecure")
	}
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// plainWord matches what needs no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w./:-]+$`)
