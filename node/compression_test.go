package node

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/storage/core"
)

func TestCompressionIsAsTheTableSays(t *testing.T) {
	testscale.Require(t, testscale.CI)
	n := startThree(t)[0]
	ask := asker(t, n)
	ask("CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}", "CREATE TABLE k.t (p int PRIMARY KEY)")
	for _, c := range []struct {
		option string
		want   core.TableKind
	}{
		{"{'enabled': false}", core.Uncompressed},
		{"{'class': 'ZstdCompressor', 'compression_level': 5}", core.Zstd},
		{"{'class': 'LZ4Compressor'}", core.OnDisk},
		{"{'class': 'org.apache.cassandra.io.compress.SnappyCompressor'}", core.Snappy},
		{"{'class': 'LZ4Compressor', 'chunk_length_in_kb': 64}", core.OnDisk},
		{"{'class': 'DeflateCompressor'}", core.Zstd},
		{"{'class': 'NoopCompressor'}", core.Uncompressed},
	} {
		ask("ALTER TABLE k.t WITH compression = " + c.option)
		if table, _ := n.cluster.Catalog().Table("k", "t"); kindOf(table) != c.want {
			t.Errorf("%s: kind %d, want %d", c.option, kindOf(table), c.want)
		}
	}
}
