package conformance

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// queues compares queries of a partition with enough tombstones for dead runs, while rows return among them.
func (c *comparison) queues() {
	mix := rand.New(rand.NewPCG(c.seed, 3))
	run := func(statement string) {
		c.must(statement)
		c.schema = append(c.schema, statement)
	}
	var ids []string
	for id := range 400 {
		ids = append(ids, fmt.Sprint(id))
	}
	c.schema = nil
	run("CREATE TABLE jobs (queue int, id int, PRIMARY KEY (queue, id))")
	run("DELETE FROM jobs WHERE queue = 1 AND id IN (" + strings.Join(ids, ", ") + ")")
	for range 3 {
		run(fmt.Sprintf("INSERT INTO jobs (queue, id) VALUES (1, %d)", mix.IntN(len(ids))))
		for _, rest := range []string{"", "WHERE queue = 1 LIMIT 1", "WHERE queue = 1 AND id > 50 ORDER BY id DESC"} {
			s := trial{Step: Step{Statement: "SELECT id FROM jobs " + rest, Options: "page=2"}, node: mix.IntN(len(c.nodes))}
			s.level = []consistency.Level{consistency.One, consistency.Quorum}[mix.IntN(2)]
			c.must(s.Statement) // equal errors must not pass for equal answers
			c.compare(&s, mix)
		}
	}
	c.must("DROP TABLE jobs")
}
