package faults

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/node/harness/transcript"
	"github.com/nodedb/nodedb/query/cql/conformance"
)

// scriptStep is a request of a transcript. Its recorded answer is not compared, because the last release itself is asked.
type scriptStep struct {
	text     string
	cql      *conformance.Step // or nil for the PostgreSQL port
	messages bool              // text has the syntax of package transcript
	waits    bool              // it is recorded as waiting for a lock, or it collects the answer of such a step
	conn     string            // the name of the connection
	role     string            // or "" for the superuser
	hangUp   bool              // all connections are closed first
	joined   bool              // the step needs the session of the one before it, so no restart may part them
}

// script is a transcript that runs in a keyspace, schema or database of its own.
type script struct {
	file   string
	digest string // of the file's name and content
	space  string
	create string // the statements that create the space, with %[1]s for its name
	steps  []scriptStep
}

const (
	inKeyspace = "CREATE KEYSPACE %[1]s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
	inSchema   = "CREATE SCHEMA %[1]s"
	inDatabase = "CREATE DATABASE %[1]s"
)

// corpus is a group of transcripts that share a node.
type corpus struct {
	name     string
	short    string // the lives that are played without -upgrade-full
	folders  string // with spaces between them
	files    string // a regular expression; a file belongs to the first corpus that matches
	settings string // a file in testdata/conform
	parse    func(t *testing.T, s script, text string) []script
}

const sessionFolders = "query/server/pgwire/testdata query/server/pgwire/integration/testdata " +
	"query/integration/testdata/pgwire"

var corpora = []corpus{
	{"roles", "", "testdata/conform", "^roles", "roles.yaml", parseCQL},
	{"guardrails_roles", "", "testdata/conform", "^guardrails_roles", "guardrails.yaml", parseCQL},
	{"guardrails_schema", "", "testdata/conform", "^guardrails_schema", "guardrails.yaml", parseCQL},
	{"guardrails_select", "", "testdata/conform", "^guardrails_select", "guardrails.yaml", parseCQL},
	{"guardrails_write", "", "testdata/conform", "^guardrails_write", "guardrails.yaml", parseCQL},
	{"forbidden", "", "testdata/conform", "^forbidden", "forbidden.yaml", parseCQL},
	{"cql", "upgraded", "testdata/conform", "^(batches|conditions|counters|deletes|inserts|paging|select|statics|udt|updates)", "", parseCQL},
	{"cql_values", "", "testdata/conform", "^(types|functions)", "", parseCQL},
	{"cql_other", "", "testdata/conform", "", "", parseCQL},
	{"privileges", "upgraded held", "query/sql/oracle/testdata", "^privileges", "roles.yaml", parseGrants},
	{"stored", "upgraded held", "query/sql/oracle/testdata", "", "", parseSQL(inDatabase)},
	{"cases", "held", "query/sql/oracle/testdata/cases", "", "", parseSQL(inKeyspace)},
	{"bulk", "", sessionFolders, "^(large|migrations|conflicts|foreignkeys|effects)", "", parseSession},
	{"concurrent", "", sessionFolders, "locks|^(waiting|hermitage|lost_updates)", "", parseSession},
	{"sessions", "upgraded held", sessionFolders, "", "", parseSession},
}

// added returns the scripts that this release has added or changed.
func (s corpus) added(t *testing.T) []script {
	released := s.scripts(t, *upgradeSource)
	return slices.DeleteFunc(s.scripts(t, e2e.Repository), func(own script) bool {
		return slices.ContainsFunc(released, func(old script) bool { return old.digest == own.digest })
	})
}

// scripts reads the corpus from a source tree. A file with the same name and content gets the same space in each tree.
func (s corpus) scripts(t *testing.T, root string) (all []script) {
	for _, folder := range strings.Fields(s.folders) {
		paths, _ := filepath.Glob(filepath.Join(root, folder, "*.txt")) // the pattern is valid
		for _, path := range paths {
			file := filepath.Base(path)
			first := slices.IndexFunc(corpora, func(other corpus) bool {
				return other.folders == s.folders && regexp.MustCompile(other.files).MatchString(file)
			})
			if corpora[first].files == s.files {
				text := readText(t, path)
				digest := digestOf(file + text)
				all = append(all, s.parse(t, script{file: strings.TrimSuffix(file, ".txt"), digest: digest, space: "s" + digest}, text)...)
			}
		}
	}
	return all
}

func digestOf(text string) string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(text))) }

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// restartAt returns the step before which the node is upgraded. The last release thus creates most tables, and some rows.
func (s *script) restartAt() int {
	at := len(s.steps) / 3
	for at > 0 && s.steps[at].joined {
		at--
	}
	return at
}

func parseCQL(t *testing.T, s script, text string) []script {
	steps, err := conformance.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	s.space, s.create = s.file, strings.Replace(inKeyspace, "Simple", "NetworkTopology", 1)
	for i := range steps {
		s.steps = append(s.steps, scriptStep{text: steps[i].Statement, cql: &steps[i]})
	}
	return []script{s}
}

