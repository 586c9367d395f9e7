package stream

import (
	"testing"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A static and a row of one write arrive in one mutation, whoever has them: else a read at ONE could see one without the other.
func TestAWriteToASmallPartitionArrivesWhole(t *testing.T) {
	testscale.Require(t, testscale.CI)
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

func TestASmallPartitionArrivesWholeWhereverAMessageEnds(t *testing.T) {
	defer func(reply, step, page int, listed uint64) {
		replyBytes, stepBytes, pageBytes, maxListed = reply, step, page, listed
	}(replyBytes, stepBytes, pageBytes, maxListed)
	const partitions, rows = 20, 7
	for _, c := range []struct{ reply, step int }{{256, 1 << 20}, {1 << 20, 512}} {
		replyBytes, stepBytes, pageBytes, maxListed = c.reply, c.step, 128, 2
		for has := range 2 {
			for _, byWindows := range []bool{false, true} {
				bubble(t, 2, func(t *testing.T, k *kit) {
					for n := range partitions * rows {
						k.nodes[has].write(insert(n/rows, n%rows, 10, "value"))
					}
					k.nodes[1-has].before = func(ms []row.Mutation) {
						for _, m := range ms {
							if len(m.Rows) != rows {
								t.Errorf("%+v, from replica %d, windows %t: %d of %d rows", c, has, byWindows, len(m.Rows), rows)
							}
						}
					}
					if byWindows {
						s, peers := k.session()
						p := pair{s: s, remote: remote{s: s, peer: peers[0].Addr},
							scan: scanner{store: s.Store, table: s.Table, now: s.Now, left: -1}}
						all := merkle.Interval{Lower: merkle.AtToken(everything.Start), Upper: merkle.AtToken(everything.End)}
						if err := p.windows(t.Context(), &all, false); err != nil {
							t.Fatal(err)
						}
					} else {
						k.repair()
					}
					k.equal()
				})
			}
		}
	}
}
