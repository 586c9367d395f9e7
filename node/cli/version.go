package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// VersionCommand is `nodedb version`.
func VersionCommand(p Program) *cli.Command {
	return p.localCommand(&cli.Command{
		Name: "version", Usage: "show the release, and the newest data formats that it can read",
		Description: "Example: nodedb version --json",
	}, func(c *cli.Context) error {
		formats := map[string]int{"storage": storage.Format, "metadata": int(metalog.EntryVersion), "backup": backup.Version}
		return printResult(c, map[string]any{"release": c.App.Version, "formats": formats}, func() {
			fmt.Printf("nodedb %s\nformats: storage %d, metadata %d, backup %d\n", c.App.Version, formats["storage"], formats["metadata"], formats["backup"])
		})
	})
}

// version names the commit and its date, or says that the binary was built without them.
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	var revision, date, dirty string
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case "vcs.time":
			date = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				dirty = " (modified)"
			}
		}
	}
	if revision == "" && strings.HasPrefix(info.Main.Version, "v") { // by go install: a tag, or the date and the commit
		return info.Main.Version + ", " + runtime.Version()
	}
	if revision == "" {
		return "devel"
	}
	return fmt.Sprintf("%s of %s%s, %s", revision, date, dirty, runtime.Version())
}
