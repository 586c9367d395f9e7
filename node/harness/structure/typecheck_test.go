package structure

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

var (
	overlayFile = flag.String("overlay-from", "", "the absolute path of an overlay.json, as sim/planted writes it")
	platforms   = flag.String("platforms", "", "the platforms to type-check nodedb for, such as darwin/arm64,windows/amd64")
)

// listedPackage is an entry of go list, and the importer of that package.
type listedPackage struct {
	Dir, ImportPath string
	GoFiles         []string
	ImportMap       map[string]string
	checked         map[string]*types.Package
}

func (p listedPackage) Import(path string) (*types.Package, error) {
	if path == "unsafe" {
		return types.Unsafe, nil
	}
	return p.checked[cmp.Or(p.ImportMap[path], path)], nil // go list prints dependencies first
}

// TestOverlayTypeChecks checks nodedb with the injected bugs in seconds, where go build -overlay takes minutes.
func TestOverlayTypeChecks(t *testing.T) {
	if *overlayFile == "" {
		t.Skip("requires -overlay-from")
	}
	var overlay struct{ Replace map[string]string }
	raw, err := os.ReadFile(*overlayFile)
	if err = cmp.Or(err, json.Unmarshal(raw, &overlay)); err != nil {
		t.Fatal(err)
	}
	isOurs := func(path string) bool { return strings.HasPrefix(path, module) }
	typeCheck(t, listBinary("-overlay="+*overlayFile), overlay.Replace, isOurs)
	for path := range overlay.Replace {
		t.Errorf("%s was not checked, because it is no part of nodedb", path)
	}
}

// TestOtherPlatformsTypeCheck checks nodedb and its libraries in seconds, where each cross-compilation takes minutes.
// It neither assembles nor links; node/packaging/release does.
func TestOtherPlatformsTypeCheck(t *testing.T) {
	if *platforms == "" {
		t.Skip("requires -platforms")
	}
	for platform := range strings.SplitSeq(*platforms, ",") {
		t.Run(platform, func(t *testing.T) {
			system, processor, _ := strings.Cut(platform, "/")
			list := listBinary()
			list.Env = append(list.Env, "GOOS="+system, "GOARCH="+processor)
			isNotStandard := func(path string) bool { return strings.Contains(strings.Split(path, "/")[0], ".") }
			typeCheck(t, list, nil, isNotStandard)
		})
	}
}

// listBinary returns the command that lists all packages of nodedb's binary.
func listBinary(flags ...string) *exec.Cmd {
	args := slices.Concat([]string{"list", "-deps", "-json=Dir,ImportPath,GoFiles,ImportMap"}, flags, []string{module})
	cmd := exec.Command("go", args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	return cmd
}

// parsed has the files that parseOnce has read, most of which all platforms share.
var parsed = map[string]*ast.File{}

func parseOnce(path string) (file *ast.File, err error) {
	if file = parsed[path]; file == nil {
		file, err = parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		parsed[path] = file
	}
	return file, err
}

// typeCheck checks the packages that a command lists, and the bodies of functions in those that withBodies selects. It
// reads files from their replacements, and deletes those entries from the map.
func typeCheck(t *testing.T, list *exec.Cmd, replace map[string]string, withBodies func(path string) bool) {
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // most of what the checker allocates stays in use
	checked := map[string]*types.Package{}
	for entries := json.NewDecoder(bytes.NewReader(out)); entries.More(); {
		p := listedPackage{checked: checked}
		if err := entries.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			file, err := parseOnce(cmp.Or(replace[path], path))
			if err != nil {
				t.Fatal(err)
			}
			delete(replace, path)
			files = append(files, file)
		}
		config := types.Config{Importer: p, IgnoreFuncBodies: !withBodies(p.ImportPath)}
		if checked[p.ImportPath], err = config.Check(p.ImportPath, positions, files, nil); err != nil {
			t.Fatalf("%s: %v", p.ImportPath, err)
		}
	}
}
