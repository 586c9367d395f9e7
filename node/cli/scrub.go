package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/host/doctor"
	"github.com/nodedb/nodedb/node/maintenance/healing"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// ScrubCommand is `nodedb scrub`.
func ScrubCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "scrub",
		Usage: "verify the checksums of a node's files, and repair damage",
		Description: `A running node checks its own files, at a limited rate. To check a stopped node, pass its data
directory with --data. The exit status is 3 if damage is found.

A running node heals the damage by itself, unless it has the only copy or disk_failure_policy is stop.
--repair removes the damaged token ranges from a stopped node. At its next start, the node streams
them from the other replicas, which serve those ranges until then.

If no other node has the damaged rows, or the commit log or Paxos state is damaged, --repair only shows
what would be lost. With --accept-data-loss, it gives up the damaged writes and keeps all others. The
replaced files stay in DIR/damaged. If the repair is interrupted, run it again.

Examples:
  nodedb scrub 127.0.0.2
  nodedb scrub --data /var/lib/nodedb --repair`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a stopped node; run the command as that node's user"},
			&cli.StringFlag{Name: "encryption-key-file",
				Usage: "with --data: the node's encryption key `FILE`", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_FILE"}},
			&cli.StringFlag{Name: "encryption-key-command",
				Usage: "with --data: the `COMMAND` that prints the node's encryption key", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_COMMAND"}},
			&cli.BoolFlag{Name: "repair",
				Usage: "with --data: remove the damaged ranges, to be rebuilt from other replicas"},
			&cli.BoolFlag{Name: "accept-data-loss",
				Usage: "with --repair: also give up damaged writes that no other replica may have"},
			&cli.StringSliceFlag{Name: "lost-tablespace",
				Usage: "with --repair: give up the tablespace `NAME`, whose disk is permanently lost, and treat its files as damaged"},
		},
		Action: func(c *cli.Context) error {
			s, err := scrub(c)
			if !s.Ended {
				return err
			}
			if err == nil && c.Bool("accept-data-loss") {
				s.Recheck, err = recheckData(c)
				defer printRecheck(c, s.Recheck)
			}
			if err = cmp.Or(err, printResult(c, s, func() { printScrub(c, &s, err) })); err == nil && len(s.Damaged) > 0 && !s.Repaired {
				return cli.Exit("", exitDamaged)
			}
			return err
		},
	})
}

func scrub(c *cli.Context) (s api.Scrub, _ error) {
	defer scrubProgress(api.Scrub{})
	switch {
	case c.IsSet("data") && len(hostArguments(c)) > 0:
		return s, usage("pass either the HOST of a running node or --data for a stopped node, not both")
	case c.Bool("accept-data-loss") && !c.Bool("repair"):
		return s, usage("--accept-data-loss requires --repair")
	case c.IsSet("lost-tablespace") && !c.Bool("repair"):
		return s, usage("--lost-tablespace requires --repair")
	case c.IsSet("data"):
		for _, name := range c.StringSlice("lost-tablespace") {
			if err := tablespace.Forget(disk.Real(), c.String("data"), name); err != nil {
				return s, err
			}
			stderr.Printf("Tablespace %s is given up, and its files now count as damaged.\n", name)
		}
		settings := &config.Config{
			Data:              c.String("data"),
			EncryptionKeyFile: c.String("encryption-key-file"), EncryptionKeyCommand: c.String("encryption-key-command"),
		}
		fs, err := security.StoredFS(c.Context, settings)
		if err != nil {
			return s, err
		}
		return admin.ScrubData(c.Context, admin.ScrubOptions{
			FS: fs, Data: c.String("data"), Repair: c.Bool("repair"), Lose: c.Bool("accept-data-loss"),
			KeyFlag: healing.KeyFlag(settings), Progress: scrubProgress,
			Found: func(s api.Scrub) {
				if scrubProgress(api.Scrub{}); !c.Bool("json") {
					printDamage(&s)
				}
			},
		})
	case c.Bool("repair"):
		return s, usage("--repair requires --data; stop the node and pass its data directory")
	}
	body, err := openNode(c.Context, c, http.MethodPost, c.Args().First(), "/v1/scrub")
	if err != nil {
		return s, err
	}
	defer func() { _ = body.Close() }()
	for lines := json.NewDecoder(body); !s.Ended; scrubProgress(s) {
		if err := lines.Decode(&s); err != nil {
			return s, fmt.Errorf("the node stopped responding after %d of %d files: %w", s.Done, s.Files, err)
		}
		if s.Error != "" {
			return s, fmt.Errorf("the scrub stopped after %d of %d files: %s", s.Done, s.Files, s.Error)
		}
	}
	return s, nil
}

