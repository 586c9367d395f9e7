package cli

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

const loginFlagsTitle = "Login and TLS"

// me is who the command's person is to the nodes.
var me credentials.Me

// givenNodeNames are those of --tls-node-names.
var givenNodeNames []string

// WithLogin gives a command and its subcommands the flags for a login and TLS. Before the command runs, its HTTP
// requests and CQL connections are set up to use them.
func WithLogin(cmd *cli.Command) *cli.Command {
	cmd.Flags = append(cmd.Flags,
		&cli.StringFlag{Name: "ca-key", Category: loginFlagsTitle,
			Usage:   "connect with TLS, and log in as a superuser, by the cluster's CA key in `FILE` (default: ca_key of the node on this machine)",
			EnvVars: []string{"NODEDB_CA_KEY"}},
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
	if !slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool { return f.Names()[0] == "allow-insecure" }) {
		cmd.Flags = append(cmd.Flags, &cli.BoolFlag{Name: "allow-insecure", Category: loginFlagsTitle,
			Usage: "send a password to another machine without TLS, as allow_insecure in this machine's settings does"})
	}
	for _, sub := range cmd.Subcommands {
		WithLogin(sub)
	}
	run := cmd.Action
	if run == nil {
		return cmd
	}
	cmd.Action = func(c *cli.Context) error {
		local, _ := loadLocalSettings() // a command that connects to that node reports the error
		wire.AllowInsecure(c.Bool("allow-insecure") || local.AllowInsecure)
		found, err := findLogin(c, local)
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

// findLogin reads the flags and the user's files. local are the settings of the node on this machine.
func findLogin(c *cli.Context, local *config.Config) (me credentials.Me, err error) {
	me.Account, err = credentials.Find(credentials.Options{User: c.String("username"), Password: c.String("password"), PasswordGiven: c.IsSet("password"), Ask: credentials.AskOn(os.Stdin, tty.Stderr)})
	if err != nil {
		return me, err
	}
	givenNodeNames = strings.FieldsFunc(c.String("tls-node-names"), func(r rune) bool { return r == ',' || r == ' ' })
	f := certs.Files{CA: cmp.Or(c.String("tls-ca"), me.CA), Cert: me.Cert, Key: me.Key}
	usesTLS := me.Account.TLS || f.CA != ""
	switch {
	case c.String("tls-cert") != "":
		f.Cert, f.Key = c.String("tls-cert"), c.String("tls-key")
		if len(occurrences(c, "ca-key")) > 0 {
			return me, usage("--ca-key and --tls-cert exclude each other")
		}
	case c.IsSet("ca-key") && c.String("ca-key") == "":
	case c.IsSet("ca-key"):
		f.CAKey, f.Cert, f.Key = c.String("ca-key"), "", ""
	case !usesTLS && local.ClientEncryption == "required" && local.CAKey != "" && isReadable(security.CommandFiles(c.Context, local).CAKey):
		f.CAKey, f.CA = local.CAKey, local.TLSCA
	}
	if !usesTLS && f.CAKey == "" {
		return me, nil
	}
	areLocal := f.CAKey+f.Cert != "" && f.CAKey == local.CAKey && f.Cert == local.TLSCert && f.CA == local.TLSCA
	if areLocal && local.ClientEncryption != "none" {
		f = security.CommandFiles(c.Context, local) // the node may be refusing the changed files
	}
	err = openTLS(&me, f)
	return me, err
}

// ignoreCAKey is for a command that starts nodes of its own. They, and the commands that it runs, must not use the CA key
// of the user's cluster.
func ignoreCAKey() error {
	useLogin(credentials.Me{Account: me.Account})
	return os.Setenv("NODEDB_CA_KEY", "")
}

func isReadable(path string) bool {
	f, err := os.Open(path)
	return err == nil && f.Close() == nil
}

// openTLS has a login use files. Without a role's name, a CA key logs in as a superuser.
func openTLS(me *credentials.Me, f certs.Files) error {
	if f.Cert != "" && f.Key == "" {
		return errors.New("a client certificate needs its key; pass --tls-key FILE")
	}
	if len(givenNodeNames) > 0 {
		f.NodeNames = givenNodeNames
	}
	f.Superuser = f.CAKey != "" && me.User == ""
	keeper, err := certs.Open(f, slog.New(slog.DiscardHandler))
	if err == nil {
		me.TLS = keeper.To("")
	}
	return err
}
