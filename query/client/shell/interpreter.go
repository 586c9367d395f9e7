package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
)

// interpreter runs scripts and typed input in a shell. It has the state of the input: the variables, the files that are
// being read, and the last statement.
type interpreter struct {
	shell       *shell
	variables   variables
	buffer      queryBuffer
	file        string   // the name of the running script, or ""
	included    []string // the absolute paths of the files that SOURCE and \i are reading, the innermost last
	restrictKey string   // see restrict
}

var (
	errStopped  = errors.New(`stopped at the first error; to go on, pass --continue-on-error, or run \set ON_ERROR_STOP off`)
	errBranches = errors.New(`stopped, because all branches of \if would run`)
)

// batch runs a script. It reports an error with its place, and ends there, unless ON_ERROR_STOP is off. It returns
// errStopped if that leaves statements out, or if the script is a part of another input.
func (in *interpreter) batch(ctx context.Context, name, script string) error {
	defer func(file, key string) { in.file, in.restrictKey = file, key }(in.file, in.restrictKey)
	in.file = name
	s, sp := in.shell, newSplitter(strings.TrimPrefix(script, "\ufeff"))
	for !s.quit && ctx.Err() == nil {
		word := sp.Word()
		if word == "" {
			return nil
		}
		p, err := in.next(ctx, sp, word)
		if unwritten := s.out.Flush(); unwritten != nil { // The next statement may drop what this one was to save.
			err, s.quit = cmp.Or(err, unwritten), true
		}
		if err != nil {
			s.failed = true
			s.complain("%s", explain(name, p, err)+hintAfter(p.Text, err))
			if s.sql.failTransaction(); in.variables.stopOnError() {
				return in.stop(sp)
			}
			if word == `\if` {
				return errBranches
			}
		}
	}
	if ctx.Err() != nil {
		s.failed = true
	}
	return nil
}

// stop ends a script after an error. rest has the script's remaining statements.
func (in *interpreter) stop(rest *splitter) error {
	if rest.Word() != "" || len(in.included) > 0 {
		return errStopped
	}
	in.shell.quit = true
	return nil
}

// writingCommands are the commands whose failure leaves a transaction without some of its writes.
var writingCommands = []string{"COPY", "SOURCE", `\I`, `\IR`, `\INCLUDE`, `\INCLUDE_RELATIVE`}

// typed runs what the user has typed, up to the first error. Ctrl-C cancels the running statement or command.
func (in *interpreter) typed(ctx context.Context, text string) {
	s := in.shell
	if before, command, ok := commandAfterUnfinished(text); ok {
		s.note("The unfinished statement was not run: it has no semicolon. Press Up to edit it.")
		text, in.buffer.text = before+command, "" // \g must not run an earlier statement in its place
	}
	for sp := newSplitter(text); !s.quit && ctx.Err() == nil; {
		word := sp.Word()
		if word == "" {
			return
		}
		interruptible, stop := signal.NotifyContext(ctx, os.Interrupt)
		p, err := in.next(interruptible, sp, word)
		stop()
		if err = cmp.Or(err, s.out.Flush()); err == nil {
			continue
		}
		if slices.Contains(writingCommands, strings.ToUpper(word)) {
			s.sql.failTransaction()
		}
		s.complain("%s", explainTyped(p, err)+hintAfter(p.Text, err))
		if s.sql.transaction == noTransaction && in.endsInTransaction(sp) {
			s.sql.transaction = abandonedTransaction
			s.complain("The BEGIN after that error was not run. Statements are skipped until ROLLBACK.")
		}
		return
	}
}

// endsInTransaction reports whether the rest of an input begins a transaction, and does not end it.
func (in *interpreter) endsInTransaction(sp *splitter) (open bool) {
	for word := sp.Word(); word != ""; word = sp.Word() {
		if _, isCommand := in.shell.command(word); isCommand {
			sp.Line()
			continue
		}
		p, _ := sp.Statement()
		open = beginsTransaction(p.Text) || open && (transactionEnd(p.Text) == "" || chains(p.Text))
	}
	return open
}

