package cli

import (
	"fmt"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
)

// CertCommand is `nodedb cert`.
func CertCommand() *cli.Command {
	dir := &cli.StringFlag{Name: "dir", Value: "certs", Usage: "`FOLDER` of the authority and of what it makes"}
	each := func(c *cli.Context, what string, issue func(dir, name string) error) error {
		if !c.Args().Present() {
			return cli.Exit("cert "+c.Command.Name+" takes "+what+"; see nodedb cert --help", exitUsage)
		}
		for _, name := range c.Args().Slice() {
			if err := issue(c.String("dir"), name); err != nil {
				return err
			}
			base := filepath.Join(c.String("dir"), name)
			fmt.Printf("%s.pem and %s.key\n", base, base)
		}
		return nil
	}
	return &cli.Command{
		Name:  "cert",
		Usage: "make certificates for a cluster: authority, node, client",
		Description: "Two commands make what all nodes need:\n\n" +
			"   nodedb cert authority                          # certs/ca.pem, and certs/ca.key, which stays where certificates are made\n" +
			"   nodedb cert node 10.0.0.1 10.0.0.2 10.0.0.3    # a certificate and a key for each\n\n" +
			"Copy ca.pem and a node's own two files to it, and start it with --tls-ca ca.pem --tls-cert 10.0.0.1.pem --tls-key 10.0.0.1.key. Files that take the\n" +
			"place of these are used within a second or so, without a restart. Clients need ca.pem.",
		Subcommands: []*cli.Command{
			{Name: "ca", Aliases: []string{"authority"}, Usage: "make the authority that signs the others", Flags: []cli.Flag{dir}, Action: func(c *cli.Context) error {
				if err := certs.Found(c.String("dir")); err != nil {
					return err
				}
				fmt.Printf("%s, for everybody, and %s, for nobody else\n", filepath.Join(c.String("dir"), certs.AuthorityCert), filepath.Join(c.String("dir"), certs.AuthorityKey))
				return nil
			}},
			{Name: "node", Usage: "make certificates of nodes", ArgsUsage: "ADDRESS …", Flags: []cli.Flag{dir, &cli.StringSliceFlag{Name: "san", Aliases: []string{"also"}, Usage: "`NAME` or address that clients call them by, too"}},
				Action: func(c *cli.Context) error {
					return each(c, "the ADDRESS of each node", func(dir, name string) error { return certs.IssueNode(dir, name, c.StringSlice("san")...) })
				}},
			{Name: "client", Usage: "make certificates of clients, for nodes that want one", ArgsUsage: "NAME …", Flags: []cli.Flag{dir},
				Action: func(c *cli.Context) error { return each(c, "a NAME for each client", certs.IssueClient) }},
		},
	}
}
