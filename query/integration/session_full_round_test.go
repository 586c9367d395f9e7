package integration

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// A schema change adds one row to the round that commits the transaction.
func TestASchemaChangeBesideAFullRoundKeepsTheRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	c := connect(t, startShop(t).Nodes[0].Engine(), "shop")
	c.must("CREATE TABLE altered (id int PRIMARY KEY)")
	for rows := transaction.MaxRoundPartitions - 1; rows <= transaction.MaxRoundPartitions+1; rows++ {
		c.must(fmt.Sprintf(`CREATE TABLE t%[1]d (id int PRIMARY KEY); BEGIN; ALTER TABLE altered ADD c%[1]d int;
			INSERT INTO t%[1]d SELECT generate_series(1, %[1]d); COMMIT; SELECT c%[1]d FROM altered`, rows))
		c.want(fmt.Sprint("SELECT count(*)::text FROM t", rows), fmt.Sprint(rows))
	}
}
