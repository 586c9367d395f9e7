package shell

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/mattn/go-runewidth"
	"github.com/reeflective/readline"
	"github.com/reeflective/readline/inputrc"
	"golang.org/x/term"

	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// editor is the line editor on the process's terminal.
type editor struct {
	shell    *shell
	rl       *readline.Shell
	more     string // continuation prompt
	first    string
	pager    *readline.Shell // asks whether to go on
	question string
	quit     bool   // that was answered by q
	ahead    []rune // that was answered by these keys, which are no answer
	asking   bool   // the line that is being read is the answer of Confirm
	unread   string // that line was no answer, and is the next input
	below    int    // rows that there are below the prompt's, or more
	row      int    // below the prompt's, where the cursor stood at the last look, or less
}

// settings that readline needs beside its defaults: without the first four it drops every character that isn't ASCII; with the probe it asks the
// terminal where the cursor is at every key, and drops all keys that come in one read with the answer, as those of a paste do.
var settings = map[string]any{
	"convert-meta": false, "input-meta": true, "output-meta": true, "meta-flag": true,
	"cursor-position-probe": false, "enable-bracketed-paste": true, "multiline-column": false, "multiline-column-numbered": false, "history-autosuggest": false,
	"usage-hint-always": false, "autocomplete": false, "completion-ignore-case": true, "menu-complete-display-prefix": true,
}

func newReadline() *readline.Shell {
	rl := readline.NewShell(inputrc.WithApp("nodedb"))
	for name, value := range settings {
		// What a version doesn't know it doesn't need.
		_ = rl.Config.Set(name, value)
	}
	return rl
}

func newEditor(s *shell) *editor {
	e := &editor{shell: s, rl: newReadline()}
	for _, keymap := range [...]string{"emacs", "vi-insert"} {
		_ = e.rl.Config.Bind(keymap, "\t", "menu-complete", false)
	}
	e.pager = e.newPager()
	e.rl.Prompt.Primary(func() string { e.reserve(); return e.first })
	e.rl.Prompt.Secondary(func() string { return e.more })
	e.rl.AcceptMultiline = func(line []rune) bool { return e.asking && isAnswer(string(line)) || s.complete(string(line)) }
	e.rl.Completer = e.completions
	h, err := openHistory(s.o.HistoryFile)
	if err != nil {
		s.note("Cannot save the command history: %v", err)
		h.file = ""
	}
	e.rl.History.Add("nodedb", withoutAnswers{h, e})
	s.input.buffer.remember = func(text string) { _, _ = h.Write(text) } // readline ignores this error too
	return e
}

func (e *editor) completions(line []rune, cursor int) readline.Completions {
	cursor = min(cursor, len(line))
	text := string(line[:cursor])
	candidates, typed := e.shell.words.completion(e.shell.words.catalogNow(context.Background()), text, string(line[cursor:]))
	// readline matches against all that stands behind the last blank: (na in SELECT max(na.
	before := text[strings.LastIndexAny(text, " \t\n")+1:]
	before = before[:max(0, len(before)-len(typed))]
	values := make([]readline.Completion, len(candidates))
	for i, c := range candidates {
		values[i] = readline.Completion{Value: before + c, Display: c}
	}
	return readline.CompleteRaw(values).NoSort()
}

// Input reads statements or a command.
func (e *editor) Input(prompt, continuation string) (string, error) {
	if unread := e.unread; unread != "" && !e.asking {
		e.unread = ""
		return unread, nil
	}
	e.first, e.more = tty.Escape(prompt), continuation
	e.takeKeys()
	e.rl.Line().Set()
	e.beginLine()
	e.below, e.row = 1, 0
	text, err := e.rl.Readline()
	switch {
	case errors.Is(err, readline.ErrInterrupt):
		return "", errInterrupted
	case err != nil && errors.Is(err, io.EOF):
		return "", io.EOF
	}
	return text, err
}

// Confirm reads a line. A statement that was typed ahead or pasted is no answer, and runs next: it may be a BEGIN.
func (e *editor) Confirm(prompt string) bool {
	if e.unread != "" {
		return false
	}
	e.asking = true
	defer func() { e.asking = false }()
	answer, err := e.Input(prompt, "")
	answer = strings.TrimSpace(answer)
	switch word := strings.ToLower(strings.TrimSuffix(answer, ";")); {
	case err != nil, word == "n", word == "no":
	case word == "y", word == "yes":
		return true
	case e.shell.complete(answer):
		e.unread = answer
	}
	return false
}

