// Package tty keeps text from controlling a terminal. All of the program's output passes through a Writer, which shows
// control characters as escapes if it writes to a terminal. Pipes and files get every byte unchanged. The program's own
// colours and cursor movements go through Control.
//
// TestOutputPassesThroughTTY in node/harness/structure lists the code that may go around this package. Start reading
// at Writer.
package tty

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"os"
	"sync"

	"github.com/mattn/go-isatty"
)

// Stdout and Stderr take the place of os.Stdout and os.Stderr. They follow those variables if a test replaces them.
var (
	Stdout = &Writer{file: func() *os.File { return os.Stdout }}
	Stderr = &Writer{file: func() *os.File { return os.Stderr }}
)

// Writer writes to a file, and applies Escape if the file is a terminal. It is safe for concurrent use.
type Writer struct {
	file func() *os.File

	mu      sync.Mutex
	checked *os.File // The escaper was chosen for this file.
	escaper *escaper // It is nil unless the file is a terminal.
}

// NewWriter returns a Writer for a file that the user has named, which may be a terminal such as /dev/tty.
func NewWriter(file *os.File) *Writer { return &Writer{file: func() *os.File { return file }} }

// Write holds back the end of p if its meaning depends on the next byte. See Flush.
func (w *Writer) Write(p []byte) (int, error) {
	if e := w.currentEscaper(); e != nil {
		return e.Write(p)
	}
	return w.file().Write(p)
}

// Flush shows an incomplete character or a carriage return at the end of the output.
func (w *Writer) Flush() error {
	if e := w.currentEscaper(); e != nil {
		return e.control("")
	}
	return nil
}

// Fd lets callers query the terminal, for example for its size.
func (w *Writer) Fd() uintptr { return w.file().Fd() }

// Stat describes the file.
func (w *Writer) Stat() (os.FileInfo, error) { return w.file().Stat() }

func (w *Writer) currentEscaper() *escaper {
	w.mu.Lock()
	defer w.mu.Unlock()
	if file := w.file(); file != w.checked {
		w.checked, w.escaper = file, nil
		if isTerminal(file) {
			w.escaper = &escaper{to: file}
		}
	}
	return w.escaper
}

// isTerminal avoids File.Fd, which would disable the deadlines of a pipe.
func isTerminal(file *os.File) (is bool) {
	conn, err := file.SyscallConn()
	return err == nil && conn.Control(func(fd uintptr) { is = isatty.IsTerminal(fd) }) == nil && is
}

// escaperOf returns nil unless w is or embeds a Writer or a Buffer that leads to a terminal.
func escaperOf(w io.Writer) *escaper {
	if own, ok := w.(interface{ currentEscaper() *escaper }); ok {
		return own.currentEscaper()
	}
	return nil
}

// ErrBinary is the result of CheckBinary for a terminal.
var ErrBinary = errors.New("a terminal would corrupt this binary format: " + Advice)

// Advice says how to get output without escapes.
const Advice = "write to a file or a pipe, and run ssh or docker without -t"

// CheckBinary returns ErrBinary if w leads to a terminal.
func CheckBinary(w io.Writer) error {
	if escaperOf(w) != nil {
		return ErrBinary
	}
	return nil
}

// Sequence is a control sequence of the program's own. It never contains stored text.
type Sequence string

// These are the sequences that several commands use.
const (
	EraseLine   Sequence = "\r\x1b[K"
	ClearScreen Sequence = "\x1b[H\x1b[J"
)

// Control writes a sequence without escaping it. The caller decides whether w should get sequences at all. A sequence
// is only decoration, so a failure is left for the next write to report.
func Control(w io.Writer, s Sequence) {
	e := escaperOf(w)
	if e == nil {
		_, _ = io.WriteString(w, string(s))
		return
	}
	if b, ok := w.(interface{ flushText() error }); ok {
		_ = b.flushText()
	}
	_ = e.control(s)
}

// Raw returns the terminal behind a Writer, or nil if there is none. It is for libraries that draw by themselves. The
// caller must apply Escape to the text that it gives them.
func Raw(w io.Writer) *os.File {
	e := escaperOf(w)
	if e == nil {
		return nil
	}
	file, _ := e.to.(*os.File)
	return file
}

// Buffer is a bufio.Writer that also buffers the sequences of Control, so that a colour costs no system call.
type Buffer struct {
	*bufio.Writer
	// For a terminal, text passes from Writer through escaper into escaped. Otherwise both are nil.
	escaper *escaper
	escaped *bufio.Writer
}

// NewBuffer returns a buffer of size bytes in front of w.
func NewBuffer(w io.Writer, size int) *Buffer {
	terminal := Raw(w)
	if terminal == nil {
		return &Buffer{Writer: bufio.NewWriterSize(w, size)}
	}
	escaped := bufio.NewWriterSize(terminal, size)
	e := &escaper{to: escaped}
	return &Buffer{Writer: bufio.NewWriterSize(e, size), escaper: e, escaped: escaped}
}

// Flush writes all that is buffered.
func (b *Buffer) Flush() error {
	if err := b.flushText(); err != nil || b.escaper == nil {
		return err
	}
	return cmp.Or(b.escaper.control(""), b.escaped.Flush())
}

func (b *Buffer) flushText() error         { return b.Writer.Flush() }
func (b *Buffer) currentEscaper() *escaper { return b.escaper }
