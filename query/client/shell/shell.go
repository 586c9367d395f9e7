// Package shell is the interactive shell and its batch mode, for any server that speaks the CQL binary protocol. It reaches the
// server only over the network. Start reading at Run.
package shell

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/client/credentials"
	files "github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/textfile"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// Exit codes of Run.
const (
	ExitDone         = 0
	ExitNoConnection = 1
	ExitFailed       = 2 // a statement failed in batch mode
	ExitUsage        = 64
)

// Options of Run.
type Options struct {
	Hosts    []string // HOST or HOST:PORT: the first is connected to, the others are tried when the connection is lost. Default 127.0.0.1
	Port     string   // of hosts without one; default 9042
	Keyspace string   // USE it after connecting; with Database, a schema
	Database string   // enter it after connecting

	Scripts []Script // -e and -f: run these in order and leave
	Execute string   // short for a further Script with this Text
	File    string   // short for a further Script with this File
	Format  string   // table (default), vertical, csv, json, ndjson or markdown

	Language string // auto (default) or sql: see \language

	Variables       map[string]string // as if set by \set
	ContinueOnError bool              // short for setting the variable ON_ERROR_STOP to off

	User, Password string
	TLS            *tls.Config
	ConnectTimeout time.Duration // default 5 s
	RequestTimeout time.Duration // of one page of a statement; default 30 s
	AwaitsLongWork bool          // RequestTimeout does not limit schema changes and writes

	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// What is a terminal. Without a terminal on both Stdin and Stdout statements are read from Stdin in batch mode, unless a script is given. The line
	// editor works on the process's own terminal: with StdinTerminal and StdoutTerminal Stdin and Stdout must be os.Stdin and tty.Stdout.
	StdinTerminal, StdoutTerminal, StderrTerminal bool
	NoColor                                       bool // as with the variable NO_COLOR set: no colour on a terminal either

	HistoryFile string    // default ~/.nodedb/shell_history; - is none
	Commands    []Command // more commands, such as the demo's \kill
	Banner      string    // shown before the first prompt, instead of the usual greeting
	Version     string    // of nodedb, for SHOW VERSION
}

// Script is either the Text of statements, or a File that has them. The File - is Stdin.
type Script struct{ Text, File string }

// Command is a command of the shell that its caller adds. Its Name begins with a backslash.
type Command struct {
	Name  string // \kill
	Args  string // what it takes, for HELP: N
	Help  string // one line
	Run   func(ctx context.Context, out io.Writer, args []string) error
	Hosts func() []string // nil, or asked after Run: the hosts that the shell may connect to from now on
}

// withDefaults fills in what wasn't said.
func (o Options) withDefaults() Options {
	for _, short := range []Script{{Text: o.Execute}, {File: o.File}} {
		if short != (Script{}) {
			o.Scripts = append(slices.Clip(o.Scripts), short)
		}
	}
	if len(o.Scripts) == 0 && (!o.StdinTerminal || !o.StdoutTerminal) {
		o.Scripts = []Script{{File: "-"}}
	}
	if o.Port == "" {
		o.Port = wire.DefaultPort
	}
	if len(o.Hosts) == 0 {
		o.Hosts = []string{defaultHost}
	}
	if o.ConnectTimeout == 0 {
		o.ConnectTimeout = defaultConnectTimeout
	}
	if o.RequestTimeout == 0 {
		o.RequestTimeout = defaultRequestTimeout
	}
	if o.Stdin == nil {
		o.Stdin = bytes.NewReader(nil)
	}
	if o.Stdout == nil {
		o.Stdout = io.Discard
	}
	if o.Stderr == nil {
		o.Stderr = io.Discard
	}
	return o
}

