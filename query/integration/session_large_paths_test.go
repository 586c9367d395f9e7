package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

// inOneRequest runs statements as one transaction without BEGIN.
func (c *client) inOneRequest(script string) {
	c.t.Helper()
	c.Last = false
	for text := range strings.SplitSeq(script, ";") {
		if _, err := c.run(strings.TrimSpace(text)); err != nil {
			c.t.Fatalf("%s: %v", text, err)
		}
	}
	c.Last = true
	if err := c.Finish(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

func TestALargeQueryFillsAStagedTable(t *testing.T) {
	shrinkRounds(t)
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must("CREATE SCHEMA s; BEGIN; CREATE TABLE s.t PRIMARY KEY (k) AS SELECT generate_series(1, 10) AS k; COMMIT")
	c.want("SELECT count(*)::text FROM s.t", "10")
}

// The UPDATE ties the rows to the draft. The write to the plain table then has them commit early.
func TestALargeTransactionGoesOnAfterCommittingEarly(t *testing.T) {
	shrinkRounds(t)
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}; CREATE SCHEMA s;
		CREATE TABLE ks.plain (k int PRIMARY KEY, n int); CREATE TABLE s.totals (k int PRIMARY KEY, n int)`)
	c.inOneRequest(`CREATE TABLE s.t (k int PRIMARY KEY); INSERT INTO s.t SELECT generate_series(1, 10);
		UPDATE s.totals SET n = n + 1; INSERT INTO ks.plain (k, n) VALUES (1, 1)`)
	c.want("SELECT count(*)::text FROM s.t", "10")
	c.want("SELECT count(*)::text FROM ks.plain", "1")
}
