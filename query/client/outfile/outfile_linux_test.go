package outfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func writing(text string, failure error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return errors.Join(err, failure)
	}
}

func expect(t *testing.T, name, want string) {
	t.Helper()
	if got, err := os.ReadFile(name); err != nil || string(got) != want {
		t.Errorf("%s has %q, want %q: %v", name, got, want, err)
	}
}

func TestLinksAndModesStay(t *testing.T) {
	for kind, link := range map[string]func(string, string) error{"symbolic": os.Symlink, "hard": os.Link} {
		t.Run(kind, func(t *testing.T) {
			t.Chdir(t.TempDir())
			must(t, os.WriteFile("real", []byte("yesterday"), 0o600), os.Chmod("real", 0o660), link("real", "link"))
			if err := Write(t.Context(), "link", writing("half", io.EOF)); !errors.Is(err, io.EOF) {
				t.Error(err)
			}
			expect(t, "real", "yesterday")
			if HasHardLinks("link") != (kind == "hard") {
				t.Errorf("HasHardLinks returns %t", HasHardLinks("link"))
			}
			for _, text := range []string{"longer than yesterday", "short", ""} {
				must(t, Write(t.Context(), "link", writing(text, nil)))
				expect(t, "real", text)
			}
			info, err := os.Stat("real")
			must(t, err)
			if files, _ := filepath.Glob("*"); info.Mode() != 0o660 || len(files) != 2 {
				t.Errorf("mode %v, files %v", info.Mode(), files)
			}
		})
	}
}

func TestDanglingLink(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.MkdirAll("a/b", 0o700), os.Symlink("a/b", "dir"), os.Symlink("../real", "a/b/link"))
	must(t, Write(t.Context(), "dir/link", writing("rows", nil)))
	expect(t, "a/real", "rows")
}

func TestOverlappingWritesDoNotMix(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, Write(t.Context(), "file", func(w io.Writer) error {
		return writing("last", Write(t.Context(), "file", writing("the first", nil)))(w)
	}))
	expect(t, "file", "last")
}

func TestNamedPipe(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, syscall.Mkfifo("pipe", 0o600))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Write(ended, "pipe", writing("", nil)); !errors.Is(err, context.Canceled) {
		t.Errorf("without a reader: %v", err)
	}
	reader, err := os.OpenFile("pipe", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	must(t, err)
	must(t, Write(t.Context(), "pipe", writing("rows", nil)))
	if got, err := io.ReadAll(reader); string(got) != "rows" {
		t.Errorf("%q, %v", got, err)
	}
	err = Write(t.Context(), "pipe", func(w io.Writer) error { return writing("rows", reader.Close())(w) })
	if !errors.Is(err, syscall.EPIPE) {
		t.Errorf("after the reader has left: %v", err)
	}
}

func TestDescriptors(t *testing.T) {
	t.Chdir(t.TempDir())
	file, err := os.OpenFile("file", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(t, err)
	name := fmt.Sprint("/dev/fd/", file.Fd())
	must(t, Write(t.Context(), name, writing("a", nil)))
	stdout := os.Stdout
	os.Stdout = file
	err = Write(t.Context(), name, writing("b", nil))
	os.Stdout = stdout
	must(t, err, file.Close())
	expect(t, "file", "ab")
}
