package vectors

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sort"

	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage/keys"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/vector/ivf"
)

const (
	// maxKept bounds the candidates of one pass of a search.
	maxKept = 2 * maxCandidates
	// expirySample is how many entries of a list stand for each one whose expiry is counted.
	expirySample = 64
)

var minusInfinity = float32(math.Inf(-1))

// indexSearch is a read by Nearest that an index answers.
//
//	probe    scan the nearest lists for the candidates with the best quantized vectors
//	verify   read their rows, best first, until no candidate is left that could beat the rows that were found
//	repeat   with more candidates, if too many were stale
type indexSearch struct {
	listReader
	x      *Index
	probes int
	spec   *storeapi.ReadSpec
	task   sched.Task

	search     *ivf.Search
	progress   ivf.Progress
	candidates []vectorCandidate
	suffixes   []byte // of the candidates

	checked map[string]bool // suffixes of the entries whose rows were read
	copies  map[uint64]int  // how many of found have a vector, by its hash
	found   []foundRow
	least   []float32 // the lower bounds of the scores of found, ascending, without outliers
	size    int       // of the pages in found
	stale   [][]byte  // keys of entries
}

type vectorCandidate struct {
	listPart
	at          int
	suffix      []byte
	least, most float32
}

type foundRow struct{ origin, page []byte }

// searchIndex returns errScan if the index can't answer, for example because the table is small.
func (sr *Searcher) searchIndex(ctx context.Context, x *Index, spec *storeapi.ReadSpec, buf []byte) ([]byte, error) {
	if err := sr.store.Enter(); err != nil {
		return nil, err
	}
	defer sr.store.Leave()
	for {
		state := x.kept.state.Load()
		if state.current == nil || x.link.Gone.Load() {
			return nil, errScan
		}
		f := indexSearch{
			listReader: listReader{owner: sr, g: state.current}, x: x, probes: state.probes * x.Vector.Effort, spec: spec,
			checked: map[string]bool{}, copies: map[uint64]int{},
		}
		err := f.run(ctx)
		if len(f.stale) > 0 {
			x.link.SweepSoon(f.stale)
		}
		if err != nil {
			return nil, err
		}
		if !f.g.retired.Load() && !x.link.Gone.Load() { // else entries may have been deleted under the search
			fault.VectorIndex.Take()
			sr.approximate.Add(1)
			return f.page(buf)
		}
	}
}

func (f *indexSearch) run(ctx context.Context) error {
	f.task = sched.Begin(ctx)
	defer f.task.End()
	rows := f.spec.Nearest.Rows
	for keep := rows + rows/2 + 10; ; keep = min(4*keep, maxKept) {
		bar, err := f.probe(ctx, keep)
		if err != nil {
			return err
		}
		if err := f.verify(ctx); err != nil {
			return err
		}
		if bar == minusInfinity || f.worst() >= bar {
			return nil
		}
		if len(f.checked) > maxKept*8 { // nearly everything nearby was deleted
			return errScan
		}
	}
}

// worst is a score that as many found rows reach as were asked for.
func (f *indexSearch) worst() float32 {
	if at := len(f.least) - f.spec.Nearest.Rows; at >= 0 {
		return f.least[at]
	}
	return minusInfinity
}

// probe collects at least keep candidates that no earlier pass has checked, best first. It returns a score that no other
// entry of the probed lists reaches: minus infinity if the index has no others.
func (f *indexSearch) probe(ctx context.Context, keep int) (bar float32, err error) {
	if f.search = f.g.model.NewSearch(f.spec.Nearest.Vector, keep); f.search == nil {
		return 0, errScan
	}
	defer f.search.Release()
	f.progress, f.candidates, f.suffixes = ivf.Progress{}, f.candidates[:0], nil
	rank := f.spec.Nearest.Rows + max(0, len(f.checked)-len(f.found)-f.spec.Nearest.Rows) // many stale entries push it out
	for f.search.Bar() == minusInfinity || !f.progress.Enough(f.probes, rank) {
		number, ok := f.search.Next()
		if !ok {
			break
		}
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if err := f.read(number, f.scan); err != nil {
			return 0, f.owner.store.ReadError("read a vector index", err)
		}
		f.progress.Lists++
		f.task.Checkpoint()
	}
	f.prune()
	return f.search.Bar(), nil
}

// scan takes the candidates among some postings.
func (f *indexSearch) scan(p *postings, part listPart) {
	span, from, to := f.spec.Range, 0, len(p.tokens)
	if !part.recent {
		if to > 0 && (p.tokens[0] <= span.Start || p.tokens[to-1] > span.End) {
			from = sort.Search(to, func(i int) bool { return p.tokens[i] > span.Start })
			to = sort.Search(to, func(i int) bool { return p.tokens[i] > span.End })
		}
		f.progress.Entries += len(p.tokens)
		f.progress.Scanned += f.countWanted(p, from, to)
	}
	f.search.Scan(part.number, p.vectors, from, to, func(i int, least, most float32) bool {
		suffix := p.suffix(i)
		if !span.Contains(p.tokens[i]) || span.HasKeys() && !span.Holds(p.tokens[i], partitionIn(suffix)) {
			return false
		}
		if !f.wants(p, i) || f.isSettled(suffix) {
			return false
		}
		if len(f.candidates) == 2*maxKept {
			f.prune()
			f.suffixes = nil
		}
		f.suffixes = append(f.suffixes, suffix...)
		f.candidates = append(f.candidates, vectorCandidate{part, i, f.suffixes[len(f.suffixes)-len(suffix):], least, most})
		return true
	})
}

