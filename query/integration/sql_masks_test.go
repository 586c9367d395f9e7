package integration

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/distributed"
)

// Only the first node has an authorizer. The node that is queried decides, wherever the parts of the query run.
func TestCoordinatorDecidesOnMasks(t *testing.T) {
	nodes := startSQL(t, 2, 1, "num_tokens=4", "authenticator=PasswordAuthenticator", "0:authorizer=CassandraAuthorizer")
	for _, text := range []string{
		"CREATE ROLE masked", "CREATE ROLE unmasked", "GRANT SELECT ON KEYSPACE ks TO masked", "GRANT ALL ON KEYSPACE ks TO unmasked",
		"CREATE TABLE pay (k int PRIMARY KEY, s text MASKED WITH DEFAULT)",
		"INSERT INTO pay (k, s) SELECT n, 'secret' FROM generate_series(1, 200) n",
	} {
		nodes[0].must("%s", text)
	}
	for _, c := range []struct {
		node       int
		role, want string
	}{{0, "unmasked", "secret"}, {0, "masked", "****"}, {0, "unmasked", "secret"}, {1, "masked", "secret"}} {
		a := *nodes[c.node]
		a.session, a.params.Level = query.Session{Keyspace: "ks", Identity: c.role}, consistency.One
		for _, text := range []string{
			"SELECT s, count(*) FROM pay GROUP BY s",
			"SELECT b.s, count(*) FROM pay a JOIN pay b ON a.k = 201 - b.k GROUP BY b.s",
		} {
			rows, plan := a.under(distributed.MoveAll, text)
			if len(rows) != 1 || rows[0] != c.want+" | 200" || strings.Contains(plan, "; 0 of them on other") {
				t.Errorf("%s on node %d, %s: got %q, want %s from both nodes\n%s", c.role, c.node, text, rows, c.want, plan)
			}
		}
	}
}
