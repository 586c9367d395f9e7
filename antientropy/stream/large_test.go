package stream

import (
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A row, and a partition's header, have grown beyond what a mutation may have. They are moved in parts: the row is pushed, the header fetched, and once.
func TestWhatOutgrewAMutationIsMoved(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const cells = 3
	value := make([]byte, limits.Mutation/cells+1)
	for i := range value {
		value[i] = byte(i * i >> 8)
	}
	for _, full := range []int{0, 1} {
		bubble(t, 2, func(t *testing.T, k *kit) {
			for _, r := range k.nodes {
				r.write(insert(1, 1, 10, "a"))
			}
			for i := range cells {
				var b row.Builder
				b.Add(row.Cell{Column: row.ColumnID(2 + i), Timestamp: int64(20 + i), Value: value})
				if full == 0 {
					k.nodes[full].write(fragment(1, 1, b.Append(nil)))
					continue
				}
				k.nodes[full].write(header(1, row.Header{Deletion: row.NoDeletion, Static: b.Append(nil),
					Ranges: []row.RangeDeletion{{Start: fmt.Append(nil, "x", i), End: fmt.Append(nil, "y"), Timestamp: int64(i + 1)}}}))
			}
			k.moved.Store(0)
			k.repair()
			k.equal()
			if size := len(k.nodes[1-full].content()); size < cells*len(value) {
				t.Errorf("the other replica holds %d bytes after the session, want %d", size, cells*len(value))
			}
			if moved, once := k.moved.Load(), int64(cells*len(value)); moved > once*5/4 {
				t.Errorf("%d bytes were moved, want %d, once", moved, once)
			}
		})
	}
}
