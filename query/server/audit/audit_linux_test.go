package audit

import (
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A collector that restarts deletes its pipe and creates it again.
func TestANamedPipeIsNotOpenedAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, readErr := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	l, err := Open(Options{File: path, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
	if err := errors.Join(readErr, err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}
	l.LoggedIn("", "a", nil)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a file has taken the pipe's place: %v", err)
	}
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	l.LoggedIn("", "b", nil) // the new pipe has no reader
	closeErr := l.Close()
	text, err := io.ReadAll(reader)
	if err := errors.Join(closeErr, err, reader.Close()); err != nil || strings.Count(string(text), "LOGIN") != 2 {
		t.Errorf("the first pipe has %q; the error is %v", text, err)
	}
}
