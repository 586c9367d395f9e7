package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pgOutcome returns the rows of a script's last statement as "a b, c d", or else its tag, or its error with the SQLSTATE.
func pgOutcome(t *testing.T, c *pgx.Conn, text string) string {
	results, err := c.PgConn().Exec(t.Context(), text).ReadAll()
	if err != nil {
		return "error " + err.Error()
	}
	last := results[len(results)-1]
	if len(last.Rows) == 0 {
		return last.CommandTag.String()
	}
	var rows []string
	for _, row := range last.Rows {
		var values []string
		for _, v := range row {
			if v == nil {
				v = []byte("NULL")
			}
			values = append(values, string(v))
		}
		rows = append(rows, strings.Join(values, " "))
	}
	return strings.Join(rows, ", ")
}

// play runs statements, each followed by its outcome. "" is any success, and "!text" an error that contains the text.
func play(t *testing.T, c *pgx.Conn, steps ...string) {
	t.Helper()
	for i := 0; i < len(steps); i += 2 {
		got, want := pgOutcome(t, c, steps[i]), steps[i+1]
		part, wantsError := strings.CutPrefix(want, "!")
		if strings.HasPrefix(got, "error ") != wantsError || wantsError && !strings.Contains(got, part) || !wantsError && want != "" && got != want {
			t.Errorf("%.200s\n got: %s\nwant: %s", steps[i], got, want)
		}
	}
}

func TestCQLWritesKeepTheirMeaning(t *testing.T) {
	c := open(t)
	play(t, c,
		"CREATE TABLE u (k int PRIMARY KEY, z int, a int, id timeuuid, l list<int>); CREATE TABLE n (k int PRIMARY KEY, n counter)", "",
		"INSERT INTO u (k, z) VALUES (1, 1); INSERT INTO u (k, a) VALUES (1, 1 + 1) RETURNING z, a", "1 2",
		"UPDATE u SET z = 5 WHERE k = 2", "UPDATE 1",
		"UPDATE u SET z = length('abc') WHERE k = 1 + 2", "UPDATE 1",
		"UPDATE u USING TTL 100 SET z = 6 WHERE k = 4", "UPDATE 1",
		"UPDATE u SET l = l + [1] WHERE k = 4", "UPDATE 1",
		"UPDATE u SET a = 1 WHERE k = 4 IF z = 7", "UPDATE 0",
		"INSERT INTO u (k, id) VALUES (5, now()), (6, now()); SELECT count(DISTINCT id) FROM u", "2",
		"INSERT INTO u (k, id, z) VALUES (7, now(), 2000000000 + 2000000000)", "!22003",
		"INSERT INTO u SELECT 8 AS a, 9 AS k", "!42702",
		"INSERT INTO u (a, k) SELECT 8, 9; SELECT k, z, a FROM u ORDER BY k", "1 1 2, 2 5 NULL, 3 3 NULL, 4 6 NULL, 5 NULL NULL, 6 NULL NULL, 9 NULL 8",
		"INSERT INTO u SELECT * FROM u", "INSERT 0 7",
		"INSERT INTO u SELECT 1 AS k, 2 AS other", "!Undefined column name other",
		"INSERT INTO u (k, z) VALUES (1, 9), (1, 8), (1, 7); SELECT z FROM u WHERE k = 1", "7",
		"UPDATE n SET n = n + 2 WHERE k = 1", "UPDATE 1",
		"UPDATE n SET n = n - length('a') WHERE k = 1", "UPDATE 1",
		"SELECT n FROM n", "1",
		"UPDATE n SET n = n + 1", "!counter table",
		"EXPLAIN DELETE FROM u; SELECT count(*) FROM u", "7",
		"SET language = auto", "",
		"DELETE FROM u WHERE z = 5", "!Non PRIMARY KEY columns",
		"DELETE FROM u", "!42601",
		"SELECT count(*) FROM u", "7",
	)
	play(t, c, "SET language = sql", "")
	says(t, c, "UPDATE u SET l = l + $1 WHERE k = $2", "UPDATE 1", []int{2}, 4)
	says(t, c, "UPDATE u SET z = 1 WHERE k IN $1", "UPDATE 2", []int{20, 21})
	says(t, c, "UPDATE u SET z = z + $1 WHERE k = $2 RETURNING z", "UPDATE 1", 2, 4)
	says(t, c, "INSERT INTO u (k, z) VALUES ($1, $2), ($3, $2)", "INSERT 0 2", 10, 1, 11)
	play(t, c, "SELECT z, length(l::text) > 4 FROM u WHERE k = 4", "8 t")
}

