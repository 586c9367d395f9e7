package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// UndoCommand is `nodedb undo`.
func UndoCommand() *cli.Command {
	return &cli.Command{
		Name: "undo", ArgsUsage: "KEYSPACE.TABLE [CHANGE…]",
		Usage: "undo a DELETE, UPDATE, INSERT or TRUNCATE in a table that keeps its history",
		Description: `With only a table, it lists the last changes. A CHANGE is a name from that list, or the txId or
position of an event in the change stream. It stands for a whole statement, batch or transaction.

The command shows the rows, and asks for confirmation. Cells that were written since are skipped,
and the exit status is then 2. An interrupted undo can be repeated. If foreign keys cascaded the
changes to other tables, it prints the commands that undo those, and the exit status is 2 too.

Examples:
  nodedb undo shop.orders
  nodedb undo shop.orders 1769853600000000-5e0f3a71
  nodedb undo shop.orders --from -5m --deletions --dry-run`,
		Flags: []cli.Flag{
			databaseFlag(),
			&cli.StringFlag{Name: "from", Usage: "undo all changes from this `TIME` on, such as -5m or 2026-01-31T10:00:00Z"},
			&cli.StringFlag{Name: "to", Usage: "with --from: and up to this `TIME` (default: now)"},
			&cli.BoolFlag{Name: "deletions", Usage: "undo only deletions of rows, and TRUNCATE"},
			&cli.BoolFlag{Name: "list", Usage: "list the changes between --from and --to (default: the last 15 minutes)"},
			&cli.IntFlag{Name: "show", Value: 10, Usage: "print at most `N` rows, skipped rows or changes; --json prints all rows"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the rows, and change nothing"},
			&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"},
			hostFlag(anyNode),
			httpPort, jsonFlag(),
		},
		Action: undoAction,
	}
}

const burstWarning = undo.BurstWarning + "\n"

func undoAction(c *cli.Context) error {
	request := undo.UndoRequest{Changes: c.Args().Tail(), From: c.String("from"), To: c.String("to"), Deletions: c.Bool("deletions")}
	switch named := len(request.Changes) > 0; {
	case c.NArg() == 0 || databaseOf(c) == "" && !strings.Contains(c.Args().First(), "."):
		return usageWithHelp(c, "name a table as KEYSPACE.TABLE")
	case named && (c.IsSet("from") || c.IsSet("to") || c.Bool("list")):
		return usageWithHelp(c, "a CHANGE cannot be combined with --from, --to or --list")
	case c.Bool("list") || !named && !c.IsSet("from") && !c.IsSet("to") && !c.Bool("yes") && !request.Deletions:
		return listChanges(c)
	case !named && request.From == "":
		return usageWithHelp(c, "name a CHANGE, or a time with --from")
	}
	if strings.Contains(strings.Join(request.Changes, " "), "+") {
		stderr.Print(burstWarning)
	}
	request.DryRun = c.Bool("dry-run")
	if !request.DryRun && !c.Bool("yes") {
		preview, out := request, c.App.Writer
		if preview.DryRun = true; c.Bool("json") {
			out = stderr
		}
		s, err := runUndo(c, &preview, out, false)
		switch {
		case err != nil:
			return err
		case s.Restored+s.Updated+s.Deleted == 0 && !c.Bool("json"):
			return undoStatus(s)
		case !confirmed(os.Stdin, stderr):
			return cli.Exit("nothing was changed; pass --yes to undo without confirmation", exitFailed)
		case request.From != "": // the period that was shown
			request.From, request.To = s.From.Format(time.RFC3339Nano), s.To.Format(time.RFC3339Nano)
		}
		request.TableID = s.TableID
	}
	s, err := runUndo(c, &request, c.App.Writer, c.Bool("json"))
	if err != nil {
		return err
	}
	return undoStatus(s)
}

func undoStatus(s *undo.UndoSummary) error {
	if s.Skipped > 0 || len(s.LeftOut) > 0 {
		return cli.Exit("", exitRejects)
	}
	return nil
}

// runUndo sends a request, and prints its report as it comes.
func runUndo(c *cli.Context, request *undo.UndoRequest, out io.Writer, asJSON bool) (*undo.UndoSummary, error) {
	text, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	table, err := nameForRoute(c, c.Args().First())
	if err != nil {
		return nil, err
	}
	body, err := sendToNode(context.Background(), c, http.MethodPost, c.String("host"), "/v1/undo/"+url.PathEscape(table), text)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	report := undoReport{out: out, most: c.Int("show"), quiet: !request.DryRun && !c.Bool("yes")}
	defer report.showProgress(nil)
	for lines, printed := json.NewDecoder(body), json.NewEncoder(out); ; {
		var line struct {
			undo.UndoLine
			Error *struct{ Detail string }
		}
		if err = lines.Decode(&line); err == nil && line.Error != nil {
			err = fmt.Errorf("%s", line.Error.Detail)
		}
		switch report.showProgress(line.Progress); {
		case err != nil && request.DryRun:
			return nil, err
		case err != nil:
			return nil, fmt.Errorf("the undo stopped, and may be done in part; run it again: %w", err)
		case line.Progress != nil:
		case asJSON:
			err = printed.Encode(line.UndoLine)
		case line.Row != nil:
			err = report.row(line.Row)
		case line.Summary != nil:
			err = report.summary(line.Summary)
		}
		if err != nil || line.Summary != nil {
			return line.Summary, err
		}
	}
}

// undoReport prints an undo for people.
type undoReport struct {
	out           io.Writer
	most          int
	quiet         bool // the rows were shown before, so only skipped ones are
	rows, skipped int
	hidden        int
	inProgress    bool
}

// showProgress rewrites a line on the terminal. nil takes it away.
func (r *undoReport) showProgress(s *undo.UndoSummary) {
	if r.inProgress {
		eraseProgress()
	}
	if r.inProgress = s != nil && terminal(stderr); r.inProgress {
		stderr.Printf("%d rows so far", s.Restored+s.Updated+s.Deleted+s.Skipped)
	}
}

// clipped shortens a row for one line.
func clipped(object json.RawMessage) string {
	const most = 200
	if runes := []rune(string(object)); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return string(object)
}

func (r *undoReport) row(row *undo.UndoRow) error {
	count := &r.rows
	if row.Reason != "" {
		count = &r.skipped
	} else if r.quiet {
		return nil
	}
	if *count++; *count > r.most {
		r.hidden++
		return nil
	}
	line := fmt.Sprintf("%-7s %s", row.Action, clipped(row.Key))
	if row.Before != nil {
		line += "  " + clipped(row.Before)
	}
	if row.Action == undo.ActionUpdate {
		line += " ->"
	}
	if row.After != nil {
		line += " " + clipped(row.After)
	}
	if row.Reason != "" {
		line += fmt.Sprintf("  SKIPPED %s: %s", cmp.Or(strings.Join(row.Skipped, ", "), "the row"), row.Reason)
	}
	_, err := fmt.Fprintln(r.out, line)
	return err
}

func (r *undoReport) summary(s *undo.UndoSummary) error {
	text := fmt.Sprintf("Rows restored: %d, updated: %d, deleted: %d, with skipped cells: %d.\n", s.Restored, s.Updated, s.Deleted, s.Skipped)
	switch {
	case s.Restored+s.Updated+s.Deleted+s.Skipped == 0:
		text = "There is nothing to undo: no row differs from what it was before these changes.\n"
	case s.DryRun:
		text = fmt.Sprintf("Rows to restore: %d, to update: %d, to delete: %d, with skipped cells: %d.\n", s.Restored, s.Updated, s.Deleted, s.Skipped)
	}
	if r.hidden > 0 {
		text = fmt.Sprintf("… and %d more; --show prints more\n", r.hidden) + text
	}
	for _, table := range s.LeftOut {
		if text += table.Message + "\n"; table.Command != "" {
			text += "  Run next: " + table.Command + "\n"
		}
	}
	_, err := io.WriteString(r.out, text)
	return err
}

func listChanges(c *cli.Context) error {
	table, err := nameForRoute(c, c.Args().First())
	if err != nil {
		return err
	}
	query := url.Values{"from": {c.String("from")}, "to": {c.String("to")}, "limit": {strconv.Itoa(min(max(c.Int("show"), 1), undo.MaxListed))}}
	body, err := openNode(context.Background(), c, http.MethodGet, c.String("host"), "/v1/undo/"+url.PathEscape(table)+"/changes?"+query.Encode())
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	var list undo.RecentChanges
	if err := json.NewDecoder(body).Decode(&list); err != nil {
		return fmt.Errorf("cannot read the response of %s: %w", nodeAddress(c, c.String("host")), err)
	}
	if c.Bool("json") {
		return writeJSON(c.App.Writer, list)
	}
	text := fmt.Sprintf("Changes of %s since %s:\n", list.Table, list.From.Format(time.RFC3339))
	if len(list.Writes)+len(list.Deletions) == 0 {
		text += "none\n"
	} else {
		text += "TIME (UTC)\tCHANGE\tWHAT\tFIRST KEY\n" + changeLines(list.Writes) + changeLines(list.Deletions)
		if slices.ContainsFunc(slices.Concat(list.Writes, list.Deletions), func(c undo.RecentChange) bool { return c.Changes > 1 }) {
			text += burstWarning + "A large SQL statement may have several names; name them all, or use --from.\n"
		}
		text += fmt.Sprintf("To undo one: nodedb undo %s CHANGE\n", schema.ShellArgument(table))
	}
	if list.Omitted > 0 {
		text += fmt.Sprintf("%d earlier changes are not listed; --show lists more.\n", list.Omitted)
	}
	w := tabwriter.NewWriter(c.App.Writer, 0, 0, 2, ' ', 0)
	_, err = fmt.Fprintf(w, "%sTo look further back: nodedb undo %s --list --from -2h\n", text, schema.ShellArgument(table))
	return cmp.Or(err, w.Flush())
}

func changeLines(list []undo.RecentChange) (text string) {
	for _, c := range list {
		var what []string
		for _, part := range []struct {
			verb, noun string
			n          int
		}{{"delete", "partition", c.Partitions}, {"delete", "range", c.Ranges}, {"delete", "row", c.Rows}, {"write", "row", c.Written}} {
			if part.n > 0 {
				what = append(what, part.verb+" "+english.Plural(part.n, part.noun, ""))
			}
		}
		summary := cmp.Or(strings.Join(what, ", "), "truncate")
		if c.Changes > 1 {
			summary += fmt.Sprintf(" in %d changes", c.Changes)
		}
		text += fmt.Sprintf("%s\t%s\t%s\t%s\n", c.Time.Format(time.DateTime), c.Name, summary, clipped(c.Key))
	}
	return text
}
