package stream

import "github.com/nodedb/nodedb/vnodes/row"

// offered returns what Session.Offer leaves of some mutations.
func (s *Session) offered(mutations [][]byte) (left [][]byte, err error) {
	if s.Offer == nil {
		return mutations, nil
	}
	for _, encoded := range mutations {
		m, _, err := row.DecodeMutation(encoded)
		if err != nil {
			return nil, &ownError{err}
		}
		if m = s.Offer(&m); len(m.Header)+len(m.Rows) > 0 {
			left = append(left, m.Append(nil))
		}
	}
	return left, nil
}
