package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// appTests are an application's own tests of its storage.
type appTests struct {
	name string
	source
	folder string   // of the package
	run    string   // the tests, as go test -run takes them
	env    []string // {server} stands for the address
	schema *ddl     // where the tests don't make it themselves
	local  bool     // they look for their server at 127.0.0.1, wherever it is
}

var appsTests = []appTests{
	{
		name: "temporal", source: temporal, folder: "common/persistence/tests", run: "^TestCassandra",
		env: []string{"CASSANDRA_SEEDS={server}", "CASSANDRA_PORT=9042"},
	},
	{
		name: "jaeger", source: jaeger, folder: "internal/storage/integration", run: "^TestCassandra",
		env: []string{"STORAGE=cassandra"}, schema: &jaegerSchema, local: true,
	},
}

// TestApps runs applications' own tests of their storage.
func TestApps(t *testing.T) {
	appsOnly(t)
	for _, a := range appsTests {
		t.Run(a.name, func(t *testing.T) {
			if !appAsked(a.name) {
				t.Skip("run it with -apps " + a.name)
			}
			a.test(t)
		})
	}
}

// testEnded is how a test of Go's says that it, or a part of it, has ended.
var testEnded = regexp.MustCompile(`^\s*--- (PASS|FAIL|SKIP): (\S+)`)

func (a *appTests) test(t *testing.T) {
	loopback.Require(t)
	source := a.dir(t, a.name)
	program := supplied(t, "apps-binaries", *appsBinaries, a.name+".test", "the compiled tests of "+a.folder)
	prefix := e2e.NewPrefix()
	inside := os.Getenv(e2e.InNamespace) != ""
	if a.local {
		prefix = "127.0.0"
		switch {
		case *appsServer != "" && *appsServer != "127.0.0.1":
			t.Skip("its tests look for their server at 127.0.0.1 only")
		case *appsServer == "" && !inside: // that address is nobody's but this test's there
			out := e2e.RunInNamespace(t, "-apps="+a.name, "-apps-sources="+*appsSources, "-apps-binaries="+*appsBinaries,
				"-clients-dir="+*clientsDir)
			for line := range strings.Lines(out) {
				if _, figures, ok := strings.Cut(line, a.named()); ok {
					t.Logf("%s%s", a.named(), strings.TrimSpace(figures))
				}
			}
			return
		}
	}
	server := appServer(t, prefix, 3)
	if a.schema != nil {
		build(t, server, a.name, a.schema.script(t, source))
	}
	a.runAt(t, server, filepath.Join(source, a.folder), program)
}

// named begins the line of figures.
func (a *appTests) named() string { return a.name + "'s own tests: " }

// runAt runs the tests against a server.
func (a *appTests) runAt(t *testing.T, server, dir, program string) {
	t.Helper()
	cmd := exec.CommandContext(e2e.Deadline(t, suiteTimeout), program, "-test.v", "-test.run="+a.run)
	cmd.Dir, cmd.Env = dir, os.Environ()
	for _, e := range a.env {
		cmd.Env = append(cmd.Env, strings.ReplaceAll(e, "{server}", server))
	}
	out, err := cmd.CombinedOutput()
	if err := os.MkdirAll(*clientsDir, 0o755); err != nil {
		t.Error(err)
	}
	log := filepath.Join(*clientsDir, a.name+".log")
	if err := os.WriteFile(log, out, 0o600); err != nil {
		t.Error(err)
	}
	ended := map[string]int{}
	for line := range strings.Lines(string(out)) {
		if m := testEnded.FindStringSubmatch(line); m != nil {
			ended[m[1]]++
			if m[1] == "FAIL" {
				t.Errorf("%s failed", m[2])
			}
		}
	}
	if err != nil || ended["PASS"] == 0 {
		t.Errorf("its tests ended with %v; what they wrote is in %s", err, log)
	}
	t.Logf("%s%d tests and parts of them passed, %d failed, %d were skipped", a.named(), ended["PASS"], ended["FAIL"], ended["SKIP"])
}
