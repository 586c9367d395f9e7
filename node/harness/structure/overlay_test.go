package structure

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

var overlayFile = flag.String("overlay-from", "", "the absolute path of an overlay.json, as sim/planted writes it")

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
	cmd := exec.Command("go", "list", "-overlay", *overlayFile, "-deps", "-json=Dir,ImportPath,GoFiles,ImportMap", module)
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	set, checked := token.NewFileSet(), map[string]*types.Package{}
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); {
		p := listedPackage{checked: checked}
		if err := list.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			file, err := parser.ParseFile(set, cmp.Or(overlay.Replace[path], path), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			delete(overlay.Replace, path)
			files = append(files, file)
		}
		config := types.Config{Importer: p, IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, module)}
		if checked[p.ImportPath], err = config.Check(p.ImportPath, set, files, nil); err != nil {
			t.Fatalf("%s: %v", p.ImportPath, err)
		}
	}
	for path := range overlay.Replace {
		t.Errorf("%s was not checked, because it is no part of nodedb", path)
	}
}
