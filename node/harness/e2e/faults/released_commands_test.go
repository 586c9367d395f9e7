package faults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/localcluster"
	"github.com/nodedb/nodedb/query/wire"
)

// A program is a user's script for the commands on files, backups and snapshots. It may have several forms. The first
// form that succeeds on the last release is compared, and a program without such a form is not.
type program struct {
	name  string
	forms []func(*workplace)
}

func newProgram(form func(*workplace), name ...string) program {
	return program{strings.Join(name, ":"), []func(*workplace){form}}
}

// TestReleasedCommands runs generated programs with each release's commands on its own node, and compares the exit
// statuses, and the tables, files and snapshots that the programs leave.
func TestReleasedCommands(t *testing.T) {
	needRelease(t)
	t.Parallel()
	for family, generate := range map[string]func(*testing.T) []program{
		"flags": flagPrograms, "values": valuePrograms, "long": longRowPrograms, "exports": exportPrograms,
		"links": linkPrograms, "sequences": sequencePrograms, "headers": headerPrograms,
	} {
		t.Run(family, func(t *testing.T) {
			t.Parallel()
			released, current := newWorkplace(t, *upgradeFrom), newWorkplace(t, e2e.Binary())
			programs, differences := generate(t), map[string]string{}
			var failing []string
			for _, p := range programs {
				i := slices.IndexFunc(p.forms, released.run)
				if i < 0 {
					failing = append(failing, p.name)
					continue
				}
				current.run(p.forms[i])
				if was, is := released.outcome(released), current.outcome(released); is != was {
					differences[family+":"+p.name+" "+digestOf(is)] = contrast(was, is) + current.complaint
				}
			}
			t.Logf("%d programs, of which %d fail on the last release: %s", len(programs), len(failing), failing)
			if 2*len(failing) >= len(programs) {
				t.Errorf("most programs fail on the last release; the last of them with%s", released.complaint)
			}
			wantCorrections(t, "commands/fresh", "^"+family+":", differences)
		})
	}
}

// workplace is one release's binary with its node, and what the current program has done there.
type workplace struct {
	t      *testing.T
	binary string
	node   *localcluster.Node
	client *wire.Client

	dir       string
	results   []string
	members   []string // of the JSON objects that commands have printed
	complaint string   // of the command that failed, after which a program does nothing more
	hasTables bool
}

func newWorkplace(t *testing.T, binary string) *workplace {
	c := e2e.NewCluster(t, 1, map[string]string{"commitlog-sync": "periodic", "write-request-timeout": "30s"})
	c.Binary = binary
	e2e.Start(t, c, c.Nodes...)
	return &workplace{t: t, binary: binary, node: c.Nodes[0], client: e2e.Dial(t, c.Nodes[0]), dir: t.TempDir()}
}

// run runs a program, records and removes what it has left, and reports whether all its steps succeeded.
func (w *workplace) run(form func(*workplace)) bool {
	w.results, w.members, w.complaint = nil, nil, ""
	form(w)
	w.collectFiles()
	w.collectSnapshots()
	if w.hasTables {
		w.collectTables()
	}
	return w.complaint == ""
}

// outcome describes the last program's results. A release may add members to its JSON, so only missing ones count.
func (w *workplace) outcome(released *workplace) string {
	isPrinted := func(name string) bool { return slices.Contains(w.members, name) }
	lacking := slices.DeleteFunc(slices.Clone(released.members), isPrinted)
	return strings.Join(slices.Concat(w.results, lacking), "\n")
}

func (w *workplace) record(format string, args ...any) {
	w.results = append(w.results, fmt.Sprintf(format, args...))
}

func (w *workplace) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// define creates the keyspace or database ks, and runs statements.
func (w *workplace) define(create string, statements ...string) {
	w.hasTables = true
	e2e.Exec(w.t, w.client, append([]string{create}, statements...)...)
}

const createKeyspace = "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"

// stock creates the table ks.t, whose write times are the same in each run.
func (w *workplace) stock() {
	w.define(createKeyspace, "CREATE TABLE ks.t (id int PRIMARY KEY, p text, v text)",
		"INSERT INTO ks.t (id, p, v) VALUES (1, 'one', 'a') USING TIMESTAMP 1700000000000001",
		"INSERT INTO ks.t (id, v) VALUES (2, 'b') USING TIMESTAMP 1700000000000002")
}

func (w *workplace) path(name string) string { return filepath.Join(w.dir, name) }

