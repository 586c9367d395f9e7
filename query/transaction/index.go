package transaction

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/google/btree"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// entryTree is a B-tree. As an interface, it is not compiled again by every importer.
type entryTree interface {
	ReplaceOrInsert(indexEntry) (indexEntry, bool)
	AscendRange(from, to indexEntry, visit btree.ItemIteratorG[indexEntry])
	DescendRange(from, to indexEntry, visit btree.ItemIteratorG[indexEntry])
}

// ownIndex has the entries that the buffered writes add to a stored index. The first read by the index builds it, and
// each later one adds the writes since. Buffer.mu guards it.
//
// Invariant: for each write up to through, its row is in unknown, or has an entry for each term that the writes had
// given it by then. Entries are never removed, so they also serve cursors and savepoints. The row decides.
type ownIndex struct {
	table  *schema.Table
	sorted *plan.Sorted // nil: each term depends on one cell
	values func(key, clustering []byte, v row.View, now int64) [][]byte
	encode func(dst, value []byte) []byte

	through int64
	entries entryTree
	unknown map[*ownRow]bool // their terms depend on stored cells that the transaction has not kept
	bytes   int              // that are charged
}

// indexEntryBytes is the memory of an entry beside its term.
const indexEntryBytes = 64

type indexEntry struct {
	term []byte
	row  *ownRow // nil: the place before the term's entries
}

func (e indexEntry) less(other indexEntry) bool {
	if order := bytes.Compare(e.term, other.term); order != 0 {
		return order < 0
	}
	return other.row != nil && (e.row == nil || e.row.compare(other.row) < 0)
}

func (r *ownRow) compare(other *ownRow) int {
	return cmp.Or(r.partition.compare(other.partition.treeKey), bytes.Compare(r.clustering, other.clustering))
}

// newIndex returns nil for an index that it cannot follow. A write of a static column changes rows that it does not name.
func newIndex(t *schema.Table, id row.StorageID, compile plan.FormulaCompiler) *ownIndex {
	all := append(t.SortedIndexes(), t.Indexes...)
	i := slices.IndexFunc(all, func(x *schema.Index) bool { return x.Storage == id })
	if i < 0 || len(t.Statics) > 0 {
		return nil
	}
	index, x := all[i], &ownIndex{table: t, entries: newBTree(indexEntry.less), unknown: map[*ownRow]bool{}}
	if !index.Sorted {
		x.encode = index.TermEncoder(t)
		x.values = func(key, clustering []byte, v row.View, now int64) [][]byte {
			return index.Values(t, key, clustering, v, now)
		}
		return x
	}
	if x.sorted = plan.NewSorted(t, index, compile); x.sorted == nil {
		return nil
	}
	stored := x.sorted.Stored()
	x.values, x.encode = stored.Values, stored.Term
	return x
}

// indexOf returns an index that has all writes so far, or nil, also if there is no memory for it. REQUIRES: mu is held.
func (b *Buffer) indexOf(version *schema.Table, id row.StorageID) *ownIndex {
	t := b.tables[version.Storage]
	if t == nil || t.writes == 0 {
		return nil
	}
	x := t.indexes[id]
	if x != nil && x.table != version {
		b.dropIndexes(t)
		x = nil
	}
	if x == nil {
		if x = newIndex(version, id, b.x.Schema().CompileFormula); x == nil {
			return nil
		}
		if t.indexes == nil {
			t.indexes = map[row.StorageID]*ownIndex{}
		}
		t.indexes[id] = x
	}
	for _, w := range b.log[firstAfter(b.log, x.through):] {
		for i := 0; i < len(w.mutation.Rows) && w.partition.table == t; i++ {
			grown := x.add(w.partition.row(w.mutation.Rows[i].Clustering), w.number)
			if b.Charge(grown) != nil {
				b.dropIndexes(t)
				return nil
			}
			x.bytes += grown
		}
	}
	x.through = b.last
	return x
}

func (ws *writeSet) dropIndexes(t *table) {
	for _, x := range t.indexes {
		ws.memory.Release(int64(x.bytes))
	}
	t.indexes = nil
}

// add adds the entries of a row as of one write, and returns their memory.
func (x *ownIndex) add(r *ownRow, number int64) (grown int) {
	terms, known := x.termsOf(r, number)
	if !known && !x.unknown[r] {
		x.unknown[r], grown = true, indexEntryBytes
	}
	for _, term := range terms {
		if _, existed := x.entries.ReplaceOrInsert(indexEntry{term, r}); !existed {
			grown += indexEntryBytes + len(term)
		}
	}
	return grown
}

// termsOf returns the terms that the writes up to a number may give a row. It may leave out those of the stored row.
func (x *ownIndex) termsOf(r *ownRow, number int64) (terms [][]byte, known bool) {
	p := r.partition
	m, err := p.header(number)
	header, badHeader := row.DecodeHeader(m.Header)
	cells, badRow := r.appendTo(&m, number)
	if cmp.Or(err, badHeader, badRow) != nil {
		return nil, false // the read of the row reports it
	}
	if cells = shadowed(cells, header.Covering(r.clustering)); len(cells) == 0 {
		return nil, true
	}
	if x.sorted != nil && x.sorted.IsPartlyIn(cells) {
		read := p.keptRead(x.table, window{{Start: r.clustering, End: successor(r.clustering)}})
		if read == nil || read.number > number { // a rollback may unlock the row, and keep the write
			return nil, false
		}
		page, err := overlay(&storeapi.ReadSpec{Storage: m.Storage}, [][]byte{read.kept.page}, []row.Mutation{m}, nil, 0)
		if cells, badRow = row.FirstRow(page); cmp.Or(err, badRow) != nil {
			return nil, false
		}
	}
	terms = x.values(p.key, r.clustering, cells, row.Ever)
	for i, value := range terms {
		terms[i] = x.term(value)
	}
	return terms, true
}

