package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup"
)

// UndropCommand is `nodedb undrop`.
func UndropCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "undrop", Usage: "bring back what DROP, TRUNCATE or a shorter keep has deleted",
		ArgsUsage: "[KEYSPACE[.TABLE]...] [HOST]",
		Description: `The nodes keep a copy of such rows for a week, unless their disks run short. The command restores the
newest copy that has each table, keyspace or database. Without a name or --id, it lists the copies.
If it is interrupted, run it again.

` + hostHelp + `Examples:
  nodedb undrop
  nodedb undrop shop.orders
  nodedb undrop shop.orders --merge
  nodedb undrop metrics.cpu --as metrics.cpu_before`,
		Flags: []cli.Flag{databasesFlag(), throttleFlag(),
			&cli.StringFlag{Name: "id", Usage: "use the copy with this `ID` (default: the newest)"},
			&cli.StringFlag{Name: "as", Usage: "restore under another `NAME`: KEYSPACE, KEYSPACE.TABLE, DATABASE or DATABASE.SCHEMA.TABLE"},
			&cli.BoolFlag{Name: "merge", Usage: "restore into existing tables, as after TRUNCATE; their newer writes and deletes are kept"},
			&cli.BoolFlag{Name: "yes", Usage: "do not ask before a merge that may bring back deleted rows"},
			&cli.BoolFlag{Name: "roles", Usage: "also restore owners and permissions, as nodedb restore --roles does"},
			&cli.StringFlag{Name: "temp-dir",
				Usage: "`DIR` with space for all replicas of the tables (default: the system's temporary directory)"}},
	}, undrop)
}

func undrop(c *cli.Context, n remote.Node) error {
	n, names, err := tablesAndHost(c, n, c.Args().Slice())
	if err != nil {
		return err
	}
	if len(names) == 0 && c.String("id") == "" {
		return listDropped(c, n)
	}
	as := c.String("as")
	if c.Bool("roles") && as != "" {
		return usageWithHelp(c, "--roles cannot be combined with --as, because permissions refer to the original table names")
	}
	if len(names) > 0 && strings.Contains(names[0], ".") || hasThreeParts(as) { // otherwise, --as names a database or a keyspace
		if as, err = storedName(c, databaseOf(c), as); err != nil {
			return err
		}
	}
	throttle, err := readThrottle(c)
	if err != nil {
		return err
	}
	s, advice, err := backup.Undrop(c.Context, n, backup.RestoreOptions{
		ReadOptions: readOptions(c, names, throttle),
		As:          as, Merge: c.Bool("merge"), Roles: c.Bool("roles"), Command: repeatedCommand(c, n, "undrop"),
		Confirm: confirmMerge(c),
	})
	if err != nil {
		return err
	}
	lines := append(slices.Clone(s.Notes), fmt.Sprintf("Restored from copy %s: %s", s.ID, s.FullNames.Join(s.Tables, ", ")))
	if s.RowCounts != nil {
		lines = append(lines, fmt.Sprintf("Rows written: %s. Hidden by newer writes or deletes: %s.", humanize.Comma(s.Written), humanize.Comma(s.Hidden)))
	}
	s.Notes = append(s.Notes, advice...)
	err = printResult(c, s, func() { stdout.Println(strings.Join(append(lines, advice...), "\n")) })
	return cmp.Or(err, failIfMissing(&s, "the restore is incomplete; the cluster lacks"))
}

func listDropped(c *cli.Context, n remote.Node) error {
	all, err := backup.ListDropped(c.Context, n)
	if err != nil {
		return err
	}
	return printResult(c, all, func() {
		if len(all) == 0 {
			stdout.Println("The nodes have no copy of dropped or truncated tables.")
			return
		}
		w := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
		_, _ = fmt.Fprintln(w, "ID\tBEFORE\tKEPT UNTIL\tTABLES")
		for _, d := range all {
			before, until := "DROP or TRUNCATE", "-"
			if d.Shortened {
				before = "a shorter keep"
			}
			if !d.Expires.IsZero() {
				until = d.Expires.Format(time.RFC3339)
			}
			_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", d.ID, before, until, api.ListNames(d.Tables))
		}
		_ = w.Flush() // stdout keeps its error
	})
}
