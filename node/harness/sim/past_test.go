package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// moment returns a literal of the time now, and lets some time pass around it.
func moment() string {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return "'" + time.Now().Format(time.RFC3339Nano) + "'"
}

func TestSQLReadsThePast(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.users (id int PRIMARY KEY, name text UNIQUE) WITH (history = '1h')
			SQL: CREATE TABLE app.orders (id int PRIMARY KEY, who int, total int) WITH (oids = true) !! storage parameter oids is not supported
			SQL: CREATE TABLE app.orders (id int PRIMARY KEY, who int, total int) WITH (cdc = on, fillfactor = 100)
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME '-0s' LIMIT 0 !! keeps no history
			SQL: ALTER TABLE app.orders SET (history = '1h')
			SELECT cdc FROM system_schema.tables WHERE keyspace_name = 'app' AND table_name IN ('orders', 'users') => True, True
			CREATE INDEX ON app.orders (who)
			SQL: CREATE VIEW app.large AS SELECT id FROM app.orders WHERE total > 15
			SQL: INSERT INTO app.users VALUES (1, 'ann')
			SQL: INSERT INTO app.users VALUES (2, 'bob')
			SQL: INSERT INTO app.orders VALUES (1, 1, 10)
			SQL: INSERT INTO app.orders VALUES (2, 1, 20)
			SQL: INSERT INTO app.orders VALUES (3, 2, 30)`)
		then := moment()
		time.Sleep(time.Minute)
		explained := s.must(consistency.Quorum, chooseSQL+"EXPLAIN ANALYZE SELECT sum(total) FROM app.orders AS OF SYSTEM TIME "+then)
		if text := strings.Join(explained, "\n"); !strings.Contains(text, "0 from the columnar cache, 0 retried") || strings.Contains(text, " 0 of them on other") {
			t.Errorf("other nodes should read parts of the past, without their caches:\n%s", text)
		}
		s.play(strings.ReplaceAll(`
			SQL: DELETE FROM app.orders WHERE id = 2
			SQL: UPDATE app.orders SET who = 1, total = 31 WHERE id = 3
			SQL: UPDATE app.users SET name = 'bo' WHERE id = 2
			SQL: SELECT sum(total) FROM app.orders => 41
			SQL: SELECT sum(total) FROM app.orders AS OF SYSTEM TIME THEN => 60
			SQL: SELECT sum(total) FROM app.orders => 41
			SQL: SELECT sum(total) FROM app.orders AS OF SYSTEM TIME now() => 41
			SQL: SELECT sum(total) FROM app.orders AS OF SYSTEM TIME now() - interval '1 minute' => 60
			SELECT sum(total) FROM app.orders AS OF SYSTEM TIME now() - interval '1 minute' => 60
			SQL: SELECT sum(total) FROM app.orders o AS OF SYSTEM TIME '-30s' => 60
			SQL: SELECT sum(total) FROM app.orders AS OF SYSTEM TIME '-30 seconds' => 60
			SQL: SELECT sum(total) FROM app.orders AS OF SYSTEM TIME interval '-30 seconds' => 60
			SQL: SELECT id FROM app.orders AS OF SYSTEM TIME THEN WHERE who = 2 => 3
			SQL: SELECT ttl(total), total FROM app.orders AS OF SYSTEM TIME THEN WHERE id = 2 => null|20
			SQL: SELECT name, sum(total) FROM app.users u JOIN app.orders o ON o.who = u.id AS OF SYSTEM TIME THEN GROUP BY name => ann|30, bob|30
			SQL: SELECT name, (SELECT count(*) FROM app.orders WHERE who = u.id) FROM app.users u AS OF SYSTEM TIME THEN => ann|2, bob|1
			SQL: WITH o AS (SELECT total FROM app.orders) SELECT max(total) FROM o AS OF SYSTEM TIME THEN => 30
			SQL: SELECT * FROM app.large AS OF SYSTEM TIME THEN => 2, 3
			SQL: SELECT * FROM app.large FOR SYSTEM_TIME AS OF THEN EXCEPT SELECT * FROM app.large => 2
			SQL: SELECT id FROM app.orders AS OF SYSTEM TIME THEN EXCEPT SELECT id FROM app.orders !! would read the present
			SQL: SELECT id FROM app.users UNION SELECT 7 UNION (SELECT id FROM app.orders AS OF SYSTEM TIME THEN) !! would read the present
			SQL: SELECT id FROM app.orders AS OF SYSTEM TIME THEN EXCEPT SELECT id FROM app.orders AS OF SYSTEM TIME now() => 2
			SQL: SELECT id FROM app.orders AS OF SYSTEM TIME THEN EXCEPT SELECT 1 => 2, 3
			SQL: SELECT * FROM (SELECT total FROM app.orders UNION SELECT 5) x AS OF SYSTEM TIME THEN => 10, 20, 30, 5
			SQL: SELECT was.total, o.total FROM app.orders FOR SYSTEM_TIME AS OF THEN AS was LEFT JOIN app.orders o USING (id) => 10|10, 20|null, 30|31
			SQL: SELECT id, total, row_deleted FROM app.orders v FOR SYSTEM_TIME BETWEEN THEN AND now() WHERE row_end IS NULL => 1|10|False, 2|null|True, 3|31|False
			SQL: SELECT total - lag(total) OVER (ORDER BY row_version) FROM app.orders FOR SYSTEM_TIME ALL WHERE id = 3 => 1, null
			SQL: SELECT id, count(*) FROM app.orders FOR SYSTEM_TIME ALL GROUP BY id => 1|1, 2|2, 3|2
			SQL: SELECT id, total FROM app.orders FOR SYSTEM_TIME ALL GROUP BY id !! GROUP BY
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME '-1 day' !! its history begins at
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME now() + interval '1 hour' !! in the future
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME null !! must not be null
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME 5 !! must be a timestamp or an interval
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME (SELECT now()) !! the same for the whole statement
			SQL: SELECT * FROM app.orders AS OF SYSTEM TIME THEN JOIN app.users ON true !! write FOR SYSTEM_TIME AS OF
			SQL: SELECT * FROM app.orders, check.t AS OF SYSTEM TIME THEN !! check.t keeps no history
			SQL: SELECT * FROM pg_class AS OF SYSTEM TIME THEN !! system tables have no history
			SQL: WITH o AS (SELECT * FROM app.orders) SELECT * FROM o FOR SYSTEM_TIME AS OF THEN !! is defined by WITH outside
			SQL: SELECT * FROM app.large FOR SYSTEM_TIME ALL !! is a view
			SQL: SELECT * FROM app.orders FOR SYSTEM_TIME BETWEEN now() AND THEN !! before its start
			SQL: INSERT INTO app.orders SELECT * FROM app.orders FOR SYSTEM_TIME AS OF THEN WHERE id = 2
			SQL: UPDATE app.orders o SET total = was.total FROM app.orders FOR SYSTEM_TIME AS OF THEN was WHERE was.id = o.id AND o.id = 3
			SQL: SELECT id, total FROM app.orders => 1|10, 2|20, 3|30
			SQL: ALTER TABLE app.orders RESET (history, cdc)
			SELECT cdc FROM system_schema.tables WHERE keyspace_name = 'app' AND table_name = 'orders' => null`, "THEN", then))
	})
}

func TestVersionsOfRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.h (p int, c int, s int STATIC, v int, row_end int, PRIMARY KEY (p, c)) WITH history = '1h'
			CREATE TABLE check.one (p int PRIMARY KEY, v int) WITH history = '1h'`)
		var times []string
		for _, statement := range []string{
			"INSERT INTO check.h (p, c, v) VALUES (1, 1, 1)", "UPDATE check.h SET v = 2 WHERE p = 1 AND c = 1",
			"UPDATE check.h USING TIMESTAMP 5 SET v = 9 WHERE p = 1 AND c = 1", "UPDATE check.h SET s = 3 WHERE p = 1",
			"DELETE FROM check.h WHERE p = 1 AND c < 5", "INSERT INTO check.h (p, c, v) VALUES (1, 1, 4) USING TTL 1",
			"INSERT INTO check.h (p, c, v) VALUES (1, 1, 5)", "TRUNCATE check.h", "INSERT INTO check.h (p, c, v) VALUES (1, 1, 6)",
			"INSERT INTO check.one (p, v) VALUES (1, 1)", "DELETE FROM check.one WHERE p = 1",
		} {
			times = append(times, moment())
			s.must(consistency.Quorum, statement)
		}
		const all = "1|null|False, 2|null|False, 2|3|False, null|null|True, 4|3|False, null|null|True, 5|3|False, null|null|True, 6|null|False"
		const query = "SELECT v, s, row_deleted FROM check.h FOR SYSTEM_TIME "
		for cql, want := range map[string]string{
			query + "ALL": all, query + "ALL WHERE p = 1 AND c = 1": all, query + "ALL WHERE p = 1 AND c > 1": "",
			query + "ALL WHERE p = 1 AND c = 1 AND row_version > 1 LIMIT 2":                "1|null|False, 2|null|False",
			query + "ALL WHERE p = 1 ORDER BY c DESC, row_version DESC LIMIT 2":            "6|null|False, null|null|True",
			query + "BETWEEN " + times[2] + " AND " + times[5]:                             "2|null|False, 2|3|False, null|null|True",
			query + "BETWEEN " + times[5] + " AND " + times[5]:                             "",
			query + "BETWEEN " + times[7] + " AND now() WHERE p = 1":                       "5|3|False, null|null|True, 6|null|False",
			"SELECT v, row_deleted FROM check.one FOR SYSTEM_TIME ALL WHERE p = 1":         "1|False, null|True",
			"SELECT row_end_ FROM check.h FOR SYSTEM_TIME BETWEEN '-0s' AND now() LIMIT 1": "null",
		} {
			for _, size := range []int{1, 2, 0} {
				if got := strings.Join(s.paged(cql, size), ", "); got != want {
					t.Errorf("%s in pages of %d gives\n%s, want\n%s", cql, size, got, want)
				}
			}
		}
	})
}