// isTyped reports whether the running statement comes from a person, who can answer a question, and not from a file.
func (in *interpreter) isTyped() bool { return in.shell.interactive && len(in.included) == 0 }

// next cuts off the statement or command that begins with word, and runs it. The piece has the values of its variables.
func (in *interpreter) next(ctx context.Context, sp *splitter, word string) (p cql.Piece, err error) {
	cmd, isCommand := in.shell.command(word)
	open := ""
	if isCommand {
		p = sp.Line()
	} else {
		p, open = sp.Statement()
	}
	switch {
	case open != "" && open != "statement":
		return p, fmt.Errorf("unterminated %s at the end of the input", open)
	case isCommand && copyFromStdin.MatchString(p.Text) && sp.skipRows():
		return p, errRowsInScript
	case hasPlainArguments(word):
		return p, cmd.run(ctx, p.Text)
	}
	p.Text = in.variables.substitute(p.Text)
	if !isCommand || isQueryCommand(word) {
		in.buffer.text, in.buffer.unsent = p.Text, sp.atBufferCommand
		if sp.atBufferCommand {
			return p, nil
		}
	}
	return p, in.execute(ctx, sp, p.Text)
}

// execute runs one statement or command whose variables are substituted. script has what follows it, and may be nil.
func (in *interpreter) execute(ctx context.Context, script *splitter, text string) error {
	sp := newSplitter(text)
	if cmd, ok := in.shell.command(sp.Word()); ok {
		return cmd.run(ctx, text[sp.at.Offset:])
	}
	return in.shell.scriptStatement(ctx, script, text)
}

// orSynonym makes a command accept its synonyms.
func (in *interpreter) orSynonym(run func(context.Context, string) error) func(context.Context, string) error {
	return func(ctx context.Context, line string) error {
		if m := showTablesFrom().FindStringSubmatch(line); m != nil && in.shell.database != "" {
			return in.showTablesFrom(ctx, m[1])
		}
		if meant := synonymOf(line, in.shell.database != ""); meant != "" {
			return in.executeIndirectly(ctx, meant)
		}
		return run(ctx, line)
	}
}

// showTablesFrom is SHOW TABLES FROM inside a database, which MySQL's users also give the name of that database.
func (in *interpreter) showTablesFrom(ctx context.Context, written string) error {
	name := unquoted(written)
	if name == written {
		name = strings.ToLower(name)
	}
	switch isSchema, _, err := in.shell.findNamespace(ctx, name); {
	case err != nil:
		return err
	case isSchema:
		return in.executeIndirectly(ctx, `\dt `+written+".*")
	case name == in.shell.database:
		return in.executeIndirectly(ctx, `\dt`)
	}
	return fmt.Errorf("database %q has no schema %q: for a keyspace or another database, run USE %s; SHOW TABLES",
		in.shell.database, name, written)
}

// indirectError is the error of a statement that a command has run. A place that it names is not in the command's text.
type indirectError struct{ error }

func (e indirectError) Unwrap() error { return e.error }

func (in *interpreter) executeIndirectly(ctx context.Context, text string) error {
	if err := in.execute(ctx, nil, text); err != nil {
		return indirectError{err}
	}
	return nil
}

func (in *interpreter) backslashes() []backslash {
	s, b, with := in.shell, &in.buffer, in.withArguments
	return []backslash{
		{`\i`, "FILE", "run the statements in a file", with(1, 1, func(ctx context.Context, args []string) error {
			return in.include(ctx, expandHome(args[0]))
		})},
		{`\ir`, "FILE", "the same, relative to the running script", with(1, 1, in.includeRelative)},
		{`\o`, "[FILE]", "write results to a file; without FILE, stop that", with(0, 1, s.redirect.command)},
		{`\e`, "[FILE]", "edit the last statement or a file, and run it", with(0, 1, b.edit)},
		{`\g`, "", "run the last statement", b.send},
		{`\gx`, "", "the same, and show its rows vertically", b.sendExpanded},
		{`\gset`, "[PREFIX]", "the same, and store its row in variables", with(0, 1, b.store)},
		{`\watch`, "[SECONDS] [c=N]", "repeat the last statement until Ctrl-C, or N times", with(0, 2, b.watch)},
		{`\set`, "[NAME [VALUE]]", "set a variable, or list all: see HELP VARIABLES", with(0, anyNumber, in.set)},
		{`\unset`, "NAME", "remove a variable", with(1, 1, func(_ context.Context, args []string) error {
			delete(in.variables, args[0])
			return nil
		})},
		{`\echo`, "[TEXT]", "print a line on standard output", with(0, anyNumber, in.echo)},
	}
}

