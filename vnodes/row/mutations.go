package row

import (
	"bytes"
	"cmp"
	"slices"
)

// MergeMutations gives one mutation that does what those of one partition do together. Its rows are in the order of
// their first entries. It owns their clustering keys; its key and its fragments may alias those of list.
func MergeMutations(list []*Mutation) (*Mutation, error) {
	if len(list) == 1 {
		return list[0], nil
	}
	out := &Mutation{Storage: list[0].Storage, Token: list[0].Token, Key: list[0].Key}
	var headers [][]byte
	entries, keyBytes := 0, 0
	for _, m := range list {
		if m.Header != nil {
			headers = append(headers, m.Header)
		}
		entries += len(m.Rows)
		for i := range m.Rows {
			keyBytes += len(m.Rows[i].Clustering)
		}
	}
	var err error
	if len(headers) > 0 {
		if out.Header, err = MergeHeaders(nil, headers...); err != nil {
			return nil, err
		}
	}
	rows, keys := slices.Grow([]Entry(nil), entries), make([]byte, 0, keyBytes)
	for _, m := range list {
		for _, e := range m.Rows {
			keys = append(keys[len(keys):], e.Clustering...)
			rows = append(rows, Entry{Clustering: slices.Clip(keys), Fragment: e.Fragment})
		}
	}
	if out.Rows, err = mergeEntries(rows); err != nil {
		return nil, err
	}
	return out, nil
}

// mergeEntries merges the entries of each row into its first, in place. REQUIRES: no clustering key is nil.
func mergeEntries(rows []Entry) (_ []Entry, err error) {
	var fragments [][]byte
	for _, same := range Duplicates(len(rows), func(i, j int) int { return bytes.Compare(rows[i].Clustering, rows[j].Clustering) }) {
		first := rows[same[0]]
		fragments = fragments[:0]
		for _, i := range same {
			fragments, rows[i] = append(fragments, rows[i].Fragment), Entry{}
		}
		if first.Fragment, err = Merge(nil, fragments...); err != nil {
			return nil, err
		}
		rows[same[0]] = first
	}
	return slices.DeleteFunc(rows, func(e Entry) bool { return e.Clustering == nil }), nil
}

// Duplicates finds the items of a list of n that are equal to another. It returns the ascending indexes of each such set.
func Duplicates(n int, compare func(i, j int) int) (sets [][]int) {
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Or(compare(i, j), i-j) })
	for len(order) > 0 {
		same := 1
		for same < len(order) && compare(order[0], order[same]) == 0 {
			same++
		}
		if same > 1 {
			sets = append(sets, order[:same:same])
		}
		order = order[same:]
	}
	return sets
}

// Page is what a replica that holds nothing else would answer.
func (m *Mutation) Page() ([]byte, error) {
	var w PageWriter
	w.Reset(nil)
	w.Partition(m.Token, m.Key, m.Header)
	header, err := DecodeHeader(m.Header)
	if err != nil {
		return nil, err
	}
	rows := slices.SortedFunc(slices.Values(m.Rows), func(a, b Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
	for _, e := range rows {
		if covering := header.Covering(e.Clustering); covering != NoDeletion {
			e.Fragment = Shadow(nil, e.Fragment, covering)
		}
		w.Row(e.Clustering, e.Fragment)
	}
	return w.Finish(nil), nil
}

// PageMutations turns a page into the mutations that write it, and gives where it stopped.
func PageMutations(id StorageID, page []byte) ([]Mutation, *Position, error) {
	var r PageReader
	r.Reset(page)
	var ms []Mutation
	var rows []Entry // of all partitions, so that each needs no allocation
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, nil, err
		}
		switch ev {
		case PageEnd:
			return ms, r.Stop(), nil
		case PagePartition:
			ms = append(ms, Mutation{Storage: id, Token: r.Token, Key: r.Key, Header: r.HeaderBytes})
		case PageRow:
			m := &ms[len(ms)-1]
			rows = append(rows, Entry{Clustering: r.Clustering, Fragment: r.Row})
			m.Rows = rows[len(rows)-len(m.Rows)-1 : len(rows) : len(rows)]
		}
	}
}
