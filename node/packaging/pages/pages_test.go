package pages

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestBrokenLinksAreFound(t *testing.T) {
	page := "# Keys\n## Keys\n## The `--join` flag, again\n```sh\n# comment\n[code](no.md)\n```\n" +
		"[1](#keys) [2](a.md#keys-1) [3](#the---join-flag-again) [4](a.md) `[code](no.md)`\n" +
		`[5](#comment) [6](a.md#keys-2) [7](b.md) ![8](b.png) <img src="c.png"> <a href="c.md"> [9](..)` +
		"\n\n[10]: d.md\n"
	var want []string
	for _, dead := range []string{"#comment", "a.md#keys-2", "b.md", "b.png", "c.png", "c.md", "..", "d.md"} {
		want = append(want, "a.md links to "+dead+", which does not exist")
	}
	err := Copy(t.TempDir(), fstest.MapFS{"a.md": {Data: []byte(page)}}, "a.md")
	if err == nil || err.Error() != strings.Join(want, "\n") {
		t.Errorf("got %v, want %q", err, want)
	}
	if Check(fstest.MapFS{}, ".") == nil {
		t.Error("a tree without pages passed")
	}
}

func TestCopyFollowsLinks(t *testing.T) {
	tree := fstest.MapFS{
		"docs/a.md":                   {Data: []byte("[design](../code/DESIGN.md#why)")},
		"docs/example.ts":             {},
		"docs/node_modules/unused.md": {Data: []byte("[dead](no.md)")},
		"code/DESIGN.md":              {Data: []byte("# Why\n[back](../docs/a.md) [test](a_test.go) [data](data/)")},
		"code/a_test.go":              {Data: []byte("call[T](unused.go)")},
		"code/data/a.csv":             {},
		"code/unused.go":              {},
	}
	folder := t.TempDir()
	if err := Copy(folder, tree, "docs"); err != nil {
		t.Fatal(err)
	}
	for name := range tree {
		_, err := os.Stat(filepath.Join(folder, name))
		if got, want := err == nil, !strings.Contains(name, "unused"); got != want {
			t.Errorf("%s was copied: %t, want %t", name, got, want)
		}
	}
}
