package stream

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/row"
)

// A static and a row of one write arrive in one mutation, whoever has them: else a read at ONE could see one without the other.
func TestAWriteToASmallPartitionArrivesWhole(t *testing.T) {
	write := func(k, c int, ts int64) row.Mutation {
		var b row.Builder
		b.Add(row.Cell{Column: 4, Timestamp: ts, Value: []byte("s")})
		m := insert(k, c, ts, "v")
		m.Header = header(k, row.Header{Deletion: row.NoDeletion, Static: b.Append(nil)}).Header
		return m
	}
	for _, partitions := range []int{1, 6, 15, 200} {
		for has := range 3 {
			bubble(t, 3, func(t *testing.T, k *kit) {
				for _, r := range k.nodes {
					for n := range 3 * partitions {
						r.write(write(n/3, n%3, 10))
					}
				}
				for p := range partitions {
					k.nodes[has].write(write(p, 1, 20))
				}
				for _, r := range k.nodes {
					r.before = func(ms []row.Mutation) {
						for _, m := range ms {
							if len(m.Header) == 0 || len(m.Rows) != 1 {
								t.Errorf("%d partitions, newer on replica %d: %d bytes of header come with %d rows", partitions, has, len(m.Header), len(m.Rows))
								return
							}
						}
					}
				}
				if out := k.repair(); out.Rows != uint64(4*partitions) {
					t.Errorf("%d partitions, newer on replica %d: %+v", partitions, has, out)
				}
				k.equal()
			})
		}
	}
}