// scrubProgress draws a bar on a terminal; without files it takes it away.
func scrubProgress(s api.Scrub) {
	const width = 30
	if !isatty.IsTerminal(stderr.Fd()) {
		return
	}
	eraseProgress()
	if s.Files > 0 {
		stderr.Printf("[%-*s] %d of %d files", width, strings.Repeat("#", width*s.Done/s.Files), s.Done, s.Files)
	}
}

func printDamage(s *api.Scrub) {
	stdout.Printf("%d files, %.1f MiB: %d damaged\n", s.Files, float64(s.Bytes)/(1<<20), len(s.Damaged))
	for _, f := range s.Damaged {
		stdout.Printf("DAMAGED %s: %s\n", f.File, f.Why)
		if f.System && f.Losses == nil {
			stdout.Println("  this node's Paxos state or metadata")
		}
		printDamagedRanges(f.Ranges)
		for _, what := range f.Losses {
			stdout.Println("  " + what)
		}
	}
	if len(s.Rebuilding) > 0 {
		stdout.Println("NOT REBUILT YET after earlier damage:")
		printDamagedRanges(s.Rebuilding)
	}
}

func printDamagedRanges(ranges []api.DamagedRange) {
	for _, r := range ranges {
		share := fmt.Sprintf("%.3g%% of the ring", 100*r.Share)
		if r.First == r.Last {
			share = "which may have many rows"
		}
		stdout.Printf("  the damaged writes to %s, tokens %s to %s, %s\n", r.Table, r.First, r.Last, share)
		if r.OnlyCopy {
			stdout.Println("  NO OTHER NODE has a replica of this range")
		}
	}
}

// printScrub ends the output. The damage of a stopped node was printed before its repair.
func printScrub(c *cli.Context, s *api.Scrub, failed error) {
	switch {
	case !c.IsSet("data"):
		if printDamage(s); len(s.Damaged) > 0 {
			stdout.Println("The node heals this by itself where that is safe. Run nodedb doctor to see whether it needs help.")
		}
	case s.Repaired:
		if s.KeptIn != "" {
			stdout.Println("The replaced files are kept in " + s.KeptIn)
		}
		stdout.Println("The damage was removed. Start the node; it streams the ranges that have other replicas.")
	case failed == nil && len(s.Rebuilding) > 0 && c.Bool("accept-data-loss"):
		stdout.Println("The loss is accepted. Start the node; it serves these ranges with all that any replica can read.")
	case failed == nil && s.Advice != "":
		stdout.Println(s.Advice)
	}
}

// storeCheckTime bounds how long nodedb doctor verifies files of rows. The files that a start reads come first.
const storeCheckTime = 30 * time.Second

// diagnoseStore adds the damage in a stopped node's store. It skips a store that is missing, in use or inaccessible.
func diagnoseStore(ctx context.Context, settings *config.Config, d *doctor.Diagnosis) {
	ctx, cancel := context.WithTimeout(ctx, storeCheckTime)
	defer cancel()
	fs, err := security.StoredFS(ctx, settings)
	if err != nil {
		return
	}
	s, err := admin.ScrubData(ctx, admin.ScrubOptions{FS: fs, Data: settings.Data, KeyFlag: healing.KeyFlag(settings)})
	var files []string
	for _, f := range s.Damaged {
		files = append(files, f.File)
	}
	switch {
	case files != nil:
		d.Store(settings.Data, doctor.Fault, "has damage in "+api.ListNames(files), s.Advice)
	case s.Advice != "":
		d.Store(settings.Data, doctor.Fault, "has a damaged store", s.Advice)
	case errors.Is(err, context.DeadlineExceeded):
		d.Store(settings.Data, doctor.Warning, "is too large to verify all its files here",
			"If the node reports damage, run: nodedb scrub --data "+settings.Data+healing.KeyFlag(settings))
	}
}
