package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// A statement with a timestamp commits the rows before it.
func TestAnEarlyCommitKeepsItsWarning(t *testing.T) {
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must(createKeyspace + "CREATE TABLE ks.t (k int PRIMARY KEY, n int); INSERT INTO ks.t (k, n) VALUES (1, 1), (2, 2)")
	c.Last = false
	for _, text := range []string{"UPDATE ks.t SET n = n * 2 WHERE k IN (1, 2)", "DELETE FROM ks.t USING TIMESTAMP 1 WHERE k = 3"} {
		if _, err := c.run(text); err != nil {
			t.Fatal(err)
		}
	}
	c.notices = nil
	if err := c.Finish(t.Context()); err != nil || len(c.notices) != 1 {
		t.Errorf("got %v and the warnings %v, want one warning", err, c.notices)
	}
}
