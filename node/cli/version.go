package cli

import (
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/backup"
	"github.com/nodedb/nodedb/vnodes/storage/storefile"
)

// VersionCommand is `nodedb version`.
func VersionCommand(p Program) *cli.Command {
	return p.localCommand(&cli.Command{
		Name: "version", Usage: "show the release, and the newest data formats that it can read",
		Description: "Example: nodedb version --json",
	}, func(c *cli.Context) error {
		formats := map[string]int{"storage": storefile.Format, "metadata": int(metalog.EntryVersion), "backup": backup.Version}
		return printResult(c, map[string]any{"release": c.App.Version, "formats": formats}, func() {
			stdout.Printf("nodedb %s\nformats: storage %d, metadata %d, backup %d\n", c.App.Version, formats["storage"], formats["metadata"], formats["backup"])
		})
	})
}

// release is the number of this release, and the newest heading of CHANGELOG.md. node/packaging reads this line.
const release = "0.10.0"

// version names the release, and the commit and its date if the binary was built with them.
func version() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return release
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	var revision, date, dirty string
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case "vcs.time":
			date = s.Value
		case "vcs.modified":
			if s.Value == "true" {
				dirty = ", modified"
			}
		}
	}
	switch {
	case revision != "":
		return fmt.Sprintf("%s (%s of %s%s, %s)", release, revision, date, dirty, info.GoVersion)
	case strings.HasPrefix(info.Main.Version, "v"): // by go install: a tag, or the date and the commit
		return fmt.Sprintf("%s (%s, %s)", release, info.Main.Version, info.GoVersion)
	}
	return release
}
