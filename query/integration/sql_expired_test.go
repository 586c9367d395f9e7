package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const keepsRollups = " WITH series = {'keep': '30d', 'rollup': '1h', 'keep_rollup': '365d'}"

// expireBefore shortens the 'keep' of table t to two days, and waits until an older point has expired.
func (c *sqlClient) expireBefore(point time.Time) {
	c.t.Helper()
	c.must("ALTER TABLE t WITH series = {'keep': '2d'}")
	c.awaitCutoff("t", point)
}

// awaitCutoff waits until the cut-off of a table is after a point.
func (c *sqlClient) awaitCutoff(table string, point time.Time) {
	c.t.Helper()
	deadline := time.Now().Add(time.Minute)
	cutoff := func() int64 {
		t, _ := c.Engine().Executor().Catalog().Table("ks", table)
		return t.Series.Cutoff()
	}
	for tick := time.Tick(5 * time.Millisecond); cutoff() <= point.UnixMilli(); {
		if (<-tick).After(deadline) {
			c.t.Fatal("the points have not expired")
		}
	}
}

func TestKeepRollupOfSumsThatOverflow(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k int, at timestamp, v double, PRIMARY KEY (k, at))" + keepsRollups)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	for k, values := range [][]string{
		{"1.7e308", "1.7e308"}, {"-1.7e308", "-1.7e308"}, {"1.7e308", "1.7e308", "-1.7e308"}, {"0.25", "1e-320", "2"}, {"null"}, {"NaN"},
	} {
		for i, v := range values {
			c.must("INSERT INTO t (k, at, v) VALUES (%d, %d, %s)", k, day.UnixMilli()+int64(i), v)
		}
	}
	c.expireBefore(day)
	c.gives("SELECT string_agg(coalesce(CAST(v_sum AS text), 'none'), ' ' ORDER BY k) FROM t_1h", "Infinity -Infinity 1.7e+308 2.25 none NaN")
	const total = "SELECT sum(v) FROM t WHERE k = %d GROUP BY time_bucket('1h', at)"
	c.session.Language = query.LanguageSQL
	c.refuses(fmt.Sprintf(total, 0), nil, "out of range")
	c.gives(fmt.Sprintf(total, 3), "2.25")
}

func TestRollupTableFollowsAlterTable(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE ROLE ann", "GRANT SELECT ON KEYSPACE ks TO ann")
	c.session.Language = query.LanguageSQL
	c.refuses("CREATE TABLE t (v_min int, at timestamp, v int, PRIMARY KEY (v_min, at))"+keepsRollups, nil, "two columns named v_min")
	c.must("CREATE TABLE t (k int, at timestamp, a int, b int, PRIMARY KEY (k, at))" + keepsRollups)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	c.must("INSERT INTO t (k, at, a, b) VALUES (1, %d, 2, 3)", day.UnixMilli())
	c.expireBefore(day)
	c.runAll("ALTER TABLE t DROP b", "ALTER TABLE t ADD b double", "ALTER TABLE t RENAME k TO host", "ALTER TABLE t RENAME at TO seen",
		"ALTER TABLE t RENAME COLUMN a TO x", "ALTER TABLE t RENAME TO u")
	const sums = "SELECT concat_ws(' ', host, count(*), sum(x), count(b)) FROM u GROUP BY host, time_bucket('1h', seen)"
	c.gives(sums, "1 1 2 0")
	c.must("ALTER TABLE u ALTER x MASKED WITH DEFAULT")
	const summaries = "SELECT concat_ws(' ', seen_count, x_max) FROM u_1h"
	c.as("ann").gives(summaries, "1")
	c.as("ann").gives("SELECT count(*) FROM u GROUP BY time_bucket('1h', seen)", "1")
	c.must("ALTER TABLE u ALTER x DROP MASKED")
	c.as("ann").gives(summaries, "1 2")
	c.gives(sums, "1 1 2 0")
}

func TestMaskedColumnsHaveMaskedRollups(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE ROLE ann", "GRANT SELECT ON KEYSPACE ks TO ann")
	c.must("CREATE TABLE t (k int, at timestamp, v int MASKED WITH DEFAULT, PRIMARY KEY (k, at))" + keepsRollups)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	c.must("INSERT INTO t (k, at, v) VALUES (1, %d, 2)", day.UnixMilli())
	c.expireBefore(day)
	const sum = "SELECT sum(v) FROM t GROUP BY time_bucket('1h', at)"
	c.gives(sum, "2")
	c.as("ann").gives("SELECT concat_ws(' ', at_count, v_sum, v_max) FROM t_1h", "1")
	c.as("ann").refuses(sum, nil, "their rollups cannot answer")
	c.must("DELETE v_count, v_sum FROM t_1h WHERE k = 1 AND at = %d", day.UnixMilli()) // as an earlier release left the step
	c.refuses(sum, nil, "nothing of the masked column v")
}