func TestUpdateKeepsRowsAndExpiry(t *testing.T) {
	play(t, open(t),
		"CREATE TABLE u (k int PRIMARY KEY, a int, b int, s set<int>)", "",
		"UPDATE u SET a = 1 WHERE k = 1", "", // a row without a marker
		"UPDATE u SET a = NULL WHERE a = 1; SELECT k, a FROM u", "1 NULL",
		"DELETE FROM u WHERE k = 1; UPDATE u SET a = coalesce(a, 1) WHERE k = 1", "UPDATE 0",
		"INSERT INTO u (k, a) VALUES (2, 1) USING TTL 1000; UPDATE u SET a = a + 1, b = a", "UPDATE 1",
		"SELECT a, b, ttl(a) BETWEEN 900 AND 1000, ttl(b) = ttl(a) FROM u", "2 1 t t",
		"UPDATE u SET b = 5 WHERE k = 2; UPDATE u SET a = a + 1, b = b + 1; SELECT ttl(a) > 900, ttl(b) FROM u", "t NULL",
		// A plain write wins over a transaction before it, even if that had to go ahead of the clock.
		"UPDATE u SET a = a + 1; UPDATE u SET a = 0 WHERE k = 2; SELECT a FROM u", "0",
		"CREATE INDEX ON u (a)", "",
		"UPDATE u SET a = a + 40; SELECT k FROM u WHERE a = 40", "2",
	)
}

func TestWritesOfStaticColumns(t *testing.T) {
	play(t, open(t),
		"CREATE TABLE u (p int, c int, s int STATIC, v int, PRIMARY KEY (p, c))", "",
		"INSERT INTO u (p, c, s, v) VALUES (1, 1, 10, 1), (1, 2, 10, 2), (2, 1, 20, 3); INSERT INTO u (p, s) VALUES (3, 30)", "",
		"UPDATE u SET s = s + 1", "UPDATE 3",
		"UPDATE u SET v = s", "UPDATE 3",
		"SELECT p, c, s, v FROM u ORDER BY 1, 2", "1 1 11 11, 1 2 11 11, 2 1 21 21, 3 NULL 31 NULL",
		"UPDATE u SET s = s + 1, v = 0", "!two statements",
		"DELETE FROM u WHERE v = 21; SELECT c, s FROM u WHERE p = 2", "NULL 21",
		"DELETE FROM u WHERE s < 30", "DELETE 3",
		"SELECT p FROM u", "3",
		"DELETE FROM u WHERE p = 3", "DELETE 1",
	)
}

func TestLargeWrites(t *testing.T) {
	testscale.Require(t, testscale.CI)
	startPostgreSQL(t, config.Default())
	conn := eval.Must(connectPostgreSQL(t, ""))
	var rows []string
	for i := range 12_000 { // more tokens than a query may have
		rows = append(rows, fmt.Sprintf("(%d, %d)", i, i))
	}
	play(t, conn,
		"CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "",
		"CREATE TABLE u (k int PRIMARY KEY, n int CHECK n >= 0); CREATE TABLE wide (p int, c int, v text, PRIMARY KEY (p, c))", "",
		"INSERT INTO u VALUES "+strings.Join(rows, ",")+", (-1, -1)", "!CHECK",
		"SELECT count(*) FROM u", "0",
		"INSERT INTO u VALUES "+strings.Join(rows, ","), "INSERT 0 12000",
		"UPDATE u SET n = n - 1", "!CHECK",
		"UPDATE u SET n = n + 1 WHERE k % 20 = 0", "UPDATE 600",
		"SELECT sum(n - k) FROM u", "600",
		// Only the transaction finds this error, so the statement has to say how far it came.
		"INSERT INTO u SELECT k, n FROM u WHERE k < 500 ORDER BY k ON CONFLICT (k) DO UPDATE SET n = 1 / (u.k - 499) + 1", "!rows were already written",
		// Together these rows are too large for one round of their partition.
		"INSERT INTO wide SELECT 1 AS p, g AS c, repeat('x', 200000) AS v FROM generate_series(1, 40) g", "",
		"UPDATE wide SET v = v || 'y'", "UPDATE 40",
		"SELECT DISTINCT length(v) FROM wide", "200001",
		"UPDATE wide SET v = repeat(v, 10) WHERE c = 1; UPDATE wide SET v = v || 'z' WHERE c = 1 RETURNING length(v)", "2000011",
	)
}

