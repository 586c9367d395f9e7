package shell

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"

	"github.com/nodedb/nodedb/query/client/outfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// redirection is the state of \o, which replaces shell.out.
type redirection struct {
	shell  *shell
	stdout *output
	file   *os.File // nil: results go to stdout or stderr
}

// command is \o [FILE].
func (r *redirection) command(_ context.Context, args []string) error {
	err := r.close()
	if err == nil && len(args) > 0 {
		err = r.open(expandHome(args[0]))
	}
	return err
}

func (r *redirection) open(name string) (err error) {
	if strings.HasPrefix(name, "|") {
		return errors.New(`\o writes only to files: for a pipe, run nodedb shell -e STATEMENTS | COMMAND`)
	}
	switch { // Opening one of these again would truncate a file that it is redirected to.
	case outfile.Is(name, tty.Stdout):
		return nil
	case outfile.Is(name, tty.Stderr):
		r.shell.out = newOutput(r.shell.o.Stderr, false)
		return nil
	}
	if r.file, err = os.Create(name); err == nil {
		r.shell.out = newOutput(tty.NewWriter(r.file), false)
	}
	return err
}

func (r *redirection) close() error {
	if r.shell.out == r.stdout {
		return nil
	}
	err := r.shell.out.Flush()
	if r.file != nil {
		err = cmp.Or(err, r.file.Close())
	}
	r.shell.out, r.file = r.stdout, nil
	return err
}

// bypass makes a command whose output is no result, such as HELP, write to stdout.
func (r *redirection) bypass(run func(context.Context, string) error) func(context.Context, string) error {
	return func(ctx context.Context, line string) error {
		defer func(out *output) { r.shell.out = out }(r.shell.out)
		r.shell.out = r.stdout
		return cmp.Or(run(ctx, line), r.stdout.Flush())
	}
}

// onScreen reports whether a user reads the results as they come.
func (r *redirection) onScreen() bool { return r.shell.interactive && r.shell.out == r.stdout }