// shell is a running shell. One goroutine works in it.
type shell struct {
	hungUp bool // the shell itself has closed conn

	o           Options
	out         *output
	errColour   bool
	interactive bool
	dial        func(ctx context.Context, addr string, sqlSession bool) (session, error)
	read        lineReader                 // interactive only
	size        func() (width, height int) // of the terminal

	hosts  []string
	conn   session // of the language auto outside transactions, and of the shell's own queries
	sql    sqlSession
	server server
	words  suggester

	database        string // "": the shell is among the keyspaces
	keyspace        string
	keyspaceIsNew   bool // conn does not have it yet
	level, serial   consistency.Level
	serialGiven     bool
	paging          bool
	pageSize        int
	tracing, timing bool
	expand          string
	explainedWide   bool          // the user knows why a table is shown vertically
	language        string        // the user's choice
	elapsed         time.Duration // spent waiting for the server during the current statement
	describes       describer

	input    interpreter
	redirect redirection
	confirm  confirmer

	leftByUse bool // USE has left a database for a keyspace, so USE also enters databases again

	failed bool // a statement failed
	quit   bool // EXIT was said

	stdinHasRows bool // the running script is from -e, and no other has used up Stdin
}

const (
	interactivePage = 100  // rows a page, and between two ---MORE---
	batchPage       = 1000 // rows a page
	maxPageSize     = 100_000
)

func newShell(o Options) *shell {
	o = o.withDefaults()
	colour := !o.NoColor
	s := &shell{
		o: o, hosts: o.Hosts, keyspace: o.Keyspace, level: consistency.LocalQuorum, serial: consistency.Serial, paging: true, pageSize: batchPage,
		out: newOutput(o.Stdout, colour && o.StdoutTerminal), errColour: colour && o.StderrTerminal,
		expand: expandOff, language: languageAuto,
		interactive: len(o.Scripts) == 0,
	}
	if s.interactive {
		s.pageSize, s.expand, s.timing = interactivePage, expandAuto, true
	}
	s.dial, s.size = s.dialWire, terminalSize
	s.words = suggester{rows: s.rows, keyspace: func() string { return s.keyspace }, beginnings: s.beginnings}
	s.sql, s.confirm = sqlSession{shell: s}, confirmer{shell: s}
	s.redirect = redirection{shell: s, stdout: s.out}
	s.input = interpreter{shell: s, variables: variables{}, buffer: queryBuffer{shell: s}}
	maps.Copy(s.input.variables, o.Variables)
	if o.ContinueOnError {
		s.input.variables[onErrorStop] = "off"
	}
	s.words.variables = s.input.variables
	return s
}

// Run runs a shell and gives the process's exit code. Everything it has to say was said on Stdout and Stderr. When ctx ends, so does the shell; an
// interactive one takes no notice of an end that was caused by an interrupt (signal.NotifyContext's cause), since Ctrl-C ends a statement there.
func Run(ctx context.Context, o Options) (exitCode int) {
	if err := checkOptions(o); err != nil {
		if o.Stderr != nil {
			_, _ = fmt.Fprintf(o.Stderr, "nodedb shell: %v\n", err)
		}
		return ExitUsage
	}
	s := newShell(o)
	if s.interactive {
		var stop func()
		ctx, stop = withoutInterrupt(ctx)
		defer stop()
	} else {
		s.o.Stdin = files.Interruptible(ctx, s.o.Stdin)
	}
	return s.run(ctx)
}