// randomWrite returns a statement for the table of randomTable.
func randomWrite(random *rand.Rand, table string) string {
	const row = " WHERE p = %[2]d AND c = %[3]d"
	format := pick(random,
		"DELETE FROM %[1]s"+row, "DELETE FROM %[1]s WHERE p = %[2]d AND c > %[3]d AND c < 4", "DELETE FROM %[1]s WHERE p = %[2]d",
		"DELETE v, m FROM %[1]s"+row, "UPDATE %[1]s SET s = %[4]d WHERE p = %[2]d", "UPDATE %[1]s SET l = l + [%[4]d], m[%[4]d] = %[3]d"+row,
		"UPDATE %[1]s SET l = [%[4]d, 7], m = m - {%[4]d}"+row, "UPDATE %[1]s USING TTL 9000 SET v = %[4]d"+row,
		"INSERT INTO %s (p, c, v) VALUES (%d, %d, %d)", "INSERT INTO %s (p, c, v, m) VALUES (%d, %d, %d, {5: 5})",
		"INSERT INTO %[1]s (p, c) VALUES (%[2]d, %[3]d)", "UPDATE %[1]s SET v = %[4]d WHERE p IN (0, 1, 2) AND c IN (%[3]d, 4)")
	return fmt.Sprintf(format, table, random.IntN(3), random.IntN(5), random.IntN(3))
}