// input writes a file that is no result.
func (w *workplace) input(name, content string) string {
	w.must(os.WriteFile(w.path("in."+name), []byte(content), 0o600))
	return "in." + name
}

// nodedb runs a command whose words are separated by spaces, with further arguments.
func (w *workplace) nodedb(words string, args ...string) { w.pipe(w.binary, "", words, args...) }

// pipe runs a command of any release, with a standard input.
func (w *workplace) pipe(binary, stdin, words string, args ...string) {
	if w.complaint != "" {
		return
	}
	args = append(strings.Fields(words), args...)
	switch {
	case args[0] == "load" || args[0] == "unload":
		args = append(args, "--host="+e2e.CQLHost(w.node))
	case !strings.HasPrefix(words, "backup list") && !strings.HasPrefix(words, "backup verify"):
		args = append(args, e2e.HostFlag(w.node))
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(e2e.Deadline(w.t, 2*time.Minute), binary, args...)
	cmd.Dir, cmd.Env = w.dir, []string{"HOME=" + w.dir, "TMPDIR=" + w.dir}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &stdout, &stderr
	if err := cmd.Run(); err != nil {
		w.record("%s exits with %d", args[0], cmd.ProcessState.ExitCode())
		w.complaint = fmt.Sprintf("\n  %.200q: %v: %.400s", args, err, stderr.String())
	}
	var object map[string]any
	if json.Unmarshal(stdout.Bytes(), &object) == nil {
		w.members = append(w.members, slices.Sorted(maps.Keys(object))...)
	}
}

// sortedLines describes lines in any order. Long lines and long lists end with a digest.
func sortedLines(lines []string) string {
	lines = slices.Sorted(slices.Values(lines))
	text := fmt.Sprintf("%d lines", len(lines))
	for _, line := range lines[max(0, len(lines)-3):] {
		text += fmt.Sprintf(" %.90q", line)
	}
	return text + " " + digestOf(strings.Join(lines, "\n"))
}

// collectFiles records the kind of each file that is no input, and the content of text files.
func (w *workplace) collectFiles() {
	entries, err := os.ReadDir(w.dir)
	w.must(err)
	for _, e := range entries {
		switch name := e.Name(); {
		case strings.HasPrefix(name, "in."):
		case e.Type().IsRegular() && slices.Contains([]string{".csv", ".tsv", ".json"}, filepath.Ext(name)):
			content := readText(w.t, w.path(name))
			if strings.HasPrefix(content, "PAR1") || strings.HasPrefix(content, "PK") {
				content = content[:2]
			}
			w.record("file %s: %s", name, sortedLines(slices.Collect(strings.Lines(content))))
		default:
			w.record("file %s: %s", name, e.Type())
		}
	}
	for _, e := range entries {
		w.must(os.RemoveAll(w.path(e.Name())))
	}
}

func (w *workplace) collectSnapshots() {
	var found []string
	for _, s := range e2e.AnswerAt[api.Snapshots](w.t, w.node, "/v1/snapshots").Snapshots {
		e2e.HTTPDo(w.t, w.node, "DELETE", "/v1/snapshots/"+s.Name, "")
		tables := slices.DeleteFunc(s.Tables, func(name string) bool { return !strings.HasPrefix(name, "ks.") })
		name := strings.TrimLeft(s.Name, "0123456789") // the default name is a time
		slices.Sort(tables)
		found = append(found, fmt.Sprintf("snapshot %s of %s, expires: %t", name, tables, !s.Expires.IsZero()))
	}
	w.results = append(w.results, slices.Sorted(slices.Values(found))...)
}

func (w *workplace) collectTables() {
	ask := func(query string) []string {
		rows, err := localcluster.Ask(w.t.Context(), w.client, consistency.One, query)
		w.must(err)
		return rows
	}
	for _, table := range ask("SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'ks'") {
		if !strings.HasPrefix(table, "nodedb_") {
			w.record("table %s: %s", table, ask("SELECT column_name, kind, position, type FROM system_schema.columns "+
				"WHERE keyspace_name = 'ks' AND table_name = '"+table+"'"))
			w.record("table %s: %s", table, sortedLines(ask("SELECT * FROM ks."+table)))
		}
	}
	w.hasTables = false
	if _, err := w.client.Query(w.t.Context(), "DROP KEYSPACE ks", nil); err != nil {
		e2e.Exec(w.t, w.client, "DROP DATABASE ks")
	}
}
