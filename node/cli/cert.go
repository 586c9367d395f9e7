package cli

import (
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
)

// CertCommand is `nodedb cert`.
func CertCommand() *cli.Command {
	dir := &cli.StringFlag{Name: "dir", Value: "certs", Usage: "`DIR` that holds the CA and the new certificates"}
	each := func(c *cli.Context, what string, issue func(dir, name string) error) error {
		if !c.Args().Present() {
			return usageWithHelp(c, "cert %s requires %s", c.Command.Name, what)
		}
		for _, name := range c.Args().Slice() {
			if err := issue(c.String("dir"), name); err != nil {
				return err
			}
			base := filepath.Join(c.String("dir"), name)
			stdout.Printf("Created %s.pem and %s.key\n", base, base)
		}
		return nil
	}
	return &cli.Command{
		Name:  "cert",
		Usage: "create TLS certificates: a certificate authority (CA), nodes and clients",
		Description: `Create the CA once, then a certificate for each node. Copy ca.pem and the node's two files to each
node, and start it with --tls-ca, --tls-cert and --tls-key. Clients need ca.pem. Keep ca.key on the
machine where you create certificates.

A running node reloads these files within about a second when they are replaced. Certificates from
other tools work too. To sign with your own CA, put it into the directory as ca.pem and ca.key.

Examples:
  nodedb cert ca
  nodedb cert node 10.0.0.1 10.0.0.2 10.0.0.3
  nodedb start --secure --tls-ca ca.pem --tls-cert 10.0.0.1.pem --tls-key 10.0.0.1.key`,
		Subcommands: []*cli.Command{
			{Name: "ca", Usage: "create the CA that signs the other certificates",
				Description: "Writes ca.pem and ca.key.\n\nExample: nodedb cert ca",
				Flags:       []cli.Flag{dir}, Action: func(c *cli.Context) error {
					if err := certs.Found(c.String("dir")); err != nil {
						return err
					}
					stdout.Printf("Created %s (copy it to nodes and clients) and %s (keep it secret)\n",
						filepath.Join(c.String("dir"), certs.AuthorityCert), filepath.Join(c.String("dir"), certs.AuthorityKey))
					return nil
				}},
			{Name: "node", Usage: "create a certificate and a key for each node", ArgsUsage: "ADDRESS …",
				Description: "Example: nodedb cert node 10.0.0.1 10.0.0.2 --san db.example.com",
				Flags: []cli.Flag{dir, &cli.StringSliceFlag{Name: "san",
					Usage: "another host `NAME` or address that clients use for the nodes (subject alternative name); can be " +
						"repeated"}},
				Action: func(c *cli.Context) error {
					return each(c, "the ADDRESS of each node", func(dir, name string) error { return certs.IssueNode(dir, name, c.StringSlice("san")...) })
				}},
			{Name: "client", Usage: "create client certificates for mutual TLS", ArgsUsage: "NAME …",
				Description: "Example: nodedb cert client app",
				Flags:       []cli.Flag{dir},
				Action:      func(c *cli.Context) error { return each(c, "a NAME for each client", certs.IssueClient) }},
		},
	}
}
