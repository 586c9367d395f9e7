package row

import "github.com/nodedb/nodedb/vnodes/base/limits"

// What is merged may be larger than what was ever written at once: a row that grew by many writes, a header with many range deletions. So what travels is cut
// below the row. Merging the parts gives the whole, byte for byte, whatever their order.

// storedOverhead is more than what storage has around a row, or a header, beside its partition's key.
const storedOverhead = 48

// StoredSize is no less than the bytes that storage writes of the mutation: there the partition key stands before each row, and escaped.
func (m *Mutation) StoredSize() int {
	return m.Size() + (len(m.Rows)+1)*m.perEntry()
}

func (m *Mutation) perEntry() int { return 2*len(m.Key) + storedOverhead }

// Split appends mutations that write together what m writes, none of which takes more than about limits.Part as it is stored, but for single cells that do. They
// alias m; one that is small enough is given as it is.
func (m *Mutation) Split(dst []Mutation) []Mutation { return m.split(dst, limits.Part) }

func (m *Mutation) split(dst []Mutation, limit int) []Mutation {
	if m.StoredSize() <= limit {
		return append(dst, *m)
	}
	s := splitter{parts: dst, limit: limit, each: m.perEntry(), part: Mutation{Storage: m.Storage, Token: m.Token, Key: m.Key}}
	for _, header := range splitHeader(m.Header, limit) {
		s.flush()
		s.part.Header, s.size = header, len(header)
	}
	for i := range m.Rows {
		for _, fragment := range splitRow(m.Rows[i].Fragment, limit) {
			s.add(Entry{Clustering: m.Rows[i].Clustering, Fragment: fragment})
		}
	}
	s.flush()
	return s.parts
}

// splitter collects the parts of a mutation.
type splitter struct {
	limit int
	each  int // bytes that storage has around a row
	parts []Mutation
	part  Mutation // the next one
	size  int      // of part, as stored
}

func (s *splitter) add(e Entry) {
	size := len(e.Clustering) + len(e.Fragment) + s.each
	if s.size > 0 && s.size+size > s.limit {
		s.flush()
	}
	s.part.Rows = append(s.part.Rows, e)
	s.size += size
}

func (s *splitter) flush() {
	if len(s.part.Header) > 0 || len(s.part.Rows) > 0 {
		s.parts = append(s.parts, s.part)
	}
	s.part.Header, s.part.Rows, s.size = nil, nil, 0
}

// splitRow cuts a row into fragments of about limit bytes at most: each has some of the cells, the first the row's deletion.
func splitRow(v View, limit int) [][]byte {
	if len(v) <= limit {
		return [][]byte{v}
	}
	x := v.Index()
	var parts [][]byte
	var cells []Cell
	deletion, size := x.deletion, 0
	for i := range x.n {
		c := x.At(i)
		if body := x.end(i) - x.end(i-1); len(cells) > 0 && size+body > limit {
			parts = append(parts, appendRow(nil, deletion, cells))
			cells, deletion, size = cells[:0], NoDeletion, 0
		}
		cells = append(cells, c)
		size += x.end(i) - x.end(i-1) + cellOverhead
	}
	return append(parts, appendRow(nil, deletion, cells))
}

// cellOverhead is more than what a cell takes beside its body, and a timestamp that the row's first cell no longer lends it.
const cellOverhead = 24

// splitHeader cuts a header likewise: the partition's deletion and the first range deletions, the others, and then the static row.
func splitHeader(b []byte, limit int) [][]byte {
	if len(b) <= limit {
		if len(b) == 0 {
			return nil
		}
		return [][]byte{b}
	}
	h, err := DecodeHeader(b)
	if err != nil {
		return [][]byte{b} // whoever takes it says what is wrong
	}
	var parts [][]byte
	deletion := h.Deletion
	for rest := h.Ranges; len(rest) > 0 || deletion != NoDeletion; {
		n, size := 0, 0
		for n < len(rest) && (n == 0 || size < limit) {
			size += len(rest[n].Start) + len(rest[n].End) + minRangeBytes
			n++
		}
		parts = append(parts, appendHeader(nil, deletion, rest[:n], nil))
		rest, deletion = rest[n:], NoDeletion
	}
	if len(h.Static) > 0 {
		for _, static := range splitRow(h.Static, limit) {
			parts = append(parts, appendHeader(nil, NoDeletion, nil, static))
		}
	}
	return parts
}

// Together is how many of the first mutations go in one message, and are stored as one: at least one.
func Together(ms []Mutation) int {
	size := 0
	for i := range ms {
		if size += ms[i].StoredSize(); i > 0 && (size > limits.Message || i == limits.Items) {
			return i
		}
	}
	return len(ms)
}
