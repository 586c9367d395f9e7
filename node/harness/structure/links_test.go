package structure

import (
	"os"
	"regexp"
	"testing"

	"github.com/nodedb/nodedb/node/packaging/pages"
)

var markdownLink = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|<img [^>]*src="([^"]+)"`) // links and images

func TestRelativeMarkdownLinksResolve(t *testing.T) {
	if err := pages.Check(os.DirFS("../../.."), tracked(t, "*.md")...); err != nil {
		t.Error(err)
	}
}
