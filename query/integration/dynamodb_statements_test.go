package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	commands "github.com/nodedb/nodedb/node/cli"
	"github.com/nodedb/nodedb/query/client/credentials"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const (
	withStream = `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_IMAGE"}`
	noWarning  = `"warnings":[]`
)

// answers checks that the whole response to a statement has a text.
func (s *server) answers(language, statement, want string) {
	s.t.Helper()
	request, _ := json.Marshal(map[string]string{"cql": statement, "language": language}) // strings
	_, got := s.post(s.URL()+"/v1/query", string(request), "Content-Type", "application/json")
	if !strings.Contains(string(got), want) {
		s.t.Errorf("%s in %s: %s, want %s", statement, language, got, want)
	}
}

func TestDeletionProtectionStopsStatements(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "", `,"DeletionProtectionEnabled":true`)
	s.create("others", "S", "", "")
	for _, statement := range []string{
		"DROP TABLE dynamo.things", "TRUNCATE dynamo.things", "DROP KEYSPACE dynamo", "DROP SCHEMA dynamo CASCADE",
	} {
		s.answers("auto", statement, "dynamo.things is protected")
		s.answers("sql", statement, "dynamo.things is protected")
	}
	s.answers("sql", "DROP TABLE dynamo.others, dynamo.things", "dynamo.things is protected")
	s.Exec("DROP TABLE dynamo.others")
	s.do(nil, "UpdateTable", `{"TableName":"things","DeletionProtectionEnabled":false}`)
	s.Exec("TRUNCATE dynamo.things; DROP KEYSPACE dynamo")
}

func TestStatementsWriteNumberKeysAsTheAPIDoes(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "N", "", "")
	for _, language := range []string{"auto", "sql"} {
		for _, statement := range []string{
			"INSERT INTO dynamo.things (pk) VALUES (10.0)", "INSERT INTO dynamo.things (pk) VALUES (1e1)",
			`INSERT INTO dynamo.things JSON '{"pk": 10.00}'`, "INSERT INTO dynamo.things (pk) SELECT 2.5 * 4",
			"UPDATE dynamo.things SET item = '{}' WHERE pk = 10.0", "UPDATE dynamo.things SET item = '{}' WHERE pk IN (10.0)",
		} {
			s.answers(language, statement, noWarning)
			if _, got := s.try("GetItem", `{"TableName":"things","Key":{"p":{"N":"10"}}}`); string(got) == "{}" {
				t.Errorf("GetItem finds nothing after %s in %s", statement, language)
			}
			s.answers(language, "SELECT count(*) AS n FROM dynamo.things WHERE pk = 10.0", `{"n":1}`)
			s.answers(language, "DELETE FROM dynamo.things WHERE pk = 10.000", noWarning)
			s.answers(language, "SELECT count(*) AS n FROM dynamo.things", `{"n":0}`)
		}
	}
	s.answers("sql", "UPDATE dynamo.things SET item = jsonb_build_object() WHERE pk = abs(-10.0)", noWarning)
	s.answers("sql", "SELECT pk::text AS k FROM dynamo.things", `[{"k":"10"}]`)
}

func TestANumberKeyOfAnEarlierReleaseStaysReachable(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "N", "", "")
	s.Exec(`CREATE TABLE dynamo.old (pk decimal PRIMARY KEY, item json); INSERT INTO dynamo.old (pk) VALUES (1.0);
		ALTER TABLE dynamo.old WITH dynamodb = '{"version":1,"key":[{"name":"p","type":"N"}]}'`)
	// No page ends at a key that the API cannot name.
	if status, got := s.try("Scan", `{"TableName":"old","Limit":1}`); status != http.StatusOK ||
		string(got) != `{"Count":1,"ScannedCount":1,"Items":[{"p":{"N":"1"}}]}` {
		t.Errorf("Scan gives %s", got)
	}
	for _, language := range []string{"auto", "sql"} {
		s.answers(language, "UPDATE dynamo.old SET item = '{}' WHERE pk = 1.0", noWarning)
		s.answers(language, "SELECT count(item) AS n FROM dynamo.old WHERE pk = 1.0", `{"n":1}`)
	}
	s.Exec("DELETE FROM dynamo.old WHERE pk = 1.0")
	s.answers("sql", "SELECT count(*) AS n FROM dynamo.old", `{"n":0}`)
}

// events returns the names of a stream's events and the attributes v of their items. It disables the stream.
func (s *server) events(table string) string {
	return strings.Join(regexp.MustCompile(`INSERT|MODIFY|REMOVE|v\d`).FindAllString(fmt.Sprintf("%s", s.records(table)), -1), " ")
}

func TestDeletionsWithoutStreamRecordsAreRefused(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "S", withStream)
	unrecorded := []string{
		"INSERT INTO dynamo.things (pk, sk) VALUES ('b', 'b') USING TTL 600", "DELETE FROM dynamo.things WHERE pk = 'b'",
		"DELETE FROM dynamo.things WHERE pk = lower('B') AND sk > 'a'", "TRUNCATE dynamo.things",
	}
	s.Exec("INSERT INTO dynamo.things (pk, sk) VALUES ('b', 'c'); INSERT INTO dynamo.things (pk, sk) VALUES ('b', 'd')")
	for _, statement := range unrecorded {
		s.answers("sql", statement, "would get no record")
	}
	s.answers("auto", "TRUNCATE dynamo.things", "would get no record")
	s.answers("auto", "BEGIN BATCH DELETE FROM dynamo.things WHERE pk = 'b'; APPLY BATCH", "would get no record")
	s.answers("sql", "DELETE FROM dynamo.things WHERE pk = 'b' RETURNING pk", noWarning)
	if got := s.events("things"); got != "INSERT INSERT REMOVE REMOVE" {
		t.Errorf("the stream has %s", got)
	}
	for _, statement := range unrecorded { // the stream is now disabled
		s.answers("sql", statement, noWarning)
	}
}

func TestAMergeHasRecordsOnlyOfTheItemsThatItChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s, destination := startDynamoDB(t), filepath.Join(t.TempDir(), "backups")
	run := func(args ...string) {
		program := commands.Program{
			Me:            &credentials.Me{},
			Interruptible: func() (context.Context, context.CancelFunc) { return context.WithCancel(t.Context()) },
		}
		app := cli.App{
			Commands:       []*cli.Command{commands.BackupCommand(program), commands.RestoreCommand(program)},
			Writer:         t.Output(),
			ExitErrHandler: func(*cli.Context, error) {},
		}
		if err := app.Run(append(args, "--host", strings.TrimPrefix(s.URL(), "http://"), destination)); err != nil {
			t.Fatal(err)
		}
	}
	put := func(key, value string) {
		s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"S":%q},"v":{"S":%q}}}`, key, value)
	}
	s.create("things", "S", "", "")
	put("lost", "v1")
	put("replaced", "v2")
	put("deleted", "v3")
	s.Exec("DELETE FROM dynamo.things WHERE pk = 'gone'")
	run("nodedb", "backup")
	s.Exec("TRUNCATE dynamo.things; DELETE FROM dynamo.things WHERE pk IN ('deleted', 'gone')")
	put("replaced", "v4")
	s.do(nil, "UpdateTable", `{"TableName":"things"`+withStream+"}")
	for range 2 {
		run("nodedb", "restore", "--merge")
	}
	if got := s.events("things"); got != "INSERT v1" {
		t.Errorf("the stream has %s", got)
	}
}
