package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	fencedBlock = regexp.MustCompile("(?ms)^( *)```(\\w*)\n(.*?)\n *```")
	inlineCode  = regexp.MustCompile("`([^`]+)`")
	// ofOtherPrograms matches the configurations of Prometheus and Grafana.
	ofOtherPrograms = regexp.MustCompile("(?m)^ *(scrape_configs|remote_write|datasources|origin_contact_points):")
)

// manualPages returns the text of the handwritten pages by their path in the repository.
func manualPages(t *testing.T) map[string]string {
	t.Helper()
	repository := os.DirFS("../..")
	paths := []string{"README.md", "CONTRIBUTING.md", "ARCHITECTURE.md"}
	err := fs.WalkDir(repository, "docs", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" && path != "docs/reference/commands.md" {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	pages := map[string]string{}
	for _, path := range paths {
		text, err := fs.ReadFile(repository, path)
		if err != nil {
			t.Fatal(err)
		}
		pages[path] = string(text)
	}
	return pages
}

// nodedbCommands returns the words of each nodedb command in a page's sh blocks and inline code. A command may follow
// a pipe, or be the argument of another command, such as docker exec.
func nodedbCommands(page string) (commands [][]string) {
	var lines []string
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if block[2] == "sh" {
			lines = append(lines, strings.Split(strings.ReplaceAll(block[3], "\\\n", " "), "\n")...)
		}
	}
	for _, code := range inlineCode.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		lines = append(lines, code[1])
	}
	starts := strings.NewReplacer("go run . ", "nodedb ", "./nodedb ", "nodedb ", "docker exec -it nodedb ", "")
	for _, line := range lines {
		line, _, _ = strings.Cut(starts.Replace(line), "# ")
		for words := shellWord.FindAllString(line, -1); len(words) > 0; {
			end := slices.IndexFunc(words, func(w string) bool {
				return slices.Contains([]string{"|", "&&", "--", ">", "<", "&"}, w)
			})
			if end < 0 {
				end = len(words)
			}
			if end > 1 && words[0] == "nodedb" {
				commands = append(commands, words[:end])
			}
			words = words[min(end+1, len(words)):]
		}
	}
	return commands
}

// TestCommandsOfTheManualParse covers the commands that TestManual doesn't run: those in running text, benchmarks, the
// demo, and commands in containers.
func TestCommandsOfTheManualParse(t *testing.T) {
	testscale.Require(t, testscale.CI)
	checked := 0
	for path, page := range manualPages(t) {
		for _, words := range nodedbCommands(page) {
			checked++
			if slices.Contains(words, "COMMAND") { // a placeholder
				continue
			}
			_, err := parse(t, words...)
			if err == nil {
				continue
			}
			// Running text may name a group of commands, or a flag without its value.
			if message := err.Error(); message != "no command ran" && !strings.Contains(message, "requires a value") {
				t.Errorf("%s: %s does not parse: %v", path, strings.Join(words, " "), err)
			}
		}
	}
	if checked < 100 {
		t.Errorf("found only %d commands", checked)
	}
}

func TestConfigurationsOfTheManualLoad(t *testing.T) {
	checked := 0
	for path, page := range manualPages(t) {
		for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
			if block[2] != "yaml" || ofOtherPrograms.MatchString(block[3]) {
				continue
			}
			checked++
			file := filepath.Join(t.TempDir(), "nodedb.yaml")
			if err := os.WriteFile(file, []byte(block[3]), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := config.Load(file, nil, nil); err != nil {
				t.Errorf("%s: %v\n%s", path, err, block[3])
			}
		}
	}
	if checked == 0 {
		t.Error("found no configuration")
	}
}
