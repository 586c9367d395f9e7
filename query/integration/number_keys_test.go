package integration

import "testing"

// The decimals 1.0 and 1.00.
var oneWithAZero, oneWithTwoZeros = []byte{0, 0, 0, 1, 10}, []byte{0, 0, 0, 2, 100}

func TestEqualNumbersNameOneCounter(t *testing.T) {
	for declared, form := range map[string]string{"numeric": "1=15 100=1", "numeric(8, 2)": "1.00=15 100.00=1"} {
		c := startTwoClients(t)
		const all = "SELECT string_agg(k || '=' || n, ' ' ORDER BY k, n) FROM c"
		c.script("CREATE TABLE c (k " + declared + " PRIMARY KEY, n counter)")
		c.script("UPDATE c SET n = n + 1 WHERE k = 1.0; UPDATE c SET n = n + 2 WHERE k = 1; UPDATE c SET n = n + 1 WHERE k = 100.0")
		c.cql("UPDATE c SET n = n + 4 WHERE k = ?", "ok", oneWithTwoZeros)
		c.cql("BEGIN COUNTER BATCH UPDATE c SET n = n + 8 WHERE k IN (?, ?) APPLY BATCH", "ok", oneWithAZero, oneWithTwoZeros)
		c.want(all, form)
		c.cql("SELECT n FROM c WHERE k = 1.000", "15.*")
		c.cql("SELECT n FROM c WHERE k = ?", "15", oneWithAZero)
		c.script("DELETE FROM c WHERE k = 1.001; DELETE FROM c WHERE k = 100.000")
		c.want("SELECT sum(n)::text FROM c", "15")
		c.cql("DELETE FROM c WHERE k = ?", "ok", oneWithAZero)
		c.want("SELECT count(*)::text FROM c", "0")

		// A counter that an earlier release has stored under another form goes on counting.
		two := []byte{0, 0, 0, 1, 20} // 2.0
		c.cql("UPDATE c SET n = n + 1 WHERE k = blobAsDecimal(?)", "ok", two)
		c.cql("UPDATE c SET n = n + 1 WHERE k = ?", "ok", two)
		c.script("UPDATE c SET n = n + 1 WHERE k = 2.0")
		c.want(all, "2.0=3")
	}
}

// A driver writes the parameters of a simple statement into its text.
func TestALiteralNamesTheCounterOfItsNumber(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE c (k numeric PRIMARY KEY, n counter); UPDATE c SET n = n + 1 WHERE k = 1")
	c.cql("BEGIN COUNTER BATCH UPDATE c SET n = n + 2 WHERE k = 1.0; UPDATE c SET n = n + 4 WHERE k IN (1.00, 1) APPLY BATCH", "ok")
	c.want("SELECT string_agg(k || '=' || n, ' ') FROM c", "1=7")
	c.cql("DELETE FROM c WHERE k = 1.000", "ok")
	c.want("SELECT count(*)::text FROM c", "0")
}

func TestAScanWarningDoesNotAskForTheGivenKey(t *testing.T) {
	c := startMatching(t, "CREATE TABLE ks.t (k decimal PRIMARY KEY, v int)")
	c.cql("SELECT v FROM ks.t x WHERE k = 1", "ok .* give a selective condition .* column k is of type decimal.*")
	c.cql("SELECT v FROM ks.t x WHERE v = 1", "ok .* give its partition key .*")
}

func TestAWriteWithATimestampMissesNoEqualNumber(t *testing.T) {
	c := startTwoClients(t)
	c.script("CREATE TABLE t (k numeric PRIMARY KEY, v int); INSERT INTO t VALUES (1.00, 7)")
	const refused = ".* USING TIMESTAMP cannot do.* blobAsDecimal.*"
	c.cql("UPDATE t USING TIMESTAMP 5 SET v = 8 WHERE k = 1.0", refused)
	c.cql("UPDATE t USING TIMESTAMP 5 AND UPSERT SET v = 8 WHERE k = ?", refused, oneWithAZero)
	c.cql("DELETE FROM t USING TIMESTAMP 5 WHERE k IN (?)", refused, oneWithAZero)
	c.cql("BEGIN BATCH USING TIMESTAMP 5 DELETE FROM t WHERE k = ? APPLY BATCH", ".* as PostgreSQL does.*", oneWithAZero)
	c.cql("INSERT INTO t (k, v) VALUES (1.0, 8) USING TIMESTAMP 5 AND UPSERT", "23505 .*")
	c.cql("DELETE FROM t USING TIMESTAMP 5 WHERE k = blobAsDecimal(?)", "ok.*", oneWithTwoZeros)
	c.want("SELECT string_agg(k || '=' || v, ' ') FROM t", "1.00=7")
}

func TestEqualNumbersAreOneKeyInATableWithCQLsOptions(t *testing.T) {
	c := startTwoClients(t)
	c.cql("CREATE TABLE t (k decimal, c int, PRIMARY KEY (k, c)) WITH CLUSTERING ORDER BY (c DESC) AND gc_grace_seconds = 100", "ok")
	c.cql("INSERT INTO t (k, c) VALUES (1.0, 1)", "ok")
	c.cql("INSERT INTO t (k, c) VALUES (1.00, 1)", "23505 .*")
	c.cql("INSERT INTO t (k, c) VALUES (1, 1) USING TIMESTAMP 5", "23505 .*")
	c.want("SELECT string_agg(k::text, ' ') FROM t", "1.0")
}
