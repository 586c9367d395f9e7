package oracle

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// entry is a statement of a file in testdata, with PostgreSQL's answer:
//
//	-- A comment.
//	@mark SELECT 1,
//	  2.5
//	> int4 | numeric
//	> 1 | 2.5
type entry struct {
	comments  string
	marks     []string
	statement string
	want      answer
}

// marks lists what may precede a statement.
var marks = []string{
	"@nodedb",      // runs only on nodedb, and must succeed
	"@postgres",    // runs only on PostgreSQL, and must succeed
	"@refused",     // nodedb refuses what PostgreSQL answers
	"@anytype",     // the types of the columns may differ
	"@anystate",    // the SQLSTATE may differ
	"@approximate", // floats may differ within tolerance
}

func (e *entry) has(mark string) bool { return slices.Contains(e.marks, mark) }

func readEntries(t *testing.T, path string) (entries []*entry) {
	content, err := os.ReadFile(path)
	check(t, err)
	last, comments := &entry{}, ""
	for line := range strings.SplitSeq(string(content), "\n") {
		switch text, isAnswer := strings.CutPrefix(line, "> "); {
		case line == "" || strings.HasPrefix(line, "--"):
			comments += line + "\n"
		case line[0] == ' ' || line[0] == '\t':
			last.statement += "\n" + line
		case isAnswer && last.want.head != "":
			last.want.rows = append(last.want.rows, text)
		case isAnswer && strings.HasPrefix(text, "error "):
			last.want.state = strings.TrimPrefix(text, "error ")
		case isAnswer:
			last.want.head = text
		default:
			last, comments = &entry{comments: comments, statement: line}, ""
			for strings.HasPrefix(last.statement, "@") {
				mark, rest, _ := strings.Cut(last.statement, " ")
				if !slices.Contains(marks, mark) {
					t.Fatalf("%s: unknown mark %s", path, mark)
				}
				last.marks, last.statement = append(last.marks, mark), rest
			}
			entries = append(entries, last)
		}
	}
	return entries
}

func writeEntries(t *testing.T, path string, entries []*entry) {
	var out strings.Builder
	for _, e := range entries {
		out.WriteString(e.comments + strings.Join(append(slices.Clip(e.marks), e.statement), " ") + "\n")
		if e.want.state != "" {
			out.WriteString("> error " + e.want.state + "\n")
		} else if e.want.head != "" {
			out.WriteString("> " + strings.Join(append([]string{e.want.head}, e.want.rows...), "\n> ") + "\n")
		}
	}
	check(t, os.WriteFile(path, []byte(out.String()), 0o600))
}

// judge compares nodedb's answer with the recorded one.
func (e *entry) judge(t *testing.T, got answer) {
	t.Helper()
	switch v := compare(got, e.want, e.has("@approximate")); {
	case e.want.state == "" && e.want.head == "":
		t.Errorf("%s\nhas no answer; record it with -postgres and -record", e.statement)
	case e.has("@refused") && v != refused:
		t.Errorf("%s\nis marked @refused, but nodedb answers %s", e.statement, got)
	case v == equal, v == bothRefuse, v == refused && e.has("@refused"):
	case v == otherState && e.has("@anystate"), v == otherType && e.has("@anytype"):
	default:
		t.Errorf("%s\n    nodedb: %.500s\nPostgreSQL: %.500s", e.statement, got, e.want)
	}
}

// filesIn returns the names of the files in a folder of testdata, without their extension.
func filesIn(t *testing.T, folder string) (names []string) {
	paths, err := filepath.Glob(pathOf(folder, "*"))
	check(t, err)
	for _, path := range paths {
		names = append(names, strings.TrimSuffix(filepath.Base(path), ".txt"))
	}
	return names
}

func pathOf(folder, name string) string { return filepath.Join("testdata", folder, name+".txt") }

// TestCases runs the handwritten statements, each file in a keyspace of its own.
func TestCases(t *testing.T) {
	startNode(t)
	for _, name := range filesIn(t, "cases") {
		t.Run(name, func(t *testing.T) {
			entries, schema := readEntries(t, pathOf("cases", name)), "oracle_"+strings.ReplaceAll(name, "-", "_")
			if *postgresHost != "" {
				askPostgres(postgresSession(t, schema), entries)
				if *record {
					writeEntries(t, pathOf("cases", name), entries)
				}
			}
			s := nodedbSession(t, schema)
			for _, e := range entries {
				if e.has("@nodedb") {
					s.must(e.statement)
				} else if !e.has("@postgres") {
					e.judge(t, s.ask(e.statement))
				}
			}
		})
	}
}

func askPostgres(s *session, entries []*entry) {
	for _, e := range entries {
		if e.has("@postgres") {
			s.must(e.statement)
		} else if !e.has("@nodedb") {
			e.want = s.ask(e.statement)
		}
	}
}
