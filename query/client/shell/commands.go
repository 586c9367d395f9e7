package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// command is a command of the shell: it ends with its line, and needs no semicolon.
type command struct {
	run func(ctx context.Context, line string) error
}

// commandNames are the words that begin a command of the shell's own.
var commandNames = []string{
	"CLEAR", "CLS", "CONSISTENCY", "COPY", "DESC", "DESCRIBE", "EXIT", "EXPAND", "HELP", "PAGING", "QUIT", "SERIAL", "SHOW", "SOURCE", "TRACING",
}

// command finds the command that a word begins. Whatever begins with a backslash is one, if only an unknown one.
func (s *shell) command(word string) (command, bool) {
	if strings.HasPrefix(word, `\`) {
		return command{s.backslashCommand}, true
	}
	var run func(ctx context.Context, line string) error
	switch strings.ToUpper(word) {
	case "HELP", "?":
		run = s.redirect.bypass(s.helpCommand)
	case "DESCRIBE", "DESC":
		run = s.input.orSynonym(s.describe)
	case "CONSISTENCY":
		run = s.consistency
	case "SERIAL":
		run = s.serialConsistency
	case "PAGING":
		run = s.pagingCommand
	case "TRACING":
		run = func(_ context.Context, line string) error { return s.toggle(line, "Tracing", &s.tracing) }
	case "EXPAND":
		run = s.expandCommand
	case "SOURCE":
		run = s.input.sourceCommand
	case "COPY":
		if s.database != "" { // it is a statement: see scriptStatement
			return command{}, false
		}
		run = s.copyCommand
	case "SHOW":
		run = s.input.orSynonym(s.showCommand)
	case "CLEAR", "CLS":
		run = s.redirect.bypass(s.clear)
	case "EXIT", "QUIT":
		run = func(context.Context, string) error { s.quit = true; return nil }
	default:
		if !isForeignCommand(word) {
			return command{}, false
		}
		run = func(_ context.Context, line string) error { return unknownCommand(line) }
	}
	return command{run}, true
}

// complete says whether all statements and commands of a text are complete: whether Return ends the input.
func (s *shell) complete(text string) bool {
	if _, _, ok := commandAfterUnfinished(text); ok {
		return true
	}
	sp := newSplitter(text)
	for {
		word := sp.Word()
		if word == "" {
			return true
		}
		if _, ok := s.command(word); ok {
			sp.Line()
			continue
		}
		if _, open := sp.Statement(); open != "" {
			return false
		}
	}
}

// commandAfterUnfinished splits an input whose last line is a backslash command, if the statement above it has no
// semicolon. Without this, a user who forgot one would find that not even \q works.
func commandAfterUnfinished(text string) (before, command string, ok bool) {
	i := strings.LastIndexByte(text, '\n') + 1
	before, command = text[:i], strings.TrimSpace(text[i:])
	if !strings.HasPrefix(command, `\`) || beginsBufferCommand(command) {
		return "", "", false
	}
	for sp := newSplitter(before); ; {
		switch word := sp.Word(); {
		case word == "":
			return "", "", false
		case strings.HasPrefix(word, `\`) || word == "?" || isForeignCommand(word),
			slices.Contains(commandNames, strings.ToUpper(word)):
			sp.Line()
		default:
			if p, open := sp.Statement(); open != "" {
				return before[:p.Pos.Offset], command, open == "statement"
			}
		}
	}
}

// arguments are the words behind a command's own n words, in capitals.
func arguments(line string, n int) []string {
	words := strings.Fields(strings.ToUpper(line))
	return words[min(n, len(words)):]
}

// say tells the answer of a command that sets or shows something. It is no data.
func (s *shell) say(format string, args ...any) error {
	s.note(format, args...)
	return nil
}

func (s *shell) consistency(_ context.Context, line string) error {
	args := arguments(line, 1)
	switch len(args) {
	case 0:
		return s.say("Current consistency level is %s.", s.level)
	case 1:
		level, err := consistency.ParseLevel(args[0])
		if err != nil {
			return err
		}
		s.level = level
		return s.say("Consistency level set to %s.", level)
	}
	return fmt.Errorf("CONSISTENCY accepts one level, as in CONSISTENCY QUORUM")
}

func (s *shell) serialConsistency(_ context.Context, line string) error {
	args := arguments(line, 1)
	if len(args) == 0 || args[0] != "CONSISTENCY" || len(args) > 2 {
		return fmt.Errorf("usage: SERIAL CONSISTENCY [SERIAL | LOCAL_SERIAL]")
	}
	if len(args) == 1 {
		return s.say("Current serial consistency level is %s.", s.serial)
	}
	level, err := consistency.ParseLevel(args[1])
	if err != nil || !level.IsSerial() {
		return fmt.Errorf("%s is not a serial consistency level: use SERIAL or LOCAL_SERIAL", args[1])
	}
	s.serial, s.serialGiven = level, true
	return s.say("Serial consistency level set to %s.", level)
}

func (s *shell) pagingCommand(_ context.Context, line string) error {
	args := arguments(line, 1)
	switch {
	case len(args) == 0:
	case len(args) > 1:
		return fmt.Errorf("usage: PAGING [ON | OFF | rows]")
	case args[0] == "ON":
		s.paging = true
	case args[0] == "OFF":
		s.paging = false
	default:
		n, err := strconv.Atoi(args[0])
		if err != nil || n < 1 || n > maxPageSize {
			return fmt.Errorf("invalid value %s for PAGING: use ON, OFF, or a page size from 1 to %d", args[0], maxPageSize)
		}
		s.paging, s.pageSize = true, n
	}
	if !s.paging {
		return s.say("Paging is off: results are shown without pausing.")
	}
	return s.say("Paging is on, %d rows per page.", s.pageSize)
}

// toggle is ON, OFF, or a question.
func (s *shell) toggle(line, what string, value *bool) error {
	args := arguments(line, 1)
	switch {
	case len(args) == 0:
	case len(args) == 1 && args[0] == "ON":
		*value = true
	case len(args) == 1 && args[0] == "OFF":
		*value = false
	default:
		return fmt.Errorf("invalid value %s: use ON or OFF", strings.Join(args, " "))
	}
	if *value {
		return s.say("%s is on.", what)
	}
	return s.say("%s is off.", what)
}

// quotedFile reads a file's name, in single quotes or plain, off the front of a text.
func quotedFile(text string) (file, rest string, err error) {
	if text == "" {
		return "", "", fmt.Errorf("the file name is missing")
	}
	if text[0] != '\'' {
		file, rest, _ = strings.Cut(text, " ")
		return file, strings.TrimSpace(rest), nil
	}
	for i := 1; i < len(text); i++ {
		if text[i] != '\'' {
			continue
		}
		if i+1 < len(text) && text[i+1] == '\'' {
			i++
			continue
		}
		return strings.ReplaceAll(text[1:i], "''", "'"), strings.TrimSpace(text[i+1:]), nil
	}
	return "", "", fmt.Errorf("the file name has no closing quote")
}

var errCannotShow = errors.New("cannot show")

func (s *shell) showCommand(ctx context.Context, line string) error {
	args := arguments(line, 1)
	if len(args) == 0 {
		return fmt.Errorf("usage: SHOW TABLES, SHOW VERSION and others that HELP SHOW lists")
	}
	switch {
	case args[0] == "VERSION" && len(args) == 1:
		version := s.o.Version
		if version == "" {
			version = "devel"
		}
		fmt.Fprintf(s.out, "[nodedb shell %s | Cassandra %s | CQL spec %s | Native protocol %s]\n", version, s.server.release, s.server.cql, s.server.protocol)
		return nil
	case args[0] == "HOST" && len(args) == 1:
		fmt.Fprintf(s.out, "Connected to %s at %s\n", s.clusterName(), s.conn.Addr())
		return nil
	case args[0] == "SESSION" && len(args) == 2 && args[1] != "AUTHORIZATION":
		id, err := parseUUID(args[1])
		if err != nil {
			return err
		}
		return s.showTrace(ctx, id)
	case s.language == languageSQL:
		return s.statement(ctx, line)
	}
	return fmt.Errorf("%w %s: HELP SHOW lists the choices. "+
		`For SQL's settings, first run \language sql`, errCannotShow, strings.Join(args, " "))
}

func (s *shell) clusterName() string {
	if s.server.cluster == "" {
		return "an unnamed cluster"
	}
	return s.server.cluster
}

func (s *shell) clear(context.Context, string) error {
	if s.o.StdoutTerminal {
		tty.Control(s.out, "\x1b[H\x1b[2J\x1b[3J")
	}
	return nil
}
