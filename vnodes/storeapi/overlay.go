package storeapi

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// Meets returns the part of a mutation that a read has yet to reach, with its rows in ascending order.
func (s *ReadSpec) Meets(m *row.Mutation) (part row.Mutation, some bool) {
	if m.Storage != s.Storage || !s.Reaches(m.Token, m.Key) {
		return part, false
	}
	part = row.Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key, Header: m.Header}
	for _, e := range m.Rows {
		if s.Selects(m.Key, e.Clustering) {
			part.Rows = append(part.Rows, e)
		}
	}
	slices.SortFunc(part.Rows, func(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) })
	return part, part.Header != nil || part.Rows != nil
}

// Selects reports whether a read has yet to reach a row of a partition that it reaches.
func (s *ReadSpec) Selects(key, clustering []byte) bool {
	if at := s.After; at != nil && at.Clustering != nil && bytes.Equal(at.Key, key) {
		order := bytes.Compare(clustering, at.Clustering)
		if s.Reverse {
			order = -order
		}
		if order < 0 || order == 0 && !at.Inclusive {
			return false
		}
	}
	return len(s.Slices) == 0 || slices.ContainsFunc(s.Slices, func(in Slice) bool { return in.Holds(clustering) })
}

// Reaches reports whether a read has yet to reach a partition, or a part of it.
func (s *ReadSpec) Reaches(token vnodes.Token, key []byte) bool {
	if s.Key != nil && !bytes.Equal(s.Key, key) ||
		s.Key == nil && (token <= s.Range.Start || token > s.Range.End || !s.Within.Contains(token, key)) {
		return false
	}
	at := s.After
	switch {
	case at == nil:
		return true
	case at.Done && len(at.Key) == 0:
		return s.direction()*cmp.Compare(token, at.Token) > 0
	}
	order := s.direction() * cmp.Or(cmp.Compare(token, at.Token), bytes.Compare(key, at.Key))
	return order > 0 || order == 0 && !at.Done
}

// direction is -1 if a read takes its partitions in descending order, and otherwise 1.
func (s *ReadSpec) direction() int {
	if s.Descending() {
		return -1
	}
	return 1
}

// PageOf returns the page of a read that finds some mutations, one for each partition. It sorts the list, but changes
// no mutation. stop may be nil.
func (s *ReadSpec) PageOf(list []row.Mutation, stop *row.Position) []byte {
	slices.SortFunc(list, func(a, b row.Mutation) int {
		return s.direction() * cmp.Or(cmp.Compare(a.Token, b.Token), bytes.Compare(a.Key, b.Key))
	})
	var w row.PageWriter
	w.Reset(nil)
	for i := range list {
		m := &list[i]
		w.Partition(m.Token, m.Key, m.Header)
		rows := m.Rows
		if !slices.IsSortedFunc(rows, compareRows) {
			rows = slices.Clone(rows)
			slices.SortFunc(rows, compareRows)
		}
		for j, e := range rows {
			if s.Reverse {
				e = rows[len(rows)-1-j]
			}
			w.Row(e.Clustering, e.Fragment)
		}
	}
	return w.Finish(stop)
}

func compareRows(a, b row.Entry) int { return bytes.Compare(a.Clustering, b.Clustering) }
