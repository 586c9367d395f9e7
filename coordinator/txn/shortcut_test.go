package txn

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestWritesInTokenOrderAreMergedAsOthersAre(t *testing.T) {
	shortcuttest.Compare(t, fault.AscendingWrites, 1000, func(random *rand.Rand) string {
		writes := make([]coordinator.Write, random.IntN(4))
		for i := range writes {
			var b row.Builder
			b.Add(row.Cell{Column: 1, Timestamp: int64(i)})
			key := random.IntN(8) // Two keys share a token.
			writes[i].Mutation = row.Mutation{
				Storage: row.StorageID(1 + random.IntN(2)), Token: vnodes.Token(key / 2), Key: []byte{byte(key)},
				Rows: []row.Entry{{Fragment: b.Append(nil)}},
			}
		}
		return fmt.Sprint(MergeWrites(writes))
	})
}
