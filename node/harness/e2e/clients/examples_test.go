package clients

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// driverExample is a program on the page about drivers. TestClients runs it once its driver is installed.
type driverExample struct {
	language string   // of its fenced block
	file     string   // what the page says to save it as
	command  []string // followed by the file's path; {dir} is the client's folder
}

// driverExamples are by the name of their client.
var driverExamples = map[string]driverExample{
	"python": {"python", "orders.py", []string{"{dir}/venv/bin/python"}},
	"java":   {"java", "Orders.java", []string{"java", "-XX:TieredStopAtLevel=1", "-cp", "{dir}/lib/*"}},
	// An ES module finds packages only from its own folder, or on standard input from the working directory.
	"node": {"js", "orders.mjs", []string{"sh", "-c", `exec node --input-type=module <"$0"`}},
}

func (e driverExample) run(t *testing.T, c *client) {
	runExample(t, e.language, e.file, func(path string) *exec.Cmd {
		return c.command(e2e.Deadline(t, smokeTimeout), t, append(slices.Clone(e.command), path)...)
	})
}

// runGoExample needs no installation: the driver is in this module's go.mod.
func runGoExample(t *testing.T) {
	testscale.Require(t, testscale.CI)
	runExample(t, "go", "main.go", func(path string) *exec.Cmd {
		return exec.CommandContext(e2e.Deadline(t, 5*time.Minute), "go", "run", path)
	})
}

// runExample starts a node with the page's schema, saves the program with that node's address, and checks its output.
func runExample(t *testing.T, language, file string, command func(path string) *exec.Cmd) {
	page, err := os.ReadFile(e2e.Repository + "/docs/developing/drivers.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := map[string]string{}
	for _, block := range e2e.FencedBlock.FindAllStringSubmatch(string(page), -1) {
		blocks[block[2]] = block[3] + "\n"
	}
	p := e2e.NewTypist(t)
	p.Write("schema.cql", blocks["sql"])
	p.Enter("nodedb start --listen 10.0.0.1 --data 1", "nodedb shell -f schema.cql")

	program := strings.ReplaceAll(blocks[language], "127.0.0.1", p.Prefix+".1")
	cmd := command(e2e.WriteFile(t, file, []byte(program)))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if out, err := cmd.Output(); err != nil || string(out) != "tea\n" {
		t.Errorf("%s printed %q, want tea: %v\n%s", file, out, err, &stderr)
	}
}
