package cli

import (
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup"
)

// exitUnchecked is the status of a verify that found nothing, but could not check everything.
const exitUnchecked = 2

// digestCommand is `nodedb changes digest`.
func digestCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "digest", Usage: "print the heads of the change logs' hash chains, for nodedb verify", ArgsUsage: "[KEYSPACE[.TABLE]...] [HOST]",
		Description: `The digest is JSON, and contains no rows. Keep it where those who can reach the nodes' files cannot
change it.

` + hostHelp + `Example: nodedb changes digest shop > digest.json`,
		Flags: []cli.Flag{databaseFlag()},
	}, func(c *cli.Context, n remote.Node) error {
		n, names, err := tablesAndHost(c, n, c.Args().Slice())
		if err != nil {
			return err
		}
		d, err := backup.TakeDigest(c.Context, n, names)
		if err != nil {
			return err
		}
		return writeJSON(c.App.Writer, d)
	})
}

// VerifyCommand is `nodedb verify`.
func VerifyCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "verify", Usage: "find rows and log entries that were tampered with", ArgsUsage: "[KEYSPACE[.TABLE]...] [HOST]",
		Description: `Recomputes the hash chains of the change logs, compares them with a digest from nodedb changes digest,
and replays them. It then compares each replica's own rows with the result, and names every row that
was changed, removed or added outside the log. The cluster may be in use meanwhile.

The exit status is 3 if something differs, and 2 if nothing does but not everything could be checked.

` + hostHelp + `Examples:
  nodedb verify --digest digest.json
  nodedb verify --digest digest.json --archive /mnt/backups shop.orders`,
		Flags: []cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "digest", Usage: "`FILE` that nodedb changes digest has written; required"},
			&cli.StringFlag{Name: "archive", Usage: "`DESTINATION` of nodedb backup, for rows and entries that are older than the log's retention"},
			keyFileFlag(), throttleFlag(),
			&cli.StringFlag{Name: "temp-dir", Usage: "`DIR` with space for the largest table (default: the system's temporary directory)"}},
	}, verify)
}

func verify(c *cli.Context, n remote.Node) error {
	n, names, err := tablesAndHost(c, n, c.Args().Slice())
	if err != nil {
		return err
	}
	if c.String("digest") == "" {
		return usageWithHelp(c, "--digest is required: make one with nodedb changes digest > digest.json")
	}
	o := backup.AuditOptions{Tables: names, Scratch: c.String("temp-dir")}
	if o.Throttle, err = readThrottle(c); err != nil {
		return err
	}
	if o.Digest, err = backup.ReadDigest(c.String("digest")); err != nil {
		return err
	}
	if c.IsSet("archive") {
		d, err := openDestinationAt(c, c.String("archive"))
		if err != nil {
			return err
		}
		o.Archive = &d
	}
	audit, err := backup.RunAudit(c.Context, n, o)
	if err == nil {
		err = printResult(c, audit, func() { printAudit(audit) })
	}
	switch {
	case err != nil:
		return err
	case len(audit.Findings) > 0:
		return cli.Exit("", exitDiffers)
	case len(audit.Unchecked) > 0:
		return cli.Exit("", exitUnchecked)
	}
	return nil
}

func printAudit(a *backup.Audit) {
	for _, t := range a.Tables {
		base := ""
		if t.Backup != "" {
			base = " on top of backup " + t.Backup
		}
		stdout.Printf("%s: replayed %s log entries%s, and compared %s rows on %s.\n",
			a.FullNames.Of(t.Table), humanize.Comma(t.Changes), base, humanize.Comma(t.Rows), english.Plural(t.Replicas, "node", ""))
	}
	printLines(a.Notes)
	onNode := false
	for _, f := range a.Findings {
		f.Table = a.FullNames.Of(f.Table)
		stdout.Println(f)
		onNode = onNode || f.Node != ""
	}
	for _, text := range a.Unchecked {
		stdout.Println("NOT CHECKED", text)
	}
	switch digest := a.Digest.Format(time.RFC3339); {
	case len(a.Findings) > 0:
		stdout.Printf("%s against the digest of %s.\n", english.Plural(len(a.Findings), "finding", ""), digest)
	case len(a.Unchecked) > 0:
		stdout.Printf("What could be checked matches the digest of %s.\n", digest)
	default:
		stdout.Printf("The logs match the digest of %s, and all replicas match the logs.\n", digest)
	}
	if onNode {
		stdout.Println("A replica that has missed writes differs too. Look at the rows before you repair: repair can spread a forged value.")
	}
}
