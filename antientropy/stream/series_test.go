package stream

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/series"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pointTable is the kit's second table, which is stored as a series table.
const pointTable = testTable + 1

var pointLayout = series.Definition{
	Layout: series.Layout{Time: types.Bigint, Columns: map[row.ColumnID]types.Kind{1: types.Bigint}},
	Window: 30_000, Cutoff: series.NoCutoff,
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (k *kit) check(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kit) addPointTable() {
	view := *k.view.Load()
	var err error
	view.Catalog, _, err = view.Catalog.Apply(&schema.Change{
		Op: schema.CreateTable, Keyspace: "ks", Name: "points", ID: [16]byte{2},
		Columns: []schema.ColumnDef{{Name: "k", Type: "int"}, {Name: "at", Type: "bigint", Kind: schema.Clustering}},
		Options: map[string]string{"series": `{"unit":"s"}`},
	}, view.Epoch)
	k.check(err)
	k.view.Store(&view)
	for _, r := range k.nodes {
		k.check(r.engine.DefineSeries(map[row.StorageID]series.Definition{pointTable: pointLayout}))
		k.check(r.engine.SetTables(map[row.StorageID]core.TableKind{testTable: core.OnDisk, pointTable: core.OnDisk}, pointTable))
	}
}

// points has the times [from, to) of a series. Their write times are from 1 to 1,000.
func points(k int, from, to int64) row.Mutation {
	m := row.Mutation{Storage: pointTable, Token: vnodes.PartitionToken(key(k)), Key: key(k)}
	for at := from; at < to; at++ {
		var b row.Builder
		b.Add(row.Cell{Column: row.Marker, Timestamp: 1 + at*at%1000})
		b.Add(row.Cell{Column: 1, Timestamp: 1 + at*at%1000, Value: types.AppendInt64(nil, at)})
		m.Rows = append(m.Rows, row.Entry{Clustering: pointLayout.AppendTime(nil, at), Fragment: b.Append(nil)})
	}
	return m
}

func (k *kit) repairPoints() *Outcome {
	k.t.Helper()
	s, peers := k.session()
	s.Table = pointTable
	out, err := s.Run(k.t.Context(), peers)
	if err != nil || !out.Agreed() {
		k.t.Fatalf("no agreement: %v %v", err, out.Failed)
	}
	return out
}

// Replicas cut their chunks differently, and drop their write times at different moments.
func TestSeriesAreComparedByStoredSums(t *testing.T) {
	const count, missed = 100_000, 70_123
	bubble(t, 2, func(t *testing.T, k *kit) {
		k.addPointTable()
		a, b := k.nodes[0], k.nodes[1]
		a.write(points(1, 0, count), points(2, 0, 3000))
		b.write(points(1, 500, missed), points(1, missed+1, count), points(2, 0, 3000))
		k.check(b.engine.CompactTable(t.Context(), pointTable))
		b.write(points(1, 0, 500))
		for _, r := range k.nodes {
			k.check(r.engine.CompactTable(t.Context(), pointTable))
		}
		// The rows take 35 bytes each, and a search through them would read them several times.
		if out := k.repairPoints(); out.Pushed != 1 || out.Items != count+3000 || out.Scanned > 15*count {
			t.Errorf("one missed point: %+v", out)
		}
		for _, horizon := range []int64{400, 1000} { // the first one lies among the write times of each chunk
			purge := row.Purge{Horizon: horizon}
			a.engine.Hide(pointTable, purge)
			b.engine.Hide(pointTable, purge)
			must(a.engine.Sweep(t.Context(), pointTable, purge, 5000, 4000, (*Pace)(nil).Take))
			if out := k.repairPoints(); out.Differed != 0 || out.Scanned > 4*count {
				t.Errorf("after one replica has dropped the write times up to %d: %+v", horizon, out)
			}
		}
	})
}

// countingStore counts the scans that are begun, each of which decodes a chunk.
type countingStore struct {
	*storage.Engine
	scans *int
}

func (s countingStore) Read(ctx context.Context, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	*s.scans++
	return s.Engine.Read(ctx, spec, buf)
}

func (s countingStore) ReadPieces(ctx context.Context, spec *storeapi.ReadSpec, v storeapi.PieceVisitor) (int, *row.Position, error) {
	*s.scans++
	return s.Engine.ReadPieces(ctx, spec, v)
}

// A replica that has missed points all over a series is repaired page by page, and not by a search for each point.
func TestScatteredPointsAreRepairedInPages(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const count, every = 40_000, 20
	for lacking := range 2 {
		bubble(t, 2, func(t *testing.T, k *kit) {
			k.addPointTable()
			all, most := points(1, 0, count), points(1, 0, 0)
			for some := range slices.Chunk(all.Rows, every) {
				most.Rows = append(most.Rows, some[1:]...)
			}
			k.nodes[1-lacking].write(all)
			k.nodes[lacking].write(most)
			for _, r := range k.nodes {
				k.check(r.engine.CompactTable(t.Context(), pointTable))
			}
			s, peers := k.session()
			scans := 0
			s.Table, s.Store = pointTable, countingStore{k.nodes[0].engine, &scans}
			out := must(s.Run(t.Context(), peers))
			if !out.Agreed() || out.Pushed+out.Fetched != count/every || scans > count/200 {
				t.Errorf("%d scans: %+v", scans, out)
			}
			if out := k.repairPoints(); out.Differed != 0 || out.Items != count {
				t.Errorf("afterwards: %+v", out)
			}
		})
	}
}

// The sums of chunks are those of their rows, in any interval and wherever a scan stops.
func TestStoredSumsEqualTheSumsOfRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	bubble(t, 1, func(t *testing.T, k *kit) {
		k.addPointTable()
		random, r := rand.New(rand.NewPCG(1, 2)), k.nodes[0]
		bound := func() merkle.Bound {
			name := key(random.IntN(5))
			return merkle.Bound{Kind: merkle.BoundKind(random.IntN(3)), Token: vnodes.PartitionToken(name), Key: name,
				Clustering: pointLayout.AppendTime(nil, 25_000+random.Int64N(12_000))}
		}
		rounds := int64(40)
		if sizes.Current() != "" {
			rounds = 8
		}
		for round := range rounds {
			from, name := 25_000+random.Int64N(10_000), random.IntN(4)
			r.write(points(name, from, from+random.Int64N(4000)))
			switch random.IntN(6) {
			case 0:
				deleted := row.RangeDeletion{Start: pointLayout.AppendTime(nil, from), End: pointLayout.AppendTime(nil, from+300), Timestamp: 700}
				m := header(name, row.Header{Deletion: row.NoDeletion, Ranges: []row.RangeDeletion{deleted}})
				m.Storage = pointTable
				r.write(m)
			case 1:
				r.engine.Hide(pointTable, row.Purge{Horizon: round * 30})
			case 2, 3, 4:
				k.check(r.engine.CompactTable(t.Context(), pointTable))
			}
			for range 6 {
				iv := merkle.Interval{Lower: bound(), Upper: bound()}
				if iv.Lower.Compare(&iv.Upper) >= 0 {
					iv.Lower = merkle.AtToken(vnodes.MinToken)
				}
				var want, got merkle.Sum
				slow := scanner{store: r.engine, table: pointTable, left: -1}
				must(slow.scan(t.Context(), &iv, func(it *item) bool { add(&want, it); return true }))
				for rest := iv; ; {
					fast := scanner{store: r.engine, table: pointTable, left: 1}
					stop := must(fast.sum(t.Context(), &rest, anyChunk, func(it *item) { add(&got, it) }))
					if stop == nil {
						break
					}
					if rest.Lower = *stop; stop.Compare(&iv.Upper) > 0 {
						t.Fatalf("round %d: the scan of %+v stopped at %+v", round, iv, stop)
					}
				}
				if got != want {
					t.Fatalf("round %d: %+v has the sum %+v, want %+v", round, iv, got, want)
				}
			}
		}
	})
}
