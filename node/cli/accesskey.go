package cli

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

// AccessKeyCommand is `nodedb access-key`.
func AccessKeyCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "access-key",
		Usage: "print, create or revoke your role's access keys for AWS clients",
		Description: `A key has the permissions of the role that you log in as. It is valid until it is revoked, or that role's
password changes. The newest key is printed as shell commands that set the variables which AWS clients read.

To rotate a key, create a new one, give it to your programs, and then revoke the old one.

Examples:
  nodedb access-key --user app 127.0.0.2
  nodedb access-key --user app --new
  nodedb access-key --user app --list
  nodedb access-key --user app --revoke app.31ebc21a7dd0a88e`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "new", Usage: "create a further key, and print it"},
			&cli.BoolFlag{Name: "list", Usage: "list the role's keys, without their secrets"},
			&cli.StringFlag{Name: "revoke", Usage: "revoke the key with this `ID`, and list the others"},
		},
		Action: func(c *cli.Context) error {
			switch revokes := c.IsSet("revoke"); {
			case c.Bool("new") && c.Bool("list"), revokes && (c.Bool("new") || c.Bool("list")):
				return usageWithHelp(c, "use only one of --new, --list and --revoke")
			case revokes && c.String("revoke") == "":
				return usageWithHelp(c, "--revoke requires the ID of a key")
			case revokes:
				return listAccessKeys(c, http.MethodDelete, "/v1/access-keys/"+url.PathEscape(c.String("revoke")))
			case c.Bool("list"):
				return listAccessKeys(c, http.MethodGet, "/v1/access-keys")
			case c.Bool("new"):
				return printAccessKey(c, "/v1/access-key?new=true")
			}
			return printAccessKey(c, "/v1/access-key")
		},
	})
}

func printAccessKey(c *cli.Context, path string) error {
	var key httpapi.AccessKey
	if err := callNode(c, http.MethodPost, c.Args().First(), path, &key); err != nil {
		return err
	}
	return printResult(c, key, func() {
		stdout.Printf("export AWS_ACCESS_KEY_ID=%s\n", shellQuote(key.ID))
		stdout.Printf("export AWS_SECRET_ACCESS_KEY=%s\n", shellQuote(key.Secret))
		switch key.Scope {
		case "any":
			stdout.Println("# This node requires no login, so it accepts any key.")
		case "node":
			stdout.Println("# Only this node accepts the key. With certificates from nodedb cert, all nodes share keys.")
		}
	})
}

func listAccessKeys(c *cli.Context, method, path string) error {
	var list httpapi.AccessKeyList
	if err := callNode(c, method, c.Args().First(), path, &list); err != nil {
		return err
	}
	return printResult(c, list, func() {
		if method == http.MethodDelete {
			stdout.Printf("Revoked %s. Keys left: %d\n", c.String("revoke"), len(list.Keys))
		} else if len(list.Keys) == 0 {
			stdout.Println("The role has no access keys. Create one with --new.")
		}
		for _, key := range list.Keys {
			created := "with the password"
			if !key.Created.IsZero() {
				created = key.Created.Format(time.RFC3339)
			}
			stdout.Printf("%s  created %s\n", key.ID, created)
		}
	})
}

// shellQuote quotes text as one word of a POSIX shell.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
