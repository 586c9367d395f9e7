package oracle

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/client/shell"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestThroughTheShell runs each file as one script of nodedb shell --language sql. A statement must fail where PostgreSQL
// fails, and otherwise give as many rows, with the same integers and booleans. Other values are printed as CQL prints them.
func TestThroughTheShell(t *testing.T) {
	n := startNode(t)
	o := shell.Options{Hosts: []string{nodeAddress}, Port: strconv.Itoa(n.Config.NativeTransportPort), Language: "sql", Format: "ndjson"}
	o.ContinueOnError = true
	every, total := testscale.Count(10, 1, 1), 0
	for _, folder := range []string{"cases", "calls"} {
		for i, name := range filesIn(t, folder) {
			if i%every != 0 && name != "writes" && name != "grammar" {
				continue
			}
			entries := slices.DeleteFunc(readEntries(t, pathOf(folder, name)), func(e *entry) bool {
				_, _, open := syntax.CutStatement(e.statement, 0)
				return e.has("@postgres") || open != "" && open != "statement" // an open quote would swallow the script
			})
			keyspace := ""
			if folder == "cases" {
				keyspace = "oracle_" + name
			}
			for j, got := range throughShell(t, o, keyspace, entries) {
				if problem := entries[j].differsInShell(got); problem != "" {
					t.Errorf("%s: %s\n%s: %.300s%.300s\nPostgreSQL: %.300s", name, entries[j].statement, problem, got.rows, got.errors, entries[j].want)
				}
			}
			total += len(entries)
		}
	}
	t.Logf("%d statements", total)
}

// printed is what the shell has written for one entry.
type printed struct{ rows, errors string }

// throughShell runs entries as one script, in a new keyspace if one is named.
func throughShell(t *testing.T, o shell.Options, keyspace string, entries []*entry) (all []printed) {
	var script, stdout, stderr strings.Builder
	if keyspace != "" {
		fmt.Fprintf(&script, "CREATE KEYSPACE %s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; USE %[1]s;\n", keyspace)
	}
	for _, e := range entries {
		script.WriteString(e.statement + "\n;\n\\next\n")
		if keyspace == "" && strings.HasPrefix(e.statement, "SET ") {
			script.WriteString("RESET ALL;\n")
		}
	}
	o.Execute, o.Stdout, o.Stderr = script.String(), &stdout, &stderr
	o.Commands = []shell.Command{{Name: `\next`, Run: func(context.Context, io.Writer, []string) error {
		all = append(all, printed{stdout.String(), stderr.String()})
		stdout.Reset()
		stderr.Reset()
		return nil
	}}}
	if shell.Run(t.Context(), o); len(all) != len(entries) {
		t.Fatalf("the shell has found %d of %d entries: %s", len(all), len(entries), stderr.String())
	}
	return all
}

var shellError = regexp.MustCompile(`(?s)nodedb shell: (?:.*?\(SQLSTATE (\w+)\)\n)?`)

// otherInShell has parts of the statements whose answers differ, because the shell's results have CQL's number types,
// and its session is not in pg_stat_activity.
var otherInShell = []string{
	"SELECT pg_typeof(1), ", "1 << 31, ", "SELECT sum(i), sum(b), ", "0.1::real = 0.1", "1.1::real = ANY", "pid = pg_backend_pid()",
}

// differsInShell says how the shell's output differs from the recorded answer, or returns "".
func (e *entry) differsInShell(got printed) string {
	failure := shellError.FindStringSubmatch(got.errors)
	switch {
	case failure != nil && failure[1] == "":
		return "the shell itself has refused it"
	case failure != nil && failure[1] != "XX000" && (e.has("@refused") || e.has("@anystate") || failure[1] == e.want.state):
		return ""
	case slices.ContainsFunc(otherInShell, func(part string) bool { return strings.Contains(e.statement, part) }),
		failure != nil && strings.Contains(got.errors, "cannot be a CQL duration"):
		return ""
	case failure != nil:
		return "it has failed"
	case e.has("@nodedb"), e.want.state == "22003": // the CQL port computes integers in 64 bits
		return ""
	case e.want.state != "":
		return "it has not failed"
	}
	types := strings.Split(e.want.head, separator)
	var rows, want []string
	for line := range strings.Lines(got.rows) {
		rows = append(rows, exactCells(jsonCells(line), types))
	}
	for _, row := range e.want.rows {
		want = append(want, exactCells(strings.Split(row, separator), types))
	}
	if !orderBy.MatchString(e.statement) {
		slices.Sort(rows)
		slices.Sort(want)
	}
	if !slices.Equal(rows, want) {
		return "its rows differ"
	}
	return ""
}

// exactCells returns the cells of a row whose types both servers print alike.
func exactCells(cells, types []string) (row string) {
	for i, cell := range cells {
		if i >= len(types) || slices.Contains([]string{"int2", "int4", "int8", "bool"}, types[i]) {
			row += cell
		}
		row += separator
	}
	return row
}

// jsonCells returns the values of a JSON object in their order, with PostgreSQL's names of booleans and NULL.
func jsonCells(line string) (cells []string) {
	names := strings.NewReplacer("true", "t", "false", "f", "null", "NULL", `"`, "")
	d := json.NewDecoder(strings.NewReader(line))
	for _, err := d.Token(); err == nil && d.More(); {
		var value json.RawMessage
		if _, err = d.Token(); err == nil {
			err = d.Decode(&value)
		}
		cells = append(cells, names.Replace(string(value)))
	}
	return cells
}
