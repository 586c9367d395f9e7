package integration

import (
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

// withRolledUpPoint returns a client whose table t has one point, which is left only in the rollups.
func withRolledUpPoint(t *testing.T) *sqlClient {
	c := startSQL(t, 1, 1)[0]
	c.must(taggedPoints + keepsRollups)
	old := time.Now().AddDate(0, 0, -10)
	c.must("INSERT INTO t (tags, at, v) VALUES ({'host': 'a'}, %d, 1)", old.UnixMilli())
	c.expireBefore(old)
	return c
}

func TestDeletedPointsDoNotReturnAsRollups(t *testing.T) {
	c := withRolledUpPoint(t)
	const off, on = "ALTER TABLE t WITH series = {'keep_rollup': 'none'}", "ALTER TABLE t WITH series = {'keep_rollup': '99d'}"
	c.runAll(off, "DELETE FROM t WHERE tags = {'host': 'a'}")
	c.refuses(on, nil, "Drop t_1h first")
	c.must("TRUNCATE t")
	c.refuses(on, nil, "Drop t_1h first")
	c.runAll("SET language = 'sql'", "ALTER TABLE t_1h RENAME TO kept", "ALTER TABLE kept RENAME TO t_1h", on)
	c.gives("SELECT count(*) FROM t_1h", "1")
	c.runAll(off, "DROP TABLE t_1h", on)
}

func TestDeletingACounterWarnsUnlessAllReplicasAnswer(t *testing.T) {
	c := startSQL(t, 2, 2)[0]
	c.must("CREATE TABLE t (k int PRIMARY KEY, n counter)")
	for level, want := range map[consistency.Level]string{consistency.One: "level ALL", consistency.Quorum: "", consistency.All: ""} {
		c.params.Level = level
		c.warns("UPDATE t SET n = n + 1 WHERE k = 1", "")
		c.warns("DELETE FROM t WHERE k = 1", want)
		c.warns("DELETE n FROM t WHERE k = 1", want)
	}
}

func TestSchemaChangesWarnOfWhatConsumersMiss(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	const logged = " (k int PRIMARY KEY) WITH cdc = {'enabled': true, 'streams': 1}"
	c.warns("CREATE TABLE unused"+logged+" AND default_time_to_live = 600", "an expiry has no event")
	c.warns("ALTER TABLE unused WITH cdc = false", "")
	c.warns("CREATE TABLE t"+logged, "")
	c.warns("ALTER TABLE t WITH default_time_to_live = 600", "an expiry has no event")
	c.warns("ALTER TABLE t ADD v int", "")
	c.must("INSERT INTO t (k) VALUES (1)")
	c.warns("ALTER TABLE t WITH cdc = false", "from=snapshot")
}

func TestWritesToABucketWarn(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	c.must("CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	c.must(`CREATE TABLE s3.b (shard int, kind text, key text, id text, number int, closing blob STATIC, size bigint,
		etag text, modified timestamp, content_type text, metadata frozen<map<text, text>>, headers frozen<map<text, text>>,
		checksum text, writer text, upload text, version blob, parts blob, data blob, note text,
		PRIMARY KEY (shard, kind, key, id, number))`)
	c.must("CREATE TABLE s3.b__chunks (part blob, number int, crc32c int, data blob, PRIMARY KEY ((part, number)))")
	const warning = "bypasses the S3 port"
	c.warns("INSERT INTO s3.b (shard, kind, key, id, number) VALUES (0, 'object', 'a', '', 0)", warning)
	c.warns("DELETE FROM s3.b__chunks WHERE part = 0x01 AND number = 0", warning)
	c.must("SET language = 'sql'")
	c.warns("UPDATE s3.b SET note = 'mine' WHERE key = 'a'", "")
	c.warns("UPDATE s3.b SET size = 1 WHERE key = 'a'", warning)
	c.warns("DELETE FROM s3.b WHERE key = 'a'", warning)
}
