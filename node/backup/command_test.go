package backup_test

import (
	"context"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/backup"
	commands "github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/query/client/credentials"
)

func init() { backup.RunCommand = runCommand }

// runCommand runs `nodedb backup` or `nodedb restore` in this process.
func runCommand(ctx context.Context, out io.Writer, args []string) error {
	program := commands.Program{
		Me:            &credentials.Me{},
		Interruptible: func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) },
	}
	app := cli.App{
		Commands:       []*cli.Command{commands.BackupCommand(program), commands.RestoreCommand(program)},
		Writer:         out,
		ExitErrHandler: func(*cli.Context, error) {},
	}
	return app.Run(args)
}
