package cli

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/wire"
)

// me is who the command's person is to the nodes.
var me credentials.Me

// WithLogin gives a command and its subcommands the flags for a login and TLS. Before the command runs, its HTTP
// requests and CQL connections are set up to use them.
func WithLogin(cmd *cli.Command) *cli.Command {
	cmd.Flags = append(cmd.Flags,
		&cli.StringFlag{Name: "username", Aliases: []string{"u", "user"}, Usage: "log in as `NAME` (default: as ~/.nodedb/config or ~/.cassandra/cqlshrc says)", EnvVars: []string{"NODEDB_USERNAME"}},
		&cli.StringFlag{Name: "password", Aliases: []string{"p"}, Usage: "with `PASSWORD` (default: asked for on a terminal)", EnvVars: []string{"NODEDB_PASSWORD"}},
		&cli.StringFlag{Name: "tls-ca", Usage: "connect by TLS to nodes whose certificates are of the authority in `FILE`", EnvVars: []string{"NODEDB_TLS_CA"}},
		&cli.StringFlag{Name: "tls-cert", Usage: "`FILE` of a certificate of one's own, where nodes want one", EnvVars: []string{"NODEDB_TLS_CERT"}},
		&cli.StringFlag{Name: "tls-key", Usage: "`FILE` of its key", EnvVars: []string{"NODEDB_TLS_KEY"}})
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
		wire.ConnectAs(found.User, found.Password, found.TLS)
		me = found
		return withTLSAdvice(run(c), found)
	}
	return cmd
}

// withTLSAdvice adds to a failed TLS handshake which flag would fix it. It goes by the text, because the failure
// reaches this point through protocols and libraries that don't keep the error's type.
func withTLSAdvice(err error, me credentials.Me) error {
	if err == nil {
		return nil
	}
	says := func(text string) bool { return strings.Contains(err.Error(), text) }
	var advice string
	switch {
	case says("--tls-"), says("--source-"):
		return err
	case says("signed by unknown authority"):
		advice = "pass the cluster's CA certificate with --tls-ca FILE"
	case says("certificate required"), says("bad certificate"):
		advice = "the node requires a client certificate: pass --tls-cert FILE and --tls-key FILE (nodedb cert client creates them)"
	case me.TLS != nil && (says("does not look like a TLS handshake") || says("HTTP response to HTTPS client")):
		advice = "the node does not use TLS: leave out --tls-ca"
	case says("wants TLS"):
		advice = "pass --tls-ca FILE"
	default:
		return err
	}
	status := exitFailed
	if exit, ok := errors.AsType[cli.ExitCoder](err); ok {
		status = exit.ExitCode()
	}
	return cli.Exit(fmt.Sprintf("%v; %s", err, advice), status)
}

func findLogin(c *cli.Context) (me credentials.Me, err error) {
	me.Account, err = credentials.Find(credentials.Options{User: c.String("username"), Password: c.String("password"), PasswordGiven: c.IsSet("password"), Ask: credentials.AskOn(os.Stdin, os.Stderr)})
	if err != nil {
		return me, err
	}
	if ca := c.String("tls-ca"); ca != "" {
		me.CA, me.Account.TLS = ca, true
	}
	if c.String("tls-cert") != "" {
		me.Cert, me.Key = c.String("tls-cert"), c.String("tls-key")
	}
	if !me.Account.TLS {
		return me, nil
	}
	keeper, err := certs.Open(certs.Files{Cert: me.Cert, Key: me.Key, CA: me.CA}, slog.New(slog.DiscardHandler))
	if err == nil {
		me.TLS = keeper.To("")
	}
	return me, err
}
