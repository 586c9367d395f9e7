package cli

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/wire"
)

// statusTimeout is how long a command waits for the node asked: a little longer than a removal takes at most, which waits for others.
const statusTimeout = 25 * time.Second

var httpPort = &cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the nodes", EnvVars: []string{"NODEDB_HTTP_PORT"}}

// callNode asks a node's HTTP API; host "" is the node on this machine.
func callNode(c *cli.Context, method, host, path string, into any) error {
	return callNodeUntil(context.Background(), c, method, host, path, into)
}

// callNodeUntil is callNode for a request that ends with ctx.
func callNodeUntil(ctx context.Context, c *cli.Context, method, host, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	body, err := openNode(ctx, c, method, host, path)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	if err := json.NewDecoder(body).Decode(into); err != nil {
		return fmt.Errorf("cannot read the response of %s: %w", nodeAddress(c, host), err)
	}
	return nil
}

// maxProblem bounds what is read of an error, in bytes.
const maxProblem = 64 << 10

// openNode asks a node's HTTP API and gives the body of a good answer.
func openNode(ctx context.Context, c *cli.Context, method, host, path string) (io.ReadCloser, error) {
	return sendToNode(ctx, c, method, host, path, nil)
}

// sendToNode is openNode for a request with a body in JSON.
func sendToNode(ctx context.Context, c *cli.Context, method, host, path string, body []byte) (io.ReadCloser, error) {
	addr := nodeAddress(c, host)
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return nil, usage("%v", err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := me.Do(req)
	if err != nil {
		return nil, requestError(addr, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer func() { _ = resp.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxProblem))
	var problem struct{ Detail string }
	if json.Unmarshal(text, &problem) == nil && problem.Detail != "" {
		return nil, fmt.Errorf("%s: %s", addr, problem.Detail)
	}
	if len(text) > 0 && resp.StatusCode == http.StatusBadRequest { // a port that wants TLS
		return nil, fmt.Errorf("%s: %s", addr, strings.TrimSpace(string(text)))
	}
	return nil, fmt.Errorf("%s responded with %s; check that this is the HTTP port of a nodedb node", addr, resp.Status)
}

// requestError explains why a request got no HTTP response.
func requestError(addr string, err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err // without the method and URL, which the user did not choose
	}
	if errors.Is(err, wire.ErrPlainPassword) {
		return fmt.Errorf("%s: %w", addr, err)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("cannot verify the certificate of %s: %w", addr, err)
	}
	const wrongPort = "check that this is the node's HTTP port (8181 by default)"
	switch {
	case strings.Contains(err.Error(), "malformed HTTP"): // net/http has no type for this error
		return fmt.Errorf("%s does not speak HTTP; %s", addr, wrongPort)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("no node answers at %s: the connection was closed (%w); %s", addr, err, wrongPort)
	}
	return fmt.Errorf("no node answers at %s: %w; check the address, and that the node is running", addr, err)
}

// getJSON is callNode for a GET that ends with the command's context.
func getJSON(c *cli.Context, host, path string, into any) error {
	return callNodeUntil(c.Context, c, http.MethodGet, host, path, into)
}

// withHostArgument gives a command one optional HOST argument, --host, --json and --http-port.
func withHostArgument(cmd *cli.Command) *cli.Command {
	cmd.ArgsUsage = "[HOST[:PORT]]"
	cmd.Flags = append(cmd.Flags, jsonFlag(),
		&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the node", EnvVars: []string{"NODEDB_HTTP_PORT"}})
	return withHostFlag(cmd, 0, anyNode)
}

// anyNode is the usual help of --host.
const anyNode = "`HOST[:PORT]` of a node (default: the node on this machine)"

func hostFlag(help string) cli.Flag { return &cli.StringFlag{Name: "host", Usage: help} }

// withHostFlag lets --host take the place of the HOST that follows so many other arguments. addressOf reads the flag.
func withHostFlag(cmd *cli.Command, arguments int, help string) *cli.Command {
	action := cmd.Action
	cmd.Flags = append(cmd.Flags, hostFlag(help))
	cmd.Action = func(c *cli.Context) error {
		if c.IsSet("host") && c.NArg() > arguments {
			return errTwoHosts(c, c.Args().Get(arguments))
		}
		return action(c)
	}
	return cmd
}

// hostArguments returns the arguments of a command that has none but hosts, or else its --host.
func hostArguments(c *cli.Context) []string {
	if host := c.String("host"); host != "" {
		return []string{host}
	}
	return c.Args().Slice()
}

func errTwoHosts(c *cli.Context, argument string) error {
	return usageWithHelp(c, "%q and --host both name a node; use only one of them", argument)
}
