package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// scene is what a page of docs/ needs beyond one node at 10.0.0.1 with the tables of furnish.
type scene struct {
	replace []string                   // pairs: words of the page, and what the test types in their place
	before  map[string]func(p *typist) // by words of a command: what has happened when that command is typed
}

var scenes = map[string]scene{
	"idempotency.md": {before: map[string]func(*typist){
		"shop.hits": func(p *typist) {
			if _, err := exec.LookPath("curl"); err != nil {
				p.Skip(err)
			}
			p.enter(`nodedb shell 10.0.0.1 -e "CREATE TABLE IF NOT EXISTS shop.hits (page int PRIMARY KEY, n counter)"`)
		},
	}},
	"networking.md": {before: map[string]func(*typist){
		"nodedb status": func(p *typist) { p.until("nodedb status 10.0.0.2:8182") },
	}},
	"topology.md": {
		replace: []string{"decommission 10.0.0.2", "decommission 10.0.0.4", `'\''east'\'': 5`, `'\''datacenter1'\'': 1`,
			"shop.t ", "shop.people "},
		before: map[string]func(*typist){
			"decommission": func(p *typist) { p.untilRing(2) },
			"listsnapshots": func(p *typist) {
				p.until("nodedb status 10.0.0.1 >ring; ! grep -F 10.0.0.4 ring")
				p.enter("nodedb snapshot -t moved-42 --host 10.0.0.1")
			},
		},
	},
}

// hostComesLast are the commands that take a node as their last argument, and not by --host.
var hostComesLast = regexp.MustCompile(`^nodedb (status|tombstones|repair|ring)\b`)

// TestManualInDocs types the commands of every page in docs/. A command that names no node is sent to the test's.
func TestManualInDocs(t *testing.T) {
	pages, err := filepath.Glob("../../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal("no pages in docs/", err)
	}
	for _, path := range pages {
		page := filepath.Base(path)
		t.Run(page, func(t *testing.T) {
			lines := pageCommands(t, "docs/"+page)
			if len(lines) == 0 {
				return
			}
			p, here := newTypist(t), strings.NewReplacer(scenes[page].replace...)
			p.enter("nodedb start --listen 10.0.0.1")
			p.untilUp("1")
			p.furnish()
			for _, line := range lines {
				for words, happen := range scenes[page].before {
					if strings.Contains(line, words) {
						happen(p)
					}
				}
				line = here.Replace(line)
				if strings.HasPrefix(line, "nodedb ") && !strings.Contains(line, "10.0.0.") && !needsNoNode.MatchString(line) {
					if !hostComesLast.MatchString(line) {
						line += " --host"
					}
					line += " 10.0.0.1"
				}
				p.enter(line)
			}
		})
	}
}
