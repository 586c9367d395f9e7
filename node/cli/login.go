package cli

import (
	"errors"
	"log/slog"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

const loginFlagsTitle = "Login and TLS"

// me is who the command's person is to the nodes.
var me credentials.Me

// WithLogin gives a command and its subcommands the flags for a login and TLS. Before the command runs, its HTTP
// requests and CQL connections are set up to use them.
func WithLogin(cmd *cli.Command) *cli.Command {
	cmd.Flags = append(cmd.Flags,
		&cli.StringFlag{Name: "username", Category: loginFlagsTitle, Aliases: []string{"u", "user"},
			Usage:   "log in as the role `NAME` (default: from ~/.nodedb/config or ~/.cassandra/cqlshrc)",
			EnvVars: []string{"NODEDB_USERNAME"}},
		&cli.StringFlag{Name: "password", Category: loginFlagsTitle, Aliases: []string{"p"},
			Usage:   "`PASSWORD` of the role (default: a prompt on a terminal)",
			EnvVars: []string{"NODEDB_PASSWORD"}},
		&cli.StringFlag{Name: "tls-ca", Category: loginFlagsTitle,
			Usage:   "connect with TLS, and verify nodes with the CA certificate in `FILE`",
			EnvVars: []string{"NODEDB_TLS_CA"}},
		&cli.StringFlag{Name: "tls-cert", Category: loginFlagsTitle,
			Usage:   "`FILE` with a client certificate, for nodes that require one",
			EnvVars: []string{"NODEDB_TLS_CERT"}},
		&cli.StringFlag{Name: "tls-key", Category: loginFlagsTitle,
			Usage:   "`FILE` with the private key of the client certificate",
			EnvVars: []string{"NODEDB_TLS_KEY"}},
		&cli.StringFlag{Name: "tls-node-names", Category: loginFlagsTitle,
			Usage:   "accept nodes whose certificates have one of these comma-separated `NAMES`, in place of their addresses",
			EnvVars: []string{"NODEDB_TLS_NODE_NAMES"}})
	for _, sub := range cmd.Subcommands {
		WithLogin(sub)
	}
	run := cmd.Action
	if run == nil {
		return cmd
	}
	cmd.Action = func(c *cli.Context) error {
		found, err := findLogin(c)
		if err != nil {
			return err
		}
		if found.User == "" && c.String("password") != "" {
			warnUnused(c, "without --username", "password")
		}
		useLogin(found)
		err = run(c) // may turn on TLS, see localNode
		if me.TLS == nil {
			warnUnused(c, "without TLS; pass --tls-ca", "tls-cert", "tls-key", "tls-node-names")
		} else if c.String("tls-cert") == "" {
			warnUnused(c, "without --tls-cert", "tls-key")
		}
		return withTLSAdvice(err, me)
	}
	return cmd
}

// useLogin sets the login of the process's HTTP requests and CQL connections.
func useLogin(login credentials.Me) {
	wire.ConnectAs(login.User, login.Password, login.TLS)
	me = login
}

// withTLSAdvice adds to a failed TLS handshake which flag would fix it.
func withTLSAdvice(err error, me credentials.Me) error {
	if err == nil {
		return nil
	}
	advice := credentials.Advice(err, me.TLS != nil)
	if advice == "" {
		return err
	}
	status := exitFailed
	if exit, ok := errors.AsType[cli.ExitCoder](err); ok {
		status = exit.ExitCode()
	}
	return cli.Exit(err.Error()+advice, status)
}

func findLogin(c *cli.Context) (me credentials.Me, err error) {
	me.Account, err = credentials.Find(credentials.Options{User: c.String("username"), Password: c.String("password"), PasswordGiven: c.IsSet("password"), Ask: credentials.AskOn(os.Stdin, tty.Stderr)})
	if err != nil {
		return me, err
	}
	if ca := c.String("tls-ca"); ca != "" {
		me.CA, me.Account.TLS = ca, true
	}
	if c.String("tls-cert") != "" {
		me.Cert, me.Key = c.String("tls-cert"), c.String("tls-key")
	}
	me.NodeNames = strings.FieldsFunc(c.String("tls-node-names"), func(r rune) bool { return r == ',' || r == ' ' })
	if !me.Account.TLS {
		return me, nil
	}
	err = openTLS(&me)
	return me, err
}

// openTLS reads the files that a login names.
func openTLS(me *credentials.Me) error {
	if me.Cert != "" && me.Key == "" {
		return errors.New("a client certificate needs its key; pass --tls-key FILE")
	}
	keeper, err := certs.Open(certs.Files{Cert: me.Cert, Key: me.Key, CA: me.CA, NodeNames: me.NodeNames}, slog.New(slog.DiscardHandler))
	if err == nil {
		me.TLS = keeper.To("")
	}
	return err
}