// partitionIn returns the partition key in the suffix of an entry.
func partitionIn(suffix []byte) []byte {
	_, key, _ := keys.Parse(nil, append(make([]byte, keys.StorageBytes), suffix...))
	return key
}

// countWanted estimates how many of some entries the read wants. The fewer they are, the more lists a search must read.
func (f *indexSearch) countWanted(p *postings, from, to int) int {
	step, sampled, wanted := 1, 0, 0
	if len(f.spec.Slices) == 0 {
		step = expirySample
	}
	for i := from; i < to; i += step {
		if sampled++; f.wants(p, i) {
			wanted++
		}
	}
	return (to - from) * wanted / max(sampled, 1)
}

// isSettled reports whether an entry's row needn't be read: it has been, or enough rows with the same vector were found.
func (f *indexSearch) isSettled(suffix []byte) bool {
	return f.checked[string(suffix)] || f.copies[hashIn(suffix)] >= f.spec.Nearest.Rows
}

// wants reports whether an entry is live, and the read asks for its clustering key.
func (f *indexSearch) wants(p *postings, i int) bool {
	if expiry := p.expiries[i]; expiry != row.NoExpiry && expiry <= f.spec.Now {
		return false
	}
	if len(f.spec.Slices) == 0 {
		return true
	}
	suffix := p.suffix(i)
	_, clustering, _ := bytes.Cut(suffix[keys.TokenBytes:len(suffix)-hashBytes], keys.Terminator)
	return slices.ContainsFunc(f.spec.Slices, func(s storeapi.Slice) bool {
		return bytes.Compare(clustering, s.Start) >= 0 && (s.End == nil || bytes.Compare(clustering, s.End) < 0)
	})
}

// prune sorts the candidates, and drops those that can't reach the bar.
func (f *indexSearch) prune() {
	bar := f.search.Bar()
	f.candidates = slices.DeleteFunc(f.candidates, func(c vectorCandidate) bool { return c.most < bar })
	slices.SortFunc(f.candidates, func(a, b vectorCandidate) int {
		return cmp.Or(cmp.Compare(b.most, a.most), bytes.Compare(a.suffix, b.suffix))
	})
	f.candidates = f.candidates[:min(len(f.candidates), maxKept)]
}

func (f *indexSearch) verify(ctx context.Context) error {
	for i := range f.candidates {
		c := &f.candidates[i]
		if c.most < f.worst() {
			break
		}
		if f.isSettled(c.suffix) {
			continue
		}
		f.task.Checkpoint()
		if err := f.check(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// check reads a candidate's row, and keeps the row if it still has the candidate's vector.
func (f *indexSearch) check(ctx context.Context, c *vectorCandidate) error {
	origin := c.suffix[:len(c.suffix)-hashBytes]
	key := slices.Concat(make([]byte, keys.StorageBytes), origin, []byte{0})
	token, partition, n := keys.Parse(nil, key)
	if n == 0 {
		return f.owner.store.ReadError("read a vector index", keys.UnknownMarker(key))
	}
	one := []storeapi.Slice{{Start: key[n : len(key)-1], End: key[n:]}}
	spec := &storeapi.ReadSpec{Storage: f.spec.Storage, Token: token, Key: partition, Slices: one, Now: f.spec.Now}
	page, err := f.owner.store.Read(ctx, spec, nil)
	if err != nil {
		return err
	}
	v, err := row.FirstRow(page)
	if err != nil {
		return err
	}
	f.checked[string(c.suffix)] = true
	if !f.x.HasVectorOf(v, c.suffix) {
		f.owner.stale.Add(1)
		f.owner.lists.markStale(f.g, c.listPart, c.at)
		if len(f.stale) < f.owner.options.MaxStale {
			f.stale = append(f.stale, append(f.g.appendList(nil, c.number), c.suffix...))
		}
		return nil
	}
	if f.size += len(page); f.size > maxNearestBytes || len(f.found) == maxKept-1 {
		return errScan
	}
	f.found = append(f.found, foundRow{origin, page})
	f.copies[hashIn(c.suffix)]++
	if c.least > minusInfinity {
		at, _ := slices.BinarySearch(f.least, c.least)
		f.least = slices.Insert(f.least, at, c.least)
	}
	return nil
}

// page returns the rows that were found, in the table's order.
func (f *indexSearch) page(buf []byte) ([]byte, error) {
	slices.SortStableFunc(f.found, func(a, b foundRow) int { return bytes.Compare(a.origin, b.origin) })
	// A row that changed during the search may have been found with two vectors.
	f.found = slices.CompactFunc(f.found, func(a, b foundRow) bool { return bytes.Equal(a.origin, b.origin) })
	var w row.PageWriter
	var r row.PageReader
	var last []byte // the partition
	w.Reset(slices.Grow(buf[:0], f.size))
	for _, found := range f.found {
		r.Reset(found.page)
		_, partitionErr := r.Next()
		if _, err := r.Next(); err != nil || partitionErr != nil {
			return nil, errors.Join(partitionErr, err)
		}
		if partition := found.origin[:len(found.origin)-len(r.Clustering)]; !bytes.Equal(partition, last) {
			w.Partition(r.Token, r.Key, r.HeaderBytes)
			last = partition
		}
		w.Row(r.Clustering, r.Row)
	}
	return w.Finish(nil), nil
}
