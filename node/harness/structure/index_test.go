package structure

import (
	"io/fs"
	"os"
	"path"
	"testing"
)

func TestIndexListsEveryPageOfTheManual(t *testing.T) {
	const index = "README.md"
	docs := os.DirFS("../../../docs")
	text, err := fs.ReadFile(docs, index)
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{index: true}
	for _, link := range markdownLink.FindAllStringSubmatch(string(text), -1) {
		listed[link[1]] = true
	}
	err = fs.WalkDir(docs, ".", func(page string, _ fs.DirEntry, err error) error {
		if path.Ext(page) == ".md" && !listed[page] {
			t.Errorf("docs/%s has no link to %s: add the page under the task that it serves", index, page)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