func (s story) randomTable(name, options string) {
	s.play("CREATE TABLE " + name + " (p int, c int, s int STATIC, v int, l list<int>, m map<int, int>, PRIMARY KEY (p, c)) " +
		"WITH cdc = {'enabled': true, 'streams': 2} AND " + options)
}

// The versions that are current at a moment are the rows that the table had then. Some are older than the retention, and
// a row with large values has more versions than fit a page.
func TestVersionsAreThePastRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.randomTable("check.h", "history = '4m'")
		s.play("ALTER TABLE check.h ADD filler text")
		random, rows := rand.New(rand.NewPCG(2, 2)), map[string][]string{}
		var moments []string
		for step := range 10 {
			for i := range 30 {
				s.must(consistency.Quorum, randomWrite(random, "check.h"))
				if step == 8 {
					s.must(consistency.Quorum, fmt.Sprintf("UPDATE check.h SET v = %d, filler = '%030000d' WHERE p = 1 AND c = 2", i, i))
				}
			}
			if step == 7 {
				s.play("TRUNCATE check.h")
			}
			moments = append(moments, moment())
			rows[moments[step]] = s.must(consistency.Quorum, chooseSQL+"SELECT p, c, s, v, l, m FROM check.h WHERE c IS NOT NULL ORDER BY p, c")
			time.Sleep(40 * time.Second)
		}
		for _, at := range moments[5:] {
			got := s.must(consistency.Quorum, chooseSQL+strings.ReplaceAll("SELECT p, c, s, v, l, m FROM check.h FOR SYSTEM_TIME ALL WHERE NOT row_deleted "+
				"AND (row_start IS NULL OR row_start <= AT) AND (row_end IS NULL OR row_end > AT) ORDER BY p, c", "AT", at))
			if !slices.Equal(got, rows[at]) {
				t.Errorf("the versions at %s are\n%q, but the table had\n%q", at, got, rows[at])
			}
		}
		period := "SELECT p, c, v, row_start, row_end FROM check.h FOR SYSTEM_TIME BETWEEN " + moments[7] + " AND " + moments[9]
		for _, cql := range []string{period, period + " WHERE p IN (0, 1) AND c >= 1 AND c < 3"} {
			if got, want := s.paged(cql, 7), s.paged(cql, 0); !slices.Equal(got, want) || len(got) < 30 {
				t.Errorf("%s in pages gives\n%q, want\n%q", cql, got, want)
			}
		}
	})
}

