package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

func init() {
	scenes["docs/concepts/replication.md"] = scene{empty: true, setup: func(p *typist) {
		p.enter("nodedb start --listen 10.0.0.1 --data 1 --join 10.0.0.1,10.0.0.2",
			"nodedb start --listen 10.0.0.2 --data 2 --join 10.0.0.1,10.0.0.2")
		p.untilRing(2)
	}}
	scenes["docs/developing/postgresql-clients.md"] = scene{empty: true, needs: []string{"psql"}}
	scenes["docs/developing/s3.md"] = scene{empty: true}
	scenes["docs/developing/dynamodb.md"] = scene{empty: true}
	scenes["docs/reference/sql-writes.md"] = scene{empty: true, needs: []string{"psql"}}
	scenes["docs/developing/views.md"] = scene{before: events{
		"FROM best": func(p *typist) { p.until(`nodedb shell -e "SELECT * FROM ks.best"`) }, // the view is built
	}}
	scenes["docs/developing/history.md"] = scene{replace: []string{ // the table is only seconds old
		"'-10m'", "'-0s'", "now() - interval '1 hour'", "now() - interval '1 millisecond'",
		"1769853600000000-5e0f3a71", `$(nodedb undo ks.orders --json | grep -m1 '"name"' | cut -d'"' -f4)`,
		"2026-01-31T10:00:00Z --deletions", `$(nodedb undo ks.orders --json | grep -m1 '"time"' | cut -d'"' -f4) --deletions`,
	}}
	scenes["docs/developing/load-and-unload.md"] = scene{
		replace: []string{`mysql -B -e "SELECT * FROM people" shop`, `tr , '\t' <people.csv`},
	}
}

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
		return c.command(deadline(t, smokeTimeout), t, append(slices.Clone(e.command), path)...)
	})
}

// runGoExample needs no installation: the driver is in this module's go.mod.
func runGoExample(t *testing.T) {
	runExample(t, "go", "main.go", func(path string) *exec.Cmd {
		return exec.CommandContext(deadline(t, 5*time.Minute), "go", "run", path)
	})
}

// runExample starts a node with the page's schema, saves the program with that node's address, and checks its output.
func runExample(t *testing.T, language, file string, command func(path string) *exec.Cmd) {
	page, err := os.ReadFile(repository + "/docs/developing/drivers.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := map[string]string{}
	for _, block := range fencedBlock.FindAllStringSubmatch(string(page), -1) {
		blocks[block[2]] = block[3] + "\n"
	}
	p := newTypist(t)
	p.write("schema.cql", blocks["sql"])
	p.enter("nodedb start --listen 10.0.0.1 --data 1", "nodedb shell -f schema.cql")

	program := strings.ReplaceAll(blocks[language], "127.0.0.1", p.prefix+".1")
	cmd := command(writeFile(t, file, []byte(program)))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if out, err := cmd.Output(); err != nil || string(out) != "tea\n" {
		t.Errorf("%s printed %q, want tea: %v\n%s", file, out, err, &stderr)
	}
}