// restrict runs \restrict KEY and \unrestrict KEY, and refuses all other backslash commands between them. pg_dump
// writes them around a dump, so that no stored text can run as a command.
func (in *interpreter) restrict(words []string) error {
	switch {
	case len(words) == 2 && words[0] == `\unrestrict` && words[1] == in.restrictKey:
		in.restrictKey = ""
	case in.restrictKey != "":
		return errors.New(`backslash commands are restricted until \unrestrict with the key of \restrict`)
	case len(words) == 2 && words[0] == `\restrict`:
		in.restrictKey = words[1]
	default:
		return errors.New(`usage: \restrict KEY, and later \unrestrict KEY`)
	}
	return nil
}

const anyNumber = -1

// withArguments gives a command the arguments of its line, of which it accepts from least to most.
func (in *interpreter) withArguments(
	least, most int, run func(context.Context, []string) error,
) func(context.Context, string) error {
	return func(ctx context.Context, line string) error {
		args, err := in.variables.arguments(line)
		if err != nil {
			return err
		}
		if len(args) < least || most != anyNumber && len(args) > most {
			return errUsage
		}
		return run(ctx, args)
	}
}

func (in *interpreter) set(_ context.Context, args []string) error {
	if len(args) > 0 {
		err := in.variables.set(args[0], strings.Join(args[1:], ""))
		if err != nil && args[0] == "AUTOCOMMIT" {
			in.shell.quit = !in.shell.interactive // the script may count on a ROLLBACK
		}
		return err
	}
	var rows [][]string
	for _, name := range in.variables.names() {
		rows = append(rows, []string{name, in.variables[name]})
	}
	return in.shell.showTexts([]string{"name", "value"}, rows)
}

func (in *interpreter) echo(_ context.Context, args []string) error {
	end := "\n"
	if len(args) > 0 && args[0] == "-n" {
		args, end = args[1:], ""
	}
	out := in.shell.redirect.stdout
	_, _ = out.WriteString(strings.Join(args, " ") + end) // Flush reports an error
	return out.Flush()
}

func (in *interpreter) sourceCommand(ctx context.Context, line string) error {
	file, rest, err := quotedFile(strings.TrimSpace(line[len("SOURCE"):]))
	if err != nil || rest != "" {
		return errors.New("usage: SOURCE 'file'")
	}
	return in.include(ctx, expandHome(file))
}

func (in *interpreter) includeRelative(ctx context.Context, args []string) error {
	file := expandHome(args[0])
	if !filepath.IsAbs(file) {
		file = filepath.Join(filepath.Dir(in.file), file)
	}
	return in.include(ctx, file)
}

// maxSources bounds files that run files.
const maxSources = 16

func (in *interpreter) include(ctx context.Context, file string) error {
	path, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	if slices.Contains(in.included, path) || len(in.included) == maxSources {
		return fmt.Errorf("cannot run %s: files SOURCE each other, or are nested more than %d deep", file, maxSources)
	}
	script, err := readScript(file)
	if err != nil {
		return err
	}
	in.included = append(in.included, path)
	defer func() { in.included = in.included[:len(in.included)-1] }()
	return in.batch(ctx, file, script)
}

// expandHome replaces a leading ~/ by the user's home directory.
func expandHome(file string) string {
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(file, "~/") {
		return home + file[1:]
	}
	return file
}
