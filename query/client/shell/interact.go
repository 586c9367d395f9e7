package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/mattn/go-runewidth"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// lineReader reads what a person types.
type lineReader interface {
	// Input reads statements or a command, over several lines where they are not complete. io.EOF is Ctrl-D, errInterrupted is Ctrl-C.
	Input(prompt, continuation string) (string, error)
	// More asks whether to go on with a long result.
	More(prompt string) bool
	// Confirm asks a question whose default answer is no.
	Confirm(prompt string) bool
}

var errInterrupted = errors.New("interrupted")

// withoutInterrupt gives a context that ends with ctx, unless ctx ends by an interrupt. signal.NotifyContext tells the signal in its cause, by text.
func withoutInterrupt(ctx context.Context) (context.Context, func()) {
	out, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); !isInterrupt(cause) {
			cancel(cause)
		}
	})
	return out, func() { stop(); cancel(nil) }
}

// isInterrupt says whether the cause of a context of signal.NotifyContext is SIGINT.
func isInterrupt(cause error) bool {
	return cause != nil && cause.Error() == os.Interrupt.String()+" signal received"
}

// interact is the loop of the interactive shell.
func (s *shell) interact(ctx context.Context) int {
	if s.read == nil {
		editor := newEditor(s)
		stop := context.AfterFunc(ctx, editor.interrupt)
		defer stop()
		s.read = editor
	}
	s.greeting()
	for !s.quit && ctx.Err() == nil {
		s.sql.noticeLoss()
		prompt := s.prompt()
		text, err := s.read.Input(prompt, strings.Repeat(" ", max(0, len(prompt)-len("... ")))+"... ")
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, errInterrupted):
		case errors.Is(err, io.EOF):
			fmt.Fprintln(s.o.Stderr)
			s.quit = true
		case err != nil:
			s.complain("cannot read from the terminal: %v", err)
			return ExitFailed
		default:
			s.input.typed(ctx, text)
		}
	}
	return ExitDone
}

func (s *shell) greeting() {
	if s.o.Banner != "" {
		s.note("%s", s.o.Banner)
		return
	}
	product := "nodedb"
	if !s.server.isNodedb {
		product = fmt.Sprintf("Cassandra %s, CQL %s", s.server.release, s.server.cql)
	}
	s.note("nodedb shell %s", cmp.Or(s.o.Version, "devel"))
	s.note("Connected to %s at %s (%s).", s.clusterName(), s.conn.Addr(), product)
	s.note(`Type HELP for statements, \? for commands, \q to quit. Tab completes.`)
}

// transactionMarks are those of psql's prompt.
var transactionMarks = map[transactionState]string{openTransaction: "*", failedTransaction: "!", abandonedTransaction: "!"}

func (s *shell) prompt() string {
	if s.database != "" {
		return printable(s.database) + "=" + transactionMarks[s.sql.transaction] + "> "
	}
	prompt := "nodedb"
	if s.keyspace != "" {
		prompt += "@" + printable(s.keyspace)
	}
	if s.language == languageSQL {
		prompt += " (sql" + transactionPrompts[s.sql.transaction] + ")"
	} else if s.sql.transaction != noTransaction {
		prompt += " (" + strings.TrimPrefix(transactionPrompts[s.sql.transaction], ", ") + ")"
	}
	return prompt + "> "
}

// explainTyped is explain without the statement, which stands right above; only a place in it is marked.
func explainTyped(p cql.Piece, err error) string {
	msg := describeError(err)
	if line, column, ok := errorPlace(err); ok {
		if lines := strings.Split(p.Text, "\n"); line <= len(lines) {
			return msg + "\n" + markPlace(lines[line-1], column)
		}
	}
	return msg
}

// blanks is as many blanks as text is wide.
func blanks(text []rune) string { return strings.Repeat(" ", runewidth.StringWidth(string(text))) }