func TestAMaskedColumnKeepsItsRollupsAtTheLimit(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	var columns strings.Builder
	for i := range schema.MaxRolledUp - 1 {
		fmt.Fprintf(&columns, "c%d int, ", i)
	}
	c.must("CREATE TABLE t (k int, at timestamp, v int MASKED WITH DEFAULT, %sPRIMARY KEY (k, at))%s", columns.String(), keepsRollups)
	c.refuses("ALTER TABLE t ADD extra int", nil, "the masked column v would lose its rollups")
	c.runAll("ALTER TABLE t ADD note text", "ALTER TABLE t DROP c0", "ALTER TABLE t ADD extra int")
}

func TestRollupsThatWereCopiedIntoANewTableAreRead(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.runAll("CREATE TABLE t (k int, at timestamp, v int, PRIMARY KEY (k, at))"+keepsRollups,
		"CREATE TABLE t_1h (k int, at timestamp, at_count bigint, at_first timestamp, at_last timestamp, PRIMARY KEY (k, at)) WITH series = {}")
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -40)
	c.must("INSERT INTO t_1h (k, at, at_count, at_first, at_last) VALUES (1, %d, 5, %[1]d, %[1]d)", day.UnixMilli())
	c.must("ALTER TABLE t WITH comment = 'any change starts a pass'")
	c.awaitCutoff("t", day)
	c.gives("SELECT count(*) FROM t GROUP BY time_bucket('1h', at)", "5")
}

func TestRollupTableGivesNoAccess(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE ROLE boss WITH SUPERUSER = true", "CREATE ROLE eve", "GRANT CREATE ON KEYSPACE ks TO eve")
	boss, eve := c.as("boss"), c.as("eve")
	points := func(name string) string {
		return fmt.Sprintf("CREATE TABLE %s (k int, at timestamp, v int, PRIMARY KEY (k, at))%s", name, keepsRollups)
	}
	rollups := func(name string) string {
		return fmt.Sprintf("CREATE TABLE %s_1h (k int, at timestamp, at_count bigint, at_first timestamp, at_last timestamp, "+
			"PRIMARY KEY (k, at)) WITH series = {}", name)
	}
	boss.runAll(points("a"), rollups("b"))
	eve.refuses(rollups("a"), nil, "eve has no SELECT permission on <table ks.a>")
	eve.refuses(points("b"), nil, "eve has no SELECT permission on <table ks.b_1h>")
	eve.runAll(rollups("c"), points("own"), rollups("own"))
	boss.refuses(points("c"), nil, "eve has permissions on it")

	boss.runAll(rollups("a"), "GRANT SELECT ON a_1h TO eve", "ALTER TABLE a ADD w int", "DROP TABLE a", rollups("a"))
	eve.refuses("SELECT * FROM a_1h", nil, "no SELECT permission")
}

func TestRollupTableHasThePermissionsAndRetentionOfItsOwner(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.runAll("CREATE ROLE ann", "CREATE ROLE eve", "GRANT CREATE ON KEYSPACE ks TO eve")
	ann, eve := c.as("ann"), c.as("eve")
	eve.runAll("CREATE TABLE t (k int, at timestamp, v int, PRIMARY KEY (k, at))"+keepsRollups,
		"CREATE TABLE t_1h (k int, at timestamp, at_count bigint, at_first timestamp, at_last timestamp, "+
			"PRIMARY KEY (k, at)) WITH series = {}",
		"ALTER TABLE t WITH series = {'keep_rollup': '400d'}", "GRANT SELECT ON t TO ann")
	if keep := c.tableNamed("ks", "t_1h").Series.Keep; keep != 400*24*time.Hour {
		t.Errorf("the rollup table keeps %v", keep)
	}
	c.runAll("REVOKE ALL ON t FROM eve", "CREATE ROLE bob", "GRANT SELECT ON t_1h TO bob")
	for range 2 {
		ann.must("SELECT * FROM t_1h")
		c.as("bob").must("SELECT * FROM t_1h")
		for _, statement := range []string{"SELECT * FROM t_1h", "TRUNCATE t_1h", "DROP TABLE t_1h", "GRANT MODIFY ON t_1h TO ann"} {
			eve.refuses(statement, nil, "eve has no")
		}
		c.must("ALTER TABLE t WITH series = {'keep_rollup': 'none'}") // now it is a table of its own
	}
}

