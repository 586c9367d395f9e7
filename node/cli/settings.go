package cli

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/config"
)

// settingOrValue matches what is no host: also the 0.5 of who wrote NAME VALUE.
var settingOrValue = regexp.MustCompile(`=|^[^.]*$|^\d*\.\d+\w*$`)

// SettingsCommand is `nodedb settings`.
func SettingsCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "settings", Usage: "show a node's settings, or change one while the node runs", ArgsUsage: "[NAME[=VALUE]] [HOST]",
		Description: `A change applies to one node, and lasts until that node restarts. The list shows which settings can
be changed this way ("live") and which need a restart.

Examples:
  nodedb settings 127.0.0.2
  nodedb settings read_request_timeout=8s 127.0.0.2`,
	}, func(c *cli.Context, n remote.Node) error {
		n, args, err := trailingHost(c, n, c.Args().Slice(), settingOrValue)
		switch {
		case err != nil:
			return err
		case len(args) > 1:
			return usageWithHelp(c, "settings accepts one NAME or NAME=VALUE, and one HOST; pass a host name without dots with --host")
		case len(args) == 0:
			return listSettings(c, n)
		}
		name, value, change := strings.Cut(args[0], "=")
		if change {
			s, err := setSetting(c, n, name, value)
			if err != nil {
				return err
			}
			return printResult(c, s, func() { stdout.Printf("%s is %s on %s until the node restarts.\n", s.Name, shown(s.Value), n.Host) })
		}
		s, err := getSetting(c, n, name)
		if err != nil {
			return err
		}
		return printResult(c, s, func() { stdout.Println(s.Value) })
	})
}

func shown(value string) string { return cmp.Or(value, `""`) }

func listSettings(c *cli.Context, n remote.Node) error {
	all, err := remote.Get[api.Settings](c.Context, n, "/v1/settings")
	if err != nil {
		return err
	}
	return printResult(c, all, func() {
		for _, s := range all.Settings {
			remark := "needs a restart"
			if s.Live {
				remark = "live"
			}
			if s.Value != s.AtStart {
				remark += "; started with " + shown(s.AtStart)
			}
			stdout.Printf("%-48s %-22s %s\n", s.Name, shown(s.Value), remark)
		}
	})
}

func getSetting(c *cli.Context, n remote.Node, name string) (api.Setting, error) {
	all, err := remote.Get[api.Settings](c.Context, n, "/v1/settings")
	i := slices.IndexFunc(all.Settings, func(s api.Setting) bool { return s.Name == name })
	if i < 0 {
		return api.Setting{}, cmp.Or(err, config.Known(name), fmt.Errorf("%s has no setting %s", n.Host, name))
	}
	return all.Settings[i], err
}

func setSetting(c *cli.Context, n remote.Node, name, value string) (s api.Setting, err error) {
	if name == "" {
		return s, usageWithHelp(c, "the name of the setting is missing before =")
	}
	err = n.Call(c.Context, http.MethodPost, "/v1/settings/"+url.PathEscape(name)+"?value="+url.QueryEscape(value), nil, &s)
	return s, err
}
