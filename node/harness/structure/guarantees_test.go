package structure

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// A guarantee is a row of a table whose first cell begins in bold.
func TestEachGuaranteeNamesATestThatExists(t *testing.T) {
	tree := os.DirFS("../../..")
	page, err := fs.ReadFile(tree, "docs/concepts/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	guarantees := regexp.MustCompile(`(?m)^\| \*\*.*`).FindAllString(string(page), -1)
	if len(guarantees) == 0 {
		t.Fatal("the page has no guarantees")
	}
	linkToTest := regexp.MustCompile(`\[(Test\w+)\]\(\.\./\.\./([^)]+)\)`)
	for _, guarantee := range guarantees {
		links := linkToTest.FindAllStringSubmatch(guarantee, -1)
		if len(links) == 0 {
			t.Errorf("this guarantee links to no test: %s", guarantee)
		}
		for _, link := range links {
			name, file := link[1], link[2]
			if source, _ := fs.ReadFile(tree, file); !strings.Contains(string(source), "\nfunc "+name+"(") {
				t.Errorf("%s has no %s", file, name)
			}
		}
	}
}
