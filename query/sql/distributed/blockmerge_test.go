package distributed

import (
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A dictionary keeps such a block small, but not the page that a scan makes of it.
func TestMergeDividesABlockOfRepeatedLongTexts(t *testing.T) {
	const rows = 128
	var keys colcache.KeysWriter
	values, text := eval.NewVector(&types.Type{Kind: types.Varchar}, rows), strings.Repeat("x", exec.MaxPage/16)
	for i := range rows {
		values.S[i] = text
		keys.Add([]byte(fakePartition(2).Row([]byte{byte(i)})), colcache.Never)
	}
	b := newBlock(testKey(0), &schema.Table{}, colcache.State{Rows: rows}, []string{"v"}, nil)
	b.keys = eval.Must(colcache.OpenKeys(keys.Bytes(), rows))
	b.add("v", eval.Pack(values))
	for _, share := range b.divide() {
		if bytes := share.Rows * len(text); bytes > 4*exec.MaxPage {
			t.Errorf("a share has %d bytes of text", bytes)
		}
	}
}