func TestWritesToTablesOfASchema(t *testing.T) {
	c := open(t)
	play(t, c,
		"CREATE SCHEMA s; CREATE TABLE s.u (k int PRIMARY KEY, z varchar(3) NOT NULL DEFAULT 'new', a numeric(4,1) DEFAULT 1)", "",
		"UPDATE s.u SET z = 'x' WHERE k = 1", "UPDATE 0",
		"INSERT INTO s.u VALUES (1, DEFAULT, 1.25), (2, 'b', DEFAULT) RETURNING *", "1 new 1.3, 2 b 1.0",
		"INSERT INTO s.u SELECT 3 AS a, 'c' AS k RETURNING *", "3 c 1.0",
		"INSERT INTO s.u VALUES (4, 'd'), (5, 'long')", "!22001",
		"INSERT INTO s.u VALUES (4, 'd'), (5, NULL)", "!23502",
		"UPDATE s.u SET z = nullif(z, 'c'), a = 0", "!23502",
		"UPDATE s.u SET z = DEFAULT, a = a / 3 WHERE k = 2 RETURNING *", "2 new 0.3",
		"INSERT INTO s.u (k) VALUES (3) ON CONFLICT (k) DO UPDATE SET z = excluded.z; SELECT * FROM s.u ORDER BY k", "1 new 1.3, 2 new 0.3, 3 new 1.0",
		"CREATE TABLE s.log (note text DEFAULT 'none', n int)", "",
		"INSERT INTO s.log VALUES ('a', 1), ('a', 1) RETURNING *", "a 1, a 1",
		"INSERT INTO s.log DEFAULT VALUES RETURNING *", "none NULL",
		"UPDATE s.log SET n = n + 1 WHERE note = 'a'", "UPDATE 2",
		"DELETE FROM s.log WHERE n IS NULL RETURNING *", "none NULL",
		"CREATE TABLE s.times (k int PRIMARY KEY, wall timestamp, at timestamptz); SET TIME ZONE 'Asia/Tokyo'", "",
		"INSERT INTO s.times (k, wall, at) VALUES (1, '2024-01-01 09:00', '2024-01-01 09:00')", "",
	)
	for statement, data := range map[string]string{"COPY s.log FROM STDIN": "a\t2\n", "COPY s.times FROM STDIN": "2\t2024-01-01 09:00\t2024-01-01 09:00\n"} {
		if got := copyIn(t, c, statement, strings.NewReader(data)); got != "COPY 1" {
			t.Errorf("%s: %s", statement, got)
		}
	}
	play(t, c,
		"SELECT * FROM s.log", "a 2, a 2, a 2",
		"SET TIME ZONE 'UTC'; SELECT DISTINCT wall, at FROM s.times", "2024-01-01 09:00:00 2024-01-01 00:00:00+00",
	)
}

func TestWritesSpill(t *testing.T) {
	testscale.Require(t, testscale.CI)
	settings := config.Default()
	settings.SQLQueryMemory = 4 << 20
	startPostgreSQL(t, settings)
	c := eval.Must(connectPostgreSQL(t, ""))
	play(t, c, "CREATE SCHEMA ks", "")
	for _, options := range []string{"", "WITH transactional_mode = 'off'"} {
		play(t, c,
			"CREATE TABLE u (k int PRIMARY KEY, v text) "+options, "",
			"INSERT INTO u SELECT g, repeat('x', 200) || g FROM generate_series(1, 25000) g", "INSERT 0 25000",
			"UPDATE u SET v = v || 1 / (k - 25000)", "!division by zero",
			"SELECT count(*) FROM u WHERE v = repeat('x', 200) || k", "25000",
			"DROP TABLE u", "",
		)
	}
}

