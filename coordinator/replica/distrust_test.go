package replica

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestARoundWhoseClockLosesTrustWritesNothing(t *testing.T) {
	for name, write := range map[string]func(m *testNode, meanwhile func()) error{
		"transaction": func(m *testNode, meanwhile func()) error {
			return m.transact(once(m.c.transfer("a", "b"), meanwhile))
		},
		"lightweight transaction": func(m *testNode, meanwhile func()) error {
			return m.txn.Conditional(m.c.t.Context(), &txn.ConditionalRequest{
				Serial: consistency.Serial, Level: consistency.Quorum, Table: m.c.table, Spec: specOfKey("a"),
				Decide: func(_ []byte, stamp int64) (*row.Mutation, error) {
					meanwhile()
					return new(mutation("a", 1, "1", stamp)), nil
				},
			})
		},
	} {
		for _, replicas := range []int{1, 3} {
			bubble(t, replicas, replicas, func(t *testing.T, c *testCluster) {
				m := c.nodes[0]
				err := write(m, func() { m.clock.Distrust(errors.New("an hour ahead")) })
				if !errors.As(err, new(*coordinator.ClockSkew)) {
					t.Errorf("a %s on %d replicas gave %v", name, replicas, err)
				}
				m.clock.Distrust(nil)
				m.want(0, 0)
			})
		}
	}
}
