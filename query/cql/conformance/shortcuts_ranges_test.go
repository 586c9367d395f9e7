package conformance

import (
	"fmt"
	"math/rand/v2"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// rangeTombstones reads a partition that has enough range tombstones for the header cache, while it gets more.
func (c *comparison) rangeTombstones() {
	c.schema = []string{"CREATE TABLE d.ranges (p int, c int, PRIMARY KEY (p, c))"}
	c.must(c.schema[0])
	mix := rand.New(rand.NewPCG(c.seed, 1))
	wheres := []string{"AND c = 20", "AND c IN (6, 11, 16)", "AND c > 99 AND c < 200", "LIMIT 1", "ORDER BY c DESC LIMIT 3"}
	for i := range 90 {
		c.must(fmt.Sprintf("INSERT INTO d.ranges (p, c) VALUES (1, %d) USING TIMESTAMP 1", 5*i+i%4))
		c.must(fmt.Sprintf("DELETE FROM d.ranges WHERE p = 1 AND c >= %d AND c < %d", 5*i, 5*i+2))
		if i >= 70 {
			step := Step{Statement: "SELECT c FROM d.ranges WHERE p = 1 " + wheres[i%len(wheres)]}
			c.compare(&trial{Step: step, node: i % len(c.nodes), level: consistency.Quorum}, mix)
		}
	}
}
