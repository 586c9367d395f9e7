package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"
)

// commandLine is what the user typed, sorted into a command, its flags and its arguments. urfave/cli alone would drop
// all but the last value of a flag, read a flag as another's value, and miss the flags that follow an argument or
// precede a subcommand. So the words are read here first, by the rules in commandline_rules.go, and the library gets
// them in one form: COMMAND --FLAG=VALUE... -- ARGUMENT...
type commandLine struct {
	nodetool bool // the words follow "nodedb nodetool", and have its spelling

	path      []string // the names of the command and its subcommands
	cmd       *cli.Command
	flags     []givenFlag // in the user's order
	unknown   []string    // --help, -h=HOST, and the flags that the library will refuse
	arguments []string
	warnings  []string
	warned    *sync.Map // Its keys are the warnings of the running command.
}

// givenFlag is one occurrence of a flag.
type givenFlag struct {
	cli.Flag
	value string
}

func (f givenFlag) name() string { return f.Names()[0] }

// commandLineKey is the key of the *commandLine in cli.App.Metadata.
const commandLineKey = "command line"

// run reads words, which lack the program's name, and runs the command of app that they name. It changes that
// command, so an app serves one command line.
func (l *commandLine) run(app *cli.App, words []string) error {
	l.cmd = asCommand(app)
	if l.nodetool {
		l.cmd.Flags = nodetoolGlobalOptions()
	}
	words = l.findCommand(words)
	if l.cmd.SkipFlagParsing || slices.Equal(words, []string{"-h"}) { // alone, -h is --help in nodetool too
		return app.Run(slices.Concat([]string{app.Name}, l.path, words))
	}
	err := cmp.Or(l.read(words), l.resolveShortHost())
	if err := cmp.Or(l.explainShellHabits(err), l.checkArguments()); err != nil {
		return usage("%v; see %s --help", err, strings.TrimSpace(app.Name+" "+l.command()))
	}
	if l.nodetool && len(l.path) == 0 { // without a verb, only the help or a suggestion is left to print
		if len(l.flags) > 0 && len(l.arguments)+len(l.unknown) == 0 { // as after -h $UNSET drain
			return usage("nodetool requires a command after its options and their values; see %s --help", app.Name)
		}
		l.flags, l.unknown = nil, nil
	}
	app.Metadata = map[string]any{commandLineKey: l}
	l.cmd.Before = func(c *cli.Context) error {
		if err := l.checkFlags(c); err != nil {
			return err
		}
		return l.chooseHost(c)
	}
	for _, f := range l.cmd.Flags {
		if action := l.cmd.Action; ruleOf(l.command(), f).repeat == runForEach {
			l.cmd.Action = func(c *cli.Context) error { return forEachValue(c, f.Names()[0], action) }
		}
	}
	return app.Run(slices.Concat([]string{app.Name}, l.path, l.normalForm()))
}

func (l *commandLine) command() string { return strings.Join(l.path, " ") }

func (l *commandLine) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(l.warnings, text) {
		l.warnings = append(l.warnings, text)
	}
}

func printWarning(text string) { stderr.Println("nodedb: warning:", text) }

// findCommand descends to the subcommand that words name, and returns the other words. A word names a subcommand if
// only whole flags precede it. Those flags are passed on to the subcommand.
func (l *commandLine) findCommand(words []string) []string {
	for i, word := range words {
		sub := l.cmd.Command(word)
		if sub == nil {
			continue
		}
		before := commandLine{nodetool: l.nodetool, cmd: &cli.Command{Flags: slices.Concat(l.cmd.Flags, sub.Flags)}}
		if before.read(words[:i]) != nil || len(before.arguments) > 0 {
			continue
		}
		l.cmd, l.path = sub, append(l.path, sub.Name)
		passed := before.unknown
		for _, f := range before.flags {
			if l.lookup(dashed(f.name())) == nil && !sub.SkipFlagParsing {
				l.warn("%s has no effect on %s", dashed(f.name()), l.command())
			} else {
				passed = append(passed, dashed(f.name())+"="+f.value)
			}
		}
		if i > 0 && words[i-1] == "--" && l.nodetool {
			passed = append(passed, "--")
		}
		return l.findCommand(append(passed, words[i+1:]...))
	}
	return words
}

