package cli

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/config"
)

// GenerateCommand is `nodedb generate`.
func GenerateCommand() *cli.Command {
	file := func(name, usage string, text func(*cli.App) (string, error)) *cli.Command {
		return &cli.Command{Name: name, Usage: usage, Description: "Example: nodedb generate " + name, Action: func(c *cli.Context) error {
			out, err := text(c.App)
			if err == nil {
				_, err = fmt.Fprintln(stdout, strings.TrimSpace(out))
			}
			return err
		}}
	}
	return &cli.Command{
		Name: "generate", Usage: "print a configuration file, the man page, completions, alerts or a dashboard", HideHelpCommand: true,
		Description: `Examples:
  nodedb generate config > nodedb.yaml`,
		Action: func(c *cli.Context) error {
			return usageWithHelp(c, "generate requires a command: config, man, bash, zsh, fish, alerts or dashboard")
		},
		Subcommands: []*cli.Command{
			file("config", "print a configuration file with all settings and their defaults, commented out", settingsFile),
			file("man", "print the man page", func(app *cli.App) (string, error) { return app.ToManWithSection(1) }),
			file("bash", "print the completion script for bash", func(app *cli.App) (string, error) { return bashCompletion(app), nil }),
			file("zsh", "print the completion script for zsh, to be sourced", func(app *cli.App) (string, error) {
				return "autoload -U bashcompinit && bashcompinit\n" + bashCompletion(app), nil
			}),
			file("fish", "print the completion script for fish", (*cli.App).ToFishCompletion),
			file("alerts", "print alerting rules for Prometheus", alertRules),
			file("dashboard", "print a dashboard for Grafana", dashboard),
		},
	}
}

func settingsFile(*cli.App) (string, error) {
	var b strings.Builder
	b.WriteString("## Settings of a node, with their defaults. Flags and NODEDB_ variables override this file.\n")
	for _, topic := range config.Topics() {
		fmt.Fprintf(&b, "\n#### %s\n", topic.Name)
		for _, k := range topic.Keys {
			switch {
			case k.List:
				k.Default = "[" + k.Default + "]"
			case k.Default == "":
				k.Default = `""`
			}
			if choices := k.Choices(); len(choices) > 0 {
				k.Help += " (one of: " + strings.Join(choices, ", ") + ")"
			}
			fmt.Fprintf(&b, "\n%s# %s: %s\n", wrap(k.Help, "## ", "## "), k.Name, k.Default)
		}
	}
	return b.String(), nil
}

// bashCompletion has all words in the script: no key that is pressed runs a command.
func bashCompletion(app *cli.App) string {
	var cases strings.Builder
	var add func(path string, commands []*cli.Command, flags []cli.Flag)
	add = func(path string, commands []*cli.Command, flags []cli.Flag) {
		var words []string
		for _, c := range commands {
			words = append(words, c.Name)
			add(path+c.Name+" ", c.Subcommands, c.VisibleFlags())
		}
		for _, f := range flags {
			words = append(words, "--"+f.Names()[0])
		}
		fmt.Fprintf(&cases, "\t'%s'*) offer='%s' ;;\n", path, strings.Join(words, " "))
	}
	add("", app.Commands, app.Flags)
	return "_nodedb() {\n\tlocal offer\n\tcase \"${COMP_WORDS[*]:1}\" in\n" + cases.String() +
		"\tesac\n\tCOMPREPLY=($(compgen -W \"$offer\" -- \"${COMP_WORDS[COMP_CWORD]}\"))\n}\ncomplete -o default -F _nodedb nodedb"
}
