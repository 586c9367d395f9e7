package plan

import (
	"encoding/binary"
	"math/bits"

	"github.com/nodedb/nodedb/vnodes/types"
)

// needsRows reports whether the coordinator has to see each row of an aggregate. Sums of floats and users' aggregates
// depend on the order of their steps. Replicas evaluate no functions, and so no masks.
func needsRows(a *Aggregate) bool {
	switch {
	case a.Kind == AggCountRows, a.Kind == AggFirst: // the first row of a group is always sent
		return false
	case a.Kind == AggUser, a.Arg.Op != OpColumn, !a.Arg.Type.Equal(a.Arg.Column.Type):
		return true
	}
	kind := a.Arg.Type.Kind
	return (a.Kind == AggSum || a.Kind == AggAvg) && (kind == types.Float || kind == types.Double)
}

// AppendPartial appends the accumulator's state, in the encoding of a reduction. An integer sum has 128 bits, so its
// overflow doesn't depend on how the rows are divided.
//
//	| count | sum's low half | its high half | scale | the minimum, the maximum, or a varint's or decimal's sum |
func (s *Accumulator) AppendPartial(dst []byte) []byte {
	for _, n := range [...]int64{s.count, s.sum, s.high, int64(s.scale)} {
		dst = binary.AppendVarint(dst, n)
	}
	if s.big != nil {
		return appendSized(dst, types.AppendVarint(nil, s.big))
	}
	return appendSized(dst, s.value)
}

// AddPartial takes the state of rows that follow those taken so far, and returns the bytes after it.
func (s *Accumulator) AddPartial(env *Env, partial []byte) (rest []byte, err error) {
	d := numberReader{rest: partial}
	count, low, high, scale, value := d.int64(), d.int64(), d.int64(), d.int64(), d.bytes()
	switch {
	case d.failed:
		return nil, errReduction
	case count == 0, s.a.Kind == AggFirst:
		return d.rest, nil
	case s.a.Kind == AggMin:
		s.keep(value, -1)
	case s.a.Kind == AggMax:
		s.keep(value, 1)
	case len(value) > 0:
		s.addBig(types.DecodeVarint(value), int32(scale))
	}
	sum, carry := bits.Add64(uint64(s.sum), uint64(low), 0)
	s.count, s.sum, s.high = s.count+count, int64(sum), s.high+high+int64(carry)
	return d.rest, s.retain(env)
}
