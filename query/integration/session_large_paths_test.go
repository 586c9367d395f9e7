package integration

import (
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
)

func TestALargeQueryFillsAStagedTable(t *testing.T) {
	shrinkRounds(t)
	c := connect(t, nodetest.Start(t).Nodes[0].Engine(), "")
	c.must("CREATE SCHEMA s; BEGIN; CREATE TABLE s.t PRIMARY KEY (k) AS SELECT generate_series(1, 10) AS k; COMMIT")
	c.want("SELECT count(*)::text FROM s.t", "10")
}