// TestWhoMayWriteBySQL is the table of what each statement requires.
func TestWhoMayWriteBySQL(t *testing.T) {
	c := config.Default()
	c.Authenticator, c.Authorizer = "PasswordAuthenticator", "CassandraAuthorizer"
	admin := eval.Must(connectPostgreSQL(t, "password="+<-startPostgreSQL(t, c)))
	play(t, admin, `CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
		CREATE TABLE u (k int PRIMARY KEY, n int, secret text MASKED WITH DEFAULT);
		CREATE ROLE guest WITH PASSWORD = 'none' AND LOGIN = true`, "")
	guest := eval.Must(connectPostgreSQL(t, "user=guest"))
	grants := []string{"SELECT", "MODIFY", "UNMASK"}
	for statement, needs := range map[string]string{
		"INSERT INTO u (k, secret) VALUES (1, 'a'), (2, upper('b'))": "MODIFY",
		"UPDATE u SET secret = upper('b') WHERE k = 1":               "MODIFY",
		"DELETE FROM u WHERE k = 5 + 5":                              "MODIFY",
		"COPY u TO STDOUT":                                           "SELECT",
		"COPY u FROM STDIN":                                          "MODIFY",
		"INSERT INTO u (k) VALUES (1) RETURNING k":                   "MODIFY SELECT",
		"INSERT INTO u (k) VALUES (1) ON CONFLICT DO NOTHING":        "MODIFY SELECT",
		"INSERT INTO u VALUES (1, 1, 'a') ON CONFLICT (k) DO UPDATE SET secret = excluded.secret": "MODIFY SELECT",
		"UPDATE u SET n = n + 1, secret = 'c' RETURNING k, n":                                     "MODIFY SELECT",
		"DELETE FROM u WHERE n < 0":                                                               "MODIFY SELECT",
		"INSERT INTO u (k) VALUES (1) RETURNING secret":                                           "MODIFY SELECT UNMASK",
		"INSERT INTO u (k) VALUES (1) ON CONFLICT (k) DO UPDATE SET n = 1 WHERE u.secret > ''":    "MODIFY SELECT UNMASK",
		"UPDATE u SET secret = secret || 'x'":                                                     "MODIFY SELECT UNMASK",
		"UPDATE u SET secret = o.secret FROM u o WHERE o.k = u.k":                                 "MODIFY SELECT UNMASK",
		"UPDATE u SET n = 1 RETURNING (SELECT length(secret))":                                    "MODIFY SELECT UNMASK",
		"DELETE FROM u WHERE secret = 'z'":                                                        "MODIFY SELECT UNMASK",
		"DELETE FROM u WHERE EXISTS (SELECT 1 WHERE secret = 'z')":                                "MODIFY SELECT UNMASK",
		"DELETE FROM u WHERE n < 0 RETURNING *":                                                   "MODIFY SELECT UNMASK",
	} {
		for _, missing := range grants {
			play(t, admin, "GRANT ALL ON u TO guest; REVOKE "+missing+" ON u FROM guest", "")
			var err error
			if strings.HasSuffix(statement, "STDIN") { // with any other statement, CopyFrom can miss ReadyForQuery and hang
				_, err = guest.PgConn().CopyFrom(t.Context(), strings.NewReader(""), statement)
			} else {
				err = guest.PgConn().Exec(t.Context(), statement).Close()
			}
			if refused := stateOf(err) == "42501"; refused != strings.Contains(needs, missing) || !refused && err != nil {
				t.Errorf("%s without %s: got %v; it requires %s", statement, missing, err, needs)
			}
		}
	}
	play(t, admin, "GRANT ALL ON u TO guest; REVOKE SELECT ON u FROM guest", "")
	play(t, admin, "CREATE TABLE m (k int MASKED WITH DEFAULT PRIMARY KEY); GRANT SELECT ON m TO guest; GRANT MODIFY ON m TO guest", "")
	// The true counts would tell that the rows do not exist.
	play(t, guest, "DELETE FROM u WHERE k = 77", "DELETE 1", "DELETE FROM m WHERE k = 77", "DELETE 1")
}

