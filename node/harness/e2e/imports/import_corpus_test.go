package imports

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

var (
	corpusFolder = flag.String("import-corpus", "../../../../query/client/sstable/testdata/random",
		"`FOLDER` with Cassandra's snapshots of random tables and its answers, for TestImportRandomSchemas")
	corpusScript = flag.String("import-cassandra", "",
		"`SCRIPT` that runs a Cassandra 5 at -import-source (start, stop, nodetool 1 …, data in $CASSANDRA_DIR/node1/data), to make a missing corpus")
)

// corpusSchemas is the number of random tables in a new corpus.
const corpusSchemas = 200

const corpusKeyspace = "random"

// corpusFormats are the SSTable formats that Cassandra 5 can write, and the settings that select them.
var corpusFormats = []struct{ name, settings string }{
	{"nb", ""},
	{"oa", "-Dcassandra.settings.storage_compatibility_mode=NONE"},
	{"da", "-Dcassandra.settings.storage_compatibility_mode=NONE -Dcassandra.settings.sstable.selected_format=bti"},
}

// corpusAnswer is what Cassandra answered to a query at a given second. Each format's folder has an answers.json.
type corpusAnswer struct {
	Query string
	Now   int32
	Rows  [][]string
}

// TestImportRandomSchemas imports snapshots of random tables in every format, and compares each value, write time
// and TTL with Cassandra's own answers. It uses plain queries for that, none of the import's code.
func TestImportRandomSchemas(t *testing.T) {
	testscale.Require(t, testscale.CI)
	t.Parallel()
	if _, err := os.Stat(*corpusFolder); errors.Is(err, fs.ErrNotExist) && *corpusScript != "" {
		makeCorpus(t)
	}
	for _, format := range corpusFormats {
		t.Run(format.name, func(t *testing.T) {
			to := e2e.StartCluster(t, 1).Nodes[0]
			folder := filepath.Join(*corpusFolder, format.name)
			var answers []corpusAnswer
			text, err := os.ReadFile(filepath.Join(folder, "answers.json"))
			if err := errors.Join(err, json.Unmarshal(text, &answers)); err != nil {
				t.Fatal(err)
			}
			s := corpusSession(t, to.CQL())
			for _, flags := range [][]string{nil, {"--verify"}, nil} { // the second import changes nothing
				args := append([]string{"import", folder, to.Address}, flags...)
				if out, err := exec.CommandContext(t.Context(), e2e.Binary(), args...).CombinedOutput(); err != nil {
					t.Errorf("%s: %v\n%s", args, err, out)
				}
				if flags == nil {
					compareAnswers(t, s, answers)
				}
			}
		})
	}
}

func compareAnswers(t *testing.T, s *session.Session, answers []corpusAnswer) {
	t.Helper()
	compared := 0
	for _, want := range answers {
		got, err := answerOf(t, s, want.Query, want.Now)
		if err != nil {
			t.Errorf("%s: %v", want.Query, err)
			continue
		}
		table := want.Query[strings.LastIndexByte(want.Query, ' ')+1:]
		if len(got.Rows) != len(want.Rows) {
			t.Errorf("%s has %d rows, and %d in Cassandra", table, len(got.Rows), len(want.Rows))
			continue
		}
		for i, row := range want.Rows {
			for j, cell := range row {
				if compared++; got.Rows[i][j] != cell {
					t.Errorf("%s, row %d: %s, and in Cassandra %s", table, i, got.Rows[i][j], cell)
				}
			}
		}
	}
	t.Logf("%d tables, %d values, write times and TTLs compared", len(answers), compared)
}

