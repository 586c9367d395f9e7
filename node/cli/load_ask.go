package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/nodedb/nodedb/query/client/load"
	"github.com/nodedb/nodedb/query/formats"
)

// loadAsking loads files. On a terminal it asks about a doubt, which comes before any write, and loads again. An answer
// would apply to all files, so it asks only if there is one, which can be read again.
func loadAsking(ctx context.Context, o load.Options, files []string) (load.Summary, error) {
	info, err := os.Stat(files[0])
	canAsk := o.AskKey != nil && len(files) == 1 && err == nil && info.Mode().IsRegular()
	for {
		summary, err := load.RunFiles(ctx, o, files)
		var doubt *formats.Doubt
		if !canAsk || !errors.As(err, &doubt) {
			return summary, err
		}
		choice, ok := askChoice(os.Stdin, stderr, doubt)
		if !ok || ctx.Err() != nil {
			return summary, err
		}
		if err := o.Set(choice.Option, choice.Value); err != nil {
			return summary, err
		}
	}
}

// askChoice offers the answers to a doubt. Anything but the number of one is no answer.
func askChoice(in io.Reader, out io.Writer, doubt *formats.Doubt) (_ formats.Choice, ok bool) {
	prompt := doubt.Question + ".\n"
	for i, c := range doubt.Choices {
		prompt += fmt.Sprintf("  %d: if %s (--%s %s)\n", i+1, c.Meaning, c.Option, c.Value)
	}
	_, _ = io.WriteString(out, prompt+"Enter a number, or anything else to cancel: ")
	var answer string
	_, _ = fmt.Fscanln(in, &answer) // without one, answer stays empty
	n, err := strconv.Atoi(answer)
	if err != nil || n < 1 || n > len(doubt.Choices) {
		return formats.Choice{}, false
	}
	return doubt.Choices[n-1], true
}
