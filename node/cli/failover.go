package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/host/doctor"
)

// FailoverCommand is `nodedb failover`.
func FailoverCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "failover",
		Usage: "go on without a datacenter that is down or cut off, or before its maintenance",
		Description: `The datacenter goes on standby: it keeps its nodes and data, but QUORUM, SERIAL and schema changes
no longer wait for it. The command shows its plan, says what it can guarantee, and asks for
confirmation. HOST is a node of a datacenter that goes on.

An unreachable datacenter returns by itself. After a failover from a reachable datacenter, or with
--accept-data-loss, it waits for nodedb failback. If the command is interrupted, run it again. Never run
it on both sides of a network partition.

Examples:
  nodedb failover 127.0.0.1 --dry-run
  nodedb failover 127.0.0.1 --from west`,
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "from", Usage: "`DATACENTER` to put on standby (default: those that are unreachable)"},
			&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"},
			&cli.BoolFlag{Name: "accept-data-loss", Usage: "fail over although acknowledged writes or schema changes may be lost"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan"},
		},
		Action: failOver,
	})
}

func failOver(c *cli.Context) error {
	host, query := c.Args().First(), url.Values{"from": c.StringSlice("from")}
	var plan api.Failover
	if err := callNode(c, http.MethodGet, host, "/v1/failover?"+query.Encode(), &plan); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return printResult(c, plan, func() { api.PrintFailover(stdout, &plan) })
	}
	out := progressWriter(c)
	api.PrintFailover(out, &plan)
	if !plan.Guaranteed && !c.Bool("accept-data-loss") {
		return cli.Exit("nothing was changed; start more nodes, or pass --accept-data-loss to fail over anyway", exitFailed)
	}
	if !c.Bool("yes") && !confirmed(os.Stdin, stderr) {
		return cli.Exit("nothing was changed; pass --yes to fail over without confirmation", exitFailed)
	}
	query["expect"] = plan.Names()
	shown := !plan.Guaranteed || len(plan.Down) > 0 // only a risk that the plan has shown can be accepted
	if shown && c.Bool("accept-data-loss") {
		query.Set("accept_data_loss", "true")
	}
	var done api.Failover
	if err := callNode(c, http.MethodPost, host, "/v1/failover?"+query.Encode(), &done); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "\nThe cluster goes on without %s.\n", strings.Join(done.Names(), ", "))
	var s api.Status
	err := followDatacenters(c, &s, done.Names(), func(d api.DatacenterStatus) bool {
		return d.Status != "withdrawing" || len(done.Down) > 0
	})
	if err != nil {
		return err
	}
	return printResult(c, done, func() {})
}

// FailbackCommand is `nodedb failback`.
func FailbackCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "failback",
		Usage: "let a datacenter return after a planned failover, or one with --accept-data-loss",
		Description: `The datacenter catches up and counts for QUORUM and SERIAL again. The command waits for that if the
datacenter is up; interrupting the command does not stop the return. HOST is a node of an active
datacenter.

After --accept-data-loss, writes that only the returning datacenter had become visible again, unless
newer writes have replaced them.

Examples:
  nodedb failback 127.0.0.1`,
		Flags:  []cli.Flag{&cli.StringFlag{Name: "to", Usage: "`DATACENTER` that returns (default: all that are on standby)"}},
		Action: failBack,
	})
}

func failBack(c *cli.Context) error {
	var result api.Failback
	path := "/v1/failback?" + url.Values{"datacenter": {c.String("to")}}.Encode()
	if err := callNode(c, http.MethodPost, c.Args().First(), path, &result); err != nil {
		return err
	}
	if len(result.Warnings) > 0 {
		_, _ = fmt.Fprintln(progressWriter(c), "Waiting until the problem below is fixed. Ctrl-C ends the wait, but not the failback.")
	}
	var s api.Status
	err := followDatacenters(c, &s, result.Datacenters, func(d api.DatacenterStatus) bool {
		down := func(n api.RingNode) bool { return n.DC == d.Name && (n.State == "down" || n.Unreported) }
		return d.Status == "active" || d.AwaitsFailback || d.Status == "standby" && slices.ContainsFunc(s.Nodes, down)
	})
	if err != nil {
		return err
	}
	for _, name := range result.Datacenters {
		switch d := api.DatacenterOf(&s, name); {
		case d.AwaitsFailback:
			return fmt.Errorf("another failover has put datacenter %s on standby again", name)
		case d.Status != "active" && len(d.BlockingKeyspaces) == 0:
			_, _ = fmt.Fprintf(progressWriter(c), "Datacenter %s returns by itself once its nodes are reachable.\n", name)
		}
	}
	return printResult(c, result, func() {
		if len(result.Datacenters) == 0 {
			_, _ = fmt.Fprintln(stdout, "Nothing to do: no datacenter waits for a failback.")
		}
	})
}

// progressWriter returns standard output, unless that is for JSON.
func progressWriter(c *cli.Context) io.Writer {
	if c.Bool("json") {
		return stderr
	}
	return stdout
}

// followDatacenters shows the statuses of datacenters until they have settled, and what delays that.
func followDatacenters(c *cli.Context, s *api.Status, names []string, settled func(api.DatacenterStatus) bool) error {
	ctx, cancel := interruptible()
	defer cancel()
	host, stalls := c.Args().First(), api.StallReporter{Out: stderr}
	return api.FollowDatacenters(ctx, s, names, progressWriter(c), func(now *api.Status) error {
		if err := callNode(c, http.MethodGet, host, "/v1/ring", now); err != nil {
			return err
		}
		stalls.Observe(now, func(d *doctor.Diagnosis) error { return callNode(c, http.MethodGet, host, "/v1/doctor", d) })
		return nil
	}, settled)
}
