package credentials

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/query/wire"
)

// Me is who a command's person is to the nodes.
type Me struct {
	Account
	TLS *tls.Config // nil: without
}

// Commands gives commands the flags that say who asks. Before one runs, its CQL connections are set up, and known is told.
func Commands(known func(Me), commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Flags = append(c.Flags,
			&cli.StringFlag{Name: "username", Aliases: []string{"u", "user"}, Usage: "log in as `NAME` (default: as ~/.nodedb/config or ~/.cassandra/cqlshrc says)", EnvVars: []string{"NODEDB_USERNAME"}},
			&cli.StringFlag{Name: "password", Aliases: []string{"p"}, Usage: "with `PASSWORD` (default: asked for on a terminal)", EnvVars: []string{"NODEDB_PASSWORD"}},
			&cli.StringFlag{Name: "tls-ca", Usage: "connect by TLS to nodes whose certificates are of the authority in `FILE`", EnvVars: []string{"NODEDB_TLS_CA"}},
			&cli.StringFlag{Name: "tls-cert", Usage: "`FILE` of a certificate of one's own, where nodes want one", EnvVars: []string{"NODEDB_TLS_CERT"}},
			&cli.StringFlag{Name: "tls-key", Usage: "`FILE` of its key", EnvVars: []string{"NODEDB_TLS_KEY"}})
		Commands(known, c.Subcommands...)
		if c.Action == nil {
			continue
		}
		run := c.Action
		c.Action = func(c *cli.Context) error {
			me, err := find(c)
			if err != nil {
				return err
			}
			wire.ConnectAs(me.User, me.Password, me.TLS)
			known(me)
			return run(c)
		}
	}
	return commands
}

func find(c *cli.Context) (me Me, err error) {
	me.Account, err = Find(Options{User: c.String("username"), Password: c.String("password"), PasswordGiven: c.IsSet("password"), Ask: AskOn(os.Stdin, os.Stderr)})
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

// Do sends a request to a node's HTTP port.
func (me *Me) Do(r *http.Request) (*http.Response, error) {
	if me.User != "" {
		r.SetBasicAuth(me.User, me.Password)
	}
	if me.TLS == nil {
		return http.DefaultClient.Do(r)
	}
	r.URL.Scheme = "https"
	return (&http.Client{Transport: &http.Transport{TLSClientConfig: me.TLS}}).Do(r)
}