// isAnswer reports whether a line at a question is whole. Anything else is read on, as the start of a statement.
func isAnswer(line string) bool { return len(strings.Fields(line)) <= 1 && !beginsTransaction(line) }

// withoutAnswers keeps the answers of Confirm out of a history.
type withoutAnswers struct {
	*history
	editor *editor
}

func (h withoutAnswers) Write(input string) (int, error) {
	if h.editor.asking {
		return h.Len(), nil
	}
	return h.history.Write(input)
}

// beginLine clears the line, since the terminal may have echoed what was typed while a statement ran, and it is shown again behind the prompt. It makes
// room below: see reserve.
func (e *editor) beginLine() { fmt.Fprint(os.Stdout, "\r\x1b[K\n\x1b[A") }

// reserve makes room for the input on the screen. readline always goes one row further down than its input and comes back, which moves everything by a
// row where there is none; without the probe it doesn't know. It is called at the beginning of every frame, which is written at its end, so the cursor
// still stands where the last frame left it. Index (ESC D) goes down, scrolls at the bottom, and keeps the column.
func (e *editor) reserve() {
	width, _ := terminalSize()
	text := *e.rl.Line()
	marks := e.more
	if e.rows(text, width) > strings.Count(string(text), "\n") {
		marks = "" // readline would draw the continuation marks over the text of a line that wraps
	}
	_ = e.rl.Config.Set("multiline-column-custom", marks)
	if need := e.rows(text, width) + 1; need > e.below {
		n := need - e.row
		fmt.Fprintf(os.Stdout, "%s\x1b[%dA", strings.Repeat("\x1bD", n), n)
		e.below = need
	}
	e.row = strings.Count(string(text[:min(len(text), e.rl.Cursor().Pos())]), "\n")
}

// rows is how many rows an input takes beyond the first; its lines stand below each other, behind the prompt.
func (e *editor) rows(text []rune, width int) int {
	n := -1
	for line := range strings.SplitSeq(string(text), "\n") {
		n += 1 + runewidth.StringWidth(e.first+strings.ReplaceAll(line, "\t", "        "))/width
	}
	return n
}

// terminalSize returns the terminal's size in characters, or 80 by 24 if it is unknown.
func terminalSize() (width, height int) {
	if width, height, err := term.GetSize(int(os.Stdout.Fd())); err == nil && width > 0 && height > 0 {
		return width, height
	}
	return 80, 24
}

// More asks whether to go on: Return or the space bar goes on; q, Ctrl-C and Ctrl-D end. What else is typed, or was typed or pasted before, is the
// next input: the result goes on, as it does in a script.
func (e *editor) More(prompt string) bool {
	if !e.rl.Keys.Empty() {
		return true
	}
	e.question, e.quit, e.ahead = prompt, false, nil
	e.beginLine()
	text, err := e.pager.Readline()
	if ahead := text + string(e.ahead); ahead != "" {
		e.rl.Keys.Feed(false, []rune(ahead)...)
		e.takeKeys()
	}
	return err == nil && !e.quit
}

// takeKeys hands keys that the pager read and didn't use to the line editor.
func (e *editor) takeKeys() {
	var keys []byte
	for key, empty := e.pager.Keys.Pop(); !empty; key, empty = e.pager.Keys.Pop() {
		keys = append(keys, key)
	}
	e.rl.Keys.Feed(false, []rune(string(keys))...)
}

// newPager is a line editor in which single keys answer.
func (e *editor) newPager() *readline.Shell {
	rl := newReadline()
	_ = rl.Config.Set("enable-bracketed-paste", false)
	rl.Prompt.Primary(func() string { return e.question })
	accept := func() {
		rl.Display.AcceptLine()
		rl.History.Accept(false, false, nil)
	}
	rl.Keymap.Register(map[string]func(){
		"more-quit":  func() { e.quit = true; accept() },
		"more-ahead": func() { e.ahead = rl.Keys.Caller(); accept() },
	})
	for key := '!'; key <= '~'; key++ {
		_ = rl.Config.Bind("emacs", string(key), "more-ahead", false)
	}
	for keys, action := range map[string]string{" ": "accept-line", "q": "more-quit", "Q": "more-quit"} {
		_ = rl.Config.Bind("emacs", keys, action, false)
	}
	return rl
}

// interrupt ends an Input that waits, from another goroutine.
func (e *editor) interrupt() {
	for _, rl := range [...]*readline.Shell{e.rl, e.pager} {
		rl.Keys.Feed(true, 3) // Ctrl-C
		rl.Keys.RequestRefresh()
	}
}
