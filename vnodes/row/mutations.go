package row

import (
	"bytes"
	"slices"
)

// MergeMutations gives one mutation that does what those of one partition do together.
func MergeMutations(list []*Mutation) (*Mutation, error) {
	if len(list) == 1 {
		return list[0], nil
	}
	out := &Mutation{Storage: list[0].Storage, Token: list[0].Token, Key: list[0].Key}
	var headers [][]byte
	rows := map[string][][]byte{}
	var order []string
	for _, m := range list {
		if m.Header != nil {
			headers = append(headers, m.Header)
		}
		for _, e := range m.Rows {
			k := string(e.Clustering)
			if rows[k] == nil {
				order = append(order, k)
			}
			rows[k] = append(rows[k], e.Fragment)
		}
	}
	var err error
	if len(headers) > 0 {
		if out.Header, err = MergeHeaders(nil, headers...); err != nil {
			return nil, err
		}
	}
	for _, k := range order {
		fragment := rows[k][0]
		if len(rows[k]) > 1 {
			if fragment, err = Merge(nil, rows[k]...); err != nil {
				return nil, err
			}
		}
		out.Rows = append(out.Rows, Entry{Clustering: bytes.Clone([]byte(k)), Fragment: fragment})
	}
	return out, nil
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
