package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/vnodes/base/background"
)

// JobsCommand is `nodedb jobs`.
func JobsCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "jobs",
		Usage: "show a node's background jobs, their progress and their last errors",
		Description: `Jobs are the work that a node does by itself, such as repair, hint delivery and index builds.
The list has those that are running or failing. A job that fails tries again.
Counts and errors date from the node's start.

Examples:
  nodedb jobs 127.0.0.2
  nodedb jobs --cpu --json`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "cpu", Usage: "show CPU use and waiting instead, by class of work and by job or role"},
			&cli.BoolFlag{Name: "all", Usage: "also list idle jobs, and past errors"},
		},
		Action: func(c *cli.Context) error {
			if c.Bool("cpu") {
				var all api.Usage
				if err := getJSON(c, c.Args().First(), "/v1/usage", &all); err != nil {
					return err
				}
				return printResult(c, all, func() { printCPUUsage(&all, c.Bool("all")) })
			}
			var all api.Jobs
			if err := getJSON(c, c.Args().First(), "/v1/jobs", &all); err != nil {
				return err
			}
			return printResult(c, all, func() { printJobs(all.Jobs, c.Bool("all")) })
		},
	})
}

// isFailing reports whether a job's last error is that of its last run, so that its advice still holds.
func isFailing(j background.Status) bool {
	return j.State == background.Failing || j.State == background.Running && j.LastError != "" && !j.LastErrorAt.Before(j.LastRun)
}

func printJobs(jobs []background.Status, all bool) {
	count := len(jobs)
	if !all {
		jobs = slices.DeleteFunc(jobs, func(j background.Status) bool { return j.State != background.Running && !isFailing(j) })
	}
	if len(jobs) == 0 {
		stdout.Printf("No job is running or failing; --all lists all %d.\n", count)
		return
	}
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"job", "state", "progress", "runs", "failures", "last run"})
	for _, j := range jobs {
		progress, lastRun := "", "never"
		if j.Unit != "" {
			progress = fmt.Sprintf("%d of %d %s", j.Done, j.Total, j.Unit)
		}
		if !j.LastRun.IsZero() {
			lastRun = j.LastRun.UTC().Format(time.RFC3339)
		}
		out.AppendRow(table.Row{j.Name, j.State, progress, j.Runs, j.Failures, lastRun})
	}
	stdout.Println(out.Render())
	for _, j := range jobs {
		at, why := j.LastErrorAt.UTC().Format(time.RFC3339), strings.Map(printable, j.LastError)
		switch {
		case isFailing(j):
			stdout.Printf("%s last failed at %s, and will try again: %s\n", j.Name, at, why)
		case all && why != "":
			stdout.Printf("%s is not failing now. Its last error was at %s: %s\n", j.Name, at, why)
		}
	}
	if len(jobs) < count {
		stdout.Printf("The other jobs are idle; --all lists all %d.\n", count)
	}
}

// isIdle reports whether a role or job would be listed with nothing but zeros.
func isIdle(u api.WorkUsage) bool {
	const leastShown = 0.005
	return !u.Behind && max(u.Cores, u.Waiting, u.CPUSeconds, u.WaitSeconds) < leastShown
}

func printCPUUsage(all *api.Usage, idle bool) {
	out := table.NewWriter()
	out.SetStyle(table.StyleLight)
	out.AppendHeader(table.Row{"class, role or job", "cores", "waiting", "total CPU", "total wait"})
	add := func(name string, u api.WorkUsage) {
		if u.Behind {
			name += " (behind)"
		}
		out.AppendRow(table.Row{name, fmt.Sprintf("%.2f", u.Cores), fmt.Sprintf("%.2f", u.Waiting),
			fmt.Sprintf("%.2f s", u.CPUSeconds), fmt.Sprintf("%.2f s", u.WaitSeconds)})
	}
	for _, class := range all.Classes {
		add(class.Class, class)
		for _, u := range all.Owners {
			if u.Class == class.Class && (idle || !isIdle(u)) {
				add("  "+cmp.Or(strings.Map(printable, u.Owner), "(no login)"), u)
			}
		}
		out.AppendSeparator()
	}
	stdout.Println(out.Render())
	stdout.Printf("Cores in use (of %d) and waiting tasks are means over %.1f s. Totals date from the node's start.\n",
		all.Cores, all.Seconds)
}
