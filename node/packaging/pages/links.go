package pages

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	fence       = regexp.MustCompile("(?s)```.*?```")
	inlineCode  = regexp.MustCompile("`[^`\n]+`")
	heading     = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	linkTarget  = regexp.MustCompile(`\]\([^)]*\)`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)

	// anyLink matches an inline link or image, an HTML link or image, and the definition of a reference link.
	anyLink = regexp.MustCompile(`(?m)\]\(([^)\s]+)[^)]*\)|<(?:a|img) [^>]*(?:href|src)="([^"]+)"|^\[[^]^]+\]: +(\S+)`)
)

// link is a relative link or image.
type link struct {
	written  string // as the page spells it
	file     string // from the root of the tree
	fragment string
}

// linksOf returns the relative links of a file. Only Markdown files have links.
func linksOf(name string, content []byte) (links []link) {
	if path.Ext(name) != ".md" {
		return nil
	}
	prose := inlineCode.ReplaceAllString(fence.ReplaceAllString(string(content), ""), "")
	for _, match := range anyLink.FindAllStringSubmatch(prose, -1) {
		written := strings.Join(match[1:], "")
		if strings.Contains(written, ":") { // a URL
			continue
		}
		file, fragment, _ := strings.Cut(written, "#")
		if file == "" {
			file = path.Base(name)
		}
		links = append(links, link{written, path.Join(path.Dir(name), file), fragment})
	}
	return links
}

// anchors returns the fragments that GitHub gives to a page's headings.
func anchors(page string) (all []string) {
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(fence.ReplaceAllString(page, ""), -1) {
		words := notInAnchor.ReplaceAllString(linkTarget.ReplaceAllString(match[1], ""), "")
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

func (l link) resolves(tree fs.FS) bool {
	if l.fragment == "" || path.Ext(l.file) != ".md" {
		_, err := fs.Stat(tree, l.file)
		return err == nil
	}
	page, err := fs.ReadFile(tree, l.file)
	return err == nil && slices.Contains(anchors(string(page)), l.fragment)
}

// Check reports every dead link, anchor and image in the named files and folders. A link that leaves the tree is dead.
// Check also fails if it finds no link, so that a missing manual doesn't pass.
func Check(tree fs.FS, names ...string) error {
	var dead []error
	checked := 0
	for _, name := range names {
		err := readFiles(tree, name, func(page string, content []byte) error {
			for _, l := range linksOf(page, content) {
				checked++
				if !l.resolves(tree) {
					dead = append(dead, fmt.Errorf("%s links to %s, which does not exist", page, l.written))
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if checked == 0 {
		return errors.New("no relative link was found in any page")
	}
	return errors.Join(dead...)
}
