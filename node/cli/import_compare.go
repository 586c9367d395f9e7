package cli

import (
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/query/client/migrate"
)

// exitUndecided says that no row is known to differ, but some changed too often to be compared.
const exitUndecided = 4

func setComparisonOptions(c *cli.Context, o *migrate.Options) error {
	o.DualWrites, o.Correct, o.WriteDelay = c.Bool("dual-writes"), c.Bool("correct"), c.Duration("write-delay")
	o.Announce = func(text string) { stderr.Println(text) }
	if (o.DualWrites || o.Correct) && isFolder(c.Args().First()) {
		return usage("--dual-writes and --correct require a running SOURCE, not a directory")
	}
	return nil
}

func printDifferences(s *migrate.Summary) {
	for _, d := range s.Examples {
		stderr.Println(d)
	}
	for _, d := range s.UndecidedRows {
		stderr.Printf("%s: %s: undecided\n", d.Table, d.Row)
	}
}

// comparedRows continues the summary with the results of a comparison.
func comparedRows(s *migrate.Summary, o *migrate.Options, failure error) (text string) {
	if !o.Verify && (o.DualWrites || s.Compared > 0) {
		text = fmt.Sprintf("; %d rows compared: %d differ", s.Compared, s.Different)
	}
	if o.Correct || o.DualWrites && !o.Verify {
		text += fmt.Sprintf(", %d corrected", s.Corrected)
	}
	if s.Undecided > 0 {
		text += fmt.Sprintf(", %d undecided", s.Undecided)
	}
	if s.OtherTimes > 0 {
		text += fmt.Sprintf("; %d rows have equal values but were written at other times", s.OtherTimes)
	}
	if failure != nil && (o.Verify || o.DualWrites) {
		text += "; the comparison is incomplete"
	}
	return text
}

// importStatus returns the error with the exit status of an import that was not interrupted.
func importStatus(s *migrate.Summary, err error) error {
	switch {
	case errors.Is(err, migrate.ErrDualWrites) && s.Different > 0:
		return cli.Exit(err.Error(), exitDiffers)
	case errors.Is(err, migrate.ErrDualWrites):
		return cli.Exit(err.Error(), exitUndecided)
	case err != nil:
		return err
	case s.Different > 0:
		return cli.Exit("", exitDiffers)
	case s.Rejected > 0:
		return cli.Exit("", exitRejects)
	case s.Undecided > 0:
		return cli.Exit("some rows changed too often to be compared; run the command again when they get fewer writes, "+
			"or with a lower --write-delay if both clusters answer quickly", exitUndecided)
	}
	return nil
}
