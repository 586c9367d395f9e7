package cli

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/certs"
	"github.com/nodedb/nodedb/node/security"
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
		Usage: "create and rotate the CA key that secures a cluster, and issue certificates",
		Description: `Create the certificate authority (CA) once. Copy ca.key to each node, and start it with --ca-key.
Each node issues and renews its own certificate. Commands with --ca-key log in as a superuser, so
keep the file secret. Drivers require only ca.pem, a role and its password.

To keep ca.key off the nodes, issue each a certificate with nodedb cert node, and start it with
--secure, --tls-ca, --tls-cert and --tls-key. To sign with your own CA, put it into the directory
as ca.pem and ca.key. A running node reloads its files within about a second.

Examples:
  nodedb cert ca
  nodedb start --ca-key certs/ca.key
  nodedb cert show --ca-key certs/ca.key > ca.pem`,
		Subcommands: []*cli.Command{
			{Name: "ca", Usage: "create the CA key, the one file that secures a cluster",
				Description: "Writes ca.key and ca.pem.\n\nExample: nodedb cert ca",
				Flags:       []cli.Flag{dir, &cli.BoolFlag{Name: "if-not-exists", Usage: "do nothing if the directory has a ca.key"}},
				Action:      createCA},
			{Name: "show", Usage: "print the CA certificate, with which drivers and browsers verify the nodes",
				Description: "Example: nodedb cert show --ca-key certs/ca.key > ca.pem",
				Flags:       []cli.Flag{caKeyFlag()}, Action: showCA},
			{Name: "rotate", Usage: "replace the CA key of a running cluster",
				Description: `The command changes the file, and the ca.pem beside it. Copy the file to all nodes, in any order, and
give clients the new CA certificate. The previous key and certificate work until you repeat that
with --finish.

Examples:
  nodedb cert rotate --ca-key certs/ca.key
  nodedb cert rotate --ca-key certs/ca.key --finish`,
				Flags:  []cli.Flag{caKeyFlag(), &cli.BoolFlag{Name: "finish", Usage: "stop trusting the previous CA"}},
				Action: rotateCA},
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

func createCA(c *cli.Context) error {
	key, public := filepath.Join(c.String("dir"), certs.AuthorityKey), filepath.Join(c.String("dir"), certs.AuthorityCert)
	if _, err := os.Stat(key); err == nil && c.Bool("if-not-exists") {
		return nil
	}
	if err := certs.Found(c.String("dir")); err != nil {
		return err
	}
	stdout.Printf("Created %s (for nodes and administrators; keep it secret) and %s (for drivers and browsers)\n", key, public)
	return nil
}

func caKeyFlag() cli.Flag {
	return &cli.StringFlag{Name: "ca-key", EnvVars: []string{"NODEDB_CA_KEY"},
		Usage: "`FILE` with the CA key (default: that of the node on this machine, or else certs/ca.key)"}
}

func caKeyOf(c *cli.Context) string {
	if path := c.String("ca-key"); path != "" {
		return path
	}
	return cmp.Or(security.NodeFiles(c.Context, localSettings()).CAKey, filepath.Join("certs", certs.AuthorityKey))
}

func showCA(c *cli.Context) error {
	text, err := certs.Authorities(caKeyOf(c))
	if err == nil {
		_, err = stdout.Write(text)
	}
	return err
}

func rotateCA(c *cli.Context) error {
	path, rotate := caKeyOf(c), certs.Rotate
	next := "Give clients the certificates from nodedb cert show. Then run: nodedb cert rotate --finish"
	if c.Bool("finish") {
		rotate, next = certs.FinishRotation, "The previous key and certificate then stop working."
	}
	if err := rotate(path); err != nil {
		return err
	}
	stdout.Printf("Changed %s. Copy it to all nodes; they need no restart.\n%s\n", path, next)
	return nil
}
