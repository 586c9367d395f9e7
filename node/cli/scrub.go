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
)

// ScrubCommand is `nodedb scrub`.
func ScrubCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "scrub",
		Usage: "check all checksums of a node's files; --repair has damaged rows rebuilt from other replicas",
		Description: "A node that runs checks itself, throttled; one that is stopped is checked by --data. The exit status is 3 where there is damage.\n" +
			"--repair cuts the damaged token ranges out. When the node starts it fetches them from all other replicas, which answer for them\n" +
			"until then. What it alone had of them is lost.\n\nExamples: nodedb scrub 127.0.0.2\n          nodedb scrub --data /var/lib/nodedb --repair",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "the data `DIR` of a node that is stopped; run this as that node's user"},
			&cli.StringFlag{Name: "encryption-key-file", Usage: "with --data: the node's `FILE`", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_FILE"}},
			&cli.StringFlag{Name: "encryption-key-command", Usage: "with --data: the node's `COMMAND`", EnvVars: []string{"NODEDB_ENCRYPTION_KEY_COMMAND"}},
			&cli.BoolFlag{Name: "repair", Aliases: []string{"mend"}, Usage: "with --data: cut the damage out"},
			&cli.BoolFlag{Name: "accept-data-loss", Aliases: []string{"lose"}, Usage: "with --repair: also of tables with one replica, whose rows in these ranges are lost"},
		},
		Action: func(c *cli.Context) error {
			s, err := scrub(c)
			if !s.Ended {
				return err
			}
			if err = cmp.Or(err, printResult(c, s, func() { printScrub(&s, c.Bool("repair")) })); err == nil && len(s.Damaged) > 0 && !s.Mended {
				return cli.Exit("", exitDamaged)
			}
			return err
		},
	})
}

func scrub(c *cli.Context) (s api.Scrub, _ error) {
	defer scrubProgress(api.Scrub{})
	switch {
	case c.IsSet("data") && c.NArg() > 0:
		return s, usage("scrub takes a HOST that runs, or --data of one that doesn't")
	case c.Bool("accept-data-loss") && !c.Bool("repair"):
		return s, usage("--accept-data-loss goes with --repair")
	case c.IsSet("data"):
		fs, err := node.StoredFS(c.Context, &config.Config{Data: c.String("data"), EncryptionKeyFile: c.String("encryption-key-file"), EncryptionKeyCommand: c.String("encryption-key-command")})
		if err != nil {
			return s, err
		}
		return node.ScrubData(c.Context, node.ScrubOptions{FS: fs, Data: c.String("data"), Mend: c.Bool("repair"), Lose: c.Bool("accept-data-loss"), Progress: scrubProgress})
	case c.Bool("repair"):
		return s, usage("--repair goes with --data: stop the node first")
	}
	body, err := openNode(c.Context, c, http.MethodPost, c.Args().First(), "/v1/scrub")
	if err != nil {
		return s, err
	}
	defer func() { _ = body.Close() }()
	for lines := json.NewDecoder(body); !s.Ended; scrubProgress(s) {
		if err := lines.Decode(&s); err != nil {
			return s, fmt.Errorf("the node stopped answering after %d of %d files: %w", s.Done, s.Files, err)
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

func printScrub(s *api.Scrub, mending bool) {
	fmt.Printf("%d files, %.1f MiB: %d damaged\n", s.Files, float64(s.Bytes)/(1<<20), len(s.Damaged))
	for _, f := range s.Damaged {
		fmt.Printf("DAMAGED %s: %s\n", f.File, f.Why)
		for _, r := range f.Ranges {
			fmt.Printf("  %s, tokens %s to %s, %.3g%% of all\n", r.Table, r.First, r.Last, 100*r.Share)
			if r.OnlyCopy {
				fmt.Println("  NO OTHER NODE has a copy of that")
			}
		}
	}
	switch {
	case s.Mended:
		fmt.Println("The damage is cut out. Start the node: it fetches what other replicas have of these ranges.")
	case mending || len(s.Damaged) == 0:
	case slices.ContainsFunc(s.Damaged, func(f api.DamagedFile) bool { return f.System }):
		fmt.Println("The node's identity or votes are damaged: move its data away, and start it with --replace and its address.")
	default:
		fmt.Println("To cut it out, and fetch what other replicas have of it: stop the node, run nodedb scrub --data DIR --repair, and start it.")
	}
}
