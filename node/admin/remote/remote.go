// Package remote is a node as an operator's command reaches it: by HTTP, as the command's person. It may import query/client/credentials and query/server/httpapi. Start reading at Node.
package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/server/httpapi"
)

const (
	exitUsage = 64
	// maxProblem bounds what is read of an error, in bytes.
	maxProblem = 64 << 10
	// getTimeout is more than a node takes for an answer that needs the others.
	getTimeout = 25 * time.Second
)

// Node is one to ask.
type Node struct {
	Host   string
	port   int
	me     credentials.Me
	client *http.Client
}

// At is another node of the same cluster.
func (n Node) At(host string) Node {
	n.Host = host
	return n
}

// Named takes a HOST off the end of a command's arguments. The last is one if it is an IP address, or doesn't match the command's own words; localhost is, without --host.
func (n Node) Named(c *cli.Context, args []string, own *regexp.Regexp) (_ Node, rest []string, err error) {
	if len(args) == 0 {
		return n, nil, nil
	}
	last := args[len(args)-1]
	switch isHost := net.ParseIP(last) != nil || !own.MatchString(last) || last == "localhost" && !c.IsSet("host"); {
	case !isHost:
		return n, args, nil
	case c.IsSet("host"):
		return n, nil, Usage(c, "%q and --host both name a node", last)
	}
	return n.At(last), args[:len(args)-1], nil
}

// Refusal is an answer other than OK.
type Refusal struct {
	Host, Detail string
	Status       int
}

func (r *Refusal) Error() string { return r.Host + ": " + r.Detail }

// Open gives the body of a good answer.
func (n Node) Open(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	addr := net.JoinHostPort(n.Host, strconv.Itoa(n.port))
	r, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if n.me.TLS != nil {
		r.URL.Scheme = "https"
	}
	if n.me.User != "" {
		r.SetBasicAuth(n.me.User, n.me.Password)
	}
	answer, err := n.client.Do(r)
	if err != nil {
		return nil, fmt.Errorf("no node answers at %s: %w", addr, errors.Unwrap(err))
	}
	if answer.StatusCode == http.StatusOK {
		return answer.Body, nil
	}
	defer func() { _ = answer.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(answer.Body, maxProblem))
	var problem struct{ Detail string }
	if json.Unmarshal(text, &problem) != nil && answer.StatusCode == http.StatusBadRequest { // a port that wants TLS
		problem.Detail = strings.TrimSpace(string(text))
	}
	return nil, &Refusal{n.Host, cmp.Or(problem.Detail, answer.Status), answer.StatusCode}
}

// Call reads an answer in JSON; into may be nil.
func (n Node) Call(ctx context.Context, method, path string, body []byte, into any) error {
	answer, err := n.Open(ctx, method, path, body)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(answer)
	if err = errors.Join(err, answer.Close()); err != nil || into == nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// Get asks for something that a node knows at once.
func Get[T any](ctx context.Context, n Node, path string) (answer T, err error) {
	ctx, cancel := context.WithTimeout(ctx, getTimeout)
	defer cancel()
	err = n.Call(ctx, http.MethodGet, path, nil, &answer)
	return answer, err
}

// Execute runs a statement.
func (n Node) Execute(ctx context.Context, cql string) error {
	body, err := json.Marshal(httpapi.QueryRequest{CQL: cql})
	if err != nil {
		return err
	}
	return n.Call(ctx, http.MethodPost, "/v1/query", body, nil)
}

// Program is what commands have of the program that runs them.
type Program struct {
	Me            *credentials.Me // set before a command runs
	Interruptible func() (context.Context, context.CancelFunc)
	// Dial connects to a node; nil: by TCP. The simulator (node/harness/sim) connects in memory.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// SharedProcess is a key of cli.App.Metadata. A program that runs commands beside other work in one process sets it to
// true, and the commands then leave the process's priority alone.
const SharedProcess = "shared process"

// Command gives a command the flags that name a node, and an action whose context ends with a signal.
func (p Program) Command(cmd *cli.Command, action func(*cli.Context, Node) error) *cli.Command {
	cmd.Flags = append(cmd.Flags, &cli.StringFlag{Name: "host", Usage: "`ADDRESS` of a node (default: 127.0.0.1)"},
		&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the nodes", EnvVars: []string{"NODEDB_HTTP_PORT"}})
	return p.Local(cmd, func(c *cli.Context) error {
		dial := p.Dial
		if dial == nil {
			dial = (&net.Dialer{Timeout: 5 * time.Second}).DialContext
		}
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: p.Me.TLS, MaxIdleConnsPerHost: 8, DialContext: dial}}
		defer client.CloseIdleConnections()
		return action(c, Node{cmp.Or(c.String("host"), "127.0.0.1"), c.Int("http-port"), *p.Me, client})
	})
}

// Local is Command for one that asks no node.
func (p Program) Local(cmd *cli.Command, action cli.ActionFunc) *cli.Command {
	cmd.HideHelpCommand = true
	cmd.Flags = append(cmd.Flags, &cli.BoolFlag{Name: "json", Usage: "for machines"})
	cmd.OnUsageError = func(c *cli.Context, err error, _ bool) error { return Usage(c, "%v", err) }
	cmd.Action = func(c *cli.Context) error {
		ctx, cancel := p.Interruptible()
		defer cancel()
		c.Context = ctx
		return action(c)
	}
	return cmd
}

// Usage ends a command that was called wrongly.
func Usage(c *cli.Context, format string, args ...any) error {
	return cli.Exit(fmt.Sprintf(format, args...)+"; see "+c.Command.HelpName+" --help", exitUsage)
}

// Show prints an answer for machines, or has it printed for people.
func Show(c *cli.Context, answer any, forPeople func()) error {
	if !c.Bool("json") {
		forPeople()
		return nil
	}
	out := json.NewEncoder(c.App.Writer)
	out.SetIndent("", "  ")
	return out.Encode(answer)
}
