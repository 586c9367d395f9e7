package cli

import (
	"cmp"
	"errors"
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

// The routes of one node's settings, and of the cluster's.
const (
	nodeSettings    = "/v1/settings"
	clusterSettings = "/v1/cluster-settings"
)

// SettingsCommand is `nodedb settings`.
func SettingsCommand(p Program) *cli.Command {
	return p.nodeCommand(&cli.Command{
		Name: "settings", Usage: "show the settings, or change one for the cluster", ArgsUsage: "[NAME[=VALUE]] [HOST]",
		Description: `A change applies to all nodes, also to those that are down or join later, and lasts until it is reset.
It overrides their files, variables and flags. With --local, it applies to one node until that node
restarts, and overrides the cluster's value. The list shows where each value comes from, which
settings need a restart, and which nodes differ.

Examples:
  nodedb settings
  nodedb settings read_request_timeout=8s
  nodedb settings --reset read_request_timeout
  nodedb settings --local log_level=debug 127.0.0.2`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "local", Usage: "only the node at HOST; it works without the other nodes"},
			&cli.BoolFlag{Name: "reset", Usage: "take back the change of NAME"},
		},
	}, runSettings)
}

func runSettings(c *cli.Context, n remote.Node) error {
	n, args, err := trailingHost(c, n, c.Args().Slice(), settingOrValue)
	if err != nil {
		return err
	}
	name, value, change := strings.Cut(strings.Join(args, ""), "=")
	switch {
	case len(args) > 1:
		return usageWithHelp(c, "settings accepts one NAME or NAME=VALUE, and one HOST; pass a host name without dots with --host")
	case c.Bool("reset") && (change || name == ""):
		return usageWithHelp(c, "--reset requires the NAME of a setting, without a value")
	case c.Bool("reset"):
		return reportChange(c, n, name, nil)
	case change:
		return reportChange(c, n, name, &value)
	case name == "":
		return listSettings(c, n)
	}
	s, err := getSetting(c, n, name)
	if err != nil {
		return err
	}
	return printResult(c, s, func() { stdout.Println(s.Value) })
}

// reportChange changes a setting, or resets it if value is nil, and says where that has taken effect.
func reportChange(c *cli.Context, n remote.Node, name string, value *string) error {
	if c.Bool("local") {
		s, err := changeSetting[api.Setting](c, n, nodeSettings, name, value)
		if err != nil {
			return err
		}
		return printResult(c, s, func() {
			if value == nil {
				stdout.Printf("%s is %s on %s (%s).\n", name, shown(s.Value), n.Host, sourceText(s.Source))
			} else {
				stdout.Printf("%s is %s on %s until the node restarts.\n", name, shown(s.Value), n.Host)
			}
		})
	}
	changed, err := changeSetting[api.ChangedSetting](c, n, clusterSettings, name, value)
	if lacksRoute(err) {
		return fmt.Errorf("%s runs a release without settings for the cluster: finish the upgrade, or change one node with --local", n.Host)
	}
	if err != nil {
		return err
	}
	return printResult(c, changed, func() {
		s := changed.Setting
		if s.Cluster != nil {
			stdout.Printf("%s is %s for the cluster.\n", name, shown(*s.Cluster))
		} else {
			stdout.Printf("The cluster has no value for %s. It is %s on %s (%s).\n", name, shown(s.Value), n.Host, sourceText(s.Source))
		}
		printDiffering(s)
		for _, node := range changed.Unheard {
			stdout.Printf("Not confirmed by %s. The node gets the change when it is back.\n", node)
		}
	})
}

// lacksRoute reports whether a node is of a release that does not have the route.
func lacksRoute(err error) bool {
	refusal, ok := errors.AsType[*remote.Refusal](err)
	return ok && (refusal.Status == http.StatusNotFound || refusal.Status == http.StatusMethodNotAllowed)
}

func shown(value string) string { return cmp.Or(value, `""`) }

func sourceText(source string) string {
	if source == string(config.FromNode) {
		return "this node"
	}
	return cmp.Or(source, "unknown")
}

func printDiffering(s api.Setting) {
	for _, node := range s.Differ {
		if node.Unused != "" {
			stdout.Printf("  %s has %s, and does not use the cluster's value: %s\n", node.Address, shown(node.Value), node.Unused)
		} else {
			stdout.Printf("  %s has %s (%s)\n", node.Address, shown(node.Value), strings.TrimPrefix(sourceText(node.Source), "this "))
		}
	}
}

func listSettings(c *cli.Context, n remote.Node) error {
	route := clusterSettings
	if c.Bool("local") {
		route = nodeSettings
	}
	all, err := remote.Get[api.Settings](c.Context, n, route)
	if lacksRoute(err) {
		all, err = remote.Get[api.Settings](c.Context, n, nodeSettings)
	}
	if err != nil {
		return err
	}
	return printResult(c, all, func() {
		const line = "%-48s %-22s %-10s %s\n"
		stdout.Printf(line, "SETTING", "VALUE", "FROM", "CHANGE")
		for _, s := range all.Settings {
			remark := "needs a restart"
			if s.Live {
				remark = "live"
			}
			if s.Value != s.AtStart {
				remark += "; started with " + shown(s.AtStart)
			}
			if s.Cluster != nil && s.Unused != "" {
				remark += "; the cluster has " + shown(*s.Cluster)
			}
			stdout.Printf(line, s.Name, shown(s.Value), sourceText(s.Source), remark)
			printDiffering(s)
		}
		for _, node := range all.Unheard {
			stdout.Printf("Not compared with %s.\n", node)
		}
	})
}

func getSetting(c *cli.Context, n remote.Node, name string) (api.Setting, error) {
	all, err := remote.Get[api.Settings](c.Context, n, nodeSettings)
	i := slices.IndexFunc(all.Settings, func(s api.Setting) bool { return s.Name == name })
	if i < 0 {
		return api.Setting{}, cmp.Or(err, config.Known(name), fmt.Errorf("%s has no setting %s", n.Host, name))
	}
	return all.Settings[i], err
}

// changeSetting sets a value under a route, or resets it if value is nil.
func changeSetting[T any](c *cli.Context, n remote.Node, route, name string, value *string) (answer T, err error) {
	if name == "" {
		return answer, usageWithHelp(c, "the name of the setting is missing before =")
	}
	action := "/reset"
	if value != nil {
		action = "?value=" + url.QueryEscape(*value)
	}
	err = n.Call(c.Context, http.MethodPost, route+"/"+url.PathEscape(name)+action, nil, &answer)
	return answer, err
}
