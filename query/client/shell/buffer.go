package shell

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// queryBuffer is the last statement, with the commands that work on it.
type queryBuffer struct {
	shell    *shell
	text     string
	unsent   bool // one of bufferCommands has ended it, and it has not run yet
	sending  bool
	remember func(text string) // adds to the history; nil without a line editor
}

// bufferCommands can end a statement in place of its semicolon.
var bufferCommands = []string{`\g`, `\gx`, `\G`, `\gset`, `\watch`, `\e`, `\edit`}

var errNoStatement = errors.New("there is no statement to run: write one before this command")

// send is \g.
func (b *queryBuffer) send(ctx context.Context, _ string) error {
	if b.text == "" {
		return errNoStatement
	}
	if b.sending { // a variable has put a command into the buffer
		return errors.New("the last statement cannot run itself")
	}
	b.unsent, b.sending = false, true
	defer func() { b.sending = false }()
	return b.shell.input.executeIndirectly(ctx, b.text)
}

// sendExpanded is \gx and MySQL's \G.
func (b *queryBuffer) sendExpanded(ctx context.Context, _ string) error {
	defer func(mode string) { b.shell.expand = mode }(b.shell.expand)
	b.shell.expand = expandOn
	return b.send(ctx, "")
}

// store is \gset. A null removes its variable.
func (b *queryBuffer) store(ctx context.Context, args []string) error {
	if b.text == "" {
		return errNoStatement
	}
	b.unsent = false
	row, err := b.onlyRow(ctx)
	if err != nil {
		return err
	}
	prefix, all := strings.Join(args, ""), b.shell.input.variables
	for name, value := range row {
		if err := checkVariable(prefix+name, string(value)); err != nil {
			return fmt.Errorf("%w; name the column with AS", err)
		}
	}
	for name, value := range row {
		if all[prefix+name] = string(value); value == nil {
			delete(all, prefix+name)
		}
	}
	return nil
}

// onlyRow runs the statement, and returns the text of each value by its column's name.
func (b *queryBuffer) onlyRow(ctx context.Context) (row map[string][]byte, err error) {
	s, p := b.shell, b.shell.params()
	res, err := s.askSession(ctx, b.text, p)
	if err != nil {
		return nil, err
	}
	errNoRow := errors.New(`\gset requires one row, but the statement has returned none`)
	if res.Kind != wire.KindRows {
		return nil, errNoRow
	}
	for page, err := range s.pager(ctx).Pages(nil, s.pagesFrom(ctx, b.text, p, res)) {
		if err != nil {
			return nil, err
		}
		for page.Next() {
			if row != nil {
				return nil, errors.New(`\gset requires one row, but the statement has returned more`)
			}
			row = map[string][]byte{}
			for i, c := range res.Columns {
				if row[c.Name] = nil; page.Row()[i] != nil {
					row[c.Name] = appendShown([]byte{}, c.Type, page.Row()[i])
				}
			}
		}
	}
	if row == nil {
		return nil, errNoRow
	}
	return row, nil
}

const defaultWatchInterval = 2 * time.Second

// watch is \watch. It ends at the first error.
func (b *queryBuffer) watch(ctx context.Context, args []string) error {
	interval, count, err := watchOptions(args)
	if err != nil {
		return err
	}
	if b.text == "" {
		return errNoStatement
	}
	s := b.shell
	defer func(paging bool) { s.paging = paging }(s.paging)
	s.paging = false
	for runs := 1; ctx.Err() == nil; runs++ {
		s.note("%s (every %v)", time.Now().Format(time.DateTime), interval)
		if err := cmp.Or(b.send(ctx, ""), s.out.Flush()); err != nil || runs == count || s.quit {
			return err
		}
		_ = clock.Sleep(ctx, interval) // the loop ends with ctx
	}
	return nil
}

// watchOptions reads [i=]SECONDS and c=COUNT. A count of 0 is no limit.
func watchOptions(args []string) (interval time.Duration, count int, err error) {
	interval = defaultWatchInterval
	for _, arg := range args {
		name, value, named := strings.Cut(arg, "=")
		if !named {
			name, value = "i", arg
		}
		switch name {
		case "i", "interval":
			if interval, err = time.ParseDuration(value); err != nil {
				interval, err = time.ParseDuration(value + "s")
			}
			if err != nil || interval < 0 {
				return 0, 0, fmt.Errorf("invalid interval %q: use a number of seconds, such as 2 or 0.5", value)
			}
		case "c", "count":
			if count, err = strconv.Atoi(value); err != nil || count < 1 {
				return 0, 0, fmt.Errorf("invalid count %q: use a number from 1", value)
			}
		default:
			return 0, 0, errUsage
		}
	}
	return interval, count, nil
}

// edit is \e. What the user saves runs as if it were typed.
func (b *queryBuffer) edit(ctx context.Context, args []string) error {
	if !b.shell.interactive {
		return errors.New(`\e requires an interactive shell: in a script, run a file with \i FILE`)
	}
	if len(args) > 0 {
		return b.editFile(ctx, expandHome(args[0]))
	}
	f, err := os.CreateTemp("", "nodedb-*.sql")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // only its owner can read it
	text := b.text
	if text != "" && !b.unsent {
		text += ";"
	}
	_, err = f.WriteString(text + "\n")
	earlier := time.Now().Add(-time.Minute) // so that a quick save changes the file's time
	if err := cmp.Or(err, f.Close(), os.Chtimes(f.Name(), earlier, earlier)); err != nil {
		return err
	}
	return b.editFile(ctx, f.Name())
}

func (b *queryBuffer) editFile(ctx context.Context, file string) error {
	s, before := b.shell, modified(file)
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"), "vi")
	cmd := exec.Command("sh", "-c", editor+` "$1"`, "sh", file) // without ctx, because Ctrl-C belongs to the editor
	if screen := tty.Raw(s.o.Stdout); screen != nil {
		cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, screen, screen
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("nothing was run, because the editor %q has failed (%w): VISUAL or EDITOR names it", editor, err)
	}
	if modified(file).Equal(before) {
		return s.say("Nothing was run, because the file was not saved.")
	}
	text, err := readScript(file)
	if err != nil {
		return err
	}
	if b.remember != nil && tty.Escape(text) == text { // a variable may have put stored text into it
		b.remember(text)
	}
	if !s.complete(text) {
		b.text, b.unsent = strings.TrimSpace(text), true
		return s.say(`Nothing was run, because the last statement has no semicolon. \e edits the text again.`)
	}
	s.input.typed(ctx, text)
	return ctx.Err()
}

// modified returns the time of a file's last change, which is zero if the file is missing.
func modified(file string) time.Time {
	if info, err := os.Stat(file); err == nil {
		return info.ModTime()
	}
	return time.Time{}
}
