package distributed

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// fakeReplica has two partitions for each token. A byte stands for a row's cells, and tombstones hide no rows.
type fakeReplica struct {
	in       rowkey.Interval
	headers  [6][]byte
	rows     [6]map[string]byte
	pageRows int
	pages    int // that were read
	horizons horizons
	sums     sums
}

var fakeTokens = rowkey.OfTokens(vnodes.Range{Start: -1, End: 2})

func fakePartition(k int) rowkey.Partition {
	return rowkey.PartitionOf(vnodes.Token(k/2), []byte{byte(k)})
}

// walk reads beyond the interval's end, within its last token.
func (f *fakeReplica) walk(in rowkey.Interval, take func([]byte) *row.Position) {
	for in.To = rowkey.AfterToken(in.To.Token()); ; {
		page := f.page(in)
		stop := take(page).Clone()
		clear(page)
		if f.pages++; stop == nil {
			return
		}
		in.From = rowkey.At(stop)
	}
}

func (f *fakeReplica) page(in rowkey.Interval) []byte {
	left := f.pageRows
	var w row.PageWriter
	w.Reset(nil)
	for k, rows := range f.rows {
		p := fakePartition(k)
		if p.Whole().Clip(in).Empty() {
			continue
		}
		header := (&row.Purge{Horizon: f.horizons.lowest}).Header(new(eval.Must(row.DecodeHeader(f.headers[k]))))
		header.Ranges = slices.DeleteFunc(header.Ranges, func(r row.RangeDeletion) bool {
			return r.End != nil && p.Row(r.End) <= in.From
		})
		w.Partition(p.Static().Token(), p.Key(), header.Append(nil))
		for _, c := range slices.Sorted(maps.Keys(rows)) {
			if key := p.Row([]byte(c)); key >= in.From {
				w.Row([]byte(c), []byte{rows[c], 0})
				if left--; left == 0 {
					return w.Finish(key.Behind())
				}
			}
		}
	}
	return w.Finish(nil)
}

// refresh returns the number of leaves that it read.
func (f *fakeReplica) refresh(changed ...rowkey.Interval) int {
	m := summer{walk: f.walk, in: f.in, horizons: f.horizons}
	f.sums = m.refresh(f.sums, rowkey.Intersect(changed, []rowkey.Interval{f.in}))
	return m.hashed
}

func (f *fakeReplica) checkFresh(t *testing.T) {
	t.Helper()
	fresh := *f
	fresh.sums, fresh.pageRows = nil, 1000
	if fresh.refresh(); !bytes.Equal(f.sums, fresh.sums) {
		t.Fatalf("%q: the sums differ from a fresh read in %q", f.in, f.sums.differences(f.in.From, fresh.sums.hashes()))
	}
}

// toggle adds a row, then changes it, and then removes it.
func (f *fakeReplica) toggle(k int, clustering ...byte) rowkey.Interval {
	if f.rows[k] == nil {
		f.rows[k] = map[string]byte{}
	}
	if f.rows[k][string(clustering)]++; f.rows[k][string(clustering)] > 2 {
		delete(f.rows[k], string(clustering))
	}
	return fakePartition(k).Row(clustering).Only()
}

func (f *fakeReplica) deleteRange(k int, start, end []byte, timestamp int64) rowkey.Interval {
	h := row.Header{Deletion: row.NoDeletion, Ranges: []row.RangeDeletion{{Start: start, End: end, Timestamp: timestamp}}}
	f.headers[k] = eval.Must(row.MergeHeaders(nil, f.headers[k], h.Append(nil)))
	p := fakePartition(k)
	if end == nil {
		return rowkey.Interval{From: p.Row(start), To: p.Rows().To}
	}
	return rowkey.Interval{From: p.Row(start), To: p.Row(end)}
}

// write makes a random change. Partition 3 has no clustering key.
func (f *fakeReplica) write(r *rand.Rand, timestamp int64) rowkey.Interval {
	switch k, c, kind := r.IntN(len(f.rows)), byte(r.IntN(30)), r.IntN(20); {
	case kind == 0:
		f.headers[k] = (&row.Header{Deletion: timestamp}).Append(nil)
		return fakePartition(k).Whole()
	case k == 3:
		return f.toggle(k)
	case kind == 1:
		return f.deleteRange(k, []byte{c}, nil, timestamp)
	case kind < 5:
		return f.deleteRange(k, []byte{c}, []byte{c + byte(r.IntN(15)), 0}, timestamp)
	default:
		return f.toggle(k, c)
	}
}

func setLeaves(t *testing.T, items uint64, bytes int) {
	oldItems, oldBytes := leafItems, maxSumsBytes
	t.Cleanup(func() { leafItems, maxSumsBytes = oldItems, oldBytes })
	leafItems, maxSumsBytes = items, bytes
}

