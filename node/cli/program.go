package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes"
)

// Program is what commands have of the program that runs them.
type Program struct {
	Me            *credentials.Me // set before a command runs
	Interruptible func() (context.Context, context.CancelFunc)
	// Dial connects to a node; nil: by TCP. The simulator (node/harness/sim) connects in memory.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// ThisProcess is the Program of the nodedb binary: WithLogin sets its login, and signals interrupt it.
func ThisProcess() Program { return Program{Me: &me, Interruptible: interruptible} }

// nodeCommand gives a command the flags that name a node, and an action whose context ends with a signal.
func (p Program) nodeCommand(cmd *cli.Command, action func(*cli.Context, remote.Node) error) *cli.Command {
	cmd.Flags = append(cmd.Flags, hostFlag(anyNode),
		&cli.IntFlag{Name: "http-port", Value: 8181, Usage: "HTTP `PORT` of the nodes", EnvVars: []string{"NODEDB_HTTP_PORT"}})
	return p.localCommand(cmd, func(c *cli.Context) error {
		given, host := *p.Me, c.String("host")
		if host == "" {
			host = strings.TrimSuffix(nodeAddress(c, ""), fmt.Sprint(":", c.Int("http-port")))
		}
		warnOfOwnPort(c, c.String("host"), "http-port")
		var clients []*http.Client
		defer func() {
			for _, client := range clients {
				client.CloseIdleConnections()
			}
		}()
		connect := func(host string, login credentials.Me) remote.Node {
			clients = append(clients, p.client(host, login))
			return remote.New(host, c.Int("http-port"), login, clients[len(clients)-1])
		}
		c.Context = context.WithValue(c.Context, namedNode{}, func(host string) remote.Node {
			warnOfOwnPort(c, host, "http-port")
			return connect(host, given)
		})
		return action(c, connect(host, *p.Me))
	})
}

// namedNode is the context key of a nodeCommand's function that returns the node at a HOST argument. That node gets
// the login as the user gave it, without the CA of the node on this machine.
type namedNode struct{}

// client returns the HTTP client for the cluster of host.
func (p Program) client(host string, login credentials.Me) *http.Client {
	dial := p.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: 5 * time.Second}).DialContext
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 8, DialContext: dial}
	if login.TLS != nil {
		transport.DialTLSContext = remote.DialMembers(dial, login.TLS, host)
	}
	return &http.Client{Transport: transport}
}

// localCommand is nodeCommand for one that asks no node.
func (p Program) localCommand(cmd *cli.Command, action cli.ActionFunc) *cli.Command {
	cmd.HideHelpCommand = true
	cmd.Flags = append(cmd.Flags, jsonFlag())
	cmd.Action = func(c *cli.Context) error {
		ctx, cancel := p.Interruptible()
		defer cancel()
		c.Context = ctx
		return action(c)
	}
	return cmd
}

// trailingHost takes a HOST off the end of a command's arguments. The last is one if it is an IP address, or doesn't match the command's own words; localhost is, without --host.
func trailingHost(c *cli.Context, n remote.Node, args []string, own *regexp.Regexp) (_ remote.Node, rest []string, err error) {
	if len(args) == 0 {
		return n, nil, nil
	}
	last := args[len(args)-1]
	switch isHost := vnodes.ParseAddress(last).Addr().IsValid() || !own.MatchString(last) || last == "localhost" && !c.IsSet("host"); {
	case !isHost:
		return n, args, nil
	case c.IsSet("host"):
		return n, nil, errTwoHosts(c, last)
	}
	at := c.Context.Value(namedNode{}).(func(string) remote.Node)
	return at(last), args[:len(args)-1], nil
}

// interruptible ends with SIGINT, SIGTERM, or SIGHUP: a terminal that is closed. nohup's word stands.
func interruptible() (context.Context, context.CancelFunc) {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signal.NotifyContext(context.Background(), signals...)
}
