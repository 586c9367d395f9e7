package integration

import (
	"fmt"
	"testing"
)

// A row that CQL's UPDATE has created ends with its last column, but replicas still count it against a row limit.
func TestStaticUpdateFindsTheRowBehindRowsOfADroppedColumn(t *testing.T) {
	c := startTwoClients(t)
	c.must("CREATE TABLE t (k int, c int, s int STATIC, v int, PRIMARY KEY (k, c)) WITH transactional_mode = 'full'")
	const update = "UPDATE t USING TTL 900 SET s = 7 WHERE k = %d"
	forms := []string{
		update, update + " IF s = null", "BEGIN TRANSACTION UPDATE t SET s = 7 WHERE k = %d; COMMIT TRANSACTION",
	}
	partitions := 4 * len(forms) // with and without a live row, inside and outside a SQL transaction
	for k := range partitions {
		c.cql(fmt.Sprintf("UPDATE t SET v = 1 WHERE k = %d AND c IN (1, 2, 3, 4, 5)", k), "ok")
		if k%2 == 1 {
			c.must(fmt.Sprintf("INSERT INTO t (k, c) VALUES (%d, 9)", k))
		}
	}
	c.must("ALTER TABLE t DROP COLUMN v")
	for k := range partitions {
		buffered, statement := k%4 >= 2, fmt.Sprintf(forms[k/4], k)
		if buffered {
			c.must("BEGIN")
		}
		_, err := c.run(statement)
		if err == nil {
			err = c.Finish(t.Context())
		}
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		if buffered {
			c.must("COMMIT")
		}
		c.want(fmt.Sprint("SELECT count(s)::text FROM t WHERE k = ", k), fmt.Sprint(k%2))
	}
}
