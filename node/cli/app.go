// Package cli holds all commands of the nodedb binary: their flags, help, output and exit statuses. The work is done by
// libraries such as node/backup, node/bench and query/client, or by a node over HTTP. A file is named after the
// commands in it, and commands.go lists them.
//
// Invariants:
//  1. A command returns its error. Only Run prints that error and turns it into an exit status.
//  2. A command that connects to a node is wrapped in WithLogin, which sets the login before the command runs.
//  3. Each command's Description ends with "Examples:" and one command on each line. A test parses them.
//  4. Only main and tests import this package, and no library declares a command or a flag.
//  5. Each word of a command line is obeyed, refused or reported. See commandLine.
//  6. Commands print through the variables stdout and stderr, so that Run notices a failed write, and no stored text
//     controls a terminal. A test checks this.
//
// In this package, the name cli refers to github.com/urfave/cli. Start reading at Run.
package cli

import (
	"errors"
	"fmt"
	"log"
	"slices"

	"github.com/urfave/cli/v2"
)

// Exit statuses (the shell documents its own).
const (
	exitFailed  = 1
	exitRejects = 2 // load: some rows went to the rejects file; undo: some cells were skipped
	exitDiffers = 3 // repair --verify and import --verify found a difference
	exitMissing = 3 // restore and backup verify: something of the backup is not restored; backup: a table is left out
	exitDamaged = 3 // scrub found damage
	exitFault   = 3 // doctor found a fault
	exitGap     = 3 // changes: the log no longer has the changes after the position
	exitUsage   = 64
)

// Run runs the command that args name, prints its error, and returns the exit status. The help lists the commands in
// the order given.
func Run(args []string, commands ...*cli.Command) int {
	cli.HelpPrinter = printHelp
	log.SetOutput(stderr)                                    // Libraries and slog's default logger write there.
	defer func() { _, _ = stdout.Flush(), stderr.Flush() }() // Only a terminal has anything left to write.
	app := newApp(commands)
	if len(args) > 1 && args[1] == "help" {
		args = slices.Concat(args[:1], args[2:], []string{"--help"})
	}
	hint, err := checkCommand(app, args[min(1, len(args)):])
	if err == nil {
		err = new(commandLine).run(app, args[min(1, len(args)):])
	}
	if failure := stdout.failure.Swap(nil); failure != nil && err == nil {
		err = *failure
	}
	if err == nil {
		return 0
	}
	for _, line := range []string{err.Error(), hint} {
		if line != "" {
			stderr.Println("nodedb:", line)
		}
	}
	if exit, ok := errors.AsType[cli.ExitCoder](err); ok {
		return exit.ExitCode()
	}
	return exitFailed
}

func newApp(commands []*cli.Command) *cli.App {
	app := &cli.App{
		Name:            "nodedb",
		HelpName:        "nodedb",
		Usage:           "a peer-to-peer, wide-column database in a single binary",
		UsageText:       "nodedb COMMAND [FLAGS] [ARGUMENTS]",
		Version:         version(),
		Writer:          stdout,
		ErrWriter:       stderr,
		HideHelpCommand: true,
		ExitErrHandler:  func(*cli.Context, error) {}, // Run prints and exits
		OnUsageError:    usageError,
		Description: `Examples:
  nodedb demo                                                  # try a cluster with sample data
  nodedb start --data d1                                       # start a node
  nodedb start --listen 127.0.0.2 --data d2 --join 127.0.0.1   # add a second node
  nodedb shell 127.0.0.2                                       # run queries`,
		Action:   chooseCommand,
		Commands: commands,
	}
	addNodetoolVerbs(app, ThisProcess())
	explainMistakes(app.Commands)
	return app
}

func usage(format string, args ...any) error {
	return cli.Exit(fmt.Sprintf(format, args...), exitUsage)
}

// usageWithHelp ends a command that was called wrongly, and points to its help.
func usageWithHelp(c *cli.Context, format string, args ...any) error {
	return cli.Exit(fmt.Sprintf(format, args...)+"; see "+c.Command.HelpName+" --help", exitUsage)
}