func (x *ownIndex) term(value []byte) []byte {
	term := x.encode(nil, value)
	return term[:min(len(term), storeapi.MaxTermBytes)]
}

// rangesOf returns the values that a lead asks for.
func rangesOf(lead storeapi.Lead) (list []storeapi.Between) {
	values := lead.Match.Global
	switch {
	case lead.Between != nil && lead.Between.Parts != nil:
		return lead.Between.Parts
	case lead.Between != nil:
		return []storeapi.Between{*lead.Between}
	case values == nil:
		values = [][]byte{lead.Match.Value}
	}
	for _, value := range values {
		list = append(list, storeapi.Between{Low: value, High: value})
	}
	return list
}

// walk visits the entries of a range of values.
func (x *ownIndex) walk(in storeapi.Between, reverse bool, yield func(indexEntry) bool) {
	var from, to indexEntry
	if in.Low != nil {
		from.term = x.term(in.Low)
	}
	if in.High != nil {
		to.term = successor(x.term(in.High))
	} else {
		to.term = bytes.Repeat([]byte{0xFF}, storeapi.MaxTermBytes+1)
	}
	if reverse {
		x.entries.DescendRange(to, from, yield)
	} else {
		x.entries.AscendRange(from, to, yield)
	}
}

// holds is false if the row of an entry lacks its term after the writes up to a number.
func (x *ownIndex) holds(e indexEntry, number int64) bool {
	terms, known := x.termsOf(e.row, number)
	return !known || slices.ContainsFunc(terms, func(term []byte) bool { return bytes.Equal(term, e.term) })
}

// find returns the rows that the writes up to a number may bring into a page.
func (x *ownIndex) find(spec *storeapi.ReadSpec, stop *row.Position, number int64) map[*ownRow]bool {
	found := map[*ownRow]bool{}
	inPage := func(r *ownRow) bool {
		p := r.partition
		return len(r.writes) > 0 && spec.Reaches(p.token, p.key) && !p.isPast(spec, stop) &&
			p.windowOf(spec, stop).contains(r.clustering)
	}
	for _, in := range rangesOf(storeapi.Lead{Match: spec.Match, Between: spec.Between}) {
		x.walk(in, false, func(e indexEntry) bool {
			if inPage(e.row) && x.holds(e, number) {
				found[e.row] = true
			}
			return true
		})
	}
	for r := range x.unknown {
		if inPage(r) {
			found[r] = true
		}
	}
	return found
}

// matching returns the writes up to a number that matter to a page of a read by an index, and those of them whose stored
// rows it lacks. Both are in the order of their partitions.
func (b *Buffer) matching(r *coordinator.ReadRequest, page []byte, number int64) (all, unread []row.Mutation, err error) {
	stored, stop, err := row.PageMutations(r.Spec.Storage, page)
	if err != nil {
		return nil, nil, err
	}
	b.mu.Lock()
	x := b.indexOf(r.Table, r.Spec.Match.Index)
	if x == nil {
		b.mu.Unlock()
		all, _, err = b.own(&r.Spec, stop, number)
		return all, all, err
	}
	defer b.mu.Unlock()
	var met []*ownRow
	found := x.find(&r.Spec, stop, number)
	for _, m := range stored {
		p := b.find(m.Storage, treeKey{m.Token, m.Key})
		if p == nil {
			continue
		}
		met = append(met, &ownRow{partition: p}) // for the header, which may delete the stored rows
		for _, e := range m.Rows {
			if own := p.row(e.Clustering); own != nil {
				met = append(met, own)
				delete(found, own)
			}
		}
	}
	lacking := slices.Collect(maps.Keys(found))
	if all, err = mutationsOf(append(met, lacking...), number); err == nil {
		unread, err = mutationsOf(lacking, number)
	}
	return all, unread, err
}

// mutationsOf sorts some rows, and returns their writes up to a number, with the headers of their partitions.
func mutationsOf(rows []*ownRow, number int64) (list []row.Mutation, err error) {
	slices.SortFunc(rows, (*ownRow).compare)
	for len(rows) > 0 {
		p := rows[0].partition
		m, err := p.header(number)
		for ; len(rows) > 0 && rows[0].partition == p && err == nil; rows = rows[1:] {
			_, err = rows[0].appendTo(&m, number)
		}
		if err != nil {
			return nil, err
		}
		if m.Header != nil || m.Rows != nil {
			list = append(list, m)
		}
	}
	return list, nil
}

// Stride implements exec.Buffered.
func (v *Overlay) Stride(t *schema.Table, lead storeapi.Lead, reverse bool, skip int) (first, next []byte) {
	v.b.mu.Lock()
	defer v.b.mu.Unlock()
	x := v.b.indexOf(t, lead.Match.Index)
	if x == nil || lead.Between == nil {
		return nil, nil
	}
	x.walk(*lead.Between, reverse, func(e indexEntry) bool {
		if first == nil {
			first = e.term
		}
		if skip--; skip < 0 {
			next = e.term
		}
		return skip >= 0
	})
	return first, next
}