// lookup returns the command's flag that a word such as -k, --key or --key=id names, or nil.
func (l *commandLine) lookup(word string) cli.Flag {
	if !strings.HasPrefix(word, "-") {
		return nil
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(word[1:], "-"), "=")
	if l.nodetool {
		name = cmp.Or(nodetoolSpellings[name], name)
	}
	for _, f := range l.cmd.Flags {
		if f != cli.HelpFlag && slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}

// read sorts the words of l.cmd into flags and arguments.
func (l *commandLine) read(words []string) error {
	type switchValue struct{ flag, argument int }
	var switchValues []switchValue
	for i := 0; i < len(words); i++ {
		word, f := words[i], l.lookup(words[i])
		_, value, hasValue := strings.Cut(word, "=")
		_, isSwitch := f.(*cli.BoolFlag)
		switch {
		case word == "--":
			l.arguments, i = append(l.arguments, words[i+1:]...), len(words)
		case len(word) < 2 || word[0] != '-' || l.nodetool && strings.Trim(word[1:], "0123456789.") == "":
			l.arguments = append(l.arguments, word)
		case word == "-h" && !l.nodetool:
			word = "--help"
			if i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
				i++
				word = "-h=" + words[i]
			}
			l.unknown = append(l.unknown, word)
		case f == nil:
			l.unknown = append(l.unknown, word)
		case hasValue:
			l.flags = append(l.flags, givenFlag{f, value})
		case isSwitch:
			if i+1 < len(words) && slices.Contains([]string{"true", "false"}, strings.ToLower(words[i+1])) {
				switchValues = append(switchValues, switchValue{len(l.flags), len(l.arguments)})
			}
			l.flags = append(l.flags, givenFlag{f, "true"})
		case i+1 == len(words):
			return fmt.Errorf("%s requires a value", word)
		case l.isFlagAfter(f, words[i+1]):
			next, _, _ := strings.Cut(words[i+1], "=")
			return fmt.Errorf("%s requires a value, but %s follows it; if that is the value, write %[1]s=%[2]s", word, next)
		default:
			i++
			l.flags = append(l.flags, givenFlag{f, words[i]})
		}
	}
	// A true or false after a switch is the switch's value, unless the command requires it as an argument.
	required, _ := argumentRange(l.cmd.ArgsUsage)
	if l.cmd.ArgsUsage == "HOST" { // --host may take its place
		required = 0
	}
	for _, at := range slices.Backward(switchValues) {
		f, word := &l.flags[at.flag], l.arguments[at.argument]
		if len(l.arguments) <= required {
			l.warn("%q is read as an argument, not as the value of %s", word, dashed(f.name()))
			continue
		}
		f.value, l.arguments = strings.ToLower(word), slices.Delete(l.arguments, at.argument, at.argument+1)
	}
	return nil
}

// resolveShortHost reads -h HOST as --host HOST, or explains what to write instead.
func (l *commandLine) resolveShortHost() error {
	var others []string
	for _, word := range l.unknown {
		host, isShortHost := strings.CutPrefix(word, "-h=")
		switch {
		case !isShortHost || l.nodetool:
			others = append(others, word)
		case slices.Contains(l.unknown, "--help"): // the help is printed
		case slices.Contains(acceptShortHost, l.command()):
			l.flags = append(l.flags, givenFlag{l.lookup("--host"), host})
		case l.lookup("--host") != nil:
			return errors.New("-h is short for --help here, and takes no value; to select a node, write --host HOST")
		default:
			return errors.New("-h is short for --help here, and takes no value")
		}
	}
	l.unknown = others
	return nil
}

// longFlag matches what is meant as a flag even if it is mistyped, and the -- that ends the flags.
var longFlag = regexp.MustCompile(`^--([a-z][\w-]*(=.*)?)?$`)

// isFlagAfter reports whether the word after f is another flag, which means that f's value is missing.
func (l *commandLine) isFlagAfter(f cli.Flag, word string) bool {
	if ruleOf(l.command(), f).anyText {
		return word == "--help" || l.lookup(word) != nil && !strings.Contains(word, "\n")
	}
	return word == "-h" || l.lookup(word) != nil || longFlag.MatchString(word)
}

// argumentRange returns how many arguments a command with this ArgsUsage requires and accepts. -1 is any number.
func argumentRange(argsUsage string) (required, accepted int) {
	form, _, _ := strings.Cut(argsUsage, " | ") // all forms of a command have as many arguments
	mandatory, _, _ := strings.Cut(form, "[")
	mandatory, _, _ = strings.Cut(mandatory, "…")
	if strings.Contains(form, "...") || strings.Contains(form, "…") {
		return len(strings.Fields(mandatory)), -1
	}
	return len(strings.Fields(mandatory)), len(strings.Fields(form))
}