// A read of one row takes a way of its own, unless the row's versions fill more than a small page.
func TestOneRowOfThePast(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.h (p int, c int, s int STATIC, v int, filler text, PRIMARY KEY (p, c)) \
			WITH history = '1h' AND cdc = {'enabled': true, 'streams': 1}`)
		const query = "SELECT s, v FROM check.h %s WHERE p = 1 AND c = 1"
		large := "UPDATE check.h SET filler = '" + strings.Repeat("x", 40_000) + "', v = %d WHERE p = 1 AND c = 1"
		answers, moments := map[string][]string{}, []string(nil)
		for _, write := range []string{
			"UPDATE check.h SET s = 1 WHERE p = 1",
			"UPDATE check.h USING TTL 2 SET v = 1 WHERE p = 1 AND c = 1",
			"UPDATE check.h USING TIMESTAMP 1 SET v = 2 WHERE p = 1 AND c = 1",
			"UPDATE check.h SET v = 3 WHERE p = 1 AND c = 1",
			"DELETE FROM check.h WHERE p = 1 AND c > 0",
			fmt.Sprintf(large, 4), "DELETE FROM check.h WHERE p = 1", fmt.Sprintf(large, 5), fmt.Sprintf(large, 6),
		} {
			s.must(consistency.Quorum, write)
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1500 * time.Millisecond)))
			past := fmt.Sprintf(query, "AS OF SYSTEM TIME '"+time.Now().Format(time.RFC3339Nano)+"'")
			moments, answers[past] = append(moments, past), s.must(consistency.Quorum, fmt.Sprintf(query, ""))
			for _, q := range moments {
				for i := range 4 { // the first read on a node waits for the watermark, and one of the clients prepares
					if r := s.via(i/2, q); r.Err != nil || !slices.Equal(r.Rows, answers[q]) {
						t.Errorf("%s gives %q (%v), want %q", q, r.Rows, r.Err, answers[q])
					}
				}
			}
		}
	})
}
