package structure

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	markdownCode = regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	markdownLink = regexp.MustCompile(`\]\(([^)#\s]+)[^)]*\)`) // the group is the target without its fragment
)

func TestRelativeMarkdownLinksResolve(t *testing.T) {
	const root = "../../.."
	out, err := exec.Command("git", "-C", root, "ls-files", "-z", "*.md").Output()
	if err != nil {
		t.Skip("not a git checkout")
	}
	checked := 0
	for page := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00"), "\x00") {
		raw, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			t.Error(err)
			continue
		}
		prose := markdownCode.ReplaceAllString(string(raw), "")
		for _, link := range markdownLink.FindAllStringSubmatch(prose, -1) {
			target := link[1]
			if strings.Contains(target, ":") { // a URL
				continue
			}
			checked++
			if _, err := os.Stat(filepath.Join(root, filepath.Dir(page), target)); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, target)
			}
		}
	}
	if checked == 0 {
		t.Error("no relative link was found in any page")
	}
}
