package sim

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestSortedRowsBelongToTheirSavepoint(t *testing.T) {
	testscale.Require(t, testscale.CI)
	faultpoint.NewRows.Switch(true)
	defer faultpoint.NewRows.Reset()
	tellBatches(t, func(s story) {
		insert := func(first int) string {
			return fmt.Sprintf("INSERT INTO pg.wide SELECT i %% 50, i, 1 FROM generate_series(%d, %[1]d + 5999) i", first)
		}
		const count = "SELECT count(*) FROM pg.wide"
		c := s.openBatch(insert(0))
		defer c.close()
		savepoint := c.session.Transaction.Savepoint()
		for range 2 {
			if _, err := c.run(insert(6000)); err != nil {
				s.t.Fatal(err)
			}
			c.want(count, "12000")
			if _, err := c.run("INSERT INTO pg.wide VALUES (49, 11999)"); sqlstate.Of(err) != sqlstate.UniqueViolation {
				s.t.Errorf("a second row with the key of a sorted one: %v", err)
			}
			if err := c.session.Transaction.RollBackTo(savepoint); err != nil {
				s.t.Fatal(err)
			}
			c.want(count, "6000")
		}
		c.want("UPDATE pg.wide SET n = n + 1 WHERE k = 49 AND c = 5999 RETURNING n", "2")
		c.want("COMMIT", "")
		s.play("SQL: SELECT count(*), sum(n) FROM pg.wide => 6000|6001")
	})
	if taken := faultpoint.NewRows.Taken(); taken != 3 {
		t.Errorf("%d of 3 statements have sorted their rows", taken)
	}
}