func TestSumsFindWhatDiffers(t *testing.T) {
	r, p := rand.New(rand.NewPCG(1, 2)), fakePartition
	intervals := []rowkey.Interval{
		fakeTokens,
		{From: p(0).Whole().To, To: p(4).Whole().From},
		{From: p(1).Row([]byte{9, 0}), To: p(4).Row([]byte{20, 0})},
		{From: p(2).Row([]byte{5}), To: p(2).Row([]byte{25})},
	}
	for round := range 16 {
		setLeaves(t, []uint64{1, 3, 16, 2}[round/4], []int{1 << 20, 256}[round/12])
		f := &fakeReplica{in: intervals[round%4], pageRows: 1 + r.IntN(9)}
		f.refresh()
		for now := range int64(400) {
			before, changed := f.sums, rowkey.Union([]rowkey.Interval{f.write(r, now+1), f.write(r, now+1)})
			f.refresh(changed...)
			f.checkFresh(t)
			changed = rowkey.Intersect(changed, []rowkey.Interval{f.in})
			for _, pair := range [][2]sums{{before, f.sums}, {f.sums, before}} {
				found := pair[0].differences(f.in.From, pair[1].hashes())
				same := before.total() == f.sums.total() && before.total() != noSum
				if !slices.Equal(rowkey.Intersect(found, changed), changed) || same != (len(found) == 0) {
					t.Fatalf("round %d: %q changed, %q differ, equal totals: %v", round, changed, found, same)
				}
			}
			if now%20 == 19 { // The horizon mostly rises.
				to := now - r.Int64N(40)
				f.horizons = horizons{uint64(now), to, to}
				f.refresh()
				f.checkFresh(t)
			}
		}
	}
}

// Reads and repair take such replicas for equal, so nothing would end a difference of their sums.
func TestSumsAgreeWhetherExpiredValuesAreFreedOrNot(t *testing.T) {
	cell := row.Cell{Column: 1, Kind: row.Live, Timestamp: 1, Expiry: 100, TTL: 5, Value: []byte("brief")}
	var builder row.Builder
	builder.Reset()
	builder.Add(cell)
	full := builder.Append(nil)
	freed := row.Free(nil, full, cell.Expiry)
	sum := func(old sums, cells []byte, now int64) sums {
		m := summer{in: fakeTokens, now: now, walk: func(_ rowkey.Interval, take func([]byte) *row.Position) {
			var w row.PageWriter
			w.Reset(nil)
			w.Partition(0, []byte{0}, (&row.Header{Deletion: row.NoDeletion, Static: cells}).Append(nil))
			w.Row([]byte{1}, cells)
			take(w.Finish(nil))
		}}
		return m.refresh(old, nil)
	}
	setLeaves(t, 1<<20, 1<<20)
	live := sum(nil, full, 99)
	if live.expiry() != 100 || live.total() == sum(nil, freed, 99).total() {
		t.Error("a value must count until it expires")
	}
	if expired := sum(live, full, 100); expired.expiry() != row.Never || !bytes.Equal(expired, sum(nil, freed, 100)) {
		t.Error("an expired value must count as freed")
	}
}

func TestSumsOfALongPartitionCostWhatHasChanged(t *testing.T) {
	setLeaves(t, 16, 1<<20)
	f := &fakeReplica{in: fakeTokens, pageRows: 500}
	for i := range 4000 {
		f.toggle(1, byte(i>>8), byte(i))
	}
	all := f.refresh()
	appended, deleted := f.refresh(f.toggle(1, 99)), f.refresh(f.deleteRange(1, []byte{5, 1}, []byte{5, 2}, 7))
	f.horizons = horizons{1, 7, 7}
	if purged := f.refresh(); all < 200 || max(appended, deleted, purged) > 2 {
		t.Errorf("of %d leaves, an append read %d, a deletion %d, and its purge %d", all, appended, deleted, purged)
	}
	f.checkFresh(t)

	setLeaves(t, 16, 256)
	f.sums, f.pages = nil, 0
	f.refresh()
	if s := f.sums; f.pages > 1 || s.total() != noSum || len(s.differences(f.in.From, s.hashes())) != 1 {
		t.Errorf("beyond the limit, %d pages were read for the total %d", f.pages, s.total())
	}
}

func TestMalformedRequestsAndSumsAreRefused(t *testing.T) {
	for i, spoil := range []func(*sumsRequest){
		func(*sumsRequest) {},
		func(req *sumsRequest) { req.Format-- },
		func(req *sumsRequest) { req.Format++ },
		func(req *sumsRequest) { req.From, req.To = req.To, req.From },
		func(req *sumsRequest) { req.To.Key = make([]byte, row.MaxKeyBytes+1) },
	} {
		req := sumsRequest{Format: colcache.SumsFormat, From: *fakeTokens.From.Position(), To: *fakeTokens.To.Position()}
		if spoil(&req); req.valid() != (i == 0) {
			t.Errorf("request %d is valid: %v", i, req.valid())
		}
	}
	if validHashes(nil) || validHashes(make([]byte, hashBytes+1)) {
		t.Error("a malformed list of hashes is accepted")
	}
}