var sqlEntry = regexp.MustCompile(`(?m)^((?:@\w+ )*)([^-> \t\n].*(?:\n[ \t].*)*)`)

// parseSQL reads the entries of query/sql/oracle. Those of stored.txt are a type and a literal.
func parseSQL(create string) func(*testing.T, script, string) []script {
	return func(_ *testing.T, s script, text string) []script {
		s.create = create
		for i, entry := range sqlEntry.FindAllStringSubmatch(text, -1) {
			statements := entry[2:]
			if s.file == "stored" {
				declared, literal, _ := strings.Cut(entry[2], " '")
				table := "t" + digestOf(declared)
				statements = []string{
					fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (k int PRIMARY KEY, v %s)", table, declared),
					fmt.Sprintf("INSERT INTO %s VALUES (%d, '%s); SELECT v FROM %[1]s WHERE k = %[2]d -- %[4]s",
						table, i, literal, declared),
				}
			}
			for _, statement := range statements {
				if !strings.Contains(entry[1], "@postgres") {
					s.steps = append(s.steps, scriptStep{text: statement})
				}
			}
		}
		return []script{s}
	}
}

var changesGrants = regexp.MustCompile("^GRANT|^REVOKE|OWNER TO")

// readsSequence matches values that depend on the size of a sequence's blocks, and so on the machine's speed.
var readsSequence = regexp.MustCompile(`nextval\(.*?\)|last_value`)

// parseGrants reads sequences of lines "verdict role statement", and prepares each as TestRecordedPrivileges does.
func parseGrants(_ *testing.T, file script, text string) (all []script) {
	for i, sequence := range strings.Split(strings.TrimSpace(text), "\n\n") {
		s := script{file: fmt.Sprint(file.file, i+1), digest: file.digest, space: fmt.Sprint(file.space, i), create: inDatabase}
		for _, statement := range []string{
			"REVOKE ann, bob, cat FROM ann, bob, cat", "CREATE SCHEMA s", "CREATE SEQUENCE q", "CREATE TYPE e AS ENUM ('a')",
			"CREATE TABLE t (id int PRIMARY KEY, n bigint DEFAULT nextval('q'))", "CREATE TABLE s.u (id serial PRIMARY KEY, n int)",
			"CREATE VIEW v AS SELECT id FROM s.u", "CREATE VIEW s.w AS SELECT id FROM v",
		} {
			s.steps = append(s.steps, scriptStep{text: statement})
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(sequence, "DATABASE grants", "DATABASE "+s.space), "\n") {
			words := strings.SplitN(line, " ", 3)
			words[2] = readsSequence.ReplaceAllString(words[2], "$0 > 0")
			statements, role := words[2:], strings.TrimPrefix(words[1], "admin")
			if !changesGrants.MatchString(words[2]) {
				statements = []string{"BEGIN; " + words[2], "ROLLBACK"}
			}
			for j, statement := range statements {
				s.steps = append(s.steps, scriptStep{text: statement, conn: role, role: role, joined: j > 0})
			}
		}
		all = append(all, s)
	}
	return all
}

// parseSession reads a transcript of query/server/pgwire, and prepares it as the tests there do.
func parseSession(_ *testing.T, s script, text string) []script {
	own := "sq"
	switch s.create = inSchema; s.file {
	case "database", "foreignkeys", "effects", "ddl", "labels":
		own, s.create = "app", inDatabase
	case "postgresql", "nodedb":
		own, s.create = "ks", inKeyspace+"; CREATE TABLE %[1]s.t (k int PRIMARY KEY, v text)"
	}
	text = regexp.MustCompile(`\b`+own+`(2?)\b`).ReplaceAllString(text, s.space+"$1")
	level, hermitage := strings.CutPrefix(strings.ReplaceAll(s.file, "-", " "), "hermitage ")
	open := map[string]bool{}
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || line[0] == '#' {
			clear(open)
			continue
		}
		request, recorded, _ := strings.Cut(line, " => ")
		name, messages := transcript.Sender(request)
		first := !open[name]
		add := func(text string) {
			s.steps = append(s.steps, scriptStep{text: text, messages: true, conn: name, hangUp: len(open) == 0, joined: len(open) > 0})
			open[name] = true
		}
		if hermitage && len(open) == 0 {
			add("CREATE TABLE IF NOT EXISTS test (id int PRIMARY KEY, value int); DELETE FROM test; " +
				"INSERT INTO test VALUES (1, 10), (2, 20)")
		}
		if hermitage && first && name != "" {
			add("BEGIN; SET TRANSACTION ISOLATION LEVEL " + level)
		}
		if s.file == "lost_updates" && first {
			add("SET allow_lost_updates = on")
		}
		add(messages)
		s.steps[len(s.steps)-1].waits = messages == "..." || strings.HasSuffix(recorded, "waits")
	}
	return []script{s}
}