// as returns a client of the same node that acts as a role.
func (c *sqlClient) as(role string) *sqlClient {
	other := *c
	other.session.Internal, other.session.Identity = false, role
	return &other
}

// Retention changes the table without anybody's statement, so no query should fail because of it.
func TestQueryOutlivesRetention(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE TABLE t (k int, at timestamp, v int, PRIMARY KEY (k, at))" + keepsRollups)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	c.must("INSERT INTO t (k, at, v) VALUES (1, %d, 7)", day.UnixMilli())
	const text = "SELECT sum(v) FROM t GROUP BY time_bucket(interval '1 day', at)"
	early, err := c.Engine().PlanOnlySQL(t.Context(), nil, text, "ks", nil)
	if err != nil {
		t.Fatal(err)
	}
	c.expireBefore(day)
	res, err := c.Engine().Run(t.Context(), &c.session, early, &c.params)
	if err != nil || res.RowCount != 1 {
		t.Fatalf("got %+v, %v; want the row of the expired day", res, err)
	}
}

func TestAlterOfARollupTableLeavesWhatItsOwnerNeeds(t *testing.T) {
	c := startSQL(t, 1, 1, "authenticator=PasswordAuthenticator", "authorizer=CassandraAuthorizer")[0]
	c.must("CREATE TABLE t (k int, at timestamp, v int MASKED WITH DEFAULT, u int, PRIMARY KEY (k, at))" + keepsRollups)
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	c.must("INSERT INTO t (k, at, v, u) VALUES (1, %d, 2, 3)", day.UnixMilli())
	c.expireBefore(day)
	c.runAll("CREATE ROLE eve", "GRANT ALL ON t_1h TO eve", "REVOKE UNMASK ON t_1h FROM eve", "GRANT CREATE ON KEYSPACE ks TO eve",
		"ALTER TABLE t ADD w int MASKED WITH DEFAULT")
	eve := c.as("eve")
	eve.refuses("ALTER TABLE t_1h ALTER v_sum DROP MASKED", nil, "has its mask from column v")
	eve.refuses("ALTER TABLE t_1h ALTER v_count MASKED WITH DEFAULT", nil, "has its mask from column v")
	eve.refuses("ALTER TABLE t_1h DROP u_sum", nil, "alter that table instead")
	eve.refuses("ALTER TABLE t_1h ADD w_sum double", nil, "must be bigint")
	eve.runAll("ALTER TABLE t_1h ADD note text", "ALTER TABLE t_1h ADD w_sum bigint", "ALTER TABLE t_1h WITH comment = 'mine'",
		"ALTER TABLE t_1h ALTER v_max MASKED WITH mask_replace(9)",
		"ALTER TABLE t_1h ALTER u_max MASKED WITH DEFAULT", "ALTER TABLE t_1h ALTER u_max DROP MASKED")
	c.must("UPDATE t_1h SET w_sum = 7, note = 'n' WHERE k = 1 AND at = %d", day.UnixMilli())

	c.session.Language, eve.session.Language = query.LanguageSQL, query.LanguageSQL
	eve.refuses("ALTER TABLE t_1h RENAME COLUMN v_sum TO shown", nil, "alter that table instead")
	eve.refuses("ALTER TABLE t_1h RENAME COLUMN note TO w_max", nil, "must be int")
	eve.refuses("ALTER TABLE t_1h DROP COLUMN note, DROP COLUMN u_min", nil, "alter that table instead")
	eve.refuses("ALTER TABLE t_1h RENAME TO mine", nil, "no ALTER or UNMASK permission")
	c.runAll("ALTER TABLE t_1h RENAME TO away", "ALTER TABLE away ALTER v_sum DROP MASKED", "ALTER TABLE away RENAME TO t_1h")
	eve.gives("SELECT concat_ws(' ', note, v_sum, w_sum, v_max, u_max) FROM t_1h", "n 9 3")
	c.gives("SELECT concat_ws(' ', sum(v), sum(u)) FROM t GROUP BY time_bucket('1h', at)", "2 3")
}
