package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

func allPages() []helpPage {
	var pages []helpPage
	var add func(name string, cmd *cli.Command)
	add = func(name string, cmd *cli.Command) {
		if cmd.Name == nodetoolName {
			cmd = asCommand(newNodetool(ThisProcess()))
		}
		pages = append(pages, pageOf(name, cmd))
		for _, sub := range subcommandsOf(cmd) {
			add(name+" "+sub.Name, sub)
		}
	}
	add("nodedb", asCommand(newApp(Commands(nil))))
	return pages
}

// parse reads a command line as Run does, and returns the context that its action would get.
func parse(t *testing.T, args ...string) (parsed *cli.Context, err error) {
	t.Helper()
	app := newApp(Commands(nil))
	line := commandLine{nodetool: len(args) > 1 && args[1] == nodetoolName}
	if line.nodetool {
		app, args = newNodetool(ThisProcess()), args[1:]
	}
	var disarm func([]*cli.Command)
	disarm = func(commands []*cli.Command) {
		for _, cmd := range commands {
			cmd.Action = func(c *cli.Context) error { parsed = c; return nil }
			disarm(cmd.Subcommands)
		}
	}
	disarm(app.Commands)
	app.Writer, app.ExitErrHandler = io.Discard, func(*cli.Context, error) {}
	if _, err := checkCommand(app, args[1:]); err != nil {
		return nil, err
	}
	if err := line.run(app, args[1:]); err != nil {
		return nil, err
	}
	if parsed == nil {
		return nil, errors.New("no command ran")
	}
	return parsed, nil
}

func TestHelpFitsTheTerminal(t *testing.T) {
	for _, p := range allPages() {
		for line := range strings.SplitSeq(p.text(), "\n") {
			if utf8.RuneCountInString(line) > helpWidth {
				t.Errorf("%s: a line is longer than %d columns: %s", p.name, helpWidth, line)
			}
		}
	}
}

func TestEveryCommandHasExamplesThatParse(t *testing.T) {
	for _, p := range allPages() {
		if len(p.examples) == 0 {
			t.Errorf("%s has no example", p.name)
		}
		for _, example := range p.examples {
			words := shellWord.FindAllString(example, -1)
			if end := slices.IndexFunc(words, func(w string) bool { return w == "#" || w == ">" || w == "|" }); end >= 0 {
				words = words[:end]
			}
			c, err := parse(t, words...)
			if err != nil || words[0] != "nodedb" {
				t.Errorf("%s: the example %s does not parse: %v", p.name, example, err)
				continue
			}
			args := c.Command.ArgsUsage
			missing := c.NArg() == 0 && args != "" && args[0] != '['
			if extra := c.NArg() > 0 && args == "" && !c.Command.SkipFlagParsing; missing || extra {
				t.Errorf("%s: the example %s does not have the arguments %q", p.name, example, args)
			}
		}
	}
}

func TestStartHelpListsCommonFlagsFirst(t *testing.T) {
	sections := pageOf("nodedb start", StartCommand()).flags
	if first := sections[0]; first.title != commonFlagsTitle || len(first.entries) > 13 || len(sections) < 5 {
		t.Errorf("got %d sections, of which the first is %v", len(sections), first)
	}
}

func TestStartHelpFitsTwoScreens(t *testing.T) {
	for _, line := range []string{"start --help", "start -h", "help start"} {
		got, status := runCaptured(t, line)
		if status != 0 || strings.Count(got, "\n") > 48 || !strings.Contains(got, "nodedb start --help-all") {
			t.Errorf("%s: got status %d and\n%s", line, status, got)
		}
	}
	all, status := runCaptured(t, "start --help-all")
	for _, f := range StartCommand().VisibleFlags() {
		if name := dashed(f.Names()[0]); status != 0 || !strings.Contains(all, "\n  "+name) {
			t.Errorf("--help-all ends with status %d, and should list %s", status, name)
		}
	}
}

// runCaptured calls Run, and returns all that it printed.
func runCaptured(t *testing.T, line string) (output string, status int) {
	t.Helper()
	output = capture(t, func() { status = Run(strings.Fields("nodedb "+line), Commands(nil)...) })
	return output, status
}

// capture returns all that run prints.
func capture(t *testing.T, run func()) string {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	stdout, stderr := os.Stdout, os.Stderr
	os.Stdout, os.Stderr = file, file
	run()
	os.Stdout, os.Stderr = stdout, stderr
	text, err := os.ReadFile(file.Name())
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMistakesGetASuggestion(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for line, want := range map[string]string{
		"strat --data d":        `did you mean "nodedb start"?`,
		"stauts --help":         `did you mean "nodedb status"?`,
		"decom":                 `did you mean "nodedb decommission"?`,
		"xyzzy":                 `unknown command "xyzzy"; see nodedb --help`,
		"ring shwo --json":      `did you mean "nodedb ring show"?`,
		"cert nod":              `did you mean "nodedb cert node"?`,
		"generate confg":        `did you mean "nodedb generate config"?`,
		"bench compar --peer p": `did you mean "nodedb bench compare"?`,
		"repair staus":          `did you mean "nodedb repair status"?`,
		"nodetool flsh":         `did you mean "nodedb nodetool flush"?`,
		"nodetool flush --hots": "did you mean --host? See nodedb nodetool flush --help",
		"start --lisen a":       "did you mean --listen? See nodedb start --help",
		"start --cluster_name":  "did you mean --cluster-name?",
		"cert node --dri d":     "did you mean --dir?",
		"load f b --host a":     `"b" and --host both name a node`,
		"import ./missing a":    "./missing is not a directory",
		"hot --top":             "--top requires a value",
		"hot --top many":        `invalid value "many" for --top`,
	} {
		if got, status := runCaptured(t, line); status != exitUsage || !strings.Contains(got, want) {
			t.Errorf("%s: got status %d and %q, want %q", line, status, got, want)
		}
	}
}

func TestWaysToGetHelp(t *testing.T) {
	for line, want := range map[string]string{
		"": "Move data:", "--help": "Move data:", "help": "Move data:", "help backup list": "nodedb backup list: ",
		"ring": "nodedb ring: ", "hot 127.0.0.2 --help": "nodedb hot: ", "nodetool": "nodedb nodetool: ",
		"nodetool flush --help": "nodedb nodetool flush: ", "nodetool help flush": "nodedb nodetool flush: ",
		"-h": "Move data:", "shell -h": "nodedb shell: ", "shell -h --json": "nodedb shell: ", "shell a -h": "nodedb shell: ",
		"-h status k.t": "nodedb status: ", "backup -h list": "nodedb backup list: ", "hot -h a --help": "nodedb hot: ",
		"-h nodetool": "nodedb nodetool: ",
	} {
		if got, status := runCaptured(t, line); status != 0 || !strings.Contains(got, want) {
			t.Errorf("%q: got status %d and %q, want %q", line, status, got, want)
		}
	}
}
