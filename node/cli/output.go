package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/outfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// stdout is the standard output of all commands. Run fails if a write to it has failed.
var stdout = &checkedOutput{Writer: tty.Stdout}

// stderr is the standard error of all commands. A failed write to it doesn't fail a command.
var stderr = &checkedOutput{Writer: tty.Stderr}

// checkedOutput remembers the first error of its Writer.
type checkedOutput struct {
	*tty.Writer
	failure atomic.Pointer[error]
}

func (o *checkedOutput) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	n, err := o.Writer.Write(p)
	if err != nil {
		o.failure.CompareAndSwap(nil, &err)
	}
	return n, err
}

func (o *checkedOutput) Print(args ...any)                 { _, _ = fmt.Fprint(o, args...) }
func (o *checkedOutput) Println(args ...any)               { _, _ = fmt.Fprintln(o, args...) }
func (o *checkedOutput) Printf(format string, args ...any) { _, _ = fmt.Fprintf(o, format, args...) }

// toFile calls write for the content of a file, or for "-" of standard output.
func toFile(ctx context.Context, name string, write func(io.Writer) error) error {
	if name == "-" {
		return write(stdout)
	}
	return outfile.Write(ctx, name, write)
}

// isStdout reports whether toFile would write to standard output.
func isStdout(name string) bool { return name == "-" || outfile.Is(name, tty.Stdout) }

func jsonFlag() cli.Flag { return &cli.BoolFlag{Name: "json", Usage: "print the result as JSON"} }

// printResult prints an answer as JSON with --json, and calls forPeople without it.
func printResult(c *cli.Context, answer any, forPeople func()) error {
	if !c.Bool("json") {
		forPeople()
		return nil
	}
	return writeJSON(c.App.Writer, answer)
}

func printJSON(v any) error { return writeJSON(stdout, v) }

func writeJSON(out io.Writer, v any) error {
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// warnOfEscapes warns a user who may be saving a terminal's output. In JSON, the escapes change no value.
func warnOfEscapes(format string) {
	if tty.HasEscaped() && format != "json" && format != "ndjson" && format != "dynamodb" {
		printWarning("control characters were escaped for the terminal; for the exact text, " + tty.Advice)
	}
}

// eraseProgress clears the progress line, if standard error is a terminal.
func eraseProgress() {
	if terminal(stderr) {
		tty.Control(stderr, tty.EraseLine)
	}
}

// terminal reports whether a file is one that a person sits at.
func terminal(f interface{ Fd() uintptr }) bool { return isatty.IsTerminal(f.Fd()) }
