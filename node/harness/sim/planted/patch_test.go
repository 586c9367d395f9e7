package planted

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A patch in testdata/bugs has the bugs of one package. It begins with a line "NAME: the mistake" for each, and goes on
// as a unified diff. Each mistake is behind injected("NAME"), which is true while the environment names that bug. So all
// patches are applied together and compiled once, which takes a minute instead of hours.

const (
	root = "../../../.."
	// bugVariable is the environment variable that names the bug of a process.
	bugVariable = "NODEDB_PLANTED"
)

// switchSource is the file that the overlay adds to each patched package.
const switchSource = `package %s

import "os"

var injectedBug = os.Getenv("` + bugVariable + `")

func injected(name string) bool { return name == injectedBug }
`

var overlayTo = flag.String("overlay-to", "", "keep the patched files and overlay.json in this folder, for go test -overlay")

var (
	injectedCall  = regexp.MustCompile(`\binjected\("([^"]+)"\)`)
	packageClause = regexp.MustCompile(`(?m)^package (\w+)`)
)

// bug is one injected mistake.
type bug struct{ name, mistake, folder string }

// hunk replaces some lines of a file. Its line numbers are ignored, so old must occur exactly once.
type hunk struct{ file, old, new string }

// parsePatch returns a patch's bugs and hunks.
func parsePatch(text string) (bugs []bug, hunks []hunk, _ error) {
	file := ""
	for line := range strings.Lines(text) {
		name, mistake, isBug := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case strings.HasPrefix(line, "+++ b/"):
			file = strings.TrimSpace(line[len("+++ b/"):])
		case strings.HasPrefix(line, "--- a/"), strings.HasPrefix(line, "diff "), strings.HasPrefix(line, "index "):
		case file == "" && isBug:
			bugs = append(bugs, bug{name: name, mistake: mistake})
		case file == "" && line == "\n":
		case file != "" && strings.HasPrefix(line, "@@ "):
			hunks = append(hunks, hunk{file: file})
		case len(hunks) > 0 && strings.Contains(" -+\n", line[:1]):
			hunks[len(hunks)-1].add(line)
		default:
			return nil, nil, fmt.Errorf("unexpected line %q", line)
		}
	}
	if len(bugs) == 0 || len(hunks) == 0 {
		return nil, nil, errors.New("a patch needs a bug and a hunk")
	}
	for i := range bugs {
		bugs[i].folder = path.Dir(hunks[0].file)
	}
	return bugs, hunks, nil
}

func (h *hunk) add(line string) {
	if line == "\n" { // an editor has removed the space of an empty line
		line = " \n"
	}
	if line[0] != '+' {
		h.old += line[1:]
	}
	if line[0] != '-' {
		h.new += line[1:]
	}
}

// applyPatch adds the files that a patch changes to patched, and returns its bugs.
func applyPatch(name string, patched map[string]string) ([]bug, error) {
	text, err := readText(name)
	if err != nil {
		return nil, err
	}
	bugs, hunks, err := parsePatch(text)
	if err != nil {
		return nil, err
	}
	var listed, used []string
	for _, h := range hunks {
		source, ok := patched[h.file]
		if !ok {
			if source, err = readText(filepath.Join(root, h.file)); err != nil {
				return nil, err
			}
		}
		if n := strings.Count(source, "\n"+h.old); n != 1 {
			return nil, fmt.Errorf("%s has these lines %d times, not once:\n%s", h.file, n, h.old)
		}
		patched[h.file] = strings.Replace(source, "\n"+h.old, "\n"+h.new, 1)
		patched[path.Dir(h.file)+"/injected_bug.go"] = fmt.Sprintf(switchSource, packageClause.FindStringSubmatch(source)[1])
		for _, call := range injectedCall.FindAllStringSubmatch(h.new, -1) {
			used = append(used, call[1])
		}
	}
	for _, b := range bugs {
		listed = append(listed, b.name)
	}
	if slices.Sort(used); !slices.Equal(slices.Compact(used), listed) {
		return nil, fmt.Errorf("it lists %v, which must be sorted and equal what it injects: %v", listed, slices.Compact(used))
	}
	return bugs, nil
}

func readText(name string) (string, error) {
	text, err := os.ReadFile(name)
	return strings.ReplaceAll(string(text), "\r\n", "\n"), err
}

// writeOverlay applies all patches to copies in a folder. It returns the bugs, and the file to pass to go's -overlay.
func writeOverlay(t *testing.T, folder string) (bugs []bug, overlay string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(root, "testdata/bugs/*.patch")) // the pattern is valid
	patched := map[string]string{}
	for _, name := range names {
		own, err := applyPatch(name, patched)
		if err != nil {
			t.Errorf("testdata/bugs/%s no longer applies; edit its hunk to match the source: %v", filepath.Base(name), err)
		}
		bugs = append(bugs, own...)
	}
	absolute, err := filepath.Abs(root)
	replace := map[string]string{}
	for file, source := range patched {
		copied := filepath.Join(folder, strings.ReplaceAll(file, "/", "-"))
		replace[filepath.Join(absolute, file)] = copied
		err = errors.Join(err, os.MkdirAll(folder, 0o755), os.WriteFile(copied, []byte(source), 0o644))
	}
	text, _ := json.Marshal(map[string]any{"Replace": replace}) // strings
	overlay = filepath.Join(folder, "overlay.json")
	if err := errors.Join(err, os.WriteFile(overlay, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	if t.Failed() || len(bugs) == 0 {
		t.Fatalf("%d bugs could be injected", len(bugs))
	}
	return bugs, overlay
}

func TestPatchesApply(t *testing.T) {
	folder := *overlayTo
	if folder == "" {
		folder = t.TempDir()
	}
	writeOverlay(t, folder)
}
