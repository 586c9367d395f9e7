package integration

import "testing"

func TestRepeatedOrderAndNullElements(t *testing.T) {
	c := startTwoClients(t)
	c.client = connect(t, c.engine, "") // outside the database
	c.script("CREATE KEYSPACE k; CREATE TABLE k.t (p int, c int, d int, v int, PRIMARY KEY (p, c, d)); " +
		"INSERT INTO k.t (p, c, d, v) VALUES (0, 1, 1, 5), (0, 2, 1, NULL)")
	for order, first := range map[string]string{"c, c DESC": "2", "c DESC, c": "1", "c, d DESC, c DESC": "2"} {
		c.cql("SELECT c FROM k.t WHERE p = 0 ORDER BY "+order, first)
	}
	c.want("SELECT c::text FROM k.t WHERE p = 0 ORDER BY c, c DESC LIMIT 1", "1") // in SQL, the first direction counts
	for function, want := range map[string]string{
		"min": `\[null, 2\]`, "max": `\[null, 2\]`, "count": "1", "collection_count": "2",
		"collection_min": "2", "collection_max": "2", "collection_sum": "2",
	} {
		c.cql("SELECT "+function+"([v, 2]) FROM k.t WHERE p = 0 AND c = 2", want)
	}
	c.cql("SELECT collection_avg([CAST(v AS double), 2]) FROM k.t WHERE p = 0 AND c = 2", "2")
	c.cql("SELECT min([v, 2]) FROM k.t WHERE p = 0", `\[5, 2\]`)
}
