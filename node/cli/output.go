package cli

import (
	"encoding/json"
	"io"
	"os"

	"github.com/mattn/go-isatty"
	"github.com/urfave/cli/v2"
)

func jsonFlag() cli.Flag { return &cli.BoolFlag{Name: "json", Usage: "print the result as JSON"} }

// printResult prints an answer as JSON with --json, and calls forPeople without it.
func printResult(c *cli.Context, answer any, forPeople func()) error {
	if !c.Bool("json") {
		forPeople()
		return nil
	}
	return writeJSON(c.App.Writer, answer)
}

func printJSON(v any) error { return writeJSON(os.Stdout, v) }

func writeJSON(out io.Writer, v any) error {
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// terminal reports whether a file is one that a person sits at.
func terminal(f *os.File) bool { return isatty.IsTerminal(f.Fd()) }
