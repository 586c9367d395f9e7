package cli

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/vnodes/base/spelling"
)

// closest returns the name that word is probably a mistyped or shortened form of, or "".
func closest(word string, names []string) (best string) {
	word = strings.ToLower(word)
	limit := min(len(word)/4+2, 4) // 1 mistake in up to 3 letters, 2 in up to 7, and 3 in more
	for _, name := range names {
		if d := spelling.Distance(word, name, limit); d < limit && len(name) > 2 {
			best, limit = name, d
		}
	}
	if best != "" && limit <= 1 {
		return best
	}
	for _, name := range names {
		if len(word) >= 3 && strings.HasPrefix(name, word) {
			return name
		}
	}
	return best
}

func commandNames(commands []*cli.Command) (names []string) {
	for _, cmd := range commands {
		names = append(names, cmd.Name)
	}
	return names
}

// unknownCommand is the error for a word that is none of the commands under parent.
func unknownCommand(parent, word string, commands []*cli.Command) error {
	if name := closest(word, commandNames(commands)); name != "" {
		return usage("unknown command %q; did you mean \"%s %s\"? See %[2]s --help", word, parent, name)
	}
	return usage("unknown command %q; see %s --help", word, parent)
}

// chooseCommand is the action of a command that only has subcommands.
func chooseCommand(c *cli.Context) error {
	if c.Args().Present() {
		return unknownCommand(c.Command.HelpName, c.Args().First(), c.Command.Subcommands)
	}
	return cli.ShowSubcommandHelp(c)
}

// checkCommand fails if args name a command that doesn't exist. It runs before the flags are parsed, because those
// belong to the command that was meant. If the word may also be an argument, as in "nodedb bench HOST", the result is a
// hint instead, to be shown if the command fails.
func checkCommand(app *cli.App, args []string) (hint string, err error) {
	name, parent := app.Name, asCommand(app)
	for _, word := range args {
		if len(parent.Subcommands) == 0 || strings.HasPrefix(word, "-") || word == "help" || word == "h" {
			break
		}
		if cmd := parent.Command(word); cmd != nil {
			name, parent = name+" "+cmd.Name, cmd
			continue
		}
		if parent.ArgsUsage == "" {
			return "", unknownCommand(name, word, parent.Subcommands)
		}
		if meant := closest(word, commandNames(parent.Subcommands)); meant != "" {
			hint = fmt.Sprintf("%q was read as an argument; did you mean \"%s %s\"?", word, name, meant)
		}
		break
	}
	return hint, nil
}

// The errors of the flag packages, which have no types.
var (
	undefinedFlag = regexp.MustCompile(`^flag provided but not defined: -(.+)`)
	invalidValue  = regexp.MustCompile(`^invalid (?:boolean )?value (".*") for (?:flag )?-([\w-]+)`)
)

// usageError rewords an error in a command's flags, and suggests the flag that was probably meant.
func usageError(c *cli.Context, err error, _ bool) error {
	if m := undefinedFlag.FindStringSubmatch(err.Error()); m != nil {
		var names []string
		for _, f := range c.Command.VisibleFlags() {
			names = append(names, f.Names()...)
		}
		if meant := closest(m[1], names); meant != "" {
			return usage("unknown flag %s; did you mean %s? See %s --help", dashed(m[1]), dashed(meant), c.Command.HelpName)
		}
		return usageWithHelp(c, "unknown flag %s", dashed(m[1]))
	}
	if m := invalidValue.FindStringSubmatch(err.Error()); m != nil {
		return usageWithHelp(c, "invalid value %s for %s", m[1], dashed(m[2]))
	}
	return usageWithHelp(c, "%v", err)
}

// explainMistakes makes commands and their subcommands report mistyped flags and subcommands in the same way.
func explainMistakes(commands []*cli.Command) {
	for _, cmd := range commands {
		cmd.OnUsageError = usageError
		if cmd.Action == nil {
			cmd.Action = chooseCommand
		}
		explainMistakes(cmd.Subcommands)
	}
}