func TestConcurrentWritesAllCount(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const clients, rounds = 8, 25
	c := open(t)
	play(t, c, "CREATE TABLE u (k int PRIMARY KEY, n int); INSERT INTO u VALUES (1, 0), (3, 60)", "")
	var all sync.WaitGroup
	taken := make([]int64, clients)
	for i := range clients {
		own := eval.Must(connectPostgreSQL(t, ""))
		all.Go(func() {
			for range rounds {
				says(t, own, "UPDATE u SET n = n + 1 WHERE k = 1", "UPDATE 1")
				says(t, own, "INSERT INTO u VALUES (2, 1) ON CONFLICT (k) DO UPDATE SET n = u.n + 1", "INSERT 0 1")
				tag, err := own.Exec(context.Background(), "UPDATE u SET n = n - 1 WHERE k = 3 AND n > 0")
				if taken[i] += tag.RowsAffected(); err != nil {
					t.Error(err)
				}
				// A subquery is not evaluated again, so the statement may fail, but must not lose an update.
				for err = fmt.Errorf("first"); err != nil; {
					_, err = own.Exec(context.Background(), "UPDATE u SET n = (SELECT u.n + 1) WHERE k = 1")
					if err != nil && stateOf(err) != "40001" {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	all.Wait()
	play(t, c, "SELECT n FROM u ORDER BY k", fmt.Sprintf("%d, %d, 0", 2*clients*rounds, clients*rounds))
	var sum int64
	for _, n := range taken {
		sum += n
	}
	if sum != 60 {
		t.Errorf("%d statements report that they took one of 60", sum)
	}
}

func TestIncrementsFromSeveralNodes(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const clients, rounds = 6, 20
	cluster := nodetest.Start(t, nodetest.Nodes(3))
	cluster.Exec(`CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
		CREATE TABLE ks.u (k int PRIMARY KEY, n int)`)
	run := func(via int, language query.Language, text string) (*query.Result, error) {
		session := &query.Session{Keyspace: "ks", Language: language}
		return cluster.Nodes[via%3].Engine().Query(t.Context(), session, text, &query.Params{Level: consistency.Quorum, Timestamp: query.NoTimestamp})
	}
	number := func(via int, text string) int64 {
		res := eval.Must(run(via, query.LanguageSQL, text))
		return eval.Must(eval.DecodeRows(res.Rows, res.RowCount, []*types.Type{res.Columns[0].Type}))[0].I[0]
	}
	number(0, "INSERT INTO u VALUES (1, 0), (3, 0)")
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() {
			for range rounds {
				_, first := run(i, query.LanguageSQL, "UPDATE u SET n = n + 1 WHERE k % 2 = 1")
				_, second := run(i, query.LanguageSQL, "INSERT INTO u VALUES (2, 1) ON CONFLICT (k) DO UPDATE SET n = u.n + 1")
				if err := errors.Join(first, second); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	for _, text := range []string{"DELETE FROM u", "DELETE FROM u WHERE n > 0", "UPDATE u SET n = 0", "WITH x AS (SELECT 1) DELETE FROM u"} {
		if _, err := run(0, query.LanguageAuto, text); err == nil {
			t.Errorf("%s ran for a session that did not choose SQL", text)
		}
	}
	if got := number(1, "SELECT sum(n) FROM u"); got != 3*clients*rounds {
		t.Errorf("the sum is %d, want %d", got, 3*clients*rounds)
	}
	for i := range 30 { // plain writes and transactions through different nodes keep their order
		eval.Must(run(i, query.LanguageAuto, fmt.Sprintf("UPDATE u SET n = %d WHERE k = 1", 10*i)))
		if got := number(i+1, "UPDATE u SET n = n + 1 WHERE k = 1 RETURNING n"); got != int64(10*i+1) {
			t.Fatalf("got %d, want %d", got, 10*i+1)
		}
	}
}
