package cli

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

// statementWidth is where the text of a statement wraps in a table.
const statementWidth = 60

// StatementsCommand is `nodedb statements`.
func StatementsCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "statements",
		Usage: "show the cluster's costliest, running or slow statements, or cancel one",
		Description: `Statements that differ only in their values are one. Each node counts since its start or the last
reset. A role that is not a superuser sees only the statistics of its own statements.

Examples:
  nodedb statements 127.0.0.2 --sort rows
  nodedb statements --running
  nodedb statements --cancel 482915730264`,
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "sort", Value: "time", Usage: "sort the statistics by `MEASURE`: time, calls, errors, p99 or rows"},
			&cli.IntFlag{Name: "top", Value: 20, Usage: "show the statistics of `N` statements"},
			&cli.BoolFlag{Name: "running", Usage: "list the statements that are running now"},
			&cli.BoolFlag{Name: "slow", Usage: "list the statements that took slow_query_log_timeout or longer"},
			&cli.StringFlag{Name: "cancel", Usage: "cancel the statement that --running lists with this `ID`"},
			&cli.BoolFlag{Name: "reset", Usage: "clear the statistics and the slow statements on all nodes"},
		},
		Action: runStatements,
	})
}

func runStatements(c *cli.Context) error {
	chosen := 0
	for _, on := range []bool{c.Bool("running"), c.Bool("slow"), c.IsSet("cancel"), c.Bool("reset"), c.IsSet("sort") || c.IsSet("top")} {
		if on {
			chosen++
		}
	}
	switch {
	case chosen > 1:
		return errors.New("--running, --slow, --cancel and --reset exclude each other, and --sort and --top; give one of them")
	case c.Bool("running"):
		return showAnswer(c, http.MethodGet, "/v1/queries", printRunningQueries)
	case c.Bool("slow"):
		return showAnswer(c, http.MethodGet, "/v1/slow", printSlow)
	case c.IsSet("cancel"):
		return showAnswer(c, http.MethodPost, "/v1/queries/"+url.PathEscape(c.String("cancel"))+"/cancel", func(*httpapi.Health) {
			stdout.Printf("Statement %s was cancelled.\n", c.String("cancel"))
		})
	case c.Bool("reset"):
		return showAnswer(c, http.MethodPost, "/v1/statements/reset", func(r *api.StatementsReset) {
			stdout.Println("The statistics were reset.")
			printUnheard("Not reset:", r.Unheard)
		})
	}
	path := fmt.Sprintf("/v1/statements?sort=%s&top=%d", url.QueryEscape(c.String("sort")), c.Int("top"))
	return showAnswer(c, http.MethodGet, path, printStatements)
}

// showAnswer calls a route, and prints its answer as JSON or for people.
func showAnswer[T any](c *cli.Context, method, path string, forPeople func(*T)) error {
	var answer T
	if err := callNode(c, method, c.Args().First(), path, &answer); err != nil {
		return err
	}
	return printResult(c, answer, func() { forPeople(&answer) })
}

func printStatements(all *api.Statements) {
	out := statementTable("total", "calls", "errors", "p99", "rows read", "returned", "scans", "keyspace", "role")
	for _, s := range all.Statements {
		calls, scans := fmt.Sprint(s.Calls), ""
		if s.Running > 0 {
			calls += fmt.Sprintf(" (+%d running)", s.Running)
		}
		if s.Scans {
			scans = "yes"
		}
		out.AppendRow(printableRow(s.Statement, shortTime(s.Seconds), calls, s.Errors, shortTime(s.P99Seconds), s.RowsRead, s.RowsReturned,
			scans, s.Keyspace, s.Role))
	}
	printStatementTable(out, "No statement has run.", all.Unheard)
}

func printRunningQueries(all *api.RunningQueries) {
	out := statementTable("id", "running for", "node", "keyspace", "role", "client", "progress")
	for _, q := range all.Queries {
		progress := ""
		if p := q.Progress; p != nil {
			progress = fmt.Sprintf("%s: %d rows", p.Phase, p.RowsDone)
		}
		out.AppendRow(printableRow(q.Statement, q.ID, shortTime(q.Seconds), q.Node, q.Keyspace, q.Role, q.Client, progress))
	}
	printStatementTable(out, "No long statement is running.", all.Unheard)
}

func printSlow(all *api.SlowStatements) {
	out := statementTable("total", "slow runs", "slowest", "last", "keyspace")
	for _, s := range all.Statements {
		last := s.Last.Format(time.RFC3339)
		out.AppendRow(printableRow(s.Statement, shortTime(s.Seconds), s.Times, shortTime(s.MostSeconds), last, s.Keyspace))
	}
	printStatementTable(out, fmt.Sprintf("No statement is recorded as slow (slow_query_log_timeout is %s).", all.After), all.Unheard)
}

// statementTable returns a table whose first column is a statement.
func statementTable(columns ...any) table.Writer {
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(append(table.Row{"statement"}, columns...))
	out.SetColumnConfigs([]table.ColumnConfig{{Number: 1, WidthMax: statementWidth, WidthMaxEnforcer: text.WrapSoft}})
	out.SuppressEmptyColumns()
	return out
}

func printableRow(cells ...any) table.Row {
	for i, cell := range cells {
		if s, isText := cell.(string); isText {
			cells[i] = strings.Map(printable, s)
		}
	}
	return cells
}

func printStatementTable(out table.Writer, ifEmpty string, unheard []string) {
	if out.Length() == 0 {
		stdout.Println(ifEmpty)
	} else {
		stdout.Println(out.Render())
	}
	printUnheard("Not included:", unheard)
}

func printUnheard(label string, unheard []string) {
	for _, why := range unheard {
		stdout.Println(label, why)
	}
}

// shortTime formats seconds with three significant digits.
func shortTime(seconds float64) string {
	d, unit := time.Duration(seconds*float64(time.Second)), time.Microsecond
	for d >= 1000*unit && unit < time.Second {
		unit *= 10
	}
	return d.Round(unit).String()
}
