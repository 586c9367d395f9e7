package care

import (
	"fmt"
	"net"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node"
)

func (open Opener) tombstonesCommand() *cli.Command {
	return &cli.Command{
		Name:        "tombstones",
		Usage:       "show what tables take, what of it is deleted or expired, and what its purging waits for",
		Description: "Nothing has to be run: it goes gc_grace_seconds later, once all replicas agree.\n\nExample: nodedb tombstones 127.0.0.2 --nodes",
		Flags:       []cli.Flag{&cli.BoolFlag{Name: "nodes", Usage: "a line for each node of each table"}},
		Action: func(c *cli.Context) error {
			var s node.Space
			if err := open.get(c, c.Args().First(), "/v1/tables", &s); err != nil {
				return err
			}
			return show(c, s, func() { node.PrintSpace(c.App.Writer, &s, c.Bool("nodes")) })
		},
	}
}

// Status is `nodedb status KS.T [HOST]`; without a table it is ring.
func Status(open Opener, ring cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if !namesTable(c) {
			return ring(c)
		}
		name := c.Args().First()
		var s node.Space
		if err := open.get(c, c.Args().Get(1), "/v1/tables", &s); err != nil {
			return fmt.Errorf("%s is taken for a table, not a host: %w", name, err)
		}
		for _, spelt := range []string{strings.ReplaceAll(name, `"`, ""), strings.ToLower(name)} {
			for i, t := range s.Tables {
				if t.Keyspace+"."+t.Table == spelt {
					s.Tables = s.Tables[i : i+1]
					return show(c, s, func() { node.PrintSpace(c.App.Writer, &s, true) })
				}
			}
		}
		return fmt.Errorf("there is no table %s; nodedb tombstones lists all", name)
	}
}

// namesTable reports whether the first argument is one. Alone, a name that resolves is a host.
func namesTable(c *cli.Context) bool {
	if strings.Count(c.Args().First(), ".") != 1 || c.NArg() > 2 {
		return false
	}
	if c.NArg() == 2 {
		return true
	}
	_, err := net.DefaultResolver.LookupHost(c.Context, c.Args().First())
	return err != nil
}
