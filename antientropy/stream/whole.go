package stream

import (
	"bytes"
	"context"

	"github.com/nodedb/nodedb/antientropy/merkle"
	"github.com/nodedb/nodedb/vnodes/row"
)

// A peer ends an answer behind any row, when its bytes or its time are used up. The node that asked puts a small
// partition together again (invariant 2 of Session).

// wholeWindow is window, but goes on to the end of a small partition.
func (r *remote) wholeWindow(ctx context.Context, iv *merkle.Interval, heads bool) ([]uint64, merkle.Bound, error) {
	hashes, end, err := r.window(ctx, iv, heads)
	if err != nil || heads || end.Kind != merkle.BehindRow {
		return hashes, end, err
	}
	upper := merkle.Bound{Kind: merkle.BehindPartition, Token: end.Token, Key: end.Key}
	if upper.Compare(&iv.Upper) > 0 {
		upper = iv.Upper
	}
	for most := len(hashes) + wholeItems; err == nil && len(hashes) < most && end.Compare(&upper) < 0; {
		var more []uint64
		more, end, err = r.window(ctx, &merkle.Interval{Lower: end, Upper: upper}, false)
		hashes = append(hashes, more...)
	}
	return hashes, end, err
}

// joiner holds back the mutation of a small partition in which an answer to OpFetch ends, until the rest has come.
type joiner struct{ held []byte }

// next returns the mutations that can be written after an answer. REQUIRES: checkMutation has accepted the answer's.
func (j *joiner) next(p *Reply) ([][]byte, error) {
	mutations := j.release(p.Mutations)
	if p.Skip < 0 || len(p.After) == 0 || len(mutations) == 0 {
		return mutations, nil
	}
	end, err := merkle.DecodeBound(p.After)
	if err != nil || end.Kind != merkle.BehindRow {
		return mutations, err
	}
	n := len(mutations) - 1
	last := decodeChecked(mutations[n])
	several := n > 0 && bytes.Equal(decodeChecked(mutations[n-1]).Key, last.Key)
	if several || len(last.Rows) > wholeItems || last.StoredSize() > splitBytes || !bytes.Equal(last.Key, end.Key) {
		return mutations, nil
	}
	j.held = mutations[n]
	return mutations[:n], nil
}

// release puts the held mutation before the others, or into the first if that continues its partition.
func (j *joiner) release(mutations [][]byte) [][]byte {
	first := j.held
	if first == nil {
		return mutations
	}
	j.held = nil
	if len(mutations) > 0 {
		m, rest := decodeChecked(first), decodeChecked(mutations[0])
		m.Rows = append(m.Rows, rest.Rows...)
		if bytes.Equal(m.Key, rest.Key) && len(rest.Header) == 0 && m.StoredSize() <= splitBytes {
			first, mutations = m.Append(nil), mutations[1:]
		}
	}
	return append([][]byte{first}, mutations...)
}

func decodeChecked(b []byte) row.Mutation {
	m, _, _ := row.DecodeMutation(b)
	return m
}
