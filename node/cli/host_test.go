package cli

import (
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// withoutNode are the commands that connect to no running node.
var withoutNode = []string{
	"start", "demo", "version", "cert", "generate", "backup list", "backup verify", "backup mount",
	"bench compare", "bench limits", "bench growth", "bench volume", "bench soak", "bench null", "bench report", "bench wide",
	"nodetool", // its verbs are commands too
}

func TestEveryCommandThatConnectsAcceptsHost(t *testing.T) {
	var walk func(prefix string, commands []*cli.Command)
	walk = func(prefix string, commands []*cli.Command) {
		for _, cmd := range commands {
			name := prefix + cmd.Name
			if slices.Contains(withoutNode, name) || cmd.SkipFlagParsing {
				continue
			}
			if walk(name+" ", cmd.Subcommands); name == "ring" || name == "upgrade" { // only their subcommands connect
				continue
			}
			if c, err := parse(t, strings.Fields("nodedb "+name+" --host h")...); err != nil || c.String("host") != "h" {
				t.Errorf("%s does not accept --host: %v", name, err)
			}
		}
	}
	walk("", newApp(Commands(nil)).Commands)
}

// hangingUp returns the port of a listener that counts its connections, and closes them.
func hangingUp(t *testing.T) (port string, connections *atomic.Int64) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	connections = new(atomic.Int64)
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			connections.Add(1)
			_ = conn.Close()
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		accepting.Wait()
	})
	return strconv.Itoa(l.Addr().(*net.TCPAddr).Port), connections
}

// TestHostIsWhereCommandsConnect runs the commands that also have a HOST argument.
func TestHostIsWhereCommandsConnect(t *testing.T) {
	testscale.Require(t, testscale.CI)
	port, connections := hangingUp(t)
	local, _ := hangingUp(t) // for a command that ignores --host
	t.Setenv("NODEDB_HTTP_PORT", local)
	t.Setenv("NODEDB_NATIVE_TRANSPORT_PORT", local)
	for _, line := range []string{
		"statements", "statements --running",
		"shell -e x", "status", "status k.t", "health", "hot", "jobs", "tablespaces", "tombstones", "ring show", "ring plan",
		"decommission", "remove n", "recover", "repair status", "scrub", "check-bucket --bucket photos", "access-key", "doctor", "bench",
		"load host_test.go --table k.t", "unload --table k.t " + filepath.Join(t.TempDir(), "t.csv"),
		"profile heap --output " + filepath.Join(t.TempDir(), "p"), "doctor --bundle --output " + filepath.Join(t.TempDir(), "b"),
	} {
		before := connections.Load()
		if got, _ := runCaptured(t, line+" --host 127.0.0.1:"+port); connections.Load() == before {
			t.Errorf("%s has not connected to --host: %s", line, got)
		}
	}
	for _, line := range []string{"shell a", "status a", "jobs a", "decommission a", "remove n a", "doctor a", "unload f a", "import s a"} {
		if got, status := runCaptured(t, line+" --host b"); status != exitUsage || !strings.Contains(got, "both name a node") {
			t.Errorf("%s --host b: got status %d and %q", line, status, got)
		}
	}
}

func TestAnAddressIsNotATable(t *testing.T) {
	local, connections := hangingUp(t)
	t.Setenv("NODEDB_HTTP_PORT", local)
	for _, line := range []string{"compact k.t 10.0.0.1", "compact k.t node2", "flush k 10.0.0.1:8181", "clearsnapshot --all ::1"} {
		if got, status := runCaptured(t, line); status != exitUsage || !strings.Contains(got, "select a node with --host") {
			t.Errorf("%s: got status %d and %q", line, status, got)
		}
	}
	if connections.Load() > 0 {
		t.Error("a command has connected to the default node")
	}
}

func TestHostMayBeAList(t *testing.T) {
	db := nodetest.Start(t)
	db.Exec("CREATE KEYSPACE k; CREATE TABLE k.t (k int PRIMARY KEY) WITH cdc = true")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	down, up := l.Addr().String()+",", strings.TrimPrefix(db.URL(), "http://")
	_ = l.Close()
	for line, want := range map[string]int{
		"status --host " + down + up:                  0,
		"ring show --host " + down + up:               0,
		"changes k.t --until now --host " + down + up: 0,
		"changes k.t --until now " + down + up:        0,
		`shell -e \dt --host ` + down + db.Hosts()[0]: 0,
		"status --host " + down + down:                exitFailed,
		"statements --host " + down + up:              0,
		"settings --host " + down + up:                0,
		"settings --local --host " + down + up:        exitUsage,
		"status --host ,":                             exitUsage,
		"jobs --host " + down + up:                    exitUsage,
		"decommission --host " + down + up:            exitUsage,
		"nodetool drain --host " + down + up:          exitUsage,
	} {
		if got, status := runCaptured(t, line); status != want {
			t.Errorf("%s: got status %d, want %d: %s", line, status, want, got)
		}
	}
}
