package audit

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestTheLogFollowsARotation(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := filepath.Join(t.TempDir(), "logs")
	must(os.Mkdir(dir, 0o700))
	path := filepath.Join(dir, "audit")
	var complaints strings.Builder
	l, err := Open(Options{File: path, Logger: slog.New(slog.NewTextHandler(&complaints, nil)), Now: time.Now})
	must(err)

	l.LoggedIn("", "a", nil)
	must(os.Rename(path, path+".1"))
	l.LoggedIn("", "b", nil)
	must(errors.Join(os.Rename(path, path+".2"), os.WriteFile(path, nil, 0o600))) // logrotate's create
	l.LoggedIn("", "c", nil)
	if complaints.Len() > 0 {
		t.Error(complaints.String())
	}
	must(os.Rename(dir, dir+".old")) // no file can be created
	l.LoggedIn("", "d", nil)
	if !strings.Contains(complaints.String(), "events go to the old file") {
		t.Errorf("the node's log has %q", complaints.String())
	}
	must(l.Close())

	for name, want := range map[string]string{"audit.1": "a", "audit.2": "b", "audit": "cd"} {
		text, err := os.ReadFile(filepath.Join(dir+".old", name))
		must(err)
		if got := regexp.MustCompile(`.*"role":"(.)".*\n`).ReplaceAllString(string(text), "$1"); got != want {
			t.Errorf("%s has the logins of %q, want %q", name, got, want)
		}
	}
}
