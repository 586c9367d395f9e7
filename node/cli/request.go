// Package care has the commands that look after stored data: tombstones, hot and scrub. They ask a node over HTTP. It may import node. Start reading at Commands.
package care

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/urfave/cli/v2"
)

// Exit statuses.
const (
	exitDamaged = 3
	exitUsage   = 64
)

// askTimeout is more than a node takes for an answer that needs the others.
const askTimeout = 25 * time.Second

// Opener asks a node, and gives the body of a good answer; host "" is this machine.
type Opener func(ctx context.Context, c *cli.Context, method, host, path string) (io.ReadCloser, error)

// Commands gives them all.
func Commands(open Opener) []*cli.Command {
	all := []*cli.Command{open.tombstonesCommand(), open.hotCommand(), open.scrubCommand()}
	for _, cmd := range all {
		action := cmd.Action
		cmd.ArgsUsage = "[HOST]"
		cmd.Flags = append(cmd.Flags, &cli.BoolFlag{Name: "json", Usage: "for machines"},
			&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}})
		cmd.OnUsageError = func(_ *cli.Context, err error, _ bool) error { return usage("%v; see nodedb %s --help", err, cmd.Name) }
		cmd.Action = func(c *cli.Context) error {
			if c.NArg() > 1 {
				return usage("%s takes one HOST, got %q as well", cmd.Name, c.Args().Get(1))
			}
			return action(c)
		}
	}
	return all
}

func usage(format string, args ...any) error {
	return cli.Exit(fmt.Sprintf(format, args...), exitUsage)
}

func (open Opener) get(c *cli.Context, host, path string, into any) error {
	ctx, cancel := context.WithTimeout(c.Context, askTimeout)
	defer cancel()
	body, err := open(ctx, c, http.MethodGet, host, path)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	return json.NewDecoder(body).Decode(into)
}

// show prints an answer for machines, or has it printed for people.
func show(c *cli.Context, answer any, forPeople func()) error {
	if !c.Bool("json") {
		forPeople()
		return nil
	}
	enc := json.NewEncoder(c.App.Writer)
	enc.SetIndent("", "  ")
	return enc.Encode(answer)
}
