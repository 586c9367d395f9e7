package node

import (
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// Each replica needs the suspended tables of the others for its own rebuild.
func TestRecheckOnAllReplicasAtOnce(t *testing.T) {
	testscale.Require(t, testscale.CI)
	nodes := startThree(t, func(c *config.Config) { c.PostgresPort = 5432 })
	l := &lossy{t: t}
	l.connect(nodes[:]...)
	l.run("CREATE SCHEMA s")
	l.createFamily(70)
	resume := l.pause("recheck/page")
	l.set("p", 2, "u", 1)
	l.empty(slices.Concat(l.table("p").DerivedStorages(), l.table("c").DerivedStorages())...)
	resume()
	l.await("s.p unique constraint p_u_key: id = 1, id = 2", "s.c foreign key c_u_fkey: id = 2")
	l.want("INSERT INTO s.p VALUES (1000, 7)", "23505")
	l.want("DELETE FROM s.p WHERE id = 7", "23503")
	l.run("UPDATE s.p SET u = 2 WHERE id = 2")
	l.await()
}
