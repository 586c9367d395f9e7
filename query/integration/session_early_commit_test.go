package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// CREATE TABLE AS makes the later writes of a request wait for its commit. A statement with a timestamp commits them early.
func TestACommitBesideASchemaChangeKeepsItsWarning(t *testing.T) {
	for _, last := range []string{"SELECT 1", "DELETE FROM ks.t USING TIMESTAMP 1 WHERE k = 3"} {
		c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
		c.must(createKeyspace + `CREATE TABLE ks.t (k int PRIMARY KEY, n int); INSERT INTO ks.t (k, n) VALUES (1, 1), (2, 2);
			CREATE SCHEMA s; CREATE TABLE s.old (k int PRIMARY KEY, n int)`)
		c.Last = false
		for _, text := range []string{"CREATE TABLE s.copy AS SELECT * FROM s.old", "UPDATE ks.t SET n = n * 2 WHERE k IN (1, 2)", last} {
			if _, err := c.run(text); err != nil {
				t.Fatal(err)
			}
		}
		c.notices = nil
		if err := c.Finish(t.Context()); err != nil || len(c.notices) != 1 {
			t.Errorf("%s: got %v and the warnings %v, want one warning", last, err, c.notices)
		}
	}
}

func TestAnEarlyCommitKeepsItsWarningAfterAnError(t *testing.T) {
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must(createKeyspace + `CREATE TABLE ks.t (k int PRIMARY KEY, n int); INSERT INTO ks.t (k, n) VALUES (1, 1), (2, 2);
		CREATE SCHEMA s; CREATE TABLE s.old (k int PRIMARY KEY, n int)`)
	c.Last = false
	for _, text := range []string{
		"CREATE TABLE s.copy AS SELECT * FROM s.old",
		"UPDATE ks.t SET n = n * 2 WHERE k IN (1, 2)",
		"DELETE FROM ks.t USING TIMESTAMP 1 WHERE k = 3",
	} {
		if _, err := c.run(text); err != nil {
			t.Fatal(err)
		}
	}
	c.notices = nil
	_, err := c.run("SELECT * FROM s.missing")
	if err == nil {
		t.Fatal("a missing table was read")
	}
	if err = c.Fail(err); len(c.notices) != 1 {
		t.Errorf("%v: got the warnings %v, want one", err, c.notices)
	}
	c.notices = nil
	if err := c.Finish(t.Context()); err != nil || len(c.notices) != 0 {
		t.Errorf("the next transaction got %v and the warnings %v", err, c.notices)
	}
}
