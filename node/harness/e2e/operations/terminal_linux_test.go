package operations

import (
	"bufio"
	"errors"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/nodedb/nodedb/node/harness/e2e"
)

// controlText sets the title, clears the screen, overwrites text and reverses it.
const controlText = "MARK\x1b]0;x\a\u009b2J\rOVER\b\u202e"

// openTerminal returns both ends of a new pseudo terminal.
func openTerminal(t *testing.T) (master, slave *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("this machine has no pseudo terminals: %v", err)
	}
	t.Cleanup(func() { _ = master.Close() })
	fd := int(master.Fd())
	number, err := unix.IoctlGetUint32(fd, unix.TIOCGPTN)
	if err := errors.Join(err, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0),
		unix.IoctlSetWinsize(fd, unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 200})); err != nil {
		t.Fatal(err)
	}
	slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(int(number)), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = slave.Close() })
	return master, slave
}

// onTerminal starts nodedb on a pseudo terminal, and returns the terminal's other end.
func onTerminal(t *testing.T, args ...string) *os.File {
	t.Helper()
	master, slave := openTerminal(t)
	defer func() { _ = slave.Close() }()
	cmd := exec.CommandContext(e2e.Deadline(t, time.Minute), e2e.Binary(), args...)
	cmd.Env = append(os.Environ(), "TERM=xterm", "NO_COLOR=", "INPUTRC=/dev/null", "HOME="+t.TempDir())
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return master
}

// wantHarmless reads a terminal until it has shown a text. No part of controlText may arrive unescaped.
func wantHarmless(t *testing.T, terminal io.Reader, until string) {
	t.Helper()
	var shown strings.Builder
	for r := bufio.NewReader(terminal); !strings.HasSuffix(shown.String(), until); {
		b, err := r.ReadByte()
		if err != nil {
			t.Fatalf("%q is missing in %q", until, &shown)
		}
		shown.WriteByte(b)
	}
	checkHarmless(t, shown.String())
}

func checkHarmless(t *testing.T, shown string) {
	t.Helper()
	// The last two would be the program's own sequences, escaped by mistake.
	for _, part := range []string{"\x1b]", "\u009b", "\rOVER", "\b", "\u202e", `\x1b[`, `\r\`} {
		if strings.Contains(shown, part) {
			t.Errorf("the terminal has received %q in %q", part, shown)
			return
		}
	}
}

func TestStoredTextCannotControlATerminal(t *testing.T) {
	n := e2e.StartCluster(t, 1).Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		`CREATE TABLE k.t (k text PRIMARY KEY, plain int, "`+controlText+`" int) WITH comment = '`+controlText+`'`,
		"INSERT INTO k.t (k) VALUES ('"+controlText+"')")
	host := e2e.CQLHost(n)
	const query = "SELECT * FROM k.t"
	rows := e2e.WriteFile(t, "rows.csv", []byte(`k,"`+controlText+"\"\na,b\nc,d\n"))
	for name, c := range map[string]struct {
		args []string
		want string
	}{
		"colours":  {[]string{"shell", "-e", query}, "\x1b[33mMARK"},
		"csv":      {[]string{"shell", "-e", query, "--format", "csv"}, `MARK\x1b]0;x\x07\u009b2J\rOVER\x08\u202e`},
		"json":     {[]string{"shell", "-e", query, "--json"}, "MARK"},
		"describe": {[]string{"shell", "-e", "DESCRIBE TABLE k.t"}, "MARK"},
		"error":    {[]string{"shell", "-e", "SELECT CAST(k AS int) FROM k.t", "--language", "sql"}, "MARK"},
		"copy":     {[]string{"shell", "-e", "COPY k.t TO '/dev/stdout'"}, "were escaped"},
		"unload":   {[]string{"unload", "-", "--table", "k.t"}, "were escaped"},
		"device":   {[]string{"unload", "/dev/tty", "--table", "k.t"}, "MARK"},
		"parquet":  {[]string{"unload", "-", "--table", "k.t", "--format", "parquet"}, "would corrupt"},
		"binary":   {[]string{"shell", "-e", `CREATE DATABASE d; \c d; COPY (SELECT 1) TO STDOUT BINARY`}, "would corrupt"},
		"rejects":  {[]string{"load", rows, "--table", "k.t", "--max-rejects", "1"}, "MARK"},
	} {
		t.Run(name, func(t *testing.T) {
			shown, _ := io.ReadAll(onTerminal(t, append(c.args, host)...)) // A terminal ends with EIO.
			if checkHarmless(t, string(shown)); !strings.Contains(string(shown), c.want) {
				t.Errorf("%q is missing in %q", c.want, shown)
			}
		})
	}
	t.Run("completion", func(t *testing.T) {
		terminal := onTerminal(t, "shell", host)
		wantHarmless(t, terminal, "nodedb> ")
		if _, err := terminal.WriteString(query + " WHERE \t"); err != nil {
			t.Fatal(err)
		}
		wantHarmless(t, terminal, "plain")
	})
	t.Run("log", func(t *testing.T) {
		t.Setenv("NODEDB_"+controlText+"END", "1")
		wantHarmless(t, onTerminal(t, "start", "--ephemeral", "--listen", n.IP, "--log-format", "json"), "END")
	})
	if piped, _ := e2e.Run(t, nil, "unload", "-", "--table", "k.t", host); strings.Count(piped, controlText) != 2 {
		t.Errorf("a pipe has received %q", piped)
	}
}
