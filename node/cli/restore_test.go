package cli

import (
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/remote"
)

// TestRepeatedCommandKeepsLogin: the printed command reaches a secure cluster, and doesn't show the password.
func TestRepeatedCommandKeepsLogin(t *testing.T) {
	var got string
	app := cli.App{
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "username", Aliases: []string{"u"}},
			&cli.StringFlag{Name: "password"},
			&cli.StringFlag{Name: "tls-ca"},
			&cli.BoolFlag{Name: "allow-insecure"},
		},
		Action: func(c *cli.Context) error {
			got = repeatedCommand(c, remote.Node{Host: "10.0.0.1"}, "restore", c.Args().First())
			return nil
		},
	}
	if err := app.Run([]string{"restore", "-u", "admin", "--password", "secret", "--tls-ca", "my ca.pem", "--allow-insecure", "backups"}); err != nil {
		t.Fatal(err)
	}
	if want := "nodedb restore backups --host 10.0.0.1 --username admin --tls-ca 'my ca.pem' --allow-insecure"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
