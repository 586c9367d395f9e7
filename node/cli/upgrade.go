package cli

import (
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
)

// UpgradeCommand is `nodedb upgrade`.
func UpgradeCommand() *cli.Command {
	return &cli.Command{
		Name:  "upgrade",
		Usage: "hold a rolling upgrade so that it can be undone, or finish it",
		Description: `By default, an upgrade becomes final as soon as the last node runs the new release. While it is held,
nodes can go back to the previous release with their data. To hold it, start the upgraded nodes with
NODEDB_HOLD_UPGRADE=true, or run "hold" on an upgraded node before you upgrade the last one.

Examples:
  nodedb upgrade hold 127.0.0.1
  nodedb upgrade finish 127.0.0.1`,
		Subcommands: []*cli.Command{
			upgradeStep("hold", "keep the upgrade from finishing by itself"),
			upgradeStep("finish", "make the upgrade final; nodes cannot go back afterwards"),
		},
	}
}

func upgradeStep(name, use string) *cli.Command {
	return withHostArgument(&cli.Command{
		Name: name, Usage: use, Description: "Example: nodedb upgrade " + name + " 127.0.0.1",
		Action: func(c *cli.Context) error {
			var u api.Upgrade
			err := callNode(c, http.MethodPost, c.Args().First(), "/v1/upgrade/"+name, &u)
			if err != nil {
				return err
			}
			return printResult(c, u, func() { stdout.Println(u) })
		},
	})
}
