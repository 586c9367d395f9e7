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
		return &cli.Command{Name: name, Usage: usage, Action: func(c *cli.Context) error {
			out, err := text(c.App)
			if err == nil {
				_, err = fmt.Println(strings.TrimSpace(out))
			}
			return err
		}}
	}
	return &cli.Command{
		Name: "generate", Usage: "print a file of settings, the man page, completions, alert rules or a dashboard", HideHelpCommand: true,
		Description: "Example: nodedb generate config > nodedb.yaml",
		Action: func(c *cli.Context) error {
			return usageWithHelp(c, "say config, man, bash, zsh, fish, alerts or dashboard")
		},
		Subcommands: []*cli.Command{
			file("config", "all settings with their defaults, commented out", settingsFile),
			file("man", "the man page", func(app *cli.App) (string, error) { return app.ToManWithSection(1) }),
			file("bash", "completion for bash", func(app *cli.App) (string, error) { return bashCompletion(app), nil }),
			file("zsh", "completion for zsh, to be sourced", func(app *cli.App) (string, error) {
				return "autoload -U bashcompinit && bashcompinit\n" + bashCompletion(app), nil
			}),
			file("fish", "completion for fish", (*cli.App).ToFishCompletion),
			file("alerts", "rules for Prometheus", alertRules),
			file("dashboard", "a dashboard for Grafana", dashboard),
		},
	}
}

func settingsFile(*cli.App) (string, error) {
	var b strings.Builder
	b.WriteString("## Settings of a node, with their defaults. A flag or a NODEDB_ variable wins over this file.\n")
	for _, k := range config.Keys() {
		switch {
		case k.List:
			k.Default = "[" + k.Default + "]"
		case k.Default == "":
			k.Default = `""`
		}
		fmt.Fprintf(&b, "\n## %s\n# %s: %s\n", k.Help, k.Name, k.Default)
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
			add(path+c.Name+" ", c.Subcommands, c.Flags)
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
