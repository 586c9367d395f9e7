package snapshot

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/fault/shortcuttest"
	"github.com/nodedb/nodedb/vnodes/row"
)

func TestRowsThatKeepTheirColumnsEqualRebuiltOnes(t *testing.T) {
	shortcuttest.Compare(t, fault.KeptColumns, 1000, func(random *rand.Rand) string {
		var b row.Builder
		b.Delete(shortcuttest.Pick(random, row.NoDeletion, 1))
		ids := Renumbering{}
		for _, id := range []row.ColumnID{row.Marker, 1, 300} {
			if random.IntN(6) > 0 {
				ids[id] = shortcuttest.Pick(random, id, id, id, id+2)
			}
			if random.IntN(3) > 0 {
				b.Add(row.Cell{Column: id, Timestamp: random.Int64N(4), Kind: shortcuttest.Pick(random, row.Live, row.Tombstone)})
			}
		}
		m := row.Mutation{Rows: []row.Entry{{Fragment: b.Append(nil)}}}
		ids.Apply(&m)
		return fmt.Sprintf("%v: %x", ids, m.Rows)
	})
}
