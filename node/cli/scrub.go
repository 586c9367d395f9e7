package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/config"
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

Examples:
  nodedb scrub 127.0.0.2
  nodedb scrub --data /var/lib/nodedb --repair`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "data `DIR` of a stopped node; run the command as that node's user"},
			&cli.StringFlag{Name: "encryption-key-file",
				Usage: "with --data: the node's encryption key `FILE`", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_FILE"}},
			&cli.StringFlag{Name: "encryption-key-command",
				Usage: "with --data: the `COMMAND` that prints the node's encryption key", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_COMMAND"}},
			&cli.BoolFlag{Name: "repair", Aliases: []string{"mend"},
				Usage: "with --data: remove the damaged ranges, to be rebuilt from other replicas"},
			&cli.BoolFlag{Name: "accept-data-loss", Aliases: []string{"lose"},
				Usage: "with --repair: also remove damaged ranges that have no other replica, and lose their rows"},
			&cli.StringSliceFlag{Name: "lost-tablespace",
				Usage: "with --repair: give up the tablespace `NAME`, whose disk is permanently lost, and treat its files as damaged"},
		},
		Action: func(c *cli.Context) error {
			s, err := scrub(c)
			if !s.Ended {
				return err
			}
			if err = cmp.Or(err, printResult(c, s, func() { printScrub(&s, c.Bool("repair"), !c.IsSet("data")) })); err == nil && len(s.Damaged) > 0 && !s.Repaired {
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
		}
		fs, err := node.StoredFS(c.Context, &config.Config{Data: c.String("data"), EncryptionKeyFile: c.String("encryption-key-file"), EncryptionKeyCommand: c.String("encryption-key-command")})
		if err != nil {
			return s, err
		}
		return node.ScrubData(c.Context, node.ScrubOptions{FS: fs, Data: c.String("data"), Repair: c.Bool("repair"), Lose: c.Bool("accept-data-loss"), Progress: scrubProgress})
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
	if !isatty.IsTerminal(os.Stderr.Fd()) {
		return
	}
	fmt.Fprint(os.Stderr, "\r\x1b[K")
	if s.Files > 0 {
		fmt.Fprintf(os.Stderr, "[%-*s] %d of %d files", width, strings.Repeat("#", width*s.Done/s.Files), s.Done, s.Files)
	}
}

func printScrub(s *api.Scrub, mending, running bool) {
	fmt.Printf("%d files, %.1f MiB: %d damaged\n", s.Files, float64(s.Bytes)/(1<<20), len(s.Damaged))
	for _, f := range s.Damaged {
		fmt.Printf("DAMAGED %s: %s\n", f.File, f.Why)
		if f.System {
			fmt.Println("  this node's Paxos state or metadata")
		}
		for _, r := range f.Ranges {
			fmt.Printf("  %s, tokens %s to %s, %.3g%% of the ring\n", r.Table, r.First, r.Last, 100*r.Share)
			if r.OnlyCopy {
				fmt.Println("  NO OTHER NODE has a replica of this range")
			}
		}
	}
	switch {
	case s.Repaired:
		fmt.Println("The damaged ranges were removed. Start the node to stream those that have other replicas.")
	case mending || len(s.Damaged) == 0:
	case running:
		fmt.Println("The node heals this by itself where that is safe. Run nodedb doctor to see whether it needs help.")
	case slices.ContainsFunc(s.Damaged, func(f api.DamagedFile) bool { return f.System }):
		fmt.Println("The node's identity or metadata log is damaged. Move its data directory away, and start it with --replace and its own address.")
	default:
		fmt.Println("To rebuild these ranges from other replicas: stop the node, run nodedb scrub --data DIR --repair, and start it.")
	}
}