func checkOptions(o Options) error {
	for _, c := range o.Commands {
		if !strings.HasPrefix(c.Name, `\`) || c.Run == nil {
			return fmt.Errorf("command %q must begin with a backslash and have a Run", c.Name)
		}
	}
	for name, value := range o.Variables {
		if err := checkVariable(name, value); err != nil {
			return err
		}
	}
	if err := checkLanguage(cmp.Or(o.Language, languageAuto)); err != nil {
		return err
	}
	return checkFormat(o.Format)
}

func (s *shell) run(ctx context.Context) (exitCode int) {
	defer func() {
		if err := s.redirect.close(); err != nil {
			s.complain("%v", err)
			exitCode = ExitFailed
		}
	}()
	defer func() { _ = s.out.Flush() }()
	texts, names := make([]string, len(s.o.Scripts)), make([]string, len(s.o.Scripts))
	for i, from := range s.o.Scripts {
		var err error
		if texts[i], names[i], err = s.script(from); err != nil {
			s.complain("%v", err)
			return ExitFailed
		}
	}
	if err := s.connect(ctx); err != nil {
		s.complain("%v%s", err, credentials.Advice(err, s.o.TLS != nil))
		return ExitNoConnection
	}
	defer func() { _ = s.conn.Close() }()
	defer s.sql.close()
	if err := s.begin(ctx); err != nil {
		s.complain("%v", err)
		return ExitNoConnection
	}
	if s.interactive {
		defer s.sql.leaveTransaction()
		return s.interact(ctx)
	}
	for i, from := range s.o.Scripts {
		if s.quit {
			s.complain("skipping %s, because an earlier script has ended the shell", cmp.Or(from.File, "-e"))
			continue
		}
		s.stdinHasRows = from.File == "" && !slices.Contains(s.o.Scripts, Script{File: "-"})
		if err := s.input.batch(ctx, names[i], texts[i]); err != nil {
			s.complain("%v", err)
			s.quit = true
		}
	}
	s.sql.leaveTransaction()
	if s.failed {
		return ExitFailed
	}
	return ExitDone
}

// begin applies the options' database, keyspace and language.
func (s *shell) begin(ctx context.Context) error {
	if s.o.Database != "" {
		return s.enter(ctx, s.o.Database, s.o.Keyspace)
	}
	if err := s.takeKeyspace(ctx); err != nil {
		return err
	}
	return s.chooseLanguage(ctx, cmp.Or(s.o.Language, languageAuto))
}

// script reads what is to be run in batch mode. It is read whole, before anything is done.
func (s *shell) script(from Script) (script, name string, err error) {
	switch {
	case from.File == "":
		return from.Text, "", nil
	case from.File != "-":
		script, err = readScript(from.File)
		return script, from.File, err
	}
	b, err := io.ReadAll(io.LimitReader(s.o.Stdin, maxScript+1))
	if err == nil && len(b) > maxScript {
		err = fmt.Errorf("standard input exceeds %d MiB: split the script, or import data with nodedb load", maxScript>>20)
	}
	if err == nil {
		b, err = textfile.Decode(b)
	}
	return string(b), "", err
}

// maxScript bounds a script in bytes.
const maxScript = 256 << 20

func readScript(file string) (string, error) {
	info, err := os.Stat(file)
	if err != nil {
		return "", err
	}
	if info.Size() > maxScript {
		return "", fmt.Errorf("%s exceeds %d MiB: split the script, or import data with nodedb load", file, maxScript>>20)
	}
	b, err := textfile.Read(file)
	return string(b), err
}

// note says something that is no data.
func (s *shell) note(format string, args ...any) {
	_ = s.out.Flush()
	_, _ = fmt.Fprintf(s.o.Stderr, format+"\n", args...)
}

// complain says what went wrong.
func (s *shell) complain(format string, args ...any) {
	_ = s.out.Flush()
	text := fmt.Sprintf(format, args...)
	if s.interactive {
		if s.errColour {
			tty.Control(s.o.Stderr, colourNull)
			defer tty.Control(s.o.Stderr, colourReset)
		}
		_, _ = fmt.Fprintln(s.o.Stderr, text)
		return
	}
	_, _ = fmt.Fprintln(s.o.Stderr, "nodedb shell: "+text)
}

// params returns the parameters of a statement.
func (s *shell) params() *wire.Params {
	p := &wire.Params{Consistency: uint16(s.level), PageSize: int32(s.pageSize)}
	if s.serialGiven {
		p.Serial = uint16(s.serial)
	}
	return p
}