func corpusSession(t *testing.T, address string) *session.Session {
	t.Helper()
	s, err := session.Open(t.Context(), session.Options{Hosts: []string{address}, Single: true, Consistency: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func answerOf(t *testing.T, s *session.Session, query string, now int32) (corpusAnswer, error) {
	t.Helper()
	res, err := s.Page(t.Context(), &session.Statement{CQL: query}, wire.Params{HasNow: true, NowInSeconds: now})
	if err != nil {
		return corpusAnswer{}, err
	}
	answer := corpusAnswer{Query: query, Now: now}
	for res.Next() {
		var row []string
		for i, value := range res.Row() {
			c := res.Columns[i]
			row = append(row, c.Name+" = "+string(c.Type.AppendLiteral(nil, c.Type.Canonical(value))))
		}
		answer.Rows = append(answer.Rows, row)
	}
	return answer, res.Err()
}

// runCassandra runs the script of -import-cassandra, with settings for the JVM.
func runCassandra(t *testing.T, settings string, args ...string) {
	t.Helper()
	cmd := exec.Command(*corpusScript, args...)
	cmd.Env = append(os.Environ(),
		"JAVA_TOOL_OPTIONS="+os.Getenv("JAVA_TOOL_OPTIONS")+" -Dcassandra.config.allow_system_properties=true "+settings)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
	t.Log(time.Now().Format(time.TimeOnly), args)
}

// makeCorpus fills Cassandra, and has it rewrite the SSTables in each format. Cassandra is asked again each time:
// rewriting turns an expired cell into a tombstone, which then wins over a live cell with the same timestamp.
func makeCorpus(t *testing.T) {
	t.Helper()
	runCassandra(t, "", "start")
	defer runCassandra(t, "", "stop")
	tables := fillCassandra(t)
	for i, format := range corpusFormats {
		if i > 0 {
			runCassandra(t, "", "stop")
			runCassandra(t, format.settings, "start")
			runCassandra(t, "", "nodetool", "1", "upgradesstables", "-a", corpusKeyspace)
		}
		tag := fmt.Sprint(format.name, time.Now().Unix())
		runCassandra(t, "", "nodetool", "1", "snapshot", "-t", tag, corpusKeyspace)
		data := filepath.Join(os.Getenv("CASSANDRA_DIR"), "node1", "data", corpusKeyspace)
		folders, _ := filepath.Glob(filepath.Join(data, "*", "snapshots", tag))
		for _, folder := range folders {
			table, _, _ := strings.Cut(folder[len(data)+1:], "-")
			if err := os.CopyFS(filepath.Join(*corpusFolder, format.name, table), os.DirFS(folder)); err != nil {
				t.Fatal(err)
			}
		}
		if files, _ := filepath.Glob(filepath.Join(*corpusFolder, format.name, "*", format.name+"-*-Data.db")); len(files) == 0 {
			t.Fatalf("Cassandra wrote no SSTable of the format %s", format.name)
		}
		saveAnswers(t, tables, filepath.Join(*corpusFolder, format.name, "answers.json"))
	}
}

func saveAnswers(t *testing.T, tables []*randomTable, file string) {
	t.Helper()
	s := corpusSession(t, *importSource)
	var answers []corpusAnswer
	for _, g := range tables {
		answer, err := answerOf(t, s, g.query(), int32(time.Now().Unix())+1) // when TTLs of 1 s have ended
		if err != nil {
			t.Fatalf("%s: %v", g.name, err)
		}
		answers = append(answers, answer)
	}
	text, err := json.Marshal(answers)
	if err := errors.Join(err, os.WriteFile(file, text, 0o644)); err != nil {
		t.Fatal(err)
	}
}

// fillCassandra writes three SSTables for each random table.
func fillCassandra(t *testing.T) []*randomTable {
	t.Helper()
	sent, refused := 0, 0
	client, err := wire.Dial(t.Context(), *importSource, wire.ClientOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = client.Close() }()
	run := func(mayRefuse bool, statements ...string) {
		for _, cql := range statements {
			_, err := client.Query(t.Context(), cql, &wire.Params{Consistency: 1})
			var refusal *wire.Error
			if sent++; mayRefuse && errors.As(err, &refusal) && (refusal.Code == wire.CodeInvalid || refusal.Code == wire.CodeServer) {
				refused++ // an empty partition key, for example; Cassandra also fails on {} for a map in descending order
			} else if err != nil {
				t.Fatalf("%s: %v", cql, err)
			}
		}
	}
	run(false, "DROP KEYSPACE IF EXISTS "+corpusKeyspace,
		"CREATE KEYSPACE "+corpusKeyspace+" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	var tables []*randomTable
	for seed := range uint64(corpusSchemas) {
		tables = append(tables, newRandomTable(corpusKeyspace, seed, time.Now().UnixMicro()))
		run(false, tables[seed].schema...)
	}
	for range 3 {
		for _, g := range tables {
			run(true, g.alter()...)
			for range 20 {
				run(true, g.write())
			}
		}
		runCassandra(t, "", "nodetool", "1", "flush", corpusKeyspace)
	}
	if t.Logf("Cassandra refused %d of %d statements", refused, sent); refused > sent/5 {
		t.Fatal("too many statements were refused")
	}
	return tables
}
