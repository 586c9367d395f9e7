package main

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
)

const preface = `nodedb includes the following software and data of third parties.

The source code of each Go module, including those under the Mozilla Public License, is available with
"go mod download MODULE@VERSION". All licence files of a module are listed, even if nodedb links only a part of it.
Go includes the IANA Time Zone Database, which is in the public domain.
`

// embedded lists the files that credit the third-party work which nodedb embeds.
var embedded = []struct{ name, credit string }{
	{"The console's libraries", "node/console/pages/licenses.txt"},
	{"Stop words", "vnodes/schema/stopwords/NOTICE"},
	{"Sample data", "testdata/nycflights13/README.md"},
}

var (
	// licenseName matches LICENSE.md, LICENSE_V8, MIT-LICENSE and COPYING, among others.
	licenseName = regexp.MustCompile(`(?i)^([\w-]+-)?((un)?licen[cs]es?|copying)([._-][^/]*)?$`)
	noticeName  = regexp.MustCompile(`(?i)^([\w-]+[_-])?(notices?|patents|copyright|authors|attrib)(\.txt|\.md)?$`)
	programName = regexp.MustCompile(`\.(go|sh|py|js|tsx?|json|ya?ml)$`)
	upperCase   = regexp.MustCompile(`[A-Z]`)
)

// component is a third party's work, with its licence and notice files.
type component struct {
	name  string
	tree  fs.FS
	files []string
}

// goEnv locates the sources of Go and of the modules.
type goEnv struct{ GOROOT, GOMODCACHE string }

func readGoEnv() (env goEnv, err error) {
	out, err := exec.Command("go", "env", "-json", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return env, fmt.Errorf("go env: %w", err)
	}
	err = json.Unmarshal(out, &env)
	return env, err
}

func writeLicenses(folder, binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return err
	}
	env, err := readGoEnv()
	if err != nil {
		return err
	}
	text, err := env.licenses(info)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(folder, "THIRD_PARTY_LICENSES.txt"), text, 0o644)
}

// licenses returns the licences and notices of everything in a binary, or an error for each module without a licence.
func (env goEnv) licenses(info *debug.BuildInfo) ([]byte, error) {
	if len(info.Deps) == 0 {
		return nil, errors.New("the binary's build information lists no modules; build nodedb with go build")
	}
	components := []component{env.standardLibrary(info.GoVersion)}
	for _, e := range embedded {
		components = append(components, component{e.name, os.DirFS("."), []string{e.credit}})
	}
	var failures []error
	for _, dep := range info.Deps {
		c, err := env.module(dep)
		components = append(components, c)
		failures = append(failures, err)
	}
	if err := errors.Join(failures...); err != nil {
		return nil, err
	}
	text := []byte(preface)
	for _, c := range components {
		for _, file := range c.files {
			content, err := fs.ReadFile(c.tree, file)
			if err != nil {
				return nil, fmt.Errorf("cannot read the licence of %s: %w", c.name, err)
			}
			text = fmt.Appendf(text, "\n======== %s: %s ========\n\n%s\n", c.name, file, bytes.Trim(content, "\r\n"))
		}
	}
	return text, nil
}

// standardLibrary finds Go's licence. The modules that Go vendors have the same text, and their copy serves when a
// distribution has moved the original out of GOROOT.
func (env goEnv) standardLibrary(version string) component {
	folder := env.GOROOT
	if _, err := os.Stat(filepath.Join(folder, "LICENSE")); err != nil {
		folder = filepath.Join(folder, "src/vendor/golang.org/x/crypto")
	}
	return component{"Go " + strings.TrimPrefix(version, "go"), os.DirFS(folder), []string{"LICENSE", "PATENTS"}}
}

// module finds a module's licences, and requires a licence at the module's root.
func (env goEnv) module(m *debug.Module) (c component, err error) {
	c.name = m.Path + "@" + m.Version
	if m.Replace != nil {
		m = m.Replace
		c.name += ", replaced by " + m.Path + " " + m.Version
	}
	folder := m.Path // A replacement by a local folder has no version.
	if strings.HasPrefix(m.Version, "v") {
		escaped := strings.ToLower(upperCase.ReplaceAllString(m.Path+"@"+m.Version, "!$0"))
		folder = filepath.Join(env.GOMODCACHE, escaped)
	}
	c.tree = os.DirFS(folder)
	if c.files, err = legalFiles(c.tree); err != nil {
		return c, fmt.Errorf("cannot read module %s in %s: %w; fetch it with go mod download", c.name, folder, err)
	}
	if !slices.ContainsFunc(c.files, licenseName.MatchString) {
		return c, fmt.Errorf("module %s has no licence file in %s; use another version or module", c.name, folder)
	}
	return c, nil
}

// legalFiles lists the licence and notice files that aren't empty. It searches the whole module and not only the linked
// packages, because the licence of generated code may be next to the generator.
func legalFiles(tree fs.FS) (files []string, err error) {
	err = fs.WalkDir(tree, ".", func(file string, entry fs.DirEntry, err error) error {
		name, parent := path.Base(file), path.Base(path.Dir(file))
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name == "testdata":
			return fs.SkipDir
		case entry.IsDir() || programName.MatchString(name):
			return nil
		case !licenseName.MatchString(name) && !noticeName.MatchString(name) && !strings.EqualFold(parent, "licenses"):
			return nil
		}
		info, err := entry.Info()
		if err == nil && info.Size() > 0 {
			files = append(files, file)
		}
		return err
	})
	return files, err
}
