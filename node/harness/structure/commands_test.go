package structure

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	goTestCommand = regexp.MustCompile("\\bgo test ([^`#\n]+?)(?: -->|[`#\n])")
	// These two begin with a literal, which makes the search of all sources much faster.
	testFunction = regexp.MustCompile(`\nfunc ((?:Test|Fuzz|Benchmark)\w+)\(`)
	testFlag     = regexp.MustCompile(`flag\.\w+\((?:&?[\w.]+, )?\s*"([\w-]+)"`)
	script       = regexp.MustCompile("(?m)(?:^|`)((?:\\.ci|node/bench/peer|node/packaging)/[\\w./-]+)")
)

// goTestFlags are the flags of go test itself that the pages use.
var goTestFlags = []string{"v", "p", "run", "timeout", "short", "bench", "benchtime", "benchmem", "count", "tags", "overlay", "fuzz", "fuzztime", "race"}

// searched has the results of submatches, by pattern and folder. Many commands name the same large packages.
var searched = map[[2]string][]string{}

// submatches returns the first group of each match in the Go files of a folder.
func submatches(pattern *regexp.Regexp, folder string) (found []string, err error) {
	key := [2]string{pattern.String(), folder}
	if found, ok := searched[key]; ok {
		return slices.Clip(found), nil
	}
	files, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil || len(files) == 0 {
		return nil, fmt.Errorf("%s is not a package", folder)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for _, match := range pattern.FindAllStringSubmatch(string(text), -1) {
			found = append(found, match[1])
		}
	}
	searched[key] = found
	return slices.Clip(found), nil
}

// checkGoTest checks that each package in the arguments of go test exists, defines the flags, and has a test that -run
// or -bench selects. Without such a test, go test would print "ok".
func checkGoTest(root string, args []string) error {
	run := ""
	if i := slices.Index(args, "-run"); i >= 0 && i+1 < len(args) && args[i+1] != "'^$'" {
		run, _, _ = strings.Cut(strings.Trim(args[i+1], `'"`), "/")
	} else if i := slices.Index(args, "-bench"); i >= 0 && i+1 < len(args) && args[i+1] != "." {
		run, _, _ = strings.Cut(strings.Trim(args[i+1], `'"`), "/")
	}
	var tests []string
	for _, folder := range args {
		if !strings.HasPrefix(folder, "./") || strings.HasSuffix(folder, "...") || folder == "./PACKAGE" {
			continue
		}
		names, err := submatches(testFunction, filepath.Join(root, folder))
		if err != nil {
			return err
		}
		tests = append(tests, names...)
		flags, err := submatches(testFlag, filepath.Join(root, folder))
		if err != nil {
			return err
		}
		if slices.Contains(names, "TestWithRandomSizes") { // the flags of the packages sizes and sizetest
			flags = append(flags, "nodedb.sizes", "size-seed", "size-seeds", "narrow")
		}
		for _, arg := range args {
			name, _, _ := strings.Cut(arg, "=")
			if name, isFlag := strings.CutPrefix(name, "-"); isFlag && !slices.Contains(flags, name) && !slices.Contains(goTestFlags, name) {
				return fmt.Errorf("%s has no flag -%s", folder, name)
			}
		}
	}
	if run == "" || run == "NAME" {
		return nil
	}
	for alternative := range strings.SplitSeq(run, "|") {
		pattern, err := regexp.Compile(alternative)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(tests, pattern.MatchString) {
			return fmt.Errorf("no test matches %s", alternative)
		}
	}
	return nil
}

func TestPagesNameTestsAndScriptsThatExist(t *testing.T) {
	const root = "../../.."
	checked := 0
	for _, page := range tracked(t, "*.md", ":!CHANGELOG.md") {
		text, err := os.ReadFile(filepath.Join(root, page))
		if err != nil {
			t.Fatal(err)
		}
		// A table cell escapes its pipes.
		for _, command := range goTestCommand.FindAllStringSubmatch(strings.ReplaceAll(string(text), `\|`, "|"), -1) {
			checked++
			if err := checkGoTest(root, strings.Fields(command[1])); err != nil {
				t.Errorf("%s: go test %s: %v", page, command[1], err)
			}
		}
		for _, path := range script.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(root, path[1])); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
	if checked == 0 {
		t.Error("no go test command was found in any page")
	}
}

func TestWrongGoTestCommandsAreFound(t *testing.T) {
	for command, want := range map[string]string{
		"./structure -v -run 'Sizes|Vet' -rewrite": "<nil>",
		"./structure -run 'Sizes|Missing'":         "no test matches Missing",
		"./structure -seeds 3":                     "./structure has no flag -seeds",
		"./missing":                                "is not a package",
	} {
		if got := fmt.Sprint(checkGoTest("..", strings.Fields(command))); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", command, got, want)
		}
	}
}
