package integration

import "testing"

func TestAnIntegerOverflowIsAnError(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k int, c int, n int, big bigint, PRIMARY KEY (k, c)); " +
		"INSERT INTO t VALUES (1, 1, 2147483647, -9223372036854775808), (1, 2, 1, -1)")
	const overflows, row = "22003 .*Integer overflow: .*", " WHERE k = 1 AND c = 1"
	for selector, want := range map[string]string{
		"n + 0": "2147483647", "n - 1": "2147483646", "big + n": "-9223372034707292161", "big % -1": "0",
		"n * 2.0": `[0-9.e+]*`, "n + 1": overflows, "n * 2": overflows, "big - 1": overflows, "big + big": overflows,
		"-1 * big": overflows, "big * -1": overflows, "big / -1": overflows, "-big": overflows, "abs(big)": overflows,
		"abs(n)": "2147483647", "exp(n)": overflows, "CAST(big AS int)": overflows, "CAST(n AS smallint)": overflows,
		"CAST(n * 2.0 AS int)": overflows, "CAST(n * 2.0 AS bigint)": "4294967294", "CAST(n / 0.0 AS varint)": overflows,
		"CAST(CAST(big AS varint) - 1 AS bigint)": overflows, "collection_sum([n, c])": overflows,
		"CAST(round(CAST(big AS double) * 2) AS varint)": "-18446744073709552000",
	} {
		c.cql("SELECT "+selector+" FROM t"+row, want)
	}
	for selector, want := range map[string]string{
		"sum(n)": overflows, "sum(big)": overflows, "sum(CAST(n AS bigint))": "2147483648", "avg(n)": "1073741824", "avg(c)": "1",
	} {
		c.cql("SELECT "+selector+" FROM t WHERE k = 1", want)
	}
	c.cql("BEGIN TRANSACTION UPDATE t SET n += 1"+row+"; COMMIT TRANSACTION", overflows)
	c.cql("UPDATE t SET n = 2147483647 + 1"+row, overflows)
	c.cql("SELECT n FROM t"+row, "2147483647")

	c.cql("CREATE KEYSPACE ks", "ok.*")
	c.cql("CREATE TABLE ks.c (k int PRIMARY KEY, n counter)", "ok")
	c.cql("UPDATE ks.c SET n = n + 9223372036854775807 WHERE k = 1", "ok")
	c.cql("UPDATE ks.c SET n = n + 1 WHERE k = 1", ".*integer overflow.*")
	c.cql("UPDATE ks.c SET n = n - 1 WHERE k = 1", "ok")
	c.cql("SELECT n FROM ks.c WHERE k = 1", "9223372036854775806")
}

func TestAFloatingPointOverflowIsAnError(t *testing.T) {
	c := startMatching(t, `CREATE TABLE ks.t (k int, c int, f float, d double, PRIMARY KEY (k, c));
		INSERT INTO ks.t (k, c, f, d) VALUES (1, 1, 3e38, 1.7e308); INSERT INTO ks.t (k, c, f, d) VALUES (1, 2, 3e38, 1.7e308);
		INSERT INTO ks.t (k, c, f, d) VALUES (2, 1, 3e38, 1.7e308); INSERT INTO ks.t (k, c, f, d) VALUES (2, 2, 3e38, 1.7e308);
		INSERT INTO ks.t (k, c, f, d) VALUES (2, 3, Infinity, -Infinity)`)
	const overflows = "22003 .*Floating-point overflow: .*"
	for query, want := range map[string]string{
		"f + f": overflows, "d * 2": overflows, "-d - d": overflows, "d / 0.5": overflows, "exp(d)": overflows, "exp(f)": overflows,
		"CAST(d AS float)": overflows, "CAST(CAST(d AS decimal) * 2 AS double)": overflows, "collection_sum([d, d])": overflows,
		"d / 0": "Infinity", "d - d": "0.*", "log(d - d)": "-Infinity", "CAST(d / 0 AS float)": "Infinity", "d / 0 * 2": "Infinity",
	} {
		c.cql("SELECT "+query+" FROM ks.t WHERE k = 1 AND c = 1", want)
	}
	for query, want := range map[string][2]string{
		"sum(f)": {overflows, "Infinity"}, "sum(d)": {overflows, "-Infinity"}, "avg(d)": {overflows, "-Infinity"},
		"avg(f)": {`3(\.0)?[eE]\+?38`, "Infinity"},
	} {
		c.cql("SELECT "+query+" FROM ks.t WHERE k = 1", want[0])
		c.cql("SELECT "+query+" FROM ks.t WHERE k = 2", want[1])
	}
}

func TestADateIsTrueOrAnError(t *testing.T) {
	c := startTwoClients(t)
	c.cql("CREATE KEYSPACE ks", "ok.*")
	c.cql("CREATE TABLE ks.t (k int PRIMARY KEY, early timestamp, late timestamp, day date)", "ok")
	c.cql("INSERT INTO ks.t (k, early, late, day) VALUES (1, '1965-03-04 12:00Z', 9223372036854775000, '2024-01-01')", "ok")
	const overflows = "22003 .*out of range.*"
	for selector, want := range map[string]string{
		"to_date(early)": "1965-03-04", "CAST(early AS date)": "1965-03-04", "day + 1mo": "2024-02-01",
		"to_date(late)": overflows, "CAST(late AS date)": overflows, "late + 1d": overflows, "day + 2147483647mo": overflows,
	} {
		c.cql("SELECT "+selector+" FROM ks.t WHERE k = 1", want)
	}
}
