package cli

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// StatusCommand is `nodedb status`.
func StatusCommand() *cli.Command {
	return withHostFlag(&cli.Command{
		Name:         "status",
		Usage:        "show each node's state, release, data size and pending hints, or a table's size on each node",
		ArgsUsage:    "[KEYSPACE.TABLE] [HOST]",
		Description:  "Example: nodedb status 127.0.0.2 --json",
		OnUsageError: usageError,
		Flags: []cli.Flag{
			databaseFlag(), allNodesFlag(),
			&cli.BoolFlag{Name: "json", Usage: "print JSON"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}},
		},
		Action: tableStatusOr(show("/v1/ring", func(c *cli.Context, s *api.Status) {
			askReleases(c, s)
			api.PrintStatusWithin(stdout, s, api.StatusWidthOf(stdout), detailOf(c))
		})),
	}, 1, anyNode)
}

// askReleases completes the status that a node of release 0.9.0 has reported, which lacks the releases. A member that
// doesn't answer in time stays without one.
func askReleases(c *cli.Context, s *api.Status) {
	const lastWithout, timeout = 19, 2 * time.Second
	if s.ClusterVersion != lastWithout || slices.ContainsFunc(s.Nodes, func(n api.RingNode) bool { return n.Release != "" }) {
		return
	}
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.HostID == s.Self {
			n.Release = "0.9.0"
		} else if !n.Unreported && n.HTTPAddress != "" {
			all.Go(func() {
				var info api.Info
				if callNodeUntil(ctx, c, http.MethodGet, n.HTTPAddress, "/v1/node?local=true", &info) == nil && info.HostID == n.HostID {
					n.Release = info.Release
				}
			})
		}
	}
	all.Wait()
}

func allNodesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "all", Usage: "list every node of a large cluster instead of a summary"}
}

func detailOf(c *cli.Context) api.Detail { return api.Detail(c.Bool("all")) }

// show is a command that prints what one node answers.
func show[T any](path string, write func(*cli.Context, *T)) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() > 1 {
			return usage("unexpected argument %q: %s accepts only one HOST", c.Args().Get(1), c.Command.Name)
		}
		if c.NArg() == 1 && c.IsSet("host") {
			return errTwoHosts(c, c.Args().First())
		}
		var s T
		if err := callNode(c, http.MethodGet, c.Args().First(), path, &s); err != nil {
			return err
		}
		return printResult(c, s, func() { write(c, &s) })
	}
}

// tableStatusOr is `nodedb status KS.T [HOST]`; without a table it is ring.
func tableStatusOr(ring cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if !namesTable(c) {
			return ring(c)
		}
		name, err := storedName(c, databaseOf(c), c.Args().First())
		if err != nil {
			return err
		}
		var s api.Space
		if err := getJSON(c, c.Args().Get(1), "/v1/tables", &s); err != nil {
			return fmt.Errorf("cannot get the status of table %s (if you meant a host, its name does not resolve): %w",
				c.Args().First(), err)
		}
		for _, spelt := range []string{name, strings.ToLower(name)} {
			for i, t := range s.Tables {
				if t.Keyspace+"."+t.Table == spelt {
					s.Tables = s.Tables[i : i+1]
					maps.DeleteFunc(s.FullNames, func(stored, _ string) bool { return stored != spelt })
					return printResult(c, s, func() { api.PrintTableStatus(c.App.Writer, &s, detailOf(c)) })
				}
			}
		}
		return fmt.Errorf("table %s does not exist: nodedb tombstones --all lists all tables", c.Args().First())
	}
}

// namesTable reports whether the first argument is one. Alone, it may be a host: see isHostName.
func namesTable(c *cli.Context) bool {
	if databaseOf(c) != "" && c.NArg() > 0 || strings.Contains(c.Args().First(), `"`) {
		return true
	}
	if name := c.Args().First(); strings.Count(name, ".") != 1 && !hasThreeParts(name) || c.NArg() > 2 {
		return false
	}
	return c.NArg() == 2 || !isHostName(c, c.Args().First())
}
