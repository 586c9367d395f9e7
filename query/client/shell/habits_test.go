package shell

import (
	_ "embed"
	"io"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

//go:embed testdata/first_commands.txt
var firstCommands string

// inputFunc is a user who reads all of each result.
type inputFunc func() (string, error)

func (f inputFunc) Input(string, string) (string, error) { return f() }
func (inputFunc) More(string) bool                       { return true }

func (inputFunc) Confirm(string) bool { return false }

func TestFirstCommands(t *testing.T) {
	db := nodetest.Start(t)
	inFolder(t, map[string]string{"pets.sql": "SELECT * FROM pets;"})
	var screen strings.Builder
	s := newShell(Options{Hosts: db.Hosts(), Stdout: &screen, Stderr: &screen, StdinTerminal: true, StdoutTerminal: true})
	s.out.colour, s.errColour = false, true // only errors have a colour
	s.size = func() (int, int) { return 200, 50 }
	s.read = inputFunc(func() (string, error) {
		if greeting := screen.String(); !strings.Contains(greeting, "(nodedb)") || strings.Contains(greeting, "Cassandra") {
			t.Errorf("the greeting is %q", greeting)
		}
		for line := range strings.Lines(firstCommands) {
			if line == "\n" || line[0] == '#' {
				continue
			}
			input, want, fails := strings.Cut(line, " !!")
			if !fails {
				input, want, _ = strings.Cut(line, " =>")
			}
			if !s.complete(input) {
				t.Errorf("%s: the shell waits for more input", input)
			}
			screen.Reset()
			s.input.typed(t.Context(), input)
			got := screen.String()
			if strings.Contains(got, string(colourNull)) != fails || !strings.Contains(got, strings.TrimSpace(want)) {
				t.Errorf("%sgot %.600q", line, got)
			}
		}
		return "", io.EOF
	})
	if code := s.run(t.Context()); code != ExitDone {
		t.Errorf("exit %d: %s", code, &screen)
	}
}