// checkArguments refuses the arguments that the command would not read.
func (l *commandLine) checkArguments() error {
	if i := slices.Index(l.arguments, ""); i >= 0 {
		l.warn("argument %d is empty", i+1)
	}
	_, accepted := argumentRange(l.cmd.ArgsUsage)
	if accepted < 0 || len(l.arguments) <= accepted || len(l.unknown) > 0 || len(subcommandsOf(l.cmd)) > 0 {
		return nil
	}
	problem := fmt.Sprintf("unexpected argument %q: %s accepts only %s",
		l.arguments[accepted], l.command(), cmp.Or(l.cmd.ArgsUsage, "flags"))
	switch {
	case !l.cmd.HideHelpCommand && (l.arguments[0] == "help" || l.arguments[0] == "h"):
	case l.lookup("--host") != nil && !strings.Contains(l.cmd.ArgsUsage, "[HOST"):
		return fmt.Errorf("%s; select a node with --host", problem)
	default:
		return errors.New(problem)
	}
	return nil
}

// normalForm returns the flags and arguments for the library, which keeps the last value of a flag that is no slice.
func (l *commandLine) normalForm() []string {
	words := slices.Clone(l.unknown)
	last := map[string]string{}
	for _, f := range l.flags {
		rule, name, value := ruleOf(l.command(), f.Flag), dashed(f.name()), f.value
		if strings.TrimSpace(value) == "" && !rule.anyText {
			l.warn("%s has an empty value", name)
		}
		switch earlier, repeated := last[name]; {
		case repeated && rule.repeat == joinValues:
			value = joinLists(earlier, value)
		case repeated && rule.repeat == appendValues:
			value = strings.Trim(earlier+","+value, ",")
		case repeated && rule.repeat == keepLast && earlier != value:
			l.warn("%s is given more than once; only its last value is used", name) // a value may be a secret
		}
		last[name], words = value, append(words, name+"="+value)
	}
	if len(l.arguments) == 0 || len(l.unknown) > 0 { // the library would read arguments as a topic of --help
		return words
	}
	return slices.Concat(words, []string{"--"}, l.arguments)
}

// joinLists appends to a comma-separated list those items of another that it lacks.
func joinLists(list, more string) string {
	if list == "" || more == "" {
		return list + more
	}
	earlier := strings.Split(list, ",")
	for item := range strings.SplitSeq(more, ",") {
		if !slices.Contains(earlier, item) {
			list += "," + item
		}
	}
	return list
}

// checkFlags runs once the library has accepted the flags, just before the command. It prints all warnings.
func (l *commandLine) checkFlags(c *cli.Context) error {
	l.warned = new(sync.Map)
	for _, f := range l.flags {
		if strings.TrimSpace(f.value) == "" && emptyIsHarmful(c, l.command(), f.name()) {
			return usageWithHelp(c, "%s has an empty value; give it a value, or leave it out", dashed(f.name()))
		}
		if doc, ok := f.Flag.(cli.DocGenerationFlag); ok && strings.HasPrefix(doc.GetUsage(), noEffect("")) {
			l.warn("%s has %s", dashed(f.name()), doc.GetUsage())
		}
	}
	for _, text := range l.warnings {
		printWarning(text)
	}
	for _, m := range modes {
		if m.command == l.command() && m.applies(c) {
			warnUnused(c, m.name, strings.Fields(m.unused)...)
		}
	}
	return nil
}

// occurrences returns each use of the named flags on the command line, in order. In a program that runs a command
// without Run, only the last value of each flag is known.
func occurrences(c *cli.Context, names ...string) (given []givenFlag) {
	if l, ok := c.App.Metadata[commandLineKey].(*commandLine); ok {
		given = slices.Clone(l.flags)
	} else {
		for _, f := range c.Command.Flags {
			if name := f.Names()[0]; c.IsSet(name) {
				given = append(given, givenFlag{f, c.String(name)})
			}
		}
	}
	return slices.DeleteFunc(given, func(f givenFlag) bool { return !slices.Contains(names, f.name()) })
}

// warnUnused reports those of the named flags that are on the command line. Variables are shared by all commands, so
// they are not reported.
func warnUnused(c *cli.Context, mode string, names ...string) {
	for _, name := range names {
		if text := dashed(name) + " has no effect " + mode; len(occurrences(c, name)) > 0 && isNewWarning(c, text) {
			printWarning(text)
		}
	}
}

// isNewWarning notes a warning, and reports whether the command has not given it before.
func isNewWarning(c *cli.Context, text string) bool {
	l, ok := c.App.Metadata[commandLineKey].(*commandLine)
	if !ok || l.warned == nil {
		return true
	}
	_, repeated := l.warned.LoadOrStore(text, true)
	return !repeated
}

// forEachValue runs an action once for each different value of a flag, until it fails. Without the flag it runs once.
func forEachValue(c *cli.Context, name string, action cli.ActionFunc) error {
	given := occurrences(c, name)
	if len(given) == 0 {
		return action(c)
	}
	for i, f := range given {
		if slices.Contains(given[:i], f) {
			continue
		}
		if err := c.Set(name, f.value); err != nil {
			return err
		}
		if err := action(c); err != nil {
			return err
		}
	}
	return nil
}
