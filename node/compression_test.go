package node

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storage"
)

func TestCompressionIsAsTheTableSays(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startThree(t)[0]
	ask := asker(t, n)
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE k.t (p int PRIMARY KEY)")
	for _, c := range []struct {
		option string
		want   storage.TableKind
	}{
		{"{'enabled': false}", storage.Uncompressed},
		{"{'class': 'ZstdCompressor', 'compression_level': 5}", storage.Zstd},
		{"{'class': 'LZ4Compressor'}", storage.OnDisk},
		{"{'class': 'org.apache.cassandra.io.compress.SnappyCompressor'}", storage.Snappy},
		{"{'class': 'LZ4Compressor', 'chunk_length_in_kb': 64}", storage.OnDisk},
		{"{'class': 'DeflateCompressor'}", storage.Zstd},
		{"{'class': 'NoopCompressor'}", storage.Uncompressed},
	} {
		ask("ALTER TABLE k.t WITH compression = " + c.option)
		if table, _ := n.cluster.Catalog().Table("k", "t"); kindOf(table) != c.want {
			t.Errorf("%s: kind %d, want %d", c.option, kindOf(table), c.want)
		}
	}
}
