package shell

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// splitter cuts a script into statements and commands. Statements end where they end on the PostgreSQL port, whose
// rules cover both languages: E'\” and $tag$…$tag$ are strings, a batch is one statement, and BEGIN alone is one too.
type splitter struct {
	script string
	at     cql.Pos // of what comes next

	atBufferCommand bool // one of bufferCommands has ended the last piece, and comes next
	hasBackslash    bool // false spares a script the search for such commands
}

func newSplitter(script string) *splitter {
	return &splitter{script: script, at: cql.Pos{Line: 1}, hasBackslash: strings.Contains(script, `\`)}
}

// moveTo moves forward to an offset.
func (s *splitter) moveTo(offset int) {
	passed := s.script[s.at.Offset:offset]
	if i := strings.LastIndexByte(passed, '\n'); i >= 0 {
		s.at.Line, s.at.Column, passed = s.at.Line+strings.Count(passed, "\n"), 0, passed[i+1:]
	}
	s.at.Offset, s.at.Column = offset, s.at.Column+utf8.RuneCountInString(passed)
}

// Word returns the first word of the next statement or command, as written. It returns "" at the end.
func (s *splitter) Word() string {
	s.moveTo(syntax.StatementStart(s.script, s.at.Offset))
	for strings.HasPrefix(s.script[s.at.Offset:], `\\`) { // psql's separator between a command and a statement
		s.moveTo(syntax.StatementStart(s.script, s.at.Offset+2))
	}
	rest := s.script[s.at.Offset:]
	return cmp.Or(cql.NewSplitter(rest).Word(), rest)
}

// Line cuts off a command of the shell, which ends with its line or a semicolon. REQUIRES: Word has returned its name.
func (s *splitter) Line() cql.Piece {
	word := s.Word()
	p := cql.NewSplitter(s.script[s.at.Offset:]).Line()
	s.moveTo(s.at.Offset + p.Pos.Offset)
	p.Pos = s.at
	switch {
	case hasPlainArguments(word):
		p.Text = plainLine(word, s.script[s.at.Offset:])
	case isQueryCommand(word):
		if before, ok := s.cutAtBufferCommand(s.at.Offset + len(p.Text)); ok {
			return before
		}
	}
	s.moveTo(s.at.Offset + len(p.Text))
	return p
}

// isQueryCommand reports whether a word begins a command that users take for a statement.
func isQueryCommand(word string) bool {
	return slices.Contains([]string{"SHOW", "DESC", "DESCRIBE", "COPY"}, strings.ToUpper(word))
}

var plainCommands = strings.Fields(`\i \ir \o \e \gset \watch \set \unset \echo \!`)

// hasPlainArguments reports whether a command's arguments are words and paths, and not CQL, in which // is a comment.
func hasPlainArguments(word string) bool {
	return slices.Contains(plainCommands, cmp.Or(backslashAliases[word], word)) || isForeignCommand(word)
}

var quotesOrEnd = regexp.MustCompile(quotedArgument + `|;|\s--(?:\s|$)|\s\\`)

// plainLine returns such a command, which a text begins with. It ends at a semicolon or a comment, unless its argument
// is free text, which must not run as statements. As in psql, it also ends at the next backslash command.
func plainLine(word, text string) string {
	line, _, _ := strings.Cut(text, "\n")
	for _, m := range quotesOrEnd.FindAllStringIndex(line, -1) {
		isQuoted, isCommand := line[m[0]] == '\'' || line[m[0]] == '"', line[m[1]-1] == '\\'
		if !isQuoted && word != `\!` && (word != `\echo` || isCommand) {
			return strings.TrimSpace(line[:m[0]])
		}
	}
	return strings.TrimSpace(line)
}

func beginsBufferCommand(text string) bool {
	return slices.Contains(bufferCommands, cql.NewSplitter(text).Word())
}

// cutAtBufferCommand cuts off a piece if one of bufferCommands comes before the next semicolon, and before an offset.
func (s *splitter) cutAtBufferCommand(limit int) (p cql.Piece, ok bool) {
	if s.atBufferCommand = false; !s.hasBackslash {
		return p, false
	}
	for at, token := range syntax.Tokens(s.script[:limit], s.at.Offset) {
		if token == ";" {
			break
		}
		if token == `\` && beginsBufferCommand(s.script[at:]) {
			piece, _, _ := syntax.CutStatement(s.script[:at], s.at.Offset)
			p, s.atBufferCommand = cql.Piece{Text: piece.Text, Pos: s.at}, true
			s.moveTo(at)
			break
		}
	}
	return p, s.atBufferCommand
}

// pg_dump writes a table's rows into the script, between COPY … FROM stdin and a line that ends them.
var (
	copyFromStdin   = regexp.MustCompile(`(?is)^copy\b.*\bfrom\s+stdin\b`)
	endOfRows       = regexp.MustCompile(`(?m)^\\\.\r?$`)
	errRowsInScript = errors.New("the shell does not load rows that follow COPY in a script, and has skipped them: " +
		"run the script with psql, or make it with pg_dump --inserts")
)

// skipRows moves past the rows that follow a COPY, which must not run as statements. It reports whether there are any.
func (s *splitter) skipRows() bool {
	end := endOfRows.FindStringIndex(s.script[s.at.Offset:])
	if end != nil {
		s.moveTo(s.at.Offset + end[1])
	}
	return end != nil
}

// Statement cuts off a statement. See syntax.CutStatement for open. REQUIRES: Word has returned its first word.
func (s *splitter) Statement() (p cql.Piece, open string) {
	if p, ok := s.cutAtBufferCommand(len(s.script)); ok {
		return p, ""
	}
	piece, next, open := syntax.CutStatement(s.script, s.at.Offset)
	p = cql.Piece{Text: piece.Text, Pos: s.at}
	s.moveTo(next)
	return p, open
}

// openAtEnd names what is unfinished at the end of a text, or returns "".
func openAtEnd(text string) (open string) {
	for sp := newSplitter(text); sp.Word() != ""; {
		_, open = sp.Statement()
	}
	return open
}
