package cli

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/server/httpapi"
)

// AccessKeyCommand is `nodedb access-key`.
func AccessKeyCommand() *cli.Command {
	return withHostArgument(&cli.Command{
		Name:  "access-key",
		Usage: "print your role's access key for AWS clients",
		Description: `The key has the permissions of the role that you log in as, and is valid until that role's password changes.
It is printed as shell commands that set the variables which AWS clients read.

Examples:
  nodedb access-key --user app 127.0.0.2`,
		Action: func(c *cli.Context) error {
			var key httpapi.AccessKey
			if err := callNode(c, http.MethodPost, c.Args().First(), "/v1/access-key", &key); err != nil {
				return err
			}
			return printResult(c, key, func() {
				fmt.Printf("export AWS_ACCESS_KEY_ID=%s\n", shellQuote(key.ID))
				fmt.Printf("export AWS_SECRET_ACCESS_KEY=%s\n", shellQuote(key.Secret))
				switch key.Scope {
				case "any":
					fmt.Println("# This node requires no login, so it accepts any key.")
				case "node":
					fmt.Println("# Only this node accepts the key. With certificates from nodedb cert, all nodes share keys.")
				}
			})
		},
	})
}

// shellQuote quotes text as one word of a POSIX shell.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
