package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

// foreignShellFlags has the advice for flags of cqlsh, psql, mysql and duckdb that nodedb shell lacks. The names have
// no dashes, because duckdb writes long flags with one.
var foreignShellFlags = []struct{ names, advice string }{
	{"h", "use --host HOST"},
	{"P port", "use --host HOST:PORT, with the CQL port (9042 by default)"},
	{"U", "use -u NAME"},
	{"W w no-password", "use -u NAME, which prompts for the password"},
	{"c command cmd s", "use -e STATEMENTS"},
	{"D dbname", "use -d DATABASE"},
	{"init", "use -f FILE"},
	{"l list", `use -e "SHOW DATABASES"`},
	{"o output tee", `use -e '\o FILE' before the statements`},
	{"1 single-transaction", "use -e BEGIN -f FILE -e COMMIT, with -d DATABASE or --language sql"},
	{"bail abort-source-on-error", "leave it out, because a script ends at its first error"},
	{"force", "use --continue-on-error"},
	{"csv A t F B N batch no-align tuples-only skip-column-names noheader", "use --format csv"},
	{"x E expanded vertical line", "use --format vertical"},
	{"markdown H html", "use --format markdown"},
	{"ssl ssl-ca ssl-mode", "use --tls-ca FILE"},
	{"no-color", "set the environment variable NO_COLOR=1"},
	{"V version", "run nodedb version"},
	{"q quiet silent", "leave it out, because only results go to standard output"},
	{"X no-psqlrc table box C color cqlversion protocol-version encoding", "leave it out"},
}

func shellFlagAdvice(name string) string {
	for _, f := range foreignShellFlags {
		if slices.Contains(strings.Fields(f.names), name) {
			return f.advice
		}
	}
	return ""
}

// explainShellHabits names nodedb shell's spelling for each word that is meant for another shell. Without such words it
// returns err, the result of read. It repeats no value, because a value may be a password.
func (l *commandLine) explainShellHabits(err error) error {
	asksForHelp := func(word string) bool { return word == "--h" || strings.TrimLeft(word, "-") == "help" }
	if l.command() != "shell" || slices.ContainsFunc(l.unknown, asksForHelp) {
		return err
	}
	var hints []string
	for _, word := range l.unknown {
		if hint := l.shellFlagHint(word); hint != "" {
			hints = append(hints, hint)
		}
	}
	if len(l.unknown) == 0 && len(l.arguments) > 0 && strings.Contains(l.arguments[0], "://") {
		hints = append(hints, "the shell accepts no URL: use --host HOST -u NAME -d DATABASE")
	}
	if slices.ContainsFunc(l.flags, func(f givenFlag) bool { return f.name() == "password" && isUsualPort(f.value) }) {
		const hint = "-p is the password: for a port, use --host HOST:PORT, with the CQL port (9042 by default)"
		if l.warn(hint); len(hints) > 0 { // warnings are printed only if the command runs
			hints = append(hints, hint)
		}
	}
	if err != nil && strings.HasPrefix(err.Error(), "-p ") {
		hints = append(hints, err.Error()+"; without -p, -u NAME prompts for the password")
	}
	if len(hints) == 0 {
		return err
	}
	return errors.New(strings.Join(hints, "\nnodedb: "))
}

func isUsualPort(text string) bool { return text == "5432" || text == "9042" }

// shellFlagHint explains one unknown flag, or returns "".
func (l *commandLine) shellFlagHint(word string) string {
	flag, _, _ := strings.Cut(word, "=")
	name := strings.TrimLeft(flag, "-")
	if advice := shellFlagAdvice(name); advice != "" {
		return fmt.Sprintf("unknown flag %s: %s", flag, advice)
	}
	if slices.ContainsFunc(l.cmd.Flags, func(f cli.Flag) bool { return closest(name, f.Names()) != "" }) {
		return "" // usageError suggests that flag
	}
	short := word[:2] // as in -uroot, -P3306 and -At
	if advice := shellFlagAdvice(short[1:]); advice != "" {
		return fmt.Sprintf("unknown flag %s: %s", short, advice)
	}
	if l.lookup(short) != nil {
		return fmt.Sprintf("unknown flag %s…: write a space between %[1]s and its value", short)
	}
	return ""
}
