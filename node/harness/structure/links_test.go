package structure

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	markdownFence   = regexp.MustCompile("(?s)```.*?```")
	markdownLink    = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|<img [^>]*src="([^"]+)"`) // links and images
	markdownHeading = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	linkTarget      = regexp.MustCompile(`\]\([^)]*\)`)
	notInAnchor     = regexp.MustCompile(`[^\pL\pN _-]`)
)

// anchors returns the fragments that GitHub gives to a page's headings.
func anchors(page string) (all []string) {
	seen := map[string]int{}
	for _, heading := range markdownHeading.FindAllStringSubmatch(markdownFence.ReplaceAllString(page, ""), -1) {
		words := notInAnchor.ReplaceAllString(linkTarget.ReplaceAllString(heading[1], ""), "")
		name := strings.ReplaceAll(strings.ToLower(words), " ", "-")
		if n := seen[name]; n > 0 {
			all = append(all, name+"-"+strconv.Itoa(n))
		} else {
			all = append(all, name)
		}
		seen[name]++
	}
	return all
}

// brokenLinks checks the relative links and images of the Markdown file at path, with their fragments.
func brokenLinks(t *testing.T, path string) (broken []string, checked int) {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Error(err)
	}
	prose := inlineCode.ReplaceAllString(markdownFence.ReplaceAllString(string(raw), ""), "")
	for _, match := range markdownLink.FindAllStringSubmatch(prose, -1) {
		link := match[1] + match[2]
		if strings.Contains(link, ":") { // a URL
			continue
		}
		checked++
		file, fragment, _ := strings.Cut(link, "#")
		target := path
		if file != "" {
			target = filepath.Join(filepath.Dir(path), file)
		}
		if !resolves(target, fragment) {
			broken = append(broken, link)
		}
	}
	return broken, checked
}

func resolves(path, fragment string) bool {
	if fragment == "" || filepath.Ext(path) != ".md" {
		_, err := os.Stat(path)
		return err == nil
	}
	page, err := os.ReadFile(path)
	return err == nil && slices.Contains(anchors(string(page)), fragment)
}

func TestRelativeMarkdownLinksResolve(t *testing.T) {
	const root = "../../.."
	total := 0
	for _, page := range tracked(t, "*.md") {
		broken, checked := brokenLinks(t, filepath.Join(root, page))
		total += checked
		for _, link := range broken {
			t.Errorf("%s links to %s, which does not exist", page, link)
		}
	}
	if total == 0 {
		t.Error("no relative link was found in any page")
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.md")
	page := "# Keys\n## Keys\n## The `--join` flag, again\n```sh\n# comment\n[code](no.md)\n```\n" +
		"[1](#keys) [2](a.md#keys-1) [3](#the---join-flag-again) [4](a.md) `[code](no.md)`\n" +
		`[5](#comment) [6](a.md#keys-2) [7](b.md) ![8](b.png) <img src="c.png">`
	if err := os.WriteFile(path, []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}
	want := []string{"#comment", "a.md#keys-2", "b.md", "b.png", "c.png"}
	if got, _ := brokenLinks(t, path); !slices.Equal(got, want) {
		t.Errorf("broken links: %q, want %q", got, want)
	}
}
